"""Which checks each suite has, as their command lines."""

# The gate has these, and the small forms. They run side by side, the longest first.
GATE = (
    "applications --prefix mixed",
    "s3-tests",
    "s3-differential",
    "s3-policies",
    "minio-directory",
    "s3-import seaweedfs garage --seeds 0..9",
    "clients",
    "compare-with-weed",
    "weed-reads-ours",
    "import-ec",
    "copies --under-load 300",
    "package",
)
# These build, or do as much as they can in their time.
GATE_ALONE = (
    "upgrade",
    "s3-postgres",
    "disk-faults power-cuts --minutes 4",
    # A run takes two minutes.
    "chaos 2",
    "operator --minutes 4",
    "copies --minutes 4",
)
# The lines above include the small forms of these.
GATE_COVERS = ("upgrade", "operator", "copies")

# Repeated while there is time. $SEED and the range $SEEDS are new each time, and the others choose their own.
# $MINUTES is a share of the time that is left.
SOAK_SEEDED = (
    "chaos 3",
    "copies --seeds $SEEDS --minutes $MINUTES",
    "copies --under-load 1000 --seeds $SEED",
    "disk-faults --seed $SEED --minutes $MINUTES",
    "engine-deep 1000000 $SEED",
    "erasure-chaos 150",
    "import-ec --seed $SEED",
    "life-cycle-simulation --first=$SEED",
    "mc-admin --seed $SEED",
    "minio-directory --seed $SEED",
    "minio-policies --seed $SEED",
    "minio-policies --seed $SEED --minio oldest",
    "openapi --seed $SEED",
    "operator --seeds $SEEDS --minutes $MINUTES",
    "operator --only files --jobs 4 --seeds $SEEDS --minutes $MINUTES",
    "parsers --minutes 1",
    "s3-chaos 90",
    "s3-differential --seed $SEED",
    "s3-policies --seed $SEED",
    "s3-simulation 20000 all $SEED",
)
SOAK_ONCE = (
    "admin-pages",
    "applications listings",
    "browser-trust",
    "catalog-failover",
    "catalog-migration --builds current",
    "catalog-migration --kills activate never --objects 10000 --builds current --prune",
    "console",
    "container",
    "event-clients",
    "event-deaths",
    "exhaustive",
    "files-page",
    "hostile",
    "iam-opentofu",
    "install",
    "kubernetes",
    "many-collections",
    "memory-limit",
    "model-deep",
    "mutations",
    "pages",
    "platforms",
    "resumable-upload",
    "s3-import cut-over",
    "s3-import seaweedfs garage",
    "s3-import seaweedfs-oldest ceph --seeds 0..50",
    "s3-model",
    "s3-replace-masters",
    "s3-slow-network",
    "sso",
    "thumbnails",
    "two-sites",
    "upload-link",
)

# A run with the name and the arguments of a benchmark below refuses an unoptimized binary.
# These call `record_cost`, and run on the last release too.
BENCHMARKS_COMPARED = (
    "catalog-expiry",
    "failover",
    "needle-map",
    "pages --only night --only many-volumes",
    "peers --systems dulse --idle-seconds 1",
    "repair-rate",
    "s3-import benchmark",
    "s3-policy-limit",
    "start-time",
)
BENCHMARKS_REPORTED = (
    "backup-cost",
    "catalog-expiry --gateways 1 4 --objects 30000 --commit-ms 50 --round-trip-ms 0 --builds released current",
    "catalog-migration --kills never",
    "catalog-scale",
    "codec",
    "fid-files",
    "first-run",
    "hard-disks",
    "jobs",
    "memory-limit",
    "peers",
    "repair-rate --drain",
    "repair-rate --moves",
)
