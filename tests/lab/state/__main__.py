"""Kills daemons on a slow disk. The exit code is 1 if a client ends up with the wrong members.

Everything runs in a network namespace of its own.
"""

import random

from tests.lab.options import daemon_parser
from tests.lab.processes import isolate
from tests.lab.state import faults
from tests.lab.state.daemon import Site


def main() -> None:
    parser = daemon_parser(__doc__)
    parser.add_argument("--seed", type=int, default=1, help="decides when a daemon is killed")
    options = parser.parse_args()
    isolate()

    random.seed(options.seed)
    for check in [faults.hung_disk, faults.random_stops]:
        print(check.__doc__, flush=True)
        with Site(options) as site:
            check(site)


if __name__ == "__main__":
    main()
