"""Test suites and benchmarks that run real programs on networks of Linux namespaces.

`make lab` lists the test suites, and `make lab SUITE=NAME` installs a suite's tools and runs it. `make bench` runs the
benchmarks, which scripts/benchmarks.py lists. To see a module's options, run `python3 -B -m tests.lab.MODULE --help`
from the repository's root.

The modules that neither of them runs are the building blocks that the suites share.
"""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DETECTOR_PORT = 7950
