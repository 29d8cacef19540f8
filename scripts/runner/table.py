"""Every check: its program, its small form or why it has none, and what it needs."""

from .check import Check, NoSmall, Small

DOWNLOAD = NoSmall("it downloads other programs")
OWN_BUILD = NoSmall("it needs a build of its own")
CARGO_TEST = NoSmall("`cargo test` has one")
SPEED = NoSmall("its figures need the full size and an idle machine")

ISOLATED = "namespaces ip"
NETWORKS = "root namespaces ip"
SLOW_LINKS = f"{NETWORKS} tc /dev/net/tun"
LOOP_DEVICES = "root namespaces /dev/loop-control losetup mkfs.ext4"
FUSE_DISKS = f"{LOOP_DEVICES} /dev/fuse cc pkg-config /usr/include/fuse3"
POSTGRES = "/usr/lib/postgresql/*/bin/initdb|initdb"
WITH_MINIO = f"{ISOLATED} micromamba"
WRK = f"{ISOLATED} wrk"
PODMAN = f"{NETWORKS} cargo podman runc catatonit busybox curl"

AWS_CLIENTS = "lib/aws_clients.txt"

GROUPS = {
    "Releases": {
        "side-by-side": Check("side_by_side.py", OWN_BUILD, "git", needs_dulse=False),
        "exhaustive": Check("checks/exhaustive.sh", CARGO_TEST, f"cargo {POSTGRES}", needs_dulse=False),
        "platforms": Check(
            "checks/platforms/platforms.py",
            OWN_BUILD,
            "cargo rustup curl aarch64-linux-gnu-gcc qemu-aarch64-static|qemu-aarch64",
            needs_dulse=False,
        ),
        "upgrade": Check(
            "checks/upgrade/upgrade.py",
            Small("--before $DULSE --scenario spread --watch 0 --requests 5 --no-large-files"),
            full_needs="namespaces ip",
            reads="tests/fixtures/*/level-*",
        ),
        "package": Check("checks/package.sh", DOWNLOAD, f"{ISOLATED} cargo curl", reads="README.md"),
    },
    "Deployment": {
        "chart": Check(
            "checks/deployment/chart_rendering.py",
            Small(),
            "git helm|micromamba",
            requirements="checks/deployment/chart_requirements.txt",
            reads="scripts/deploy/*",
            needs_dulse=False,
        ),
        "container": Check(
            "checks/deployment/container.py",
            DOWNLOAD,
            f"{PODMAN} micromamba iptables haproxy openssl",
            needs_dulse=False,
        ),
        "install": Check("checks/deployment/install.py", OWN_BUILD, f"{PODMAN} systemctl openssl", needs_dulse=False),
        "kubernetes": Check(
            "checks/deployment/kubernetes.py",
            DOWNLOAD,
            f"{PODMAN} {POSTGRES} micromamba iptables containerd dnsmasq promtool openssl",
            needs_dulse=False,
        ),
    },
    "Storage engine": {
        "disk-faults": Check(
            "checks/disk_faults.py",
            Small("power-cuts vacuum-kills errors bad-sectors failed-disks s3-power-cuts --rounds 2 --clients 16"),
            f"{FUSE_DISKS} ip strace",
            reads="docs/guide/maintenance.md",
        ),
        "engine-deep": Check("checks/engine_deep.sh", CARGO_TEST, "cargo", needs_dulse=False),
        "many-collections": Check("checks/many_collections.py", Small("--collections 20")),
        "mutations": Check("checks/mutations.py", Small("--patterns"), needs_dulse=False, reads="volume/*.rs"),
    },
    "Cluster faults": {
        "chaos": Check("checks/chaos.sh", CARGO_TEST, f"{NETWORKS} cargo strace", needs_dulse=False),
        "erasure-chaos": Check("checks/erasure_chaos.sh", CARGO_TEST, f"{LOOP_DEVICES} ip cargo strace"),
        "life-cycle-simulation": Check("checks/life_cycle_simulation.sh", CARGO_TEST, "cargo", needs_dulse=False),
        "model-deep": Check("checks/model_deep.sh", CARGO_TEST, "cargo", needs_dulse=False),
        "operator": Check("checks/operator/careless_operator.py", Small("--quick"), f"{ISOLATED} strace cc"),
        "two-sites": Check(
            "checks/mirror/two_sites.py",
            Small("--objects 100 --rounds 1 --rtt-ms 5 --max-age inf"),
            SLOW_LINKS,
            reads="docs/reference/mirror.md",
        ),
    },
    "S3 faults": {
        "catalog-failover": Check("checks/catalog_failover/catalog_failover.py", Small("--races 40"), POSTGRES),
        "catalog-migration": Check(
            "checks/catalog_migration/catalog_migration.py",
            Small("--objects 200 --builds current --filled-by current --kills catch-up"),
            POSTGRES,
        ),
        "copies": Check("checks/copies/copies.py", Small("--seeds 1,2"), ISOLATED, "micromamba openssl", AWS_CLIENTS),
        "event-deaths": Check(
            "checks/event_deaths/event_deaths.py", Small("--writes 500 --cycles 1"), f"{ISOLATED} nats-server"
        ),
        "s3-chaos": Check("checks/s3_chaos.sh", CARGO_TEST, f"{NETWORKS} cargo"),
        "s3-replace-masters": Check("checks/s3_replace_masters.py", Small("--objects 50")),
        "s3-simulation": Check("checks/s3_simulation.sh", CARGO_TEST, "cargo", needs_dulse=False),
        "s3-slow-network": Check("checks/s3_slow_network.py", Small("--only catch-up --objects 50"), SLOW_LINKS),
    },
    "S3 protocol and clients": {
        "applications": Check(
            "checks/applications/applications.py",
            DOWNLOAD,
            f"root {WITH_MINIO} {POSTGRES} openssl apt-get npm go javac mvn nginx curl chromedriver fusermount3",
        ),
        "event-clients": Check("checks/event_clients/event_clients.py", DOWNLOAD, WITH_MINIO),
        "iam-opentofu": Check("checks/iam_opentofu/iam_opentofu.py", DOWNLOAD, WITH_MINIO, requirements=AWS_CLIENTS),
        "mc-admin": Check("checks/minio_policies/mc_admin.py", DOWNLOAD, WITH_MINIO, requirements=AWS_CLIENTS),
        "minio-directory": Check("checks/s3_import/minio_directory.py", DOWNLOAD, WITH_MINIO, requirements=AWS_CLIENTS),
        "minio-policies": Check(
            "checks/minio_policies/minio_policies.py", DOWNLOAD, WITH_MINIO, requirements=AWS_CLIENTS
        ),
        "s3-differential": Check(
            "checks/s3_differential/s3_differential.py", DOWNLOAD, WITH_MINIO, requirements=AWS_CLIENTS
        ),
        "s3-import": Check("checks/s3_import/s3_import.py", DOWNLOAD, f"{WITH_MINIO} time", requirements=AWS_CLIENTS),
        "s3-model": Check("checks/s3_model/s3_model.py", Small("--quick")),
        "s3-policies": Check("checks/minio_policies/s3_policies.py", DOWNLOAD, WITH_MINIO, requirements=AWS_CLIENTS),
        "s3-postgres": Check(
            "checks/s3_postgres.sh",
            NoSmall("`.ci/postgres` is one"),
            f"cargo {POSTGRES} /usr/sbin/pgbouncer|pgbouncer",
            needs_dulse=False,
            reads=".ci/postgres* scripts/lib/postgres.py scripts/lib/selected_tests.sh",
        ),
        "s3-tests": Check("checks/s3_tests.sh", DOWNLOAD, "git"),
    },
    "The fid API": {
        "client-examples": Check(
            "checks/openapi_examples.py",
            Small(),
            full_needs="go node",
            reads="docs/reference/clients.md docs/examples/*",
        ),
        "openapi": Check("checks/openapi/openapi.py", DOWNLOAD, ISOLATED),
    },
    "SeaweedFS compatibility": {
        "clients": Check("clients/run.py", DOWNLOAD, "npm go javac mvn"),
        "compare-with-weed": Check("checks/compare_with_weed.py", DOWNLOAD, reads="docs/reference/compatibility.md"),
        "import-ec": Check("checks/import_ec.py", DOWNLOAD),
        "weed-reads-ours": Check("checks/weed_reads_ours.py", DOWNLOAD),
    },
    "Bad input": {
        "hostile": Check("checks/hostile.py", Small("--connections 50 --seconds 1")),
        "parsers": Check("checks/parsers.py", CARGO_TEST, "cargo", needs_dulse=False),
        "s3-policy-limit": Check("bench/policy_limit/policy_limit.py", SPEED, requirements=AWS_CLIENTS),
    },
    "Web pages and alerts": {
        "alerts": Check("checks/alerts.py", Small(), "prometheus openssl", reads="scripts/deploy/*"),
        "admin-pages": Check(
            "checks/admin_pages.py", Small("--flow actions --scheme dark"), f"{ISOLATED} chromedriver npm"
        ),
        "files-page": Check(
            "checks/files_page.py", Small("--look phone --flow files --flow one-origin"), "chromedriver npm openssl"
        ),
        "browser-trust": Check("checks/browser_trust.py", Small(), "chromedriver nginx"),
        "upload-link": Check("checks/upload_link.py", Small(), "chromedriver nginx npm"),
        "resumable-upload": Check(
            "checks/resumable_upload.py",
            DOWNLOAD,
            "chromedriver nginx npm ffmpeg",
            requirements="checks/resumable_upload.txt",
        ),
        "thumbnails": Check(
            "checks/thumbnails/show_thumbnails.py",
            DOWNLOAD,
            "chromedriver /usr/share/color/icc/ghostscript /usr/share/backgrounds/mate",
        ),
        "console": Check("checks/console.py", Small("--scheme light --flow buckets"), "chromedriver npm openssl"),
        "sso": Check(
            "checks/sso/sso.py", DOWNLOAD, f"{ISOLATED} java mvn chromedriver openssl", requirements=AWS_CLIENTS
        ),
        "pages": Check("checks/pages.py", Small("--only tour --minutes 1 --look phone"), "chromedriver", ISOLATED),
    },
    "Benchmarks against other stores": {
        "codec": Check("checks/codec/compare.py", OWN_BUILD, "cargo go", needs_dulse=False),
        "hard-disks": Check("bench/peers/hard_disks.py", DOWNLOAD, f"{WRK} {FUSE_DISKS} nginx"),
        "jobs": Check("bench/peers/jobs.py", DOWNLOAD, f"{WITH_MINIO} aws vips /usr/share/backgrounds/mate"),
        "peers": Check(
            "bench/peers/peers.py",
            Small(
                "--systems dulse --workloads submit,s3,fid,website,files,beside-large,keys,versions,parts,slow-sync"
                ",idle-replicas --servers 1 --sizes 1k --parts 12 --replicas 24 --idle-seconds 0.5 --seconds 0.2"
                " --rounds 1"
            ),
            f"{WRK} {FUSE_DISKS}",
            "micromamba openssl",
        ),
    },
    "Benchmarks of startup and scale": {
        "backup-cost": Check(
            "bench/backup_cost/backup_cost.py",
            Small("--objects 2000 --builds current --filled-by current --backends embedded --rounds 1"),
            f"{POSTGRES} strace restic",
        ),
        "catalog-scale": Check(
            "bench/peers/catalog_scale.py",
            Small(
                "--stages load,migrate,start-reads,restart,catch-up,rolling,slow-reads --small 2100 --large 2100"
                " --deployments small --start-rows 50000 --cluster-rows 50000 --slow-rows 50000 --uploads 100"
                " --missed-puts 100 --seconds 0.2 --rounds 1"
            ),
            f"{WRK} {POSTGRES} {FUSE_DISKS}",
        ),
        "fid-files": Check(
            "bench/fid_files.py", Small("--only ls --only vacuum --only commands --scale 0.01"), "wrk curl"
        ),
        "first-run": Check("bench/first_run.py", OWN_BUILD, f"{ISOLATED} cargo curl", needs_dulse=False),
        "memory-limit": Check(
            "bench/memory_limit.py", Small("--limit-mib 4096 --uploads 2 --upload-mib 8 --downloads 2")
        ),
        "needle-map": Check("bench/needle_map.py", OWN_BUILD, "cargo", needs_dulse=False),
        "start-time": Check("checks/start_time.py", SPEED),
    },
    "Benchmarks of failover and background work": {
        "catalog-expiry": Check("checks/catalog_expiry.py", Small("--seconds 1 --gateways 2 --settle 0"), POSTGRES),
        "failover": Check("checks/failover.py", SPEED, NETWORKS),
        "repair-rate": Check("checks/repair_rate.py", SPEED),
    },
}
CHECKS = {name: check for group in GROUPS.values() for name, check in group.items()}
