//! The guide's recipe for a copy off site, with a real restic and a second store.

use std::{fs, path::Path, process::Command};

use crate::{
    backup::{
        commands::{at, store_cat, succeeds},
        serving::Served,
    },
    harness::Server,
    needles::Needles,
    prerequisites::skip,
    process::{program, run},
    s3_client::Caller,
};

const GUIDE: &str = include_str!("../../../docs/guide/backup.md");
/// The directories that the recipe uses. The test has its own below a temporary directory.
const DIRS: [&str; 4] = ["/root", "/etc/cron.d", "/mnt/backup", "/usr/local/sbin"];

/// The recipe's blocks. They are marked `bash`, because the machines on which the guide's `sh` blocks
/// run have no second site.
fn blocks() -> Vec<&'static str> {
    let parts = GUIDE.split("\n```bash\n").skip(1);
    parts.map(|part| part.split("\n```\n").next().unwrap()).collect()
}

fn run_block(block: &str, machine: &Path) -> bool {
    let mut script = block.to_owned();
    for dir in DIRS {
        script = script.replace(dir, &format!("{}{dir}", machine.display()));
    }
    let script = script.replace("/usr/local/bin/dulse", program().to_str().unwrap());
    let mut shell = Command::new("bash");
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", machine);
    let output = run(shell.env("AWS_EC2_METADATA_DISABLED", "true").args(["-euc", &script]));
    println!("{output:?}");
    output.status.success()
}

#[test]
#[ignore = "scenario"]
fn scenario_everything_returns_from_restic_after_the_cluster_and_its_backup_are_lost() {
    if Command::new("restic").arg("version").output().is_err() {
        return skip("restic");
    }
    let [there, back] = blocks()[..] else { panic!("the recipe's blocks have changed") };
    let machine = tempfile::tempdir().unwrap();
    let path = |name: &str| machine.path().join(&name[1..]);
    DIRS.iter().for_each(|dir| fs::create_dir_all(path(dir)).unwrap());
    let second_site = Server::builder().start();
    let Caller { host, access_key, secret_key } = Caller::of(&second_site);
    let settings = format!(
        "export RESTIC_REPOSITORY=s3:http://{host}/off-site RESTIC_PASSWORD=test\n\
         export AWS_ACCESS_KEY_ID={access_key} AWS_SECRET_ACCESS_KEY={secret_key}\n"
    );
    fs::write(path("/root/restic.env"), settings).unwrap();

    let source = Server::builder().start();
    let root = store_cat(&source, b"meow");
    let mut files = Needles::default();
    let deleted = files.put(&source, b"only in the first generation");
    let dir = path("/mnt/backup/dulse");
    succeeds(&source, "backup create --name=nightly", &dir);
    assert!(run_block(there, machine.path()));
    succeeds(&source, "delete", deleted.fid.as_ref());
    files.note_deleted(&deleted.fid);
    files.put(&source, b"from the second night");
    succeeds(&source, "backup create --name=nightly", &dir);
    let nightly = "/usr/local/sbin/dulse-off-site";
    assert!(run_block(nightly, machine.path()));

    // The repository's newest snapshot is of something else.
    let certificate = path("/root/certificate");
    fs::write(&certificate, "expired").unwrap();
    assert!(run_block(". /root/restic.env; restic backup /root/certificate", machine.path()));
    fs::write(&certificate, "renewed").unwrap();

    drop(source);
    fs::remove_dir_all(&dir).unwrap();
    assert!(!run_block(nightly, machine.path()), "a missing backup must not replace the copy");
    assert!(run_block(back, machine.path()));
    assert_eq!(fs::read_to_string(&certificate).unwrap(), "renewed");
    let first = Served::start(&dir, Some(1));
    assert_eq!(first.get_fid(&deleted.fid).unwrap(), b"only in the first generation");
    let interim = Server::builder().start();
    succeeds(&interim, "restore s3://photos/cat --from", &dir);
    assert_eq!(Caller::of(&interim).get("/photos/cat").text(), "meow");
    let restored = Server::builder().start();
    succeeds(&restored, "backup restore-cluster", &dir);
    files.assert_kept(&restored);
    assert_eq!(at(&restored, &root).get("/photos/cat").text(), "meow");
}

#[test]
fn no_example_of_a_restore_destroys_anything() {
    let examples = GUIDE.lines().filter(|line| line.starts_with("dulse restore "));
    let destructive: Vec<&str> = examples.filter(|line| line.contains("--overwrite")).collect();
    assert_eq!(destructive, [""; 0]);
}

/// Disks that take turns at one mount point cannot be told from a replaced one.
#[test]
fn the_guide_promises_no_notice_about_a_replaced_disk() {
    assert!(GUIDE.contains("begins a new backup on the empty disk without a warning"));
}

#[test]
fn no_upgrade_note_advises_an_import_into_buckets_that_are_in_use() {
    let notes = include_str!("../../../docs/reference/earlier-releases.md");
    let advice = notes.lines().find(|line| line.contains("from SeaweedFS could omit objects"));
    assert!(advice.unwrap().contains("`--to` a spare bucket"), "{advice:?}");
}
