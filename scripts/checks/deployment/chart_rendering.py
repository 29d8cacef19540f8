"""Renders the Helm chart without a cluster, as Argo CD does, and checks the manifests.

    scripts/check chart [--install-only]

It uses the `helm` in the path, or else installs one from conda-forge. The comparison with the last release's chart
needs that release's commit, and is left out in a clone that lacks it. The check `kubernetes` runs the chart.
"""

import argparse
import json
import os
import shutil
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from chart_sources import CHART, HELM_PACKAGE, ZONE_LABEL, has_release, parent_chart, released_chart
from commands import SCRATCH, exit_on_failure, expect, expect_failure, passed, run, use_conda_packages

Resource = dict[str, Any]

MINE = {"existingSecret": "mine"}
SECRETS = {"clusterSecret": MINE, "rootKey": MINE}
CLUSTER = {**SECRETS, "servers": {"replicas": 3}, "volumeServers": {"replicas": 2}, "buckets": [{"name": "photos"}]}
ZONES = {**CLUSTER, "zones": {"enabled": True}}
IDS = ("runAsUser", "runAsGroup", "fsGroup")
OPENSHIFT = "--api-versions=security.openshift.io/v1"
MISTAKES = {
    "servers.replicas=2": "replicas",
    "volumeServer.replicas=2": "volumeServer",
    "settings.s3-port=9000": "the chart sets --s3-port",
    "servers.settings.master-dir=/ssd": "the chart sets --master-dir",
    "servers.masterStorage.className=ssd": "needs servers.masterStorage.size",
    "tls.existingSecret=mine": "needs tls.enabled",
    "ingress.hosts.website[0]=www.example.com": "need website.enabled",
    "users[0].name=App": "give it an existingSecret",
    f"fullnameOverride={'n' * 46}": "45 characters",
    "servers.affinity.nodeAfinity.key=1": "nodeAfinity",
    "servers.replicas=1": "zones.enabled needs servers.replicas",
    "volumeServers.settings.rack=a": "the chart sets --rack",
    "servers.settings.default-replication=001": "all replicas in one zone",
}


def render(values: object, *options: str, chart: Path = CHART) -> dict[str, Resource]:
    """The resources, by KIND/NAME."""
    command = ["helm", "template", "--kube-version=1.35.0", "--values=-", *options, "dulse"]
    resources = filter(None, yaml.safe_load_all(run(*command, chart, stdin=json.dumps(values))))
    return {f"{resource['kind']}/{resource['metadata']['name']}": resource for resource in resources}


def pods(resources: dict[str, Resource]) -> list[Resource]:
    """The pod specs of a CLUSTER's servers, volume servers and job."""
    names = ("StatefulSet/dulse", "StatefulSet/dulse-volume", "Job/dulse-apply")
    return [resources[name]["spec"]["template"]["spec"] for name in names]


