//! The guide's shell blocks, unchanged, on the simulated machines of `guide/run.sh`.
//!
//! Only `systemctl` and `scp` are stand-ins. The scripts in this file do what a page says in prose, or check
//! what it promises.

use std::process::{Command, Stdio};

use super::{all_shell_blocks, document, first_screen, has_aws, root, section};
use crate::{prerequisites::skip, process::program};

const NAMESPACES: [&str; 5] = ["--pid", "--fork", "--kill-child", "--mount-proc", "--net"];
/// Ends the guide's waits of an hour, if a cluster never recovers.
const TIME_LIMIT: &str = "15m";
/// Reads what the page on clusters has stored.
const READ_BACK: &str = r#"dulse get "$fid" | cmp - hello.txt
    aws s3 cp s3://photos/hello.txt - | cmp - hello.txt"#;
const EXPECT_HEALTH: &str = "dulse cluster wait --healthy";
const START_NGINX: &str = "rm -f /etc/nginx/conf.d/*
    echo 'pid /run/nginx.pid; events {} http { include conf.d/*.conf; }' > /etc/nginx/nginx.conf
    nginx";
/// Checks that nginx serves the application's files, and nothing else.
const CHECK_APPLICATION: &str = r#"status() { curl -s -o /dev/null -w '%{http_code}' "$@"; }
    site=http://127.0.0.1:8000
    test "$(wc -c < thumbnail.png)" -lt "$(wc -c < docs/pictures/cluster.png)"
    test "$(status $site/files/$fid)" = 200
    cached=$(find /var/cache/nginx-thumbnails -type f | sort | grep .)
    curl -fsS --retry 8 -o /dev/null $site/    # the application may still be starting
    public=$fid
    link=http:$(curl -fsS -X POST $site/link/image | jq -r .uploadUrl)
    fid=$(basename "${link%\?*}")
    test "$(status -T README.md $site/files/$fid)" = 401
    test "$(status -T README.md "$link")" = 400
    test "$(status -T README.md -H 'Content-Type: image/png' "$link")" = 201
    test "$(status -T app.py -H 'Content-Type: image/png' "$link")" = 409
    test "$(status -X DELETE "$link")" = 403
    test "$(status -T app.py $site/thumbnails/$fid)" = 403
    curl -fsS $site/files/status | grep uploadUrl    # the application's page
    test "$(status $site/files/$fid)" = 401
    link=http:$(curl -fsS -X POST $site/link/image | jq -r .uploadUrl)
    fid=$(basename "${link%\?*}")
    curl -fsS -T docs/pictures/cluster.png -H 'Content-Type: image/png' "$link"
    curl -fsSL $site/view/$fid | cmp - thumbnail.png
    test "$(status $site/thumbnails/$fid)" = 401
    test "$(find /var/cache/nginx-thumbnails -type f | sort)" = "$cached"
    for _ in $(seq 500); do echo "url = $site/"; done | curl -s -K - | grep -c '429 Too Many'
    # A machine without power neither answers nor refuses.
    python3 -c 'import socket, time; s = socket.create_server(("127.0.0.1", 8079)); time.sleep(50)' &
    sed -i 's/keepalive 16;/server 127.0.0.1:8079; &/' /etc/nginx/conf.d/dulse.conf
    nginx -s reload
    for _ in 1 2 3 4; do sleep 0.5; curl -fsS --max-time 40 $site/files/$public | cmp - docs/pictures/cluster.png; done
    kill $!"#;
/// Checks that the declared user is confined to its bucket.
const CHECK_USER: &str = "(AWS_ACCESS_KEY_ID=billing AWS_SECRET_ACCESS_KEY=$(cat billing.secret)
    aws s3 cp README.md s3://invoices/
    aws s3 cp README.md s3://documents/ 2>&1 | grep AccessDenied)";
const CHECK_WEBSITE: &str = "site=http://docs.localhost:8334
    curl -fsSL $site/manual/ | grep Guide
    curl -sS $site/missing | grep 'No such page'";
const LOSE_MACHINE: &str = "# On 10.0.0.3
    systemctl kill --signal KILL dulse
    rm -r /etc/dulse /var/lib/dulse
    userdel --force dulse";
const ADD_MASTER_KEY: &str = r#"dulse s3 master-key add --key-file /etc/dulse/keys
    echo 's3-key-file = "/etc/dulse/keys"' >> /etc/dulse/dulse.toml
    scp -rp /etc/dulse 10.0.0.2:/etc/
    scp -rp /etc/dulse 10.0.0.3:/etc/"#;
