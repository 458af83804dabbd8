"""Benchmarks that run real programs, with the building blocks in tests/lab.

`make bench` runs them, and scripts/benchmarks.py lists them. To see a module's options, run
`python3 -B -m benches.MODULE --help` from the repository's root.
"""
