//! One backup run: stages what changed beside the previous backup, then publishes it.
//!
//! A volume is copied unless the previous backup or an interrupted run has the same snapshot of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_catalog::Export;
use dulse_shared::{clock::Clock, disk, id::VolumeId, wire::VolumeSpec};
use tokio::task::spawn_blocking;

use super::{
    BackupDir, CatalogEntry, FileEntry, Manifest, Series, VolumeEntry,
    catalog_file::{self, CATALOG},
    cluster_calls::{inventory, volumes_of_servers},
    directory::{STAGING, VERSION_GUARD, remove, write_atomically},
    download::SnapshotDownload,
    manifest::MasterKeyEntry,
};
use crate::{client::Client, cluster_health::ClusterHealth, error::ClientError};

/// Reads the volume in a directory; an error says what is wrong with it.
pub type Verify = fn(&Path) -> Result<(), String>;
type VerifyEntry = Arc<dyn Fn(&VolumeEntry, &Path) -> Result<(), String> + Send + Sync>;

/// Where a volume is until it is complete and verified.
const PART: &str = ".dulse-part-volume";
const GUARD_TEXT: &[u8] = b"This backup needs a version of dulse that restores its S3 catalog.\n";

/// A backup that is not published yet.
#[derive(Debug)]
pub struct BackupWriter {
    client: Client,
    dir: BackupDir,
    previous: Option<Manifest>,
    /// Its volumes are filled in when it is published.
    next: Manifest,
    /// Each with the directory that has its files.
    volumes: BTreeMap<VolumeId, (VolumeEntry, PathBuf)>,
    master_keys: Vec<MasterKeyEntry>,
}

/// What became of the volumes in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct CopySummary {
    /// Volumes in the backup.
    pub total: usize,
    /// Those that this run downloaded.
    pub copied: usize,
    /// Those that the cluster no longer has.
    pub retained: usize,
    /// Volumes of the cluster that could not be copied.
    pub failed: usize,
}

enum Transfer {
    Copied,
    Unchanged,
}

impl BackupWriter {
    /// Starts a run in an empty directory, or in one with a backup of this cluster.
    pub async fn open(client: &Client, path: &Path) -> Result<Self, ClientError> {
        let cluster = client.health().await?.cluster.unwrap_or_default();
        let (dir, previous) = prepare(path, &cluster).map_err(sink(path))?;
        let started_ms = Clock::System.wall_ns() / 1_000_000;
        let next = Manifest { cluster, started_ms, ..Manifest::default() };
        Ok(Self {
            client: client.clone(),
            dir,
            previous,
            next,
            volumes: BTreeMap::new(),
            master_keys: Vec::new(),
        })
    }

    /// The backup that this one replaces.
    pub fn previous(&self) -> Option<&Manifest> {
        self.previous.as_ref()
    }

    /// Lists a version of an S3 master key that the backup needs in its manifest.
    pub fn require_master_key(&mut self, name: &str, fingerprint: &str) {
        let (name, fingerprint) = (name.to_owned(), fingerprint.to_owned());
        self.master_keys.push(MasterKeyEntry { name, fingerprint });
    }

    /// Sets the run's place in its series.
    pub fn set_series(&mut self, series: Series) {
        self.next.series = Some(series);
    }

    /// The directory of staged files, the catalog among them.
    pub fn staging(&self) -> PathBuf {
        self.dir.staging()
    }

    /// The volumes so far, each with the directory that has its files.
    pub fn volumes(&self) -> impl Iterator<Item = &(VolumeEntry, PathBuf)> {
        self.volumes.values()
    }

    /// Stages a catalog export. Its references are for the caller to count.
    pub async fn write_catalog(&self, export: Export) -> Result<CatalogEntry, ClientError> {
        catalog_file::write(&self.staging(), export).await.map_err(sink(self.dir.path()))
    }

    /// Lists the cluster's volumes and stages those that changed. Failures of single volumes go to stderr.
    pub async fn copy_volumes(&mut self, verify: Verify) -> Result<CopySummary, ClientError> {
        self.copy_volumes_with(move |_, dir| verify(dir)).await
    }

