//! Findings meet hostile names of collections, racks, directories and files.
//!
//! A row either provokes its finding in a real cluster, or leaves it to the type of a finding's
//! commands and to `tests/tidy/messages.rs`, which let no unquoted text into any command. Provoke a
//! finding whose message or commands contain a name that a client can choose.

use std::{fs, path::PathBuf, process::Command};

use dulse_shared::wire::FindingCode::{self, *};
use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use super::{
    FILE_NAME, MARK, NAME, arguments_of, assert_harmless, encoded, has_intact_names, submit,
};
use crate::{
    backup::commands::{administer, command, find, flip, run_by},
    harness::{Role, Server, ServerBuilder, eventually, run},
    http::{get, send},
    process::program,
    site::LIMIT,
};

/// Brings a new cluster into the state that a finding reports. The first server has the master.
type Provocation = fn(&Disks) -> Vec<Server>;

const PROVOKED: &[(FindingCode, Provocation)] = &[
    (ReplicationBelowDefault, below_default),
    (TooFewServers, too_few_servers),
    (Full, full),
    (ServerCopy, copied_server),
    (VolumeNotServed, invalid_volume_file),
    (VolumeCorrupt, corrupt_file),
    (MirrorFailing, failed_backup),
    (ServerUnused, lone_server),
    (ServerGone, stopped_server),
];

const LEFT_TO_THE_TYPE: &[FindingCode] = &[
    NoLeader,
    StatusIncomplete,
    LeaderUnreachable,
    MastersLost,
    MasterStray,
    MasterRemoved,
    MasterGone,
    MastersMissing,
    MasterDiskFull,
    MasterJoining,
    MasterLagging,
    MasterBehind,
    CatalogTransferFailed,
    CatalogDamaged,
    DefaultsDiffer,
    CertificateExpiring,
    CertificateExpired,
    UpgradeNotFinalized,
    NoVolumeServer,
    ServerUnreachable,
    ServerOtherCluster,
    VolumeCreationFailed,
    CannotGrow,
    LowSpace,
    ReserveTooSmall,
    Draining,
    DrainBlocked,
    DirectoryFailed,
    DiskFailed,
    DiskStalled,
    SlowSyncs,
    FewInodes,
    ClocksApart,
    OtherAccess,
    Contradiction,
    VolumeUnderReplicated,
    VolumeMoving,
    ReplicasShareMachine,
    ReplicationPending,
    CodeNarrowed,
    VolumeOldFormat,
    VolumeDegraded,
    VolumeShardsLost,
    ErasureCodingFailed,
    ShardsUnknown,
    VolumeBehind,
    VolumeUnavailable,
    VolumeMissing,
    VolumeDamaged,
    VolumeFailed,
    VolumeOtherKind,
    VolumeDiverged,
    MirrorLate,
    S3StatusStale,
    S3ReplicationLate,
    S3ReplicationPaused,
    S3ReplicationUnused,
    S3ReplicationDropped,
    S3ReplicationUnverified,
    S3EventsLate,
    S3EventsBacklog,
    S3EventsRefusing,
    S3EventsPaused,
    S3EventsDropped,
    S3GcBacklog,
    S3CatalogOutdated,
    S3CatalogUnavailable,
    S3CatalogRefused,
    S3CatalogMigrating,
    S3ClockUnconfirmed,
    S3DataLost,
    S3KeyFileInvalid,
    S3MasterKeyMissing,
    S3RestoreUnfinished,
    S3StatusInvalid,
    VolumeStale,
    ReplicaUnassigned,
    ReplicaSetAside,
    ReplicasMisplaced,
    S3GcPaused,
    Starting,
    DiskWorn,
    ExpiryWaits,
    SizeUnknown,
    ServerFlapping,
    MirrorExpiring,
    S3LogDropping,
    VolumeVerifying,
    UntrustedClients,
    LocalUsersTrusted,
    UndeleteGap,
    WrongCookies,
    S3HostDoubtful,
    QuotaReached,
    SpaceRetained,
];

/// Directories with hostile names.
struct Disks(TempDir);

impl Disks {
    fn dir(&self, name: &str) -> PathBuf {
        self.0.path().join(format!("{FILE_NAME}.{name}"))
    }

    /// A server with a hostile directory and rack.
    fn place(&self, builder: ServerBuilder, name: &str) -> ServerBuilder {
        fs::create_dir_all(self.dir(name)).unwrap();
        builder.dir(self.dir(name)).flag(format!("--rack={FILE_NAME}.{name}"))
    }

    fn server(&self) -> ServerBuilder {
        self.place(Server::builder(), "first")
    }
}

fn below_default(disks: &Disks) -> Vec<Server> {
    let server = disks.server().flag("--default-replication=001").start();
    submit(&server, NAME);
    vec![server]
}

fn too_few_servers(disks: &Disks) -> Vec<Server> {
    let servers = below_default(disks);
    let url = format!("{}/submit?collection={}", servers[0].master_url(), encoded(NAME));
    send(Method::POST, &url, &[("content-type", "text/plain")], b"refused".to_vec());
    servers
}

fn full(disks: &Disks) -> Vec<Server> {
    let server = disks.server().flag("--max-volumes=1").start();
    submit(&server, NAME);
    get(&format!("{}/dir/assign?collection={}2", server.master_url(), encoded(NAME)));
    vec![server]
}

