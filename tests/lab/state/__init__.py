"""Slow disks, crashes and old daemons."""