/// Stores the prefix and the bucket that the page on backups uses. An encrypted upload fails until
/// the master key is active.
const STORE_MORE: &str = "aws s3 cp hello.txt s3://photos/2026/plain.txt
    until aws s3 cp --sse AES256 README.md s3://photos/2026/secret.md; do sleep 1; done
    aws s3 mb s3://documents
    aws s3api put-bucket-versioning --bucket documents --versioning-configuration Status=Enabled
    aws s3 cp hello.txt s3://documents/report
    aws s3 cp README.md s3://documents/report";
const MAKE_MISTAKES: &str = r#"aws s3 rm s3://photos/hello.txt
    aws s3 rm --recursive s3://photos/2026/
    for version in $(aws s3api list-object-versions --bucket documents --query 'Versions[].VersionId' --output text); do
        aws s3api delete-object --bucket documents --key report --version-id="$version"
    done
    aws s3 rb s3://documents
    dulse delete "$fid"
    if dulse get "$fid"; then exit 1; fi"#;
/// Checks that the service logs S3 requests, and continues in a new file after a rotation.
const ROTATE_LOG: &str = "log=/var/log/dulse/s3-access.log
    eval \"$(dulse s3 env --endpoint https://10.0.0.1:8333)\"
    aws s3 ls
    until grep -q ListBuckets $log; do sleep 0.1; done
    logrotate --force --state rotation.state /etc/logrotate.d/dulse
    until [ -e $log ]; do sleep 0.1; done
    aws s3 ls
    until grep -q ListBuckets $log; do sleep 0.1; done
    grep -q ListBuckets $log.1";
/// Runs the command that the page has given to cron.
const NIGHTLY_RUN: &str = "sed -n 's/^0 2 .* root //p' /etc/cron.d/dulse-backup > nightly.sh
    env -u DULSE_CONFIG sh -e nightly.sh > nightly.log
    grep generation nightly.log";
/// Reads what [`STORE_MORE`] has stored.
const READ_MORE_BACK: &str = r#"aws s3 cp s3://photos/2026/plain.txt - | cmp - hello.txt
    aws s3api get-object --bucket photos --key 2026/secret.md secret.md | jq -en 'input.ServerSideEncryption == "AES256"'
    cmp secret.md README.md
    set -- $(aws s3api list-object-versions --bucket documents --query 'Versions[].VersionId' --output text)
    test $# = 2
    aws s3api get-object --bucket documents --key report --version-id="$1" newer
    aws s3api get-object --bucket documents --key report --version-id="$2" older
    cmp newer README.md
    cmp older hello.txt
    aws s3 cp s3://documents-old/report - | cmp - README.md"#;

/// The blocks that a reader runs, in order.
#[derive(Default)]
struct Steps(Vec<String>);

impl Steps {
    fn page(self, name: &str) -> Self {
        self.text(&document(&format!("docs/guide/{name}.md")))
    }

    fn text(mut self, text: &str) -> Self {
        self.0.extend(all_shell_blocks(text));
        self
    }

    fn script(mut self, script: &str) -> Self {
        self.0.push(script.to_owned());
        self
    }

    fn install_on(self, machines: &str) -> Self {
        let text = section("docs/guide/install.md", "Install the program");
        self.text(&text.replace("each server", machines))
    }

    /// Ctrl-C in the terminal of `dulse ROLE`.
    fn stop(self, role: &str) -> Self {
        self.script(&format!(
            "pid=$(cat {role}.pid); rm {role}.pid; kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.1; done"
        ))
    }

    /// The README's first screen, and then the pages on using dulse, on the store that it has left.
    fn use_dulse(mut self) -> Self {
        self = self.text(&first_screen());
        self.0.retain(|block| block != "cargo test --workspace");
        let quick_start = document("docs/guide/quick-start.md");
        let (one_master, trial) = split_at_heading(&quick_start, "Three servers on one machine");
        let trial = all_shell_blocks(trial).join("\n") + "\nkill $(jobs -p) || true; wait";
        self.text(one_master)
            .stop("volume")
            .stop("server")
            .script(&trial)
            .script(START_NGINX)
            .page("web-application")
            .script(CHECK_APPLICATION)
            .script(EXPECT_HEALTH)
            .page("s3")
            .page("users")
            .script(CHECK_USER)
            .stop("server")
            .page("website")
            .script(CHECK_WEBSITE)
            .script("aws s3 cp s3://photos/README.md - | cmp - README.md")
            .script(EXPECT_HEALTH)
            .stop("server")
    }

