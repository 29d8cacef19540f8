"""The Helm chart, that of the last release, and a parent chart that depends on it."""

import functools
import json
import shutil
from pathlib import Path

from commands import DEPLOY, ROOT, SCRATCH, run

from launcher import attempt
from release import RELEASE

CHART = DEPLOY / "chart"
HELM_PACKAGE = "kubernetes-helm=4.2.0"
ZONE_LABEL = "topology.kubernetes.io/zone"


def has_release() -> bool:
    return bool(shutil.which("git")) and attempt("git", "cat-file", "-e", RELEASE, cwd=ROOT).returncode == 0


@functools.cache
def released_chart() -> Path:
    """Needs a clone with its full history."""
    archive, tree = SCRATCH / "released.tar", SCRATCH / "released"
    run("git", "archive", f"--output={archive}", RELEASE, "scripts/deploy", cwd=ROOT)
    shutil.unpack_archive(archive, tree)
    return tree / "scripts/deploy/chart"


def parent_chart(*resources: object) -> Path:
    """It has the chart's values under `dulse`."""
    parent = SCRATCH / "parent"
    shutil.rmtree(parent, ignore_errors=True)
    shutil.copytree(CHART, parent / "charts/dulse")
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0"}))
    (parent / "templates").mkdir()
    for number, resource in enumerate(resources):
        (parent / f"templates/{number}.yaml").write_text(json.dumps(resource))
    return parent
