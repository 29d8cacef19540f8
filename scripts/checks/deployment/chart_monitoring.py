"""Checks the chart's ServiceMonitor and PrometheusRule, without the Prometheus Operator."""

import json
import re

import one_node
from commands import DEPLOY, SCRATCH, curl, expect, passed, run
from helm_release import Release

GROUP = "monitoring.coreos.com"


def define_kinds() -> None:
    """These definitions accept any fields."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    for kind in ("ServiceMonitor", "PrometheusRule"):
        plural = f"{kind.lower()}s"
        spec = {"group": GROUP, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
        one_node.create("CustomResourceDefinition", f"{plural}.{GROUP}", "apiextensions.k8s.io/v1", spec=spec)


def check_rules(release: Release) -> None:
    spec, path = release.read("prometheusrule", "dulse")["spec"], SCRATCH / "rules.json"
    path.write_text(json.dumps(spec))
    run("promtool", "check", "rules", path)
    rules = [rule for group in spec["groups"] for rule in group["rules"]]
    names = re.findall(r"- alert: (\w+)", (DEPLOY / "alerts.yml").read_text())
    expect("the alerts", [rule["alert"] for rule in rules], names)
    for rule in rules:
        rest, scoped = re.subn(rf'\w*\{{namespace="{release.namespace}".*?\}}', "", rule["expr"])
        expect(f"{rule['expr']} sees only the release", scoped > 0 and "dulse_" not in rest, True)
    passed(f"promtool accepts the {len(rules)} alerts, which see only the release")


def scrape(release: Release) -> None:
    """Does what the ServiceMonitor of a release with TLS describes."""
    spec, ca = release.read("servicemonitor", "dulse")["spec"], SCRATCH / "scrape-ca.crt"
    [endpoint] = spec["endpoints"]
    reference = endpoint["tlsConfig"]["ca"]["secret"]
    ca.write_text(release.secret(reference["name"])[reference["key"]])
    selector = ",".join(f"{name}={value}" for name, value in spec["selector"]["matchLabels"].items())
    [targets] = release.read("endpointslices", f"--selector={selector}")["items"]
    [port] = [port["port"] for port in targets["ports"] if port["name"] == endpoint["port"]]
    url = f"{endpoint['scheme']}://{endpoint['tlsConfig']['serverName']}:{port}/metrics"
    pages = [curl("--cacert", ca, "--connect-to", f"::{pod['addresses'][0]}:", url) for pod in targets["endpoints"]]
    expect("scraped pods", len(pages), len(release.pods()))
    expect("leaders in the metrics", sum("\ndulse_raft_is_leader 1" in page for page in pages), 1)
    passed(f"the ServiceMonitor's settings scrape all {len(pages)} pods")