    /// Like [`Self::copy_volumes`]. `verify` also gets the volume's entry, whose snapshot header says which
    /// records have checksums of their metadata.
    pub async fn copy_volumes_with(
        &mut self,
        verify: impl Fn(&VolumeEntry, &Path) -> Result<(), String> + Send + Sync + 'static,
    ) -> Result<CopySummary, ClientError> {
        let verify: VerifyEntry = Arc::new(verify);
        self.carry_over().await;
        let listed = inventory(&self.client).await?;
        let health = self.client.health().await?;
        let (specs, unlisted) = match listed {
            Some(listed) => {
                for id in listed.unknown {
                    eprintln!(
                        "volume {id} is not backed up: it is unknown to the masters; run `dulse cluster recover`"
                    );
                    self.next.failed_volumes.push(id);
                }
                (listed.volumes, 0)
            }
            None => volumes_of_servers(&self.client, &health).await,
        };
        let mut copied = 0;
        for spec in &specs {
            match self.copy_from_any(&health, spec, &verify).await {
                Ok(Transfer::Copied) => copied += 1,
                Ok(Transfer::Unchanged) => {}
                Err(error) => {
                    eprintln!("volume {} is not backed up: {error}", spec.id);
                    self.next.failed_volumes.push(spec.id);
                }
            }
            if let Some((entry, _)) = self.volumes.get_mut(&spec.id) {
                (entry.placement, entry.disk) = (Some(spec.placement), spec.disk.clone());
            }
        }
        self.refuse_dropping_volumes().map_err(sink(self.dir.path()))?;
        // Read last, so that its ids are above all that were copied.
        self.next.settings = inventory(&self.client).await?.map(|listed| listed.settings);
        let total = self.volumes.len();
        let current = specs.iter().filter(|spec| self.volumes.contains_key(&spec.id)).count();
        let failed = self.next.failed_volumes.len() + unlisted;
        Ok(CopySummary { total, copied, retained: total - current, failed })
    }

    /// Starts from the previous backup's volumes, but for those whose files were removed or cut.
    async fn carry_over(&mut self) {
        for entry in self.previous.iter().flat_map(|previous| &previous.volumes) {
            match with_checksums(entry.clone(), self.dir.path().to_owned()).await {
                Ok(kept) => drop(self.volumes.insert(entry.id, (kept, self.dir.path().to_owned()))),
                Err(error) => {
                    eprintln!("the previous backup of volume {} is unusable: {error}", entry.id)
                }
            }
        }
    }

    /// A volume that lost only its index may be the last copy, so it is neither forgotten nor replaced by a
    /// corrupt one.
    fn refuse_dropping_volumes(&self) -> io::Result<()> {
        for entry in self.previous.iter().flat_map(|previous| &previous.volumes) {
            let [dat, ..] = entry.paths(self.dir.path());
            let next = self.volumes.get(&entry.id);
            let is_kept =
                next.is_some_and(|(next, _)| next.snapshot.is_some() || entry.snapshot.is_none());
            if !is_kept && dat.try_exists()? {
                return Err(io::Error::other(format!(
                    "volume {} is damaged in the previous backup, and the cluster has no intact replica: \
                     move {} to a safe place, then back up again",
                    entry.id,
                    dat.display()
                )));
            }
        }
        Ok(())
    }

    /// Tries the servers that clients are sent to: other replicas may be stale.
    async fn copy_from_any(
        &mut self,
        health: &ClusterHealth,
        spec: &VolumeSpec,
        verify: &VerifyEntry,
    ) -> io::Result<Transfer> {
        let holders = self.client.lookup(spec.id).await.map_err(io::Error::other)?;
        let wanted = VolumeEntry::new(spec.id, spec.collection.clone());
        let mut last =
            io::Error::other("cannot back up the volume: no server with a replica is reachable");
        for server in health.servers.iter().filter(|s| holders.iter().any(|h| s.is_at(h))) {
            let transfer = self.copy(&server.cluster_url, &wanted, verify).await;
            remove(&self.staging().join(PART))?;
            match transfer {
                Ok(transfer) => return Ok(transfer),
                Err(error) => {
                    last = io::Error::other(format!(
                        "cannot copy the volume from {}: {error}",
                        server.url
                    ))
                }
            }
        }
        Err(last)
    }

    async fn copy(
        &mut self,
        cluster_url: &str,
        wanted: &VolumeEntry,
        verify: &VerifyEntry,
    ) -> io::Result<Transfer> {
        let id = wanted.id;
        let download = SnapshotDownload::open(&self.client, cluster_url, id).await?;
        let mut known = self.volumes.get(&id).cloned().into_iter().chain(self.staged_earlier(id));
        if let Some(same) =
            known.find(|(entry, _)| entry.snapshot.as_ref() == Some(&download.header))
        {
            self.volumes.insert(id, same);
            return Ok(Transfer::Unchanged);
        }
        let part = self.staging().join(PART);
        fs::create_dir(&part)?;
        let entry = download.save(wanted, &part).await?;
        let (verify, saved) = (verify.clone(), entry.clone());
        let Err(damage) = spawn_blocking(move || verify(&saved, &part)).await? else {
            return self.stage(entry).map(|()| Transfer::Copied);
        };
        let kept = if self.volumes.get(&id).is_some_and(|(older, _)| older.snapshot.is_some()) {
            "an older copy stays"
        } else {
            self.stage(VolumeEntry { snapshot: None, ..entry })?;
            "it is kept despite the damage"
        };
        Err(io::Error::other(format!(
            "{damage}; {kept}; list the corrupt needles with `dulse volume scrub --volume {id}`, \
             then upload them again or delete them"
        )))
    }

    /// Describes a staged volume to the next run, should this one be interrupted.
    fn receipt(&self, id: VolumeId) -> PathBuf {
        self.staging().join(format!("{id}.receipt"))
    }

