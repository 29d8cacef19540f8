//! A program written against release 3f9cc79b of `dulse-client`.
//!
//! It uses the public items that were added since dfcfa25, with the types of their fields, parameters and
//! results. If it stops compiling, fix the library, not this file.
//!
//! Run it with `cargo run -p dulse-client --example api_3f9cc79b -- MASTER`.

#![allow(deprecated, reason = "released items must keep working after they are deprecated")]

use std::{
    collections::BTreeSet,
    error::Error,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use dulse_catalog::{Export, protocol::Salvage};
use dulse_client::{
    Client, ClientError, S3Catalog,
    backup::{
        self, BackupDir, BackupWriter, CatalogEntry, CatalogRows, CopyOptions, CopySummary,
        FileEntry, IndexTail, Manifest, ReferenceSpool, Series, Verify, VolumeEntry,
    },
    command::{self, ChangesRequest, Outcome, RequestBar},
};
use dulse_shared::{
    id::{Collection, Fid, ReplicaPlacement, VolumeId},
    net::peer::PeerClient,
    wire::{
        ChangeCoding, ClusterSettings, CodingStatus, DiskType, FileDigest, FinalizedUpgrade,
        Inventory, NextIds, RestoreTarget, RestoreVolume, VolumeUpload, mirror::MirrorReport,
    },
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let master = std::env::args().nth(1).ok_or("missing argument: the master's HOST:PORT")?;
    let client = Client::new(&[master])?;
    let _: &PeerClient = client.peers();
    let _: CodingStatus = sendable(client.erasure_coding(None::<ChangeCoding>)).await?;
    let _: Option<Inventory> = sendable(backup::inventory(&client)).await?;
    let _: Outcome = command::list_collections(&client, false).await?;
    Ok(())
}

/// Callers spawn these futures on a multi-threaded runtime.
fn sendable<F: Future + Send>(future: F) -> F {
    future
}

#[expect(dead_code, reason = "compiled but not run: these calls would reconfigure the cluster")]
mod compile_only {
    use super::*;

    fn has<T>(_: T) {}

    async fn administer(client: &Client, volume: VolumeId) -> Result<(), ClientError> {
        let changes: &[ChangeCoding] = &[];
        let _: FinalizedUpgrade = client.finalize_upgrade().await?;
        let _: Option<Salvage> = S3Catalog::from(client.clone()).salvage().await?;
        let _: [Outcome; 5] = [
            command::change_coding(client, changes).await?,
            command::finalize_upgrade(client, true).await?,
            command::prepare_stop(client, "server:8080", Duration::ZERO).await?,
            command::shards(client, Some(volume), true).await?,
            command::show_volume(client, volume, true).await?,
        ];
        Ok(())
    }

    async fn follow_changes(client: &Client) -> io::Result<()> {
        let mut request = ChangesRequest::default();
        request.token = String::new();
        request.cursor_file = Some(PathBuf::new());
        request.interval = Duration::ZERO;
        request.once = true;
        command::changes(client, &request).await
    }

    fn display(text: &mut String) {
        command::add_table(text, ["name"], vec![[String::new()]]);
        let bar = RequestBar::new("requests", Some(1_u64));
        bar.advance();
        bar.clear();
    }

    async fn back_up(client: &Client, dir: &Path, export: Export) -> Result<Outcome, ClientError> {
        let verify: Verify = |_: &Path| Err(String::new());
        let index_tail: IndexTail = |_: &VolumeEntry, _: &Path| io::Result::Ok(0_u64);
        let mut options = CopyOptions::default();
        options.index_tail = Some(index_tail);
        options.accept = BTreeSet::<VolumeId>::new();
        options.prune = true;

        let mut writer = sendable(BackupWriter::open(client, dir)).await?;
        writer.set_options(options);
        writer.require_master_key("name", "fingerprint");
        writer.set_series(Series { id: 0_u64, run: 0_u64 });
        writer.allow_volumes_only()?;
        has::<(Option<&Manifest>, PathBuf)>((writer.previous(), writer.staging()));
        let catalog: CatalogEntry = writer.write_catalog(export).await?;
        writer.copy_volumes_with(|_: &VolumeEntry, _: &Path| Err(String::new())).await?;
        let summary: CopySummary = writer.copy_volumes(verify).await?;
        has::<[usize; 4]>([summary.total, summary.copied, summary.retained, summary.failed]);
        has::<u64>(summary.bytes);
        writer.volumes().for_each(has::<&(VolumeEntry, PathBuf)>);
        writer.errors().for_each(has::<(VolumeId, &io::Error)>);
        let manifest: Manifest = writer.publish(Some(catalog))?;
        command::report_backup(dir, &manifest, summary)
    }

    fn read_backup(path: &Path, volume: VolumeId) -> io::Result<()> {
        let dir = BackupDir::open(path)?;
        has::<(bool, bool, &Path)>((BackupDir::is_at(path), dir.is_served(), dir.path()));
        let manifest: Manifest = dir.manifest()?;
        has::<(Option<&VolumeEntry>, bool)>((manifest.volume(volume), manifest.lacks_catalog()));
        let Manifest { cluster, started_ms, settings, catalog, series, volumes, failed_volumes } =
            manifest;
        has::<(String, u64, Option<ClusterSettings>)>((cluster, started_ms, settings));
        has::<(Option<Series>, Vec<VolumeId>)>((series, failed_volumes));
        if let Some(entry) = catalog {
            CatalogRows::open(path, &entry)?.for_each(has::<io::Result<(String, Arc<str>)>>);
            let CatalogEntry { file: FileEntry { bytes, crc32c }, rows, references, missing } =
                entry;
            has::<([u64; 4], Option<u32>)>(([bytes, rows, references, missing], crc32c));
        }
        for entry in volumes {
            entry.check_lengths(path)?;
            has::<([PathBuf; 3], [FileDigest; 3])>((entry.paths(path), entry.verify(path)?));
            let VolumeEntry { id, collection, placement, disk, snapshot, files } = entry;
            has::<(VolumeId, Collection, Option<ReplicaPlacement>)>((id, collection, placement));
            has::<(DiskType, Option<String>, [FileEntry; 3])>((disk, snapshot, files));
        }
        dir.hand_over()?;
        BackupDir::mark_restored(path)
    }

    fn spool_references(dir: &Path, fids: Vec<Fid>) -> io::Result<()> {
        let mut spool = ReferenceSpool::new_in(dir)?;
        spool.add(fids)?;
        for volume in spool.volumes() {
            spool.batches(volume).for_each(has::<io::Result<Vec<Fid>>>);
        }
        Ok(())
    }

    async fn restore(
        client: &Client,
        ids: NextIds,
        volume: &RestoreVolume,
        upload: &VolumeUpload,
        files: [PathBuf; 3],
    ) -> Result<io::Result<()>, ClientError> {
        backup::reserve_ids(client, ids).await?;
        let _: RestoreTarget = backup::assign_volume(client, volume).await?;
        Ok(backup::upload_volume(client, "server:18080", upload, files).await)
    }

    async fn report(client: &Client, report: &MirrorReport) -> Result<(), ClientError> {
        backup::report_mirror(client, report).await
    }
}
