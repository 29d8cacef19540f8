//! A program written against release 9d282af of `dulse-client`.
//!
//! It uses every public item of that release, except the conflicts in
//! `tests/interfaces/README.md`.
//! If it stops compiling, fix the library, not this file.
//!
//! Run it with `cargo run -p dulse-client --example api_9d282af -- MASTER`.

#![allow(deprecated, reason = "released items must keep working after they are deprecated")]

use std::{
    collections::BTreeMap,
    error::Error,
    fmt::Debug,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use dulse_client::{
    AssignOptions, Assigned, Client, ClientError, ClusterHealth, ClusterMasters, ClusterStatus,
    DiskStatus, Download, Finding, HealthyServer, MAX_NEEDLE_BYTES, MasterRole, NeedleInfo,
    Progress, ServerStatus, Source, Stored, UploadOptions, VolumeState, VolumeStatus, VolumeWork,
    Work, WorkAt, WorkProgress, WorkingServer,
    command::{self, GetRequest, LookupSubject, Outcome, PutRequest, Wanted},
};
use dulse_shared::{
    id::{Collection, Fid, ReplicaPlacement, Ttl, VolumeId},
    net::cluster_identity::ClusterIdentity,
    wire::{
        ChangeMasters, Code, JobPhase, Location, MasterReport, RecoveryReport, StartRecovery,
        VolumeScrub, VolumeVacuum,
    },
};
use serde::{Serialize, de::DeserializeOwned};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let master = std::env::args().nth(1).ok_or("missing argument: the master's HOST:PORT")?;
    let client = Client::new(&[master])?;
    sendable(round_trip(&client)).await?;
    sendable(health(&client)).await?;
    sendable(status(&client)).await?;
    Ok(())
}

/// Callers spawn these futures on a multi-threaded runtime.
fn sendable<F: Future + Send>(future: F) -> F {
    future
}

async fn round_trip(client: &Client) -> Result<(), ClientError> {
    let (collection, ttl) = (Collection::default(), Ttl::default());
    let replication: Option<ReplicaPlacement> = None;
    let assign = AssignOptions { collection, replication, ttl, ..AssignOptions::default() };
    let assigned: Assigned = client.assign(&assign).await?;
    assert_eq!(assigned.fids().collect::<Vec<Fid>>(), [assigned.fid]);
    let _: (u64, String, String) = (assigned.count, assigned.url, assigned.public_url);

    let source = Source::from("hello");
    assert!(!source.is_empty() && source.len() <= MAX_NEEDLE_BYTES);
    let progress: Progress = Arc::new(|sent: u64| println!("sent {sent} bytes"));
    let (name, mime) = (Some("hello.txt".to_owned()), Some("text/plain".to_owned()));
    let options = UploadOptions { assign, name, mime, progress: Some(progress) };
    let Stored { fid, url, name, size, etag } = client.upload(&source, &options).await?;
    let _: (Fid, String, String, u64, String) = (fid, url, name, size, etag);
    let _: Vec<Location> = client.lookup(fid.volume).await?;

    let mut download: Download = client.read(fid).await?;
    let NeedleInfo { name, mime, size, crc } = download.info().clone();
    let _: (Option<String>, Option<String>, Option<u64>, Option<u32>) = (name, mime, size, crc);
    let _: Option<Bytes> = download.chunk().await?;
    let _: u64 = download.write_to("memory", &mut Vec::new(), |_: u64| {}).await?;
    let content: Bytes = client.read(fid).await?.into_bytes(5_u64).await?;
    assert_eq!(content, "hello");
    let _: u64 = client.delete(fid).await?;
    Ok(())
}