fn copied_server(disks: &Disks) -> Vec<Server> {
    let master = Server::builder().role(Role::Master).start();
    let original = disks.place(master.volume_server(), "original").start();
    submit(&master, NAME);
    let copied = run(Command::new("cp").arg("-a").args([original.dir(), &disks.dir("copy")]));
    assert!(copied.status.success(), "{copied:?}");
    let copy = disks.place(master.volume_server(), "copy").spawn();
    vec![master, original, copy]
}

fn invalid_volume_file(disks: &Disks) -> Vec<Server> {
    let mut server = Server::builder().start();
    submit(&server, NAME);
    server.terminate();
    fs::write(find(server.dir(), b"a visitor's file").0, FILE_NAME).unwrap();
    server.restart();
    let other = disks.place(server.volume_server(), "other").start();
    vec![server, other]
}

fn corrupt_file(disks: &Disks) -> Vec<Server> {
    let server = disks.server().start();
    submit(&server, NAME);
    flip(&find(server.dir(), b"a visitor's file"));
    eventually("a scrub that finds the damage", LIMIT, || {
        let scrub = run(&mut command(&server, "volume scrub"));
        String::from_utf8_lossy(&scrub.stdout).contains("corrupt record").then_some(())
    });
    vec![server]
}

fn failed_backup(disks: &Disks) -> Vec<Server> {
    let server = disks.server().start();
    fs::write(disks.dir("backup"), "not a directory").unwrap();
    run(command(&server, "backup create --name=nightly").arg(disks.dir("backup")));
    vec![server]
}

fn lone_server(disks: &Disks) -> Vec<Server> {
    let server = disks.server().flag("--default-replication=001").start();
    let neighbor = server.volume_server().flag(format!("--rack={FILE_NAME}.first")).start();
    let elsewhere = server.volume_server().flag(format!("--data-center={FILE_NAME}"));
    let lone = disks.place(elsewhere, "lone").start();
    vec![server, neighbor, lone]
}

fn stopped_server(disks: &Disks) -> Vec<Server> {
    let master = Server::builder().role(Role::Master).start();
    let mut stopped = disks.place(master.volume_server(), "stopped").start();
    submit(&master, NAME);
    stopped.terminate();
    vec![master]
}

/// All findings and notices, once one has the code.
fn await_finding(server: &Server, code: FindingCode) -> Vec<Value> {
    eventually(code.as_str(), LIMIT, || {
        let health = get(&format!("{}/cluster/health", server.master_url())).json();
        let lists = ["findings", "notices"].map(|name| health[name].as_array().cloned());
        let findings: Vec<Value> = lists.into_iter().flatten().flatten().collect();
        findings.iter().any(|finding| finding["code"] == code.as_str()).then_some(findings)
    })
}

/// Checks a finding's commands, and what a page shows as commands: the text between backticks.
fn check(finding: &Value) {
    let sentence = finding["sentence"].as_str().unwrap();
    let listed = finding["commands"].as_array().unwrap().iter().map(|it| it.as_str().unwrap());
    for command in sentence.split('`').skip(1).step_by(2).chain(listed) {
        assert!(!command.starts_with(MARK), "a name passes for a command: {sentence}");
        assert_eq!(has_intact_names(command), command.contains(MARK), "{command}");
    }
}

#[test]
fn every_finding_has_a_row() {
    for code in FindingCode::ALL {
        let provoked = PROVOKED.iter().map(|(code, _)| code);
        let rows = provoked.chain(LEFT_TO_THE_TYPE).filter(|it| *it == code).count();
        assert_eq!(rows, 1, "{code:?} needs one row");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_findings_escape_names_and_quote_them_in_their_commands() {
    for (code, provoke) in PROVOKED {
        let disks = Disks(tempfile::tempdir().unwrap());
        let servers = provoke(&disks);
        await_finding(&servers[0], *code).iter().for_each(check);
        assert_harmless(&administer(&servers[0], "status --verbose"));
        let page = get(&format!("{}/ui", servers[0].master_url())).text();
        assert!(!page.contains(&format!("<code>{MARK}")), "{page}");
        servers.iter().for_each(|it| assert_harmless(&(it.stdout() + &it.stderr())));
    }
}

#[test]
fn the_advice_for_a_visitors_collection_changes_exactly_that_collection() {
    let server = Server::builder().flag("--default-replication=001").start();
    let _second = server.volume_server().start();
    let names = ["", "--yes", NAME];
    for name in names {
        submit(&server, name);
    }
    let commands = eventually("a command for each collection", LIMIT, || {
        let findings = await_finding(&server, ReplicationBelowDefault);
        let notice = findings.iter().find(|it| it["code"] == ReplicationBelowDefault.as_str())?;
        let commands: Vec<String> = serde_json::from_value(notice["commands"].clone()).unwrap();
        (commands.len() == names.len()).then_some(commands)
    });
    for (advice, name) in commands.iter().zip(names) {
        assert_eq!(arguments_of(advice).iter().rev().take(2).collect::<Vec<_>>(), ["001", name]);
        let script = format!("dulse() {{ \"$0\" \"$@\"; }}; {advice}");
        let output = run(run_by(&server, "sh").args(["-c", &script]).arg(program()));
        assert!(output.status.success(), "{advice}: {output:?}");
    }
    eventually("the end of the notice", LIMIT, || {
        (!administer(&server, "status").contains(ReplicationBelowDefault.as_str())).then_some(())
    });
}