    /// A single server becomes one of three, whose data is then damaged and restored.
    fn install_and_back_up(self) -> Self {
        let cluster = document("docs/guide/cluster.md");
        let (configure, start) = split_at_heading(&cluster, "4. Start the servers");
        let backup = document("docs/guide/backup.md");
        let (back_up, rest) = split_at_heading(&backup, "Get data back");
        let (get_back, rest) = split_at_heading(rest, "What a backup keeps");
        self.page("install")
            .text(configure)
            .script(ADD_MASTER_KEY)
            .text(start)
            .script(STORE_MORE)
            .text(back_up)
            .script(MAKE_MISTAKES)
            .script(NIGHTLY_RUN)
            .text(get_back)
            .script(READ_BACK)
            .script(READ_MORE_BACK)
            .script(NIGHTLY_RUN)
            .text(rest)
            .script("cmp rehearsal/2026/secret.md README.md")
            .script(READ_BACK)
            .page("monitoring")
            .script(&format!("({ROTATE_LOG})"))
    }

    /// A fourth server joins and leaves, and a machine is lost and replaced.
    fn grow_and_repair(self) -> Self {
        let maintenance = document("docs/guide/maintenance.md");
        let (before_failure, after_failure) =
            split_at_heading(&maintenance, "When a machine fails");
        self.install_on("10.0.0.4")
            .page("capacity")
            .script(READ_BACK)
            .text(before_failure)
            .script(LOSE_MACHINE)
            .script(
                "until dulse status | grep 'machine 10.0.0.3 is unreachable'; do sleep 0.5; done",
            )
            .install_on("10.0.0.3")
            .text(after_failure)
            .script(READ_BACK)
    }

    fn run(self) {
        if !has_prerequisites() {
            return skip(
                "root, overlayfs, loop devices, iproute2, aws, jq, logrotate, nginx and openssl",
            );
        }
        let output = Command::new("timeout")
            .args(["--signal=KILL", TIME_LIMIT, "unshare"])
            .args(NAMESPACES)
            .args([root().join("tests/it/readme/guide/run.sh"), program(), root().to_owned()])
            .args(self.0)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        println!("{}", String::from_utf8_lossy(&output.stdout));
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

fn split_at_heading<'a>(text: &'a str, heading: &str) -> (&'a str, &'a str) {
    text.split_once(&format!("\n## {heading}\n")).unwrap()
}

fn has_prerequisites() -> bool {
    let probe =
        "PATH=$PATH:/usr/sbin; hash ip jq logrotate mkfs.ext4 nginx openssl setpriv; losetup --find
        mount -t overlay overlay -o lowerdir=/etc:/usr /mnt";
    let output = Command::new("unshare").args(NAMESPACES).args(["bash", "-ec", probe]).output();
    output.is_ok_and(|output| output.status.success()) && has_aws()
}

#[test]
#[ignore = "scenario"]
fn scenario_the_readme_and_the_pages_on_using_dulse_run_in_order_on_one_store() {
    Steps::default().use_dulse().run();
}

#[test]
#[ignore = "scenario"]
fn scenario_minios_command_serves_minios_data_with_dulse_before_it() {
    // The other block builds the image, which `scripts/check container` does with Podman.
    let blocks = all_shell_blocks(&document("docs/guide/minio-image.md"));
    let [_, command] = &blocks[..] else { panic!("the page's blocks have changed: {blocks:?}") };
    let drive = root().join("tests/fixtures/minio-drives/minio-1.tar.gz");
    let unpack = format!("mkdir /mnt/data; tar -xzf '{}' -C /mnt/data", drive.display());
    // The drive's MinIO had this webhook, and this root key.
    let webhook = "echo 'pid /run/nginx.pid; events {} http { server { listen 8000; return 200; } }' \
            > /etc/nginx/nginx.conf
        nginx
        export MINIO_ROOT_USER=minioadmin MINIO_ROOT_PASSWORD=minioadmin
        export MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK=on MINIO_NOTIFY_WEBHOOK_ENDPOINT_HOOK=http://127.0.0.1:8000";
    let start = format!(
        "({command}) >server.log 2>&1 & until grep -qsx ready server.log; do kill -0 $!; sleep 0.1; done"
    );
    let check = "AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_ACCESS_KEY_ID=minioadmin
        AWS_SECRET_ACCESS_KEY=minioadmin
        aws s3 cp s3://plain/inline copy
        test -s copy
        curl -fsSL http://127.0.0.1:9001/ | grep -i '<html'";
    Steps::default().script(&unpack).script(webhook).script(&start).script(check).run();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_service_becomes_a_cluster_that_is_restored_and_passes_the_checklist() {
    Steps::default().install_and_back_up().page("production").run();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_the_readme_and_the_whole_guide_run_in_order() {
    Steps::default().use_dulse().install_and_back_up().grow_and_repair().page("production").run();
}