async fn health(client: &Client) -> Result<(), ClientError> {
    let health = client.leader_health().await?;
    let _: (bool, usize) = (health.is_healthy(), health.alive());
    let ClusterHealth { verdict, findings, leader, is_leader, term, servers, volumes, .. } = health;
    let _: (String, String, bool, u64, BTreeMap<String, usize>) =
        (verdict, leader, is_leader, term, volumes);
    for Finding { verdict, code, sentence } in findings {
        let _: [String; 3] = [verdict, code, sentence];
    }
    for server in servers {
        let HealthyServer {
            url,
            public_url,
            data_center,
            rack,
            state,
            volumes,
            free_slots,
            volumes_behind,
            ..
        } = server;
        let _: (String, String, String, String) = (url, public_url, data_center, rack);
        let _: (String, usize, u64, usize) = (state, volumes, free_slots, volumes_behind);
    }
    Ok(())
}

async fn status(client: &Client) -> Result<(), ClientError> {
    let status = client.status().await?;
    let counts: BTreeMap<&'static str, usize> = status.volumes_by_state();
    println!("volumes: {counts:?}");
    let ClusterStatus { leader, peers, free_slots, servers } = status;
    let _: (String, Vec<String>, i64) = (leader, peers, free_slots);
    for server in servers {
        let ServerStatus { url, data_center, rack, unreachable, disks, volumes, unserved } = server;
        let _: (String, String, String, Option<String>) = (url, data_center, rack, unreachable);
        for disk in disks {
            let DiskStatus { dir, total_bytes, free_bytes, trouble } = disk;
            let _: (String, u64, u64, Option<String>) = (dir, total_bytes, free_bytes, trouble);
        }
        for volume in volumes {
            let VolumeStatus { id, collection, size_bytes, garbage_bytes, needles, state, reason } =
                volume;
            let _: (u32, String, u64) = (id, collection, size_bytes);
            let _: (u64, u64, String) = (garbage_bytes, needles, reason);
            let _: &'static str = match state {
                VolumeState::Writable => const { VolumeState::Writable.as_word() },
                VolumeState::Full | VolumeState::ReadOnly | VolumeState::Closed => state.as_word(),
            };
        }
        for volume in unserved {
            let _: (u32, String, String) = (volume.id, volume.collection, volume.reason);
        }
    }
    Ok(())
}

#[expect(dead_code, reason = "compiled but not run: these calls would reconfigure the cluster")]
mod compile_only {
    use super::*;

    fn construct(identity: &ClusterIdentity) -> Result<Client, ClientError> {
        let _: [Source; 3] =
            [Source::open(Path::new("file"))?, Bytes::new().into(), vec![0_u8].into()];
        let _ = (AssignOptions::default(), UploadOptions::default());
        Client::with_identity(&["master:9333"], Some(identity))
    }

    async fn administer(client: &Client, volume: VolumeId) -> Result<(), ClientError> {
        let change = ChangeMasters::Transfer(None);
        let _: Vec<MasterReport> = client.list_masters().await?;
        let _: Vec<MasterReport> = client.change_masters(&change).await?;
        let _: Outcome = command::masters(client, Some(&change), true).await?;
        let recovery = StartRecovery { from: vec![String::new()], dry_run: true };
        let _: RecoveryReport = client.recover(&recovery).await?;
        let _: Outcome = command::recover(client, &recovery, true).await?;
        follow::<VolumeScrub>(client.start_scrub(Some(volume)).await?).await?;
        follow::<VolumeVacuum>(client.start_vacuum(Some(volume), Some(0.3_f64)).await?).await
    }

    async fn follow<W: VolumeWork>(work: Work<W>) -> Result<(), ClientError> {
        let _: (&[String], &'static str, &'static str) = (work.missing(), W::ROUTE, W::WORD);
        let WorkProgress { done_bytes, total_bytes, is_complete, servers } =
            work.progress().await?;
        let _: (u64, u64, bool) = (done_bytes, total_bytes, is_complete);
        for WorkingServer { server, volumes } in servers {
            let _: String = server;
            let WorkAt { volume, phase, completed, done_bytes, total_bytes } = volumes[0].at();
            let _: (VolumeId, JobPhase, u64, u64, u64) =
                (volume, phase, completed, done_bytes, total_bytes);
        }
        Ok(())
    }

