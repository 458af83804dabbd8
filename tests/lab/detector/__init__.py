"""The failure detector's benchmark and its network tests."""
