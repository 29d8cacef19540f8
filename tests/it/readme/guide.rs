//! The guide's shell blocks, unchanged, on the simulated machines of `guide/run.sh`.
//!
//! Only `systemctl` and `scp` are stand-ins. The scripts in this file do what a page says in prose, or check
//! what it promises.

use std::process::{Command, Stdio};

use super::{all_shell_blocks, document, has_aws, root, section};
use crate::{prerequisites::skip, process::program};

const NAMESPACES: [&str; 5] = ["--pid", "--fork", "--kill-child", "--mount-proc", "--net"];
/// Ends the guide's waits of an hour, if a cluster never recovers.
const TIME_LIMIT: &str = "15m";
/// Reads what the page on clusters has stored.
const READ_BACK: &str = r#"dulse get "$fid" | cmp - hello.txt
    aws s3 cp s3://photos/hello.txt - | cmp - hello.txt"#;
const ADD_MASTER_KEY: &str = r#"dulse s3 master-key add --key-file /etc/dulse/keys
    echo 's3-key-file = "/etc/dulse/keys"' >> /etc/dulse/dulse.toml
    scp -rp /etc/dulse 10.0.0.2:/etc/
    scp -rp /etc/dulse 10.0.0.3:/etc/"#;
/// The prefix and the bucket of the page on backups. An encrypted upload fails until the master key is active.
const STORE_MORE: &str = "aws s3 cp hello.txt s3://photos/2026/plain.txt
    until aws s3 cp --sse AES256 README.md s3://photos/2026/secret.md; do sleep 1; done
    aws s3 mb s3://documents
    aws s3api put-bucket-versioning --bucket documents --versioning-configuration Status=Enabled
    aws s3 cp hello.txt s3://documents/report
    aws s3 cp README.md s3://documents/report";
const MAKE_MISTAKES: &str = r#"aws s3 cp README.md s3://photos/hello.txt
    aws s3 rm --recursive s3://photos/2026/
    for version in $(aws s3api list-object-versions --bucket documents --query 'Versions[].VersionId' --output text); do
        aws s3api delete-object --bucket documents --key report --version-id="$version"
    done
    aws s3 rb s3://documents
    dulse delete "$fid"
    if dulse get "$fid"; then exit 1; fi"#;
/// Runs the command that the page has given to cron.
const NIGHTLY_RUN: &str = "sed -n 's/^0 2 .* root //p' /etc/cron.d/dulse-backup > nightly.sh
    env -u DULSE_CONFIG sh -e nightly.sh > nightly.log
    grep generation nightly.log";
/// Reads what [`STORE_MORE`] has stored, and the download of the fid.
const READ_MORE_BACK: &str = r#"aws s3 cp s3://photos/2026/plain.txt - | cmp - hello.txt
    aws s3api get-object --bucket photos --key 2026/secret.md secret.md | jq -en 'input.ServerSideEncryption == "AES256"'
    cmp secret.md README.md
    set -- $(aws s3api list-object-versions --bucket documents-restored --query 'Versions[].VersionId' --output text)
    test $# = 2
    aws s3api get-object --bucket documents-restored --key report --version-id="$1" newer
    aws s3api get-object --bucket documents-restored --key report --version-id="$2" older
    cmp newer README.md
    cmp older hello.txt
    cmp recovered.txt hello.txt"#;

/// The blocks that a reader runs, in order.
#[derive(Default)]
struct Steps(Vec<String>);

impl Steps {
    fn page(self, name: &str) -> Self {
        self.text(&document(&format!("docs/guide/{name}.md")))
    }

