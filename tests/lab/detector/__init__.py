"""The failure detector under the faults of real networks. benches/detector measures the same clusters."""
