"""The command line that most suites and benchmarks share."""

import argparse
from pathlib import Path

from tests.lab import ROOT


def daemon_parser(description: str) -> argparse.ArgumentParser:
    """Returns a parser with the options that say which daemon and plugins to run."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", type=resolved, default=ROOT / "target/release/cluster-host-bare")
    parser.add_argument("--plugins", type=resolved, default=ROOT / "plugins")
    return parser


def resolved(path: str) -> Path:
    return Path(path).resolve()
