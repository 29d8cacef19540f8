//! A program written against release dfcfa25 of `dulse-client`.
//!
//! It uses every public item of that release, with complete struct literals and exhaustive matches.
//! If it stops compiling, fix the library, not this file.
//!
//! Run it with `cargo run -p dulse-client --example api_dfcfa25 -- MASTER`.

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
    AssignOptions, Authorities, Client, ClientError, ClusterHealth, Comparison, Download, Finding,
    HealthyServer, Progress, S3Catalog, Source, Stored, UploadOptions, VolumeWork, Work,
    WorkProgress, WorkingServer,
    command::{self, Bar, GetRequest, LookupSubject, Outcome, PutRequest, Verify, Wanted},
};
use dulse_shared::{
    id::{Collection, Fid, NeedleKey, ReplicaPlacement, Ttl, VolumeId},
    net::{address::ParseServerAddressError, cluster_identity::ClusterIdentity, peer::PeerError},
    wire::{
        AssignResponse, ChangeCopies, ChangeMasters, ClusterEvent, Code, Commit, Condition,
        CopiesChanged, DescribedNeedles, EventKind, EventList, Location, MasterReport, Page,
        RecoveryReport, Row, Scan, StartRecovery, VolumeJob, VolumeScrub, VolumeVacuum,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let master = std::env::args().nth(1).ok_or("missing argument: the master's HOST:PORT")?;
    let client = Client::new(&[master])?;
    sendable(round_trip(&client)).await?;
    sendable(health(&client)).await?;
    sendable(events(&client)).await?;
    Ok(())
}

/// Callers spawn these futures on a multi-threaded runtime.
fn sendable<F: Future + Send>(future: F) -> F {
    future
}

async fn round_trip(client: &Client) -> Result<(), ClientError> {
    let (collection, ttl) = (Collection::default(), Ttl::default());
    let replication: Option<ReplicaPlacement> = None;
    let assign = AssignOptions { collection, replication, ttl, data_bytes: Some(5_u64) };
    let AssignResponse { fid, url, public_url, count, auth } = client.assign(&assign).await?;
    let _: (Fid, String, String, u64, String) = (fid, url, public_url, count, auth);

    let source = Source::from("hello");
    assert_eq!((source.is_empty(), source.len()), (false, 5_u64));
    let progress: Progress = Arc::new(|sent: u64| println!("sent {sent} bytes"));
    let (name, mime) = (Some("hello.txt".to_owned()), Some("text/plain".to_owned()));
    let options = UploadOptions { assign, name, mime, progress: Some(progress) };
    let Stored { fid, url, name, size, etag } = client.upload(&source, &options).await?;
    let _: (Fid, String, String, u64, String) = (fid, url, name, size, etag);
    let _: Vec<Location> = client.lookup(fid.volume).await?;

    let mut download: Download = client.read(fid).await?;
    assert_eq!(download.size(), Some(5_u64));
    let _: Option<Bytes> = download.chunk().await?;
    let _: u64 = download.write_to("memory", &mut Vec::new(), |_: u64| {}).await?;
    let content: Bytes = client.read(fid).await?.into_bytes(5_u64).await?;
    assert_eq!(content, "hello");
    let _: u64 = client.delete(fid).await?;
    let _: Vec<Fid> = client.delete_leftovers().await;
    Ok(())
}

async fn health(client: &Client) -> Result<(), ClientError> {
    let health = client.health().await?;
    let _: (bool, usize) = (health.is_healthy(), health.alive());
    let ClusterHealth {
        verdict,
        findings,
        cluster,
        leader,
        is_leader,
        term,
        masters,
        servers,
        volumes,
    } = health;
    let _: (String, Option<String>, String) = (verdict, cluster, leader);
    let _: (bool, u64, Vec<MasterReport>, BTreeMap<String, usize>) =
        (is_leader, term, masters, volumes);
    for Finding { verdict, code, sentence } in findings {
        let _: [String; 3] = [verdict, code, sentence];
    }
    for server in servers {
        let HealthyServer {
            url,
            public_url,
            cluster_url,
            data_center,
            rack,
            state,
            plan,
            volumes,
            free_slots,
            volumes_behind,
        } = server;
        let _: (String, String, String, String, String) =
            (url, public_url, cluster_url, data_center, rack);
        let _: (String, String, usize, u64, usize) =
            (state, plan, volumes, free_slots, volumes_behind);
    }
    Ok(())
}

async fn events(client: &Client) -> Result<(), ClientError> {
    let EventList { events } = client.events(0_u64).await?;
    for event in events {
        let ClusterEvent { at_ms, kind, server, text } = event;
        let _: (u64, String, String) = (at_ms, server, text);
        match kind {
            EventKind::Joined | EventKind::Left | EventKind::Returned | EventKind::Restarted => {
                println!("a volume server {}", kind.words())
            }
            EventKind::LeaderChanged => println!("the leader changed"),
        }
    }
    Ok(())
}

#[expect(dead_code, reason = "compiled but not run: these calls would reconfigure the cluster")]
mod compile_only {
    use super::*;

    fn construct(identity: &ClusterIdentity, ca: &Authorities) -> Result<Client, ClientError> {
        let _: [Source; 3] =
            [Source::open(Path::new("file"))?, Bytes::new().into(), vec![0_u8].into()];
        let _ = (AssignOptions::default(), UploadOptions::default());
        let _: Result<Authorities, _> = Authorities::read(Path::new("ca.pem"));
        Client::with_trust(&["master:9333"], Some(identity), Some(ca))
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
            let _: &VolumeJob = volumes[0].job();
        }
        Ok(())
    }

    #[derive(Clone, Serialize, Deserialize)]
    struct CustomWork(VolumeJob);

    impl VolumeWork for CustomWork {
        const ROUTE: &'static str = "/admin/custom";
        const WORD: &'static str = "custom";
        const OUTCOME: &'static str = "done";

        fn job(&self) -> &VolumeJob {
            &self.0
        }
    }

    async fn replicas(client: &Client, volume: VolumeId) -> Result<(), ClientError> {
        let change = ChangeCopies::Balance { is_dry_run: true };
        let _: CopiesChanged = client.change_copies(&change).await?;
        let _: Outcome = command::change_copies(client, &change).await?;
        let _: Outcome = command::repair(client, volume, Some(String::new()), false).await?;
        let Comparison { copies, different, more } =
            client.compare_copies(volume).await.unwrap_or_default();
        let _: (Vec<(String, Condition, u64)>, u64) = (copies, more);
        let _: Vec<(NeedleKey, Vec<Option<u32>>)> = different;
        Ok(())
    }

    async fn catalog(client: Client) -> Result<(), ClientError> {
        let catalog = S3Catalog::from(client);
        let _: Vec<Option<Row>> = catalog.rows(&[String::new()]).await?;
        let (from, to) = (String::new(), String::new());
        let _: Page =
            catalog.scan(&Scan { from, to, limit: 1, fold: None, only_heads: false }).await?;
        let commit = Commit { expect: Vec::new(), expect_none: Vec::new(), rows: Vec::new() };
        let _: bool = catalog.commit(&commit).await?;
        let held: Vec<(VolumeId, Vec<String>)> =
            catalog.held_volumes(&Collection::default()).await?;
        let _: DescribedNeedles = catalog.described_needles(&held[0], NeedleKey::new(1)).await?;
        Ok(())
    }

    async fn transfer(
        client: &Client,
        put: PutRequest,
        get: GetRequest,
    ) -> Result<(), ClientError> {
        let _: Outcome = command::put(client, &put).await?;
        let _: Outcome = command::get(client, &get).await?;
        let PutRequest { files, recursive, name, assign, json } = put;
        let _: (Vec<PathBuf>, bool, Option<String>, AssignOptions, bool) =
            (files, recursive, name, assign, json);
        let GetRequest { fids, output } = get;
        let _: (Vec<Fid>, PathBuf) = (fids, output);
        let verify: Verify = |_: &Path| Ok::<(), String>(());
        let _: Outcome = command::backup(client, Path::new("backup"), verify).await?;
        let bar = Bar::new("file", Some(2_u64));
        bar.clone().advance(1_u64);
        bar.clear();
        Ok(())
    }

    async fn commands(client: &Client, fid: Fid) -> Result<bool, ClientError> {
        let subject: Result<LookupSubject, String> = command::parse_subject("3");
        let subject = subject.unwrap_or(LookupSubject::Needle(fid));
        let (LookupSubject::Volume(volume) | LookupSubject::Needle(Fid { volume, .. })) = subject;
        let wanted = Wanted { healthy: true, servers: 1_usize, timeout: Duration::ZERO };
        let outcomes = [
            command::cluster_events(client, false, true).await?,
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
            ClientError::MasterAddress(cause) => {
                has(<ClientError as From<ParseServerAddressError>>::from(cause))
            }
            ClientError::Peer(cause) => has(<ClientError as From<PeerError>>::from(cause)),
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
        handle::<(S3Catalog, Authorities)>();
        value::<(AssignOptions, GetRequest, PutRequest, WorkProgress<VolumeScrub>)>();
        value::<(Finding, HealthyServer, Stored)>();
        value::<Comparison>();
        copy::<(LookupSubject, Outcome, Wanted)>();
        output::<(ClusterHealth, Stored, WorkingServer<VolumeScrub>)>();
        input::<ClusterHealth>();
        resource::<(Download, Work<VolumeScrub>)>();
        error::<ClientError>();
    }
}
