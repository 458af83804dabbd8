"""The guides, on three machines with a real systemd."""
