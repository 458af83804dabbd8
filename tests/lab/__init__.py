"""Test suites that run real programs on networks of Linux namespaces.

`make lab` lists the suites, and `make lab SUITE=NAME` installs a suite's tools and runs it. The other modules are the
building blocks that the suites share with each other, and with the benchmarks in benches/.
"""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DETECTOR_PORT = 7950
