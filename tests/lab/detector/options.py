"""The options and requirements that the tests share with the benchmark."""

import argparse
import os
import shutil
import sys
from collections.abc import Iterable
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from tests.lab import ROOT
from tests.lab.detector.cases import CASES, faketime_library
from tests.lab.network import neighbours_max, nftables
from tests.lab.processes import become_root, raise_file_limit

TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
BUILD_FIX = "run `make plugins`, or set --program"


class Parser(argparse.ArgumentParser):
    def __init__(self, package: str, description: str, setups: Iterable[str], default_setups: list[str]) -> None:
        super().__init__(
            prog=package,
            description=description,
            epilog="\n".join(["cases:", *(f"  {name:22}{case.label}" for name, case in CASES.items())]),
            formatter_class=argparse.RawDescriptionHelpFormatter,
        )
        self.add_argument("--cases", help="cases (default: all)", nargs="+", choices=CASES, metavar="CASE")
        self.option("--setups", default_setups, "set-ups", nargs="+", choices=setups)
        self.path("--program", TARGET / "release/cluster-host-bare", "the daemon")
        self.path("--plugins", ROOT / "plugins", "directory with the plugins for gossip and epmd")
        self.path("--results", TARGET / "bench/failure-detection.jsonl", "raw results; the logs are next to them")
        self.option("--detector-option", [], "line for the table [failure_detector]", action="append", metavar="TOML")
        self.option("--gossip-option", [], "line for the options of gossip", action="append", metavar="TOML")
        self.add_argument(
            "--without-detector", action="store_true", help="run the strategies alone; seeds need the detector"
        )

    def option(self, flag: str, default: Any, text: str, **more: Any) -> None:
        shown = " ".join(map(str, default)) if isinstance(default, list) else default
        self.add_argument(flag, default=default, help=f"{text} (default: {shown or 'none'})", **more)

    def path(self, flag: str, default: Path, text: str) -> None:
        self.option(flag, default, text, type=lambda value: Path(value).absolute())


def prepare(options: argparse.Namespace, fixes: dict[str | Path, str], has_cases: bool, neighbours: int = 0) -> None:
    """Exits unless this machine can do the run. `fixes` says how to get each program, and `neighbours` counts ARP entries."""
    # The checks need `ip` before `become_root` adds it to the PATH.
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    check_tools(fixes, has_cases)
    check_neighbour_table(neighbours)
    become_root()
    raise_file_limit()
    options.results.parent.mkdir(parents=True, exist_ok=True)
    options.run = datetime.now(timezone.utc).strftime("%Y%m%dT%H%M%S")


def check_tools(fixes: dict[str | Path, str], has_cases: bool) -> None:
    for program, fix in ({"ip": "install the package iproute2"} | fixes).items():
        if not shutil.which(program):
            sys.exit(f"error: cannot find {program}; {fix}")
    if has_cases and not faketime_library():
        sys.exit("error: cannot find libfaketime; install the package libfaketime")
    try:
        nftables()
    except OSError:
        sys.exit("error: cannot find libnftables; install the package nftables")


def check_neighbour_table(needed: int) -> None:
    """With a full table, Linux would drop packets and repeat ARP requests, which would change the results."""
    if (available := neighbours_max()) < needed:
        settings = " ".join(f"net.ipv4.neigh.default.gc_thresh{number}={needed}" for number in (2, 3))
        sys.exit(
            f"error: the ARP table is too small: all namespaces share {available} entries, and need {needed}; "
            f"run as root, outside of any container: sysctl -w {settings}"
        )
