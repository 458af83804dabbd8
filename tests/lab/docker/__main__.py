import argparse
import tempfile
import traceback
from pathlib import Path

from tests.lab.clock import now
from tests.lab.docker import __doc__ as description
from tests.lab.docker.cases import CASES
from tests.lab.docker.engine import build_images, enter_namespaces, running_engine
from tests.lab.processes import run


def main():
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--program", type=Path, required=True, help="cluster-host-bare, with its plugins in deps/")
    parser.add_argument("--tools", type=Path, required=True, help="where `scripts/setup/tests.sh docker` put its files")
    parser.add_argument("cases", nargs="*", help="parts of the names of the cases to run; the default is all")
    options = parser.parse_args()

    cases = [case for case in CASES if not options.cases or any(part in case.__name__ for part in options.cases)]
    if not cases:
        parser.error(f"no case matches; use: {' '.join(case.__name__ for case in CASES)}")
    enter_namespaces()

    tools = options.tools.resolve()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name:
        directory = Path(name)
        # Unmounting this removes all that the engine has written.
        run("mount", "-t", "tmpfs", "tmpfs", directory)
        try:
            with running_engine(tools, directory):
                build_images(options.program.resolve(), tools, directory)
                results = [passes(case, directory / case.__name__) for case in cases]
        finally:
            run("umount", "--lazy", directory)
    return 0 if all(results) else 1


def passes(case, directory):
    directory.mkdir()
    began = now()
    try:
        case(directory)
    except (AssertionError, RuntimeError, TimeoutError):
        print(f"FAILED {case.__name__}\n{traceback.format_exc()}", flush=True)
        return False

    print(f"passed {case.__name__} in {now() - began:.0f} s", flush=True)
    return True


raise SystemExit(main())
