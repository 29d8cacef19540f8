"""What a series of backups must do at any size: go on after an upgrade, and restore into either back end."""

from backup_series import SINGLE_GENERATION_COMMANDS, Series
from generation_cost import complete_generations

from filled_stores import BACKENDS, FilledStores
from launcher import run
from process import ScriptError
from release import binary_of

# Enough that two increments are small beside the base, and so are not merged into it.
OBJECTS = 2000


def check_upgrade(stores: FilledStores, backend: str) -> None:
    with stores.running(OBJECTS, backend, "released") as store:
        series = Series(store, OBJECTS)
        series.run("backup")
        # Only commands use it until the restart.
        store.server.binary = binary_of("current")
        _continue(series, "while the server is of the last release")
        run(binary_of("released"), "backup", "verify", series.directory)
        store.start_on(backend)
        store.finalize_upgrade()
        _continue(series, "after the upgrade")
        series.change()
        series.run("named")
        series.verify()
        if len(kept := complete_generations(store, series.directory)) != 2:
            raise ScriptError(f"the first named run left the generations {kept}, not its own and the one before")
    print(f"{backend}: a series of the last release goes on with increments, and then with generations")


def check_restore(stores: FilledStores, backend: str) -> None:
    with stores.running(OBJECTS, backend, "current") as store:
        series = Series(store, OBJECTS)
        series.run("backup")
        for command in SINGLE_GENERATION_COMMANDS:
            series.change()
            series.run(command)
        series.require_increments("after three runs")
        series.verify()
        for destination in BACKENDS:
            with stores.temporary("current") as restored:
                restored.start_on(destination)
                restored.admin("cluster", "wait", "--servers=1")
                restored.admin("backup", "restore-cluster", series.directory)
                series.require_restored(restored.server.s3)
                if (found := restored.usage()) != (expected := store.usage()):
                    raise ScriptError(f"the restored usage is {found}, and the original {expected}")
            print(f"{backend}: a backup with increments restores into {destination}")


def _continue(series: Series, when: str) -> None:
    series.change()
    series.run("backup")
    series.require_increments(when)
    series.verify()