    fn staged_earlier(&self, id: VolumeId) -> Option<(VolumeEntry, PathBuf)> {
        let (cluster, entry): (String, VolumeEntry) =
            serde_json::from_slice(&fs::read(self.receipt(id)).ok()?).ok()?;
        let is_usable =
            cluster == self.next.cluster && entry.check_lengths(&self.staging()).is_ok();
        is_usable.then(|| (entry, self.staging()))
    }

    fn stage(&mut self, entry: VolumeEntry) -> io::Result<()> {
        let (staging, receipt) = (self.staging(), self.receipt(entry.id));
        // Nothing may describe staged files while they are replaced.
        if self.volumes.get(&entry.id).is_some_and(|(_, dir)| *dir == staging) {
            self.volumes.remove(&entry.id);
        }
        remove(&receipt)?;
        disk::fsync_dir(&staging)?;
        for (from, to) in entry.paths(&staging.join(PART)).iter().zip(entry.paths(&staging)) {
            fs::rename(from, to)?;
        }
        disk::fsync_dir(&staging)?;
        write_atomically(&receipt, &serde_json::to_vec(&(&self.next.cluster, &entry))?)?;
        self.volumes.insert(entry.id, (entry, staging));
        Ok(())
    }

    /// Fails if the previous backup has a catalog, whose needles newer volumes might lack.
    pub fn allow_volumes_only(&self) -> Result<(), ClientError> {
        if self.previous.as_ref().is_some_and(|previous| previous.catalog.is_some()) {
            let message = "the existing backup has an S3 catalog and the new one would not: \
                           specify a new directory";
            return Err(sink(self.dir.path())(io::Error::other(message)));
        }
        Ok(())
    }

    /// Replaces the previous backup atomically.
    pub fn publish(mut self, catalog: Option<CatalogEntry>) -> Result<Manifest, ClientError> {
        if catalog.is_none() {
            self.allow_volumes_only()?;
        }
        self.next.catalog = catalog;
        self.next.volumes = self.volumes().map(|(entry, _)| entry.clone()).collect();
        let published =
            self.complete_staging().and_then(|()| self.dir.publish(&self.next, &self.master_keys));
        published.map_err(sink(self.dir.path()))?;
        Ok(self.next)
    }

    /// Leaves exactly the files that the new backup adds or replaces.
    fn complete_staging(&self) -> io::Result<()> {
        let staging = self.staging();
        let mut needed: BTreeSet<PathBuf> =
            self.volumes().flat_map(|(entry, dir)| entry.paths(dir)).collect();
        needed.extend(self.next.catalog.map(|_| staging.join(CATALOG)));
        for file in fs::read_dir(&staging)?.collect::<io::Result<Vec<_>>>()? {
            if !needed.contains(&file.path()) {
                remove(&file.path())?;
            }
        }
        if self.next.catalog.is_some_and(|catalog| catalog.references > 0) {
            write_atomically(&staging.join(VERSION_GUARD), GUARD_TEXT)?;
        }
        Ok(())
    }
}

/// Opens a directory for a run, with its previous backup. Nobody else's files are overwritten.
fn prepare(path: &Path, cluster: &str) -> io::Result<(BackupDir, Option<Manifest>)> {
    let refused = |why: &str| {
        let message =
            format!("{why}: specify a new directory, or one with a backup of this cluster");
        Err(io::Error::new(io::ErrorKind::AlreadyExists, message))
    };
    disk::create_dir(path)?;
    let dir = BackupDir::open(path)?;
    if dir.is_served() || path.join(VERSION_GUARD).is_dir() {
        return refused("a server keeps its volumes there");
    }
    let previous = match dir.manifest() {
        Ok(previous) if previous.cluster == cluster => Some(previous),
        Ok(_) => return refused("it has a backup of another cluster"),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Err(error) if path.join(CATALOG).exists() => return refused(&error.to_string()),
        Err(_) if has_other_files(path)? => return refused("it has other files"),
        Err(_) => None,
    };
    disk::create_dir(&dir.staging())?;
    for interrupted in [path.join(PART), dir.staging().join(PART), dir.staging().join(CATALOG)] {
        remove(&interrupted)?;
    }
    Ok((dir, previous))
}

fn has_other_files(dir: &Path) -> io::Result<bool> {
    let files = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    Ok(files.iter().any(|file| file.file_name() != "lost+found" && file.file_name() != STAGING))
}

/// Checks the lengths of a volume's files, and computes the checksums that format 1 lacks.
async fn with_checksums(mut entry: VolumeEntry, dir: PathBuf) -> io::Result<VolumeEntry> {
    let checked = spawn_blocking(move || {
        entry.check_lengths(&dir)?;
        if entry.files.iter().any(|file| file.crc32c.is_none()) {
            entry.files = entry.verify(&dir)?.map(FileEntry::from);
        }
        Ok(entry)
    });
    checked.await?
}

fn sink(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |source| ClientError::Sink { name: path.display().to_string(), source }
}
