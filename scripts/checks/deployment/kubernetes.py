"""Installs, scales and updates the Helm chart under load, on a Kubernetes cluster of one node.

    scripts/check kubernetes [--profile PROFILE] [--dns-delay SECONDS] [--ipv6] [--only SCENARIO]

etcd, the control plane, the kubelet, kube-proxy, containerd and runc are real. dnsmasq stands in for CoreDNS, with
records that are up to SECONDS (30) old. No Ingress controller or Prometheus Operator runs. The image holds DULSE,
or a build in the cargo profile PROFILE (release). The check also lints the release workflow.

The scenarios are cluster, growth, existing, identity, upgrade, scheduling, subchart and rendered. With --ipv6, pods and
Services have only IPv6 addresses, and the default is the last two. The check `chart` covers what rendering can show.

Needs what the check `container` needs, and Debian's containerd, containernetworking-plugins, dnsmasq-base,
prometheus (for promtool), postgresql and openssl.
"""

import json
import secrets
import shutil
import tomllib
from functools import partial

import builds
import chart_identity
import chart_monitoring
import chart_zones
import cluster_dns
import images
import one_node
import readme
import sandbox
import urllib3.util.connection
from chart_sources import CHART, HELM_PACKAGE, parent_chart
from commands import (
    CACHE,
    ROOT,
    SCRATCH,
    curl,
    exit_on_failure,
    expect,
    expect_failure,
    passed,
    run,
    use_conda_packages,
    wait_until,
)
from helm_release import Release
from steady_client import BUCKET, SteadyClient

