"""Tests the examples of the `libcluster` crate.

`make lab SUITE=library` builds the programs.
"""

import argparse
from pathlib import Path

from tests.lab import ROOT
from tests.lab.library import cache, ractor
from tests.lab.processes import become_root

PARTS = {"cache": cache.test, "ractor": ractor.test}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=PARTS)
    parser.add_argument("--programs", type=Path, default=ROOT / "target/library/debug")
    options = parser.parse_args()
    become_root()
    PARTS[options.part](options.programs.resolve())


if __name__ == "__main__":
    main()
