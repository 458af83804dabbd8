"""The failure detector, next to Serf and memberlist."""