def start(pod: Resource, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs a pod's command, with a dulse that prints its bind address and its arguments, one on each line."""
    dulse = SCRATCH / "dulse"
    dulse.write_text('#!/bin/sh\nprintf "%s\\n" "$DULSE_BIND" "$@"\n')
    dulse.chmod(0o755)
    [container] = pod["containers"]
    expect("variables that the pod lacks", set(variables) - {"DULSE_BIND"} - set(pod_fields(pod)), set())
    env = {"PATH": f"{SCRATCH}:{os.defpath}", **variables}
    return subprocess.run(container["command"] + container["args"], env=env, capture_output=True, text=True, timeout=60)


def pod_fields(pod: Resource) -> dict[str, str]:
    """The variables of the downward API."""
    sources = {variable["name"]: variable.get("valueFrom", {}) for variable in pod["containers"][0]["env"]}
    return {name: source["fieldRef"]["fieldPath"] for name, source in sources.items() if "fieldRef" in source}


def check_mistakes() -> None:
    run("helm", "lint", "--strict", CHART)
    values = {**ZONES, "generateSecretsOffline": True}
    for mistake, message in MISTAKES.items():
        expect_failure(mistake, partial(render, values, "--set", mistake), message)
    passed(f"the chart passes its linter, and {len(MISTAKES)} mistaken values are refused")


def check_secrets() -> None:
    complete = {**CLUSTER, "tls": {"enabled": True, **MINE}, "users": [{"name": "app", **MINE}]}
    expect("a second render", render(complete), render(complete))
    for name in ("clusterSecret", "rootKey", "tls", "users[0]"):
        value = f"{name}.existingSecret"
        expect_failure(f"a render without {value}", partial(render, complete, f"--set={value}="), f"set {value}.")
    both = "clusterSecret.existingSecret, rootKey.existingSecret"
    expect_failure("a subchart's secrets", partial(render, {}, chart=parent_chart()), both)
    preview = render({"generateSecretsOffline": True})
    expect("a preview's secrets", {"Secret/dulse-cluster", "Secret/dulse-root"} - set(preview), set())
    passed("a render is stable with existing secrets, and refuses to generate any of the four kinds")


def check_zones() -> None:
    servers, volume_servers, _ = pods(render(ZONES))
    for pod, rule in ((servers, ("DoNotSchedule", 3)), (volume_servers, ("ScheduleAnyway", None))):
        [spread] = pod["topologySpreadConstraints"]
        found = (spread["topologyKey"], spread["whenUnsatisfiable"], spread.get("minDomains"))
        expect("the spread", found, (ZONE_LABEL, *rule))
        expect("the zone's source", pod_fields(pod)["POD_ZONE"], f"metadata.labels['{ZONE_LABEL}']")
        expect("the zone is the rack", "--rack=$(POD_ZONE)" in start(pod, POD_ZONE="a").stdout.split(), True)
        unknown = start(pod, POD_ZONE="")
        expect("a start without a zone", (unknown.returncode, ZONE_LABEL in unknown.stderr), (1, True))
    for options, replication in (([], "010"), (["--set-string=servers.settings.default-replication=020"], "020")):
        flags = [flag for flag in pods(render(ZONES, *options))[0]["containers"][0]["args"] if "replication" in flag]
        expect("the replication", flags, [f"--default-replication={replication}"])
    expect_failure("zones on Kubernetes 1.34", partial(render, ZONES, "--kube-version=1.34.0"), "zones.podLabel")
    labeled = pods(render(ZONES, "--kube-version=1.34.0", "--set=zones.podLabel=zone"))[0]
    expect("another label", pod_fields(labeled)["POD_ZONE"], "metadata.labels['zone']")
    passed("zones spread the pods, become racks and separate replicas; a pod without one does not start")


def check_affinity() -> None:
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    nodes = {required: {"nodeSelectorTerms": [{"matchExpressions": [{"key": "disk", "operator": "Exists"}]}]}}
    apart = {"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "database"}}}
    spread = {"topologyKey": "rack", "maxSkew": 2, "whenUnsatisfiable": "ScheduleAnyway"}
    affinity = {"nodeAffinity": nodes, "podAntiAffinity": {required: [apart]}}
    group = {"replicas": 3, "affinity": affinity, "topologySpreadConstraints": [spread]}
    servers, volume_servers, job = pods(render({**ZONES, "servers": group}))
    own = volume_servers["affinity"]["podAntiAffinity"][required]
    expect("the affinity", servers["affinity"], {"nodeAffinity": nodes, "podAntiAffinity": {required: [*own, apart]}})
    expect("the job's affinity", job["affinity"], {"nodeAffinity": nodes})
    expect("the constraints after that of the zones", servers["topologySpreadConstraints"][1:], [spread])
    passed("a group's affinity and spread constraints add to the chart's")


def check_addresses() -> None:
    # The addresses of a pod, DULSE_BIND from the image or extraEnv, and what dulse gets.
    cases = [
        ("10.0.0.1", "", ""),
        ("10.0.0.1", "0.0.0.0", "0.0.0.0"),
        ("fd00::1", "", "::"),
        ("fd00::1", "0.0.0.0", "::"),
        ("10.0.0.1,fd00::1", "", "::"),
        ("fd00::1", "fd00::1", "fd00::1"),
    ]
    for pod in pods(render(CLUSTER))[:2]:
        expect("the addresses' source", pod_fields(pod)["POD_IPS"], "status.podIPs")
        for addresses, given, bind in cases:
            found = start(pod, POD_IPS=addresses, DULSE_BIND=given).stdout.splitlines()
            expect(f"the start with {addresses} and {given!r}", found, [bind, *pod["containers"][0]["args"]])
    passed("a pod with an IPv6 address listens on it")


def check_websites() -> None:
    bucket = {"name": "docs", "website": {"IndexDocument": {"Suffix": "index.html"}}}
    website = {"enabled": True, "domains": ["https://sites.example", "example.org"], "annotations": {"for": "web"}}
    ingress = {"hosts": {"website": ["*.sites.example"]}}
    resources = render({**CLUSTER, "buckets": [bucket], "website": website, "ingress": ingress})
    servers, volume_servers, _ = pods(resources)
    flags = [[flag for flag in pod["containers"][0]["args"] if "website" in flag] for pod in (servers, volume_servers)]
    expect("the flags", flags, [["--s3-website=8334", "--s3-website-domain=https://sites.example,example.org"], []])
    [rule] = resources["Ingress/dulse"]["spec"]["rules"]
    backend = rule["http"]["paths"][0]["backend"]["service"]
    service = resources[f"Service/{backend['name']}"]
    expect("the Service's own annotations", service["metadata"]["annotations"], {"for": "web"})
    [port] = service["spec"]["ports"]
    expect("the Ingress's port", (port["name"], port["port"]), (backend["port"]["name"], 8334))
    expect("the declared website", "IndexDocument" in json.dumps(resources), True)
    expect("a website by default", "website" in json.dumps(render(CLUSTER)), False)
    passed("websites have a port, a Service and Ingress rules only if they are enabled")


def check_master_storage() -> None:
    def claims(resources: dict[str, Resource], name: str) -> dict[str, Resource]:
        templates = resources[f"StatefulSet/{name}"]["spec"]["volumeClaimTemplates"]
        return {claim["metadata"]["name"]: claim["spec"] for claim in templates}

    resources = render({**CLUSTER, "servers": {"replicas": 3, "masterStorage": {"size": "5Gi", "className": "ssd"}}})
    claim = claims(resources, "dulse")["master"]
    expect("the claim's class", claim["storageClassName"], "ssd")
    expect("the claim's size", claim["resources"]["requests"]["storage"], "5Gi")
    [container] = pods(resources)[0]["containers"]
    expect("the claim's mount", {"name": "master", "mountPath": "/master"} in container["volumeMounts"], True)
    expect("the flag", "--master-dir=/master/dulse" in container["args"], True)
    expect("the claims of a volume server", list(claims(resources, "dulse-volume")), ["data"])
    expect("the claims by default", list(claims(render(CLUSTER), "dulse")), ["data"])
    passed("the master has a claim of its own only if that has a size")


def check_drain() -> None:
    volumes = [volume for pod in pods(render(CLUSTER)) for volume in pod["volumes"]]
    expect("volumes that stop a drain", [volume for volume in volumes if "emptyDir" in volume], [])
    passed("no pod has an emptyDir")


def check_openshift() -> None:
    cases: list[tuple[list[str], list[int | None]]] = [
        ([], [9333] * 3),
        ([OPENSHIFT], [None] * 3),
        (["--set=openShift=true"], [None] * 3),
        ([OPENSHIFT, "--set=openShift=false"], [9333] * 3),
        ([OPENSHIFT, "--set=podSecurityContext.runAsUser=1000680000"], [1000680000, None, None]),
    ]
    for options, ids in cases:
        for pod in pods(render(CLUSTER, *options)):
            expect(f"the ids with {options}", [pod["securityContext"].get(name) for name in IDS], ids)
            expect("runAsNonRoot", pod["securityContext"]["runAsNonRoot"], True)
    passed("on OpenShift, no pod asks for the image's ids")


def check_subchart() -> None:
    def jobs(resources: dict[str, Resource]) -> dict[str, Resource]:
        """Those that are no hooks."""
        found = {name: resource for name, resource in resources.items() if resource["kind"] == "Job"}
        return {
            name: job for name, job in found.items() if "helm.sh/hook" not in job["metadata"].get("annotations", {})
        }

    expect("jobs of the chart by itself", jobs(render(CLUSTER)), {})
    as_subchart = partial(render, {"dulse": CLUSTER}, chart=parent_chart())
    resources = as_subchart()
    [(name, job)] = jobs(resources).items()
    expect("the job does what the hook does", job["spec"], resources["Job/dulse-apply"]["spec"])
    expect("a second render", as_subchart(), resources)
    for change in ("buckets[0].name=logs", "image.tag=next"):
        expect(f"the job keeps its name after {change}", name in as_subchart(f"--set=dulse.{change}"), False)
    passed("as a subchart, an ordinary job creates the buckets, and is replaced when it changes")


def check_backup() -> None:
    expect("a backup without a claim", "CronJob/dulse-backup" in render(CLUSTER), False)
    backup = {"existingClaim": "mine", "flags": ["--keep-daily=14"]}
    resources = render({**CLUSTER, "catalog": MINE, "backup": backup})
    pod = resources["CronJob/dulse-backup"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    [container] = pod["containers"]
    command = "dulse backup create /backup/dulse --name=nightly --max-age=2d --keep-daily=14"
    expect("the backup's command", container["command"], command.split())
    expect("the backup's claim", pod["volumes"][0]["persistentVolumeClaim"], {"claimName": "mine"})
    variables = {variable["name"] for variable in container["env"]}
    needed = {"DULSE_MASTER", "DULSE_CLUSTER_SECRET_FILE", "DULSE_CATALOG_URL_FILE"}
    expect("variables that the backup lacks", needed - variables, set())
    expect("the backup's user", pod["securityContext"], pods(resources)[0]["securityContext"])
    passed("a claim adds a nightly backup, which reaches the masters and the catalog")


def check_upgrade() -> None:
    # With --reuse-values, the new templates get the release's defaults too.
    reused = Path(shutil.copytree(CHART, SCRATCH / "reused"))
    shutil.copy(released_chart() / "values.yaml", reused)
    for anti_affinity in ("required", "preferred"):
        values = {**CLUSTER, "antiAffinity": anti_affinity}
        old = render(values, chart=released_chart())
        for new in (render(values), render(values, chart=reused), render({**values, **ZONES}, chart=reused)):
            expect("the resources", set(new), set(old))
            for name in ("StatefulSet/dulse", "StatefulSet/dulse-volume"):
                before, after = old[name]["spec"], new[name]["spec"]
                expect(f"{name} outside its template", after | {"template": None}, before | {"template": None})
                for field in ("affinity", "securityContext"):
                    expect(f"its {field}", after["template"]["spec"][field], before["template"]["spec"][field])
    passed("the last release's values still render, and no immutable field has changed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--install-only", action="store_true")
    options = parser.parse_args()
    if not shutil.which("helm"):
        use_conda_packages(HELM_PACKAGE)
    if options.install_only:
        return
    check_mistakes()
    check_secrets()
    check_zones()
    check_affinity()
    check_addresses()
    check_websites()
    check_master_storage()
    check_backup()
    check_drain()
    check_openshift()
    check_subchart()
    if has_release():
        check_upgrade()
    else:
        print("The upgrade from the last release's chart was NOT checked: it needs a clone with its full history")


if __name__ == "__main__":
    exit_on_failure(main)