    fn masters(ClusterMasters { masters, health }: ClusterMasters) -> ClusterHealth {
        for master in masters {
            let MasterRole { address, is_leader, term, unreachable } = master;
            let _: (String, bool, u64, Option<String>) = (address, is_leader, term, unreachable);
        }
        health
    }

    async fn transfer(
        client: &Client,
        put: PutRequest,
        get: GetRequest,
    ) -> Result<(), ClientError> {
        let _ = command::put(client, &put).await;
        let _: Outcome = command::get(client, &get).await?;
        let PutRequest { files, name, assign, json, .. } = put;
        let _: (Vec<PathBuf>, Option<String>, AssignOptions, bool) = (files, name, assign, json);
        let _: PathBuf = get.output;
        Ok(())
    }

    async fn commands(client: &Client, fid: Fid) -> Result<bool, ClientError> {
        let subject: Result<LookupSubject, String> = command::parse_subject("3");
        let subject = subject.unwrap_or(LookupSubject::Needle(fid));
        let (LookupSubject::Volume(volume) | LookupSubject::Needle(Fid { volume, .. })) = subject;
        let wanted = Wanted { healthy: true, servers: 1_usize, timeout: Duration::ZERO };
        let outcomes = [
            command::cluster_events(client, false, true).await?,
            command::cluster_status(client, true).await?,
            command::cluster_wait(client, wanted).await?,
            command::delete(client, &[fid], true).await,
            command::lookup(client, &subject, true).await?,
            command::scrub(client, Some(volume), true).await?,
            command::status(client, true).await?,
            command::vacuum(client, Some(volume), Some(0.3_f64), true).await?,
        ];
        Ok(outcomes.into_iter().all(|outcome| match outcome {
            Outcome::Done => true,
            Outcome::Partial => false,
        }))
    }

    fn errors(error: ClientError) {
        fn has<T>(_: T) {}
        has::<(bool, Option<Code>)>((error.is_passing(), error.code()));
        match error {
            ClientError::MasterAddress(cause) => println!("{cause}"),
            ClientError::NoMasters => {}
            ClientError::NoMasterAnswers { tried, reason } => has::<[String; 2]>([tried, reason]),
            ClientError::Interrupted { what } => has::<String>(what),
            ClientError::NotFound(fid) => has::<Fid>(fid),
            ClientError::OverLimit { fid, limit } => has::<(Fid, u64)>((fid, limit)),
            ClientError::Damaged { fid, stored, arrived } => {
                has::<(Fid, u32, u32)>((fid, stored, arrived))
            }
            ClientError::Source { name, source } | ClientError::Sink { name, source } => {
                has::<(String, io::Error)>((name, source))
            }
            other => println!("{other}"),
        }
    }

    fn trait_implementations() {
        fn handle<T: Clone + Debug + Send + Sync>() {}
        fn value<T: Clone + Debug + Eq>() {}
        fn copy<T: Copy + Debug + Eq>() {}
        fn output<T: Clone + Debug + PartialEq + Serialize>() {}
        fn input<T: DeserializeOwned>() {}
        fn resource<T: Debug + Send>() {}
        fn error<T: Error + Send + Sync + 'static>() {}
        handle::<(Client, Source, UploadOptions)>();
        value::<(AssignOptions, GetRequest, PutRequest, WorkProgress<VolumeScrub>)>();
        value::<(Finding, HealthyServer, Stored)>();
        value::<(Assigned, DiskStatus, MasterRole, NeedleInfo, VolumeStatus)>();
        copy::<(LookupSubject, Outcome, Wanted)>();
        copy::<(VolumeState, WorkAt)>();
        output::<(ClusterHealth, Stored, WorkingServer<VolumeScrub>)>();
        output::<(ClusterMasters, ClusterStatus, MasterRole)>();
        input::<ClusterHealth>();
        resource::<(Download, Work<VolumeScrub>)>();
        error::<ClientError>();
    }
}