    fn section(self, name: &str, heading: &str) -> Self {
        self.text(&section(&format!("docs/guide/{name}.md"), heading))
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

    fn three_servers() -> Self {
        Self::default().install_on("each server").page("cluster")
    }

    fn run(self) {
        if !has_prerequisites() {
            return skip("root, overlayfs, loop devices, iproute2, aws, jq, nginx and openssl");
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

fn has_prerequisites() -> bool {
    let probe = "PATH=$PATH:/usr/sbin; hash ip jq mkfs.ext4 nginx openssl setpriv; losetup --find
        mount -t overlay overlay -o lowerdir=/etc:/usr /mnt";
    let output = Command::new("unshare").args(NAMESPACES).args(["bash", "-ec", probe]).output();
    output.is_ok_and(|output| output.status.success()) && has_aws()
}

#[test]
#[ignore = "scenario"]
fn scenario_the_trial_cluster_survives_a_killed_server() {
    Steps::default().section("quick-start", "Three servers on one machine").run();
}

#[test]
#[ignore = "scenario"]
fn scenario_nginx_serves_an_applications_files_and_nothing_else() {
    let start_nginx = "rm -f /etc/nginx/conf.d/*
        echo 'pid /run/nginx.pid; events {} http { include conf.d/*.conf; }' > /etc/nginx/nginx.conf
        nginx";
    let check = r#"status() { curl -s -o /dev/null -w '%{http_code}' "$@"; }
        site=http://127.0.0.1:8000
        test "$(wc -c < thumbnail.png)" -lt "$(wc -c < docs/pictures/cluster.png)"
        test "$(status $site/files/$fid)" = 404
        fid=$(curl -fsS -H "Origin: $site" -F file=@README.md $site/upload)
        test "$(status -X DELETE $site/files/$fid)" = 403
        test "$(status -T app.py $site/thumbnails/$fid)" = 403
        test "$(status $site/files/status)" = 501    # from the application, which has no GET
        test "$(status -F a=@app.py -F b=@app.py $site/upload)" = 400
        curl -fsS $site/files/$fid | cmp - README.md"#;
    Steps::default().script(start_nginx).page("web-application").script(check).run();
}

#[test]
#[ignore = "scenario"]
fn scenario_the_pages_on_s3_create_a_user_that_is_confined_to_its_bucket() {
    let check = "AWS_ACCESS_KEY_ID=billing AWS_SECRET_ACCESS_KEY=$(cat billing.secret)
        aws s3 cp README.md s3://invoices/
        aws s3 cp README.md s3://documents/ 2>&1 | grep AccessDenied";
    Steps::default().page("s3").page("users").script(check).run();
}

#[test]
#[ignore = "scenario"]
fn scenario_minios_command_serves_minios_data_with_dulse_before_it() {
    // The other block builds the image, which `scripts/check container` does with Podman.
    let blocks = all_shell_blocks(&document("docs/guide/minio-image.md"));
    let [_, command] = &blocks[..] else { panic!("the page's blocks have changed: {blocks:?}") };
    let drive = root().join("tests/fixtures/minio-drives/minio-1.tar.gz");
    let unpack = format!("mkdir /mnt/data; tar -xzf '{}' -C /mnt/data", drive.display());
    // The drive's MinIO had this webhook.
    let webhook = "echo 'pid /run/nginx.pid; events {} http { server { listen 8000; return 200; } }' \
            > /etc/nginx/nginx.conf
        nginx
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
fn scenario_a_single_server_runs_as_a_service() {
    let check = "dulse put README.md; ls /var/lib/dulse/*.dat";
    Steps::default().page("install").script(check).run();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_cluster_with_tls_undoes_mistakes_is_restored_and_passes_the_checklist() {
    let cluster = document("docs/guide/cluster.md");
    let (configure, start) = cluster.split_once("\n## 4. Start the servers\n").unwrap();
    let backup = document("docs/guide/backup.md");
    let (back_up, rest) = backup.split_once("\n## Get data back\n").unwrap();
    let (get_back, rest) = rest.split_once("\n## What a backup keeps\n").unwrap();
    Steps::default()
        .install_on("each server")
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
        .page("production")
        .run();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_fourth_server_joins_and_leaves() {
    Steps::three_servers().install_on("10.0.0.4").page("capacity").script(READ_BACK).run();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_cluster_is_restarted_renewed_and_repaired() {
    let text = document("docs/guide/maintenance.md");
    let (before_failure, after_failure) = text.split_once("\n## When a machine fails\n").unwrap();
    let lose_machine = "# On 10.0.0.3
        systemctl kill --signal KILL dulse
        rm -r /etc/dulse /var/lib/dulse
        userdel --force dulse";
    Steps::three_servers()
        .text(before_failure)
        .script(lose_machine)
        .script("until dulse status --json | grep SERVER_GONE; do sleep 0.5; done")
        .install_on("10.0.0.3")
        .text(after_failure)
        .script(READ_BACK)
        .run();
}