from expectations import outcome
from postgres import Postgres

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": f"arn:aws:s3:::{BUCKET}/*"}],
}
USER = {"name": "app", "policies": {"objects": POLICY}}
BUCKETS = [{"name": BUCKET, "versioning": True, "quota": "10GB"}]


def prepare(profile: str) -> None:
    use_conda_packages("kubernetes-server=1.34.3", HELM_PACKAGE, "etcd=3.4.16", "actionlint=1.7.12")
    run("actionlint", ROOT / ".github/workflows/release.yml")
    passed("the workflow passes its linter")
    builds.package(builds.prebuilt() or builds.cargo_install(profile, f"--path={ROOT}"))


def check_cluster() -> None:
    """Three servers with TLS and generated secrets."""
    release = Release(
        "cluster",
        servers={"replicas": 3},
        tls={"enabled": True},
        monitoring={"enabled": True},
        ingress={"hosts": {"s3": ["s3.example.com", "*.s3.example.com"], "master": ["dulse.example.com"]}},
    )
    start_first_pod_alone(release)
    release.upgrade("--wait", buckets=BUCKETS, users=[USER])
    client, root = SteadyClient(release.s3("dulse-user-app")), release.s3("dulse-root")
    with client.during("first start"):
        release.wait_until_healthy(3)
    expect("versioning", root.get_bucket_versioning(Bucket=BUCKET).get("Status"), "Enabled")
    expect("a request outside the user's policy", outcome(client.s3.create_bucket, Bucket="other"), "AccessDenied")

    before = pod_addresses(release)
    with client.during("scale-up by two volume servers"):
        release.upgrade("--wait", volumeServers={"replicas": 2}, buckets=[*BUCKETS, {"name": "logs"}])
        release.wait_until_healthy(5)
        release.dulse("cluster", "balance")
    expect("pods that the scale-up replaced", before - pod_addresses(release), set())
    root.head_bucket(Bucket="logs")
    chart_monitoring.check_rules(release)
    chart_monitoring.scrape(release)

    before = pod_addresses(release)
    with client.during("rolling update of both StatefulSets"):
        release.upgrade("--wait", image={"tag": "next"})
        release.wait_until_healthy(5)
    expect("addresses that the update kept", before & pod_addresses(release), set())
    with client.during("an eviction, with a second one refused"):
        evict(release, "dulse-1")
        expect_failure("the second eviction", lambda: evict(release, "dulse-volume-0"), "disruption budget")
        wait_until("the budget recovers", lambda: release.read("pdb", "dulse")["status"]["disruptionsAllowed"] > 0)
        release.wait_until_healthy(5)
    with client.during("removal of a volume server"):
        address = "dulse-volume-1.dulse-pods.cluster.svc.cluster.local:8080"
        release.dulse("cluster", "drain", address)
        release.upgrade("--wait", volumeServers={"replicas": 1})
        wait_until("its pod is gone", lambda: "dulse-volume-1" not in release.pods())
        release.dulse("cluster", "forget", "--yes", address)
        release.wait_until_healthy(4)
    release.expect_safe_stops()

    expect_failure("shrinking", lambda: release.upgrade(servers={"replicas": 1}), "from 3 to 1")
    expect_failure("turning TLS off", lambda: release.upgrade(tls={"enabled": False}), "cannot change")
    release.uninstall()
    release.upgrade("--wait", tls={"enabled": False})
    release.wait_until_healthy(4)
    client.s3 = release.s3("dulse-user-app")
    client.verify()
    passed("uninstalled, and installed again without TLS, the release has every object")
    release.uninstall()


def start_first_pod_alone(release: Release) -> None:
    """A quota keeps the other pods from being created, and is then lifted."""
    release.kubectl("create", "quota", "one-pod", "--hard=pods=1")
    release.upgrade()
    wait_until("a pod has an address", lambda: any("podIP" in pod for pod in release.pods().values()))
    [address], ca = pod_addresses(release), SCRATCH / "ca.crt"
    ca.write_text(release.secret("dulse-tls")["ca.crt"])
    request = partial(curl, "--cacert", ca, "--connect-to", f"::{address}:")
    wait_until("it is live", lambda: [request(f"https://localhost:{port}/healthz") for port in (9333, 8080, 8333)])
    expect_failure("its readiness", lambda: request("https://localhost:8080/startupz"), "503")
    passed("the first pod, alone, is live on all three ports and not ready")
    release.kubectl("delete", "quota", "one-pod")


def pod_addresses(release: Release) -> set[str]:
    """Also requires that no container has crashed, or failed its liveness probe."""
    pods = release.pods()
    expect("restarts", [name for name, pod in pods.items() if pod["containerStatuses"][0]["restartCount"]], [])
    return {pod["podIP"] for pod in pods.values()}


def evict(release: Release, pod: str) -> None:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    path = f"/api/v1/namespaces/{release.namespace}/pods/{pod}/eviction"
    release.kubectl("create", f"--raw={path}", "--filename=-", stdin=json.dumps(eviction))


def check_growth() -> None:
    """One server with the fid API becomes three, which then change their secret."""
    release = Release("growth", settings={"s3-only": False}, buckets=BUCKETS)
    release.upgrade("--wait")
    client = SteadyClient(release.s3("dulse-root"))
    with client.during("one server, and the README's curl lines through its Service"):
        run("bash", "-ec", readme.block("/submit").replace("127.0.0.1", release.host("dulse")), cwd=ROOT)
    release.upgrade("--no-hooks", servers={"replicas": 3})
    release.kubectl("delete", "pod", "dulse-0")
    release.wait_until_healthy(3)
    with client.during("grown to three servers"):
        health = json.loads(curl(f"http://{release.host('dulse')}:9333/cluster/health"))
        expect("tolerated failures", (health["tolerance"]["masters"], health["tolerance"]["servers"]), (1, 1))
    with client.during("a change of the cluster secret"):
        change_secret(release)
    release.expect_safe_stops()
    release.uninstall()


def change_secret(release: Release) -> None:
    run(builds.BINARY, "cluster", "new-secret", SCRATCH / "new.secret")
    old, new = release.secret("dulse-cluster")["cluster.secret"], (SCRATCH / "new.secret").read_text()
    for text in (old + new, new + old, new):
        release.kubectl("patch", "secret/dulse-cluster", "-p", json.dumps({"stringData": {"cluster.secret": text}}))
        release.kubectl("rollout", "restart", "statefulset", "--selector=app.kubernetes.io/instance=dulse")
        release.wait_until_healthy(3)
    release.upgrade("--wait")
    expect("an upgrade keeps the new secret", release.secret("dulse-cluster")["cluster.secret"] == new, True)


def check_existing() -> None:
    """Existing secrets, encryption at rest and a catalog in PostgreSQL."""
    access = SCRATCH / "pg_hba.conf"
    access.write_text("host all all all scram-sha-256\n")
    database = Postgres(SCRATCH / "postgres", {"listen_addresses": "*", "hba_file": str(access)})
    run(builds.BINARY, "cluster", "new-secret", SCRATCH / "cluster.secret")
    run(builds.BINARY, "s3", "master-key", "add", "--key-file", SCRATCH / "master.keys")
    uses = ("clusterSecret", "rootKey", "encryption", "catalog", "adminToken", "changesToken")
    release = Release("existing", buckets=BUCKETS, **{use: {"existingSecret": "mine"} for use in uses})
    with database:
        content = {name: (SCRATCH / name).read_text() for name in ("cluster.secret", "master.keys")}
        content |= {"admin.token": "t" * 40, "changes.token": "c" * 40}
        content["uri"] = f"postgres://{database.credentials}@{sandbox.HOST_ADDRESS}:{database.port}/postgres"
        release.create_secret("mine", content | {"AWS_ACCESS_KEY_ID": "ROOTKEY", "AWS_SECRET_ACCESS_KEY": "r" * 40})
        release.create_secret("app", {"AWS_ACCESS_KEY_ID": "APPKEY", "AWS_SECRET_ACCESS_KEY": "a" * 40})
        user = {"name": "App", "existingSecret": "app", "permissions": {BUCKET: "write"}}
        release.upgrade("--wait", users=[user], settings={"s3-only": False})
        vacuum = f"http://{release.host('dulse')}:9333/vol/vacuum"
        expect_failure("a vacuum without the admin token", lambda: curl(vacuum), "token")
        curl("--oauth2-bearer", content["admin.token"], vacuum)
        with SteadyClient(release.s3("app")).during("existing secrets, encryption and PostgreSQL"):
            put = partial(release.s3("mine").put_object, Bucket=BUCKET, Key="secret", ServerSideEncryption="AES256")
            wait_until("the master key is active", lambda: outcome(put) == "OK")
            tables = database.sql("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'")
            expect("the database has the catalog", int(tables) > 0, True)
        release.uninstall()


def check_subchart() -> None:
    """A parent chart's pod is ready only once its bucket exists."""
    release = Release("subchart")
    for bucket in ("first", "second"):
        statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}"}
        buckets = [{"name": bucket, "policy": {"Version": "2012-10-17", "Statement": [statement]}}]
        release.chart = parent_chart(pod_that_needs(bucket))
        release.values = {"dulse": {"buckets": buckets}}
        release.upgrade("--wait")
        expect(
            "the parent's pod is ready", release.read("pod", bucket)["status"]["containerStatuses"][0]["ready"], True
        )
    passed("as a subchart with --wait, an install and an upgrade create the bucket that the parent's pod waits for")
    release.uninstall()


def pod_that_needs(bucket: str) -> one_node.Resource:
    container = {
        "name": "app",
        "image": f"{images.IMAGE}:{VERSION}",
        "command": ["sleep", "3600"],
        "readinessProbe": {
            "exec": {"command": ["wget", "-qO-", f"http://dulse-0.dulse-pods:8333/{bucket}"]},
            "periodSeconds": 3,
        },
        "securityContext": {
            "runAsNonRoot": True,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    spec = {"containers": [container], "terminationGracePeriodSeconds": 1}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": bucket}, "spec": spec}


def check_rendered() -> None:
    """`helm template` and `kubectl apply` stand in for Argo CD, and ids in OpenShift's range for OpenShift.

    The secret is a random text.
    """
    mine = {"existingSecret": "mine"}
    ids = {"runAsUser": 1000680000, "runAsGroup": 0, "fsGroup": 1000680000}
    release = Release(
        "rendered", servers={"replicas": 3}, buckets=BUCKETS, clusterSecret=mine, rootKey=mine, podSecurityContext=ids
    )
    key = {"AWS_ACCESS_KEY_ID": "ROOTKEY", "AWS_SECRET_ACCESS_KEY": secrets.token_hex(20)}
    release.create_secret("mine", {"cluster.secret": secrets.token_hex(32), **key})

    def apply(*options: str) -> None:
        command = ["helm", "template", "--namespace=rendered", "--values=-", *options, "dulse"]
        release.kubectl("apply", "--filename=-", stdin=run(*command, CHART, stdin=json.dumps(release.values)))

    apply()
    release.kubectl("wait", "--for=condition=Complete", "job/dulse-apply", "--timeout=5m")
    release.wait_until_healthy(3)
    with SteadyClient(release.s3("mine")).during("a second render, and a restart"):
        apply("--no-hooks")
        release.kubectl("delete", "pod", "dulse-1")
        wait_until("it is back", lambda: release.kubectl("wait", "--for=condition=Ready", "pod/dulse-1"))
        release.wait_until_healthy(3)
    release.expect_safe_stops()
    passed(f"the pods have the addresses {', '.join(sorted(pod_addresses(release)))}")
    release.kubectl("delete", "statefulsets,services", "--all")
    wait_until("the pods are gone", lambda: not release.pods())


def keep_logs() -> None:
    shutil.rmtree(CACHE / "pods", ignore_errors=True)
    shutil.copytree("/var/log/pods", CACHE / "pods")
    (CACHE / "events.log").write_text(one_node.kubectl("get", "pods,events", "--all-namespaces"))


def main() -> None:
    scenarios = {
        "cluster": check_cluster,
        "growth": check_growth,
        "existing": check_existing,
        "identity": chart_identity.check_service_account,
        "upgrade": chart_zones.check_upgrade,
        "scheduling": chart_zones.check_scheduling,
        "subchart": check_subchart,
        "rendered": check_rendered,
    }
    parser = builds.argument_parser()
    parser.add_argument("--dns-delay", type=float, default=30)
    parser.add_argument("--ipv6", action="store_true")
    parser.add_argument("--only", choices=scenarios, action="append")
    arguments = parser.parse_args()
    sandbox.enter(partial(prepare, arguments.profile))
    images.set_up_podman()
    tags = [f"{images.IMAGE}:{VERSION}", f"{images.IMAGE}:next"]
    images.build(tags[0])
    run("podman", "tag", *tags)
    # urllib3 looked for IPv6 when it was imported, before the sandbox had a network.
    urllib3.util.connection.HAS_IPV6 = arguments.ipv6
    network = one_node.add_ipv6() if arguments.ipv6 else one_node.IPV4
    one_node.start_cluster(network, *tags)
    one_node.create_disks(30)
    cluster_dns.serve(network, arguments.dns_delay)
    chart_monitoring.define_kinds()
    try:
        for name in arguments.only or (["subchart", "rendered"] if arguments.ipv6 else scenarios):
            scenarios[name]()
    finally:
        keep_logs()


if __name__ == "__main__":
    exit_on_failure(main)
