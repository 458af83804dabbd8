"""Slow disks and crashes."""
