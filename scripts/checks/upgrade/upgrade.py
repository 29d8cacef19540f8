"""Upgrades a cluster one process at a time under load, as docs/reference/upgrades.md says.

    scripts/check upgrade [--before OLD_BINARY] [--scenario NAME]... [--watch 30] [--requests 60] [--objects 5500]
                          [--no-large-files]

The load uploads, reads and deletes by fid and through S3, and vacuums and undeletes with commands of both versions.
Masters of both versions split large files, which are deleted, vacuumed, and undeleted at the end.

If finalizing raises the feature level, each server then restarts once more, under the new level's rules. Machines are
loopback addresses. The old binary is by default RELEASED_DULSE, or an unoptimized build of the last release that is
made once. All scenarios but the first are the default:

    spread          Three servers and a volume server, each on its own machine.
    rollback        As spread, but before finalizing, all servers are rolled back and upgraded again.
    mixed           Three servers, three volume servers and two standalone gateways, with --objects and a sample of all
                    S3 features. Some volumes have a single replica, some a narrower erasure code than six servers
                    allow, and one server is empty. Masters of both versions hand over to each other and elect each
                    other. Before finalizing, one server is rolled back and upgraded again.
                    Afterwards, an old binary of a lower feature level must be refused, and one of the same level must
                    still work as a gateway.
    raise-old-leader, raise-new-leader
                    The old binary starts on its fixture of a cluster that was never finalized. The first upgraded
                    master has the feature level raised by one, as a follower or as the leader. Needs namespaces.

Exit 1 if anything acknowledged is lost or changed, if the cluster is not healthy after a step, or if a volume moves or
changes its replication or code, until --watch seconds after the last step.
"""

import argparse
import os
from pathlib import Path

from upgrade_mixed import MixedUpgrade
from upgrade_procedure import RolledBackUpgrade, Upgrade
from upgrade_unfinalized import RaiseByNewLeader, RaiseByOldLeader

from entry import run_check
from isolation import isolate
from ledger import Violation
from release import released_binary
from servers import say

SCENARIOS: dict[str, type[Upgrade]] = {
    "spread": Upgrade,
    "rollback": RolledBackUpgrade,
    "mixed": MixedUpgrade,
    "raise-old-leader": RaiseByOldLeader,
    "raise-new-leader": RaiseByNewLeader,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check upgrade")
    parser.add_argument("--before", type=os.path.realpath, help="the binary to upgrade from")
    parser.add_argument("--scenario", choices=SCENARIOS, action="append")
    parser.add_argument("--watch", type=float, default=30, help="seconds to watch for moves after the last step")
    parser.add_argument("--requests", type=int, default=60, help="of each load between two steps")
    parser.add_argument("--objects", type=int, default=5_500, help="stored first; the default forces a snapshot")
    parser.add_argument("--no-large-files", dest="large_files", action="store_false")
    options = parser.parse_args()
    old = options.before or released_binary(optimized=False)
    names = options.scenario or list(SCENARIOS)[1:]
    if any(issubclass(SCENARIOS[name], RaiseByOldLeader) for name in names):
        # Tests use the fixture's addresses too.
        isolate(Path(os.environ["SCRATCH"]))
    for name in dict.fromkeys(names):
        say(f"scenario {name}")
        directory = Path(os.environ["SCRATCH"], name)
        directory.mkdir()
        with SCENARIOS[name].deployment(old, directory) as cluster:
            SCENARIOS[name](cluster, os.environ["DULSE"], options).run()


if __name__ == "__main__":
    run_check(main, Violation)
