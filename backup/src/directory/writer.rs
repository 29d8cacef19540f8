//! One backup run: adds what changed to the previous backup, then publishes it.

mod finish;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_catalog::Export;
use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{
    clock::Clock,
    eprintln,
    id::VolumeId,
    wire::{Inventory, VolumeSpec},
};

use super::{
    BackupDir, CatalogEntry, Decisions, Manifest, NeedleSet, Series, VolumeEntry, catalog_file,
    catalog_state::CatalogState,
    cluster_calls::intent,
    copier::{Copier, CopyOptions, Transferred},
    damage::Damage,
    manifest::{Increments, MasterKeyEntry},
    preparation::prepare,
    published::PublishedState,
    retention::Retention,
    volume_set::VolumeSet,
};

/// Writes one backup run, which takes effect only when it is published.
#[derive(Debug)]
pub struct BackupWriter {
    client: Client,
    dir: Arc<BackupDir>,
    previous: Option<PublishedState>,
    /// The directory's retention rules. `None` if it keeps only one generation.
    retention: Option<Retention>,
    /// Whether `retention` applies at once, even if it keeps less than the directory's rules did.
    is_retention_immediate: bool,
    /// The damage note as it was read from disk. `damage` is the same note, applied to the previous
    /// backup.
    damage_note: Damage,
    damage: Damage,
    /// The manifest of the new backup. Its volumes are filled in when it is published.
    next: Manifest,
    set: VolumeSet,
    options: CopyOptions,
    /// The number of bytes downloaded for each volume that changed.
    received: BTreeMap<VolumeId, u64>,
    /// The error of each volume that the last pass could not copy.
    errors: BTreeMap<VolumeId, io::Error>,
    master_keys: Vec<MasterKeyEntry>,
    /// The operator decisions to store in the manifest.
    decisions: Decisions,
    /// The catalog's base file and increments. `None` if the catalog is a single staged export.
    catalog_state: Option<CatalogState>,
}

/// The volume counts of a backup run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CopySummary {
    /// The number of volumes in the backup.
    pub total: usize,
    /// The number of volumes that this run downloaded, in full or in part.
    pub copied: usize,
    /// The number of volumes in the backup that the cluster no longer has.
    pub retained: usize,
    /// The number of the cluster's volumes that could not be copied.
    pub failed: usize,
    /// The bytes that this run added to the volumes.
    pub bytes: u64,
}

impl BackupWriter {
    /// Starts a run in an empty directory, or in one with a backup of this cluster.
    pub async fn open(client: &Client, path: &Path) -> Result<Self, ClientError> {
        let unnamed =
            || sink(path)(io::Error::new(io::ErrorKind::NotConnected, "the cluster has no id yet"));
        let cluster = client.health().await?.cluster.ok_or_else(unnamed)?;
        let (dir, previous) = prepare(path, &cluster).map_err(sink(path))?;
        let dir = Arc::new(dir);
        let damage_note = Damage::load(path).map_err(sink(path))?;
        let damage =
            previous.as_ref().map(|it| damage_note.clone().applied_to(it)).unwrap_or_default();
        let Manifest { cursors, decisions, history, .. } =
            previous.as_ref().map(|previous| previous.manifest.clone()).unwrap_or_default();
        let manifest = previous.as_ref().map(|previous| &previous.manifest);
        let set = VolumeSet::open(dir.clone(), &cluster, manifest, cursors, damage.volumes.clone());
        let set = set.await.map_err(sink(path))?;
        let started_ms = Clock::System.wall_ns() / 1_000_000;
        let next = Manifest { cluster, started_ms, ..Manifest::default() };
        Ok(Self {
            client: client.clone(),
            dir,
            previous,
            retention: history.map(|history| history.retention),
            is_retention_immediate: false,
            damage_note,
            damage,
            next,
            set,
            options: CopyOptions::default(),
            received: BTreeMap::new(),
            errors: BTreeMap::new(),
            master_keys: Vec::new(),
            decisions: decisions.unwrap_or_default(),
            catalog_state: None,
        })
    }

    /// Sets how volumes are copied.
    pub fn set_options(&mut self, options: CopyOptions) {
        self.options = options;
    }

    /// The backup that this one replaces.
    pub fn previous(&self) -> Option<&Manifest> {
        self.previous.as_ref().map(|previous| &previous.manifest)
    }

    /// The retention that is stored in the directory, or was set for this run. `None` if the
    /// directory keeps only one generation.
    pub fn retention(&self) -> Option<Retention> {
        self.retention
    }

    /// Makes the directory keep generations.
    pub fn set_retention(&mut self, retention: Retention) {
        self.retention = Some(retention);
    }

    /// Applies the retention in this run. Otherwise the rules that it replaces keep their
    /// generations for seven more days.
    pub fn apply_retention_at_once(&mut self) {
        self.is_retention_immediate = true;
    }

    /// Makes downloads leave this much free space, besides what the run needs for publishing.
    pub fn leave_free(&mut self, bytes: u64) {
        self.set.left_free_bytes = bytes;
    }

    /// Describes the damage that verification has found in the previous backup, which this run copies again.
    pub fn known_damage(&self) -> Option<String> {
        self.damage.describe()
    }

    /// Records in the manifest that the backup's S3 data needs this version of a master key.
    pub fn require_master_key(&mut self, name: &str, fingerprint: &str) {
        let name = name.to_owned();
        let fingerprint = fingerprint.to_owned();
        self.master_keys.push(MasterKeyEntry { name, fingerprint });
    }

    /// The missing needles whose loss an earlier run has accepted.
    pub fn accepted_missing(&self) -> NeedleSet {
        self.decisions.accepted_missing.clone()
    }

    /// Replaces the set of needles whose loss is accepted. A volume that could not be copied keeps
    /// its previous set, because its needles may still exist.
    pub fn accept_missing(&mut self, mut needles: NeedleSet) {
        let accepted_missing = &mut self.decisions.accepted_missing;
        for id in &self.next.failed_volumes {
            needles.remove(id);
            needles.extend(accepted_missing.remove_entry(id));
        }
        *accepted_missing = needles;
    }

    /// Sets the run's place in its series.
    pub fn set_series(&mut self, series: Series) {
        self.next.series = Some(series);
    }

    /// The staging directory, which holds this run's new files, including the catalog's.
    pub fn staging(&self) -> PathBuf {
        self.dir.staging()
    }

    /// The volumes that the backup has so far, each with the directory that has its files.
    pub fn volumes(&self) -> impl Iterator<Item = &(VolumeEntry, PathBuf)> {
        self.set.copies.values()
    }

    /// The volumes that the last pass could not copy, and why.
    pub fn errors(&self) -> impl Iterator<Item = (VolumeId, &io::Error)> {
        self.errors.iter().map(|(id, error)| (*id, error))
    }

    /// The live needles whose records are corrupt in the backup.
    pub fn corrupt_needles(&self) -> NeedleSet {
        let scans = self.set.scans.iter().filter(|(_, scan)| !scan.corrupt.is_empty());
        scans
            .map(|(id, scan)| (*id, scan.corrupt.iter().map(|it| it.key.as_u64()).collect()))
            .collect()
    }

    /// The backup's directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Removes the volumes that this run will drop from the previous backup right away, to free
    /// their space for the run.
    ///
    /// S3 volumes are removed only if `includes_s3` is set, because only the end of the run shows
    /// whether the catalog still needs them. A directory with generations keeps all volumes,
    /// because its latest generation lists them. To recover from a full disk there, forget the
    /// older generations and set `includes_s3`.
    pub async fn prune_early(&mut self, includes_s3: bool) -> Result<(), ClientError> {
        let has_older = self.previous.as_ref().is_some_and(|it| !it.history.older().is_empty());
        let gives_up_latest = self.options.prune && includes_s3 && !has_older;
        if self.retention.is_some() && !gives_up_latest {
            return Ok(());
        }
        let listed = self.client.inventory().await?;
        self.check_cluster(&listed)?;
        let spared = self.volumes().filter(|(entry, _)| entry.collection.is_s3() && !includes_s3);
        let kept = spared.map(|(entry, _)| entry.id).chain(ids_of(&listed)).collect();
        let pruned = self.set.prune(&kept, self.options.prune).and_then(|()| self.drop_pruned());
        pruned.map_err(sink(self.dir.path()))
    }

    fn drop_pruned(&mut self) -> io::Result<()> {
        let is_pruned = |entry: &VolumeEntry| self.set.pruned.contains(&entry.id);
        if !self.previous().iter().flat_map(|previous| &previous.volumes).any(is_pruned) {
            return Ok(());
        }
        let PublishedState { mut manifest, mut history, .. } =
            PublishedState::read(self.dir.path())?;
        let dropped: Vec<_> = manifest.volumes.extract_if(.., |entry| is_pruned(entry)).collect();
        for volume in &dropped {
            manifest.cursors.remove(&volume.id);
            manifest.failed_volumes.extend(volume.collection.is_s3().then_some(volume.id));
            history.drop_from_latest(&volume.file_names(), volume.collection.is_s3());
        }
        manifest.history = manifest.history.map(|_| history);
        self.dir.drop_volumes(&manifest, &dropped)?;
        self.previous = Some(PublishedState::read(self.dir.path())?);
        Ok(())
    }

    /// Writes a catalog export to the staging directory. The caller must fill in the returned
    /// entry's reference counts.
    pub async fn write_catalog(&self, export: Export) -> Result<CatalogEntry, ClientError> {
        if self.set.left_free_bytes > 0 {
            self.set.require_space(0).map_err(sink(self.dir.path()))?;
        }
        catalog_file::write(&self.staging(), export).await.map_err(sink(self.dir.path()))
    }

    /// Opens the catalog state that the previous run left for incremental updates. `None` if it
    /// left none.
    pub fn previous_catalog_state(&self) -> Option<io::Result<CatalogState>> {
        let PublishedState { manifest, .. } = self.previous.as_ref()?;
        let base = manifest.catalog?;
        let increments = manifest.increments.clone()?;
        if self.damage.catalog {
            return Some(Err(io::Error::other("verification has found its copy damaged")));
        }
        Some(CatalogState::open(&self.dir, self.dir.path(), &base, increments))
    }

    /// Opens the catalog state of a new export that [`Self::write_catalog`] has staged.
    pub fn new_catalog_state(&self, base: &CatalogEntry) -> io::Result<CatalogState> {
        CatalogState::open(&self.dir, &self.staging(), base, Increments::default())
    }

    /// Sets the files that are published as the catalog.
    pub fn set_catalog_state(&mut self, state: CatalogState) {
        self.catalog_state = Some(state);
    }

    /// Lists the cluster's volumes and copies what changed. The failure of a single volume is
    /// printed to stderr. The call can be repeated to catch up.
    ///
    /// `verify` gets the volume's entry, whose snapshot header says which
    /// records have checksums of their metadata.
    pub async fn copy_volumes(
        &mut self,
        verify: impl Fn(&VolumeEntry, &Path) -> Result<(), String> + Send + Sync + 'static,
    ) -> Result<CopySummary, ClientError> {
        self.next.failed_volumes.clear();
        self.errors.clear();
        let listed = self.client.inventory().await?;
        let health = self.client.health().await?;
        let specs = self.select_volumes(listed)?;
        let copier = Copier {
            client: &self.client,
            cluster: self
                .next
                .cluster
                .parse()
                .map_err(|_| self.refusal("the cluster has no id yet"))?,
            servers: &health.servers,
            set: &mut self.set,
            options: &mut self.options,
            verify: Arc::new(verify),
        };
        for (id, transferred) in copier.update(&specs).await {
            self.record_transfer(id, transferred);
        }
        self.fail_damaged_without_source(&specs);
        self.refuse_dropping_volumes().map_err(sink(self.dir.path()))?;
        // Read the settings last, so that their next ids are above all ids that were copied.
        let listed = self.client.inventory().await?;
        self.check_cluster(&listed)?;
        self.record_intent(&ids_of(&listed).collect()).await?;
        self.next.settings = Some(listed.settings);
        let total = self.set.copies.len();
        let current = specs.iter().filter(|spec| self.set.copies.contains_key(&spec.id)).count();
        let failed = self.next.failed_volumes.len();
        let copied = self.received.len();
        let bytes = self.received.values().sum();
        Ok(CopySummary { total, copied, retained: total - current, failed, bytes })
    }

    /// Counts a volume's download, and marks the volume as failed unless its copy is complete.
    fn record_transfer(&mut self, id: VolumeId, transferred: Transferred) {
        let (verdict, error) = match transferred {
            Ok(bytes) => {
                if bytes > 0 {
                    *self.received.entry(id).or_default() += bytes;
                }
                let Some(error) = self.set.scans.get(&id).and_then(|scan| scan.shortfall(id))
                else {
                    return;
                };
                ("is incomplete", error)
            }
            Err(error) => ("is not backed up", error),
        };
        eprintln!("volume {id} {verdict}: {error}");
        if !self.next.failed_volumes.contains(&id) {
            self.next.failed_volumes.push(id);
        }
        self.errors.insert(id, error);
    }

    /// Marks as failed each damaged volume that only the backup has, because it cannot be copied
    /// again.
    fn fail_damaged_without_source(&mut self, specs: &[VolumeSpec]) {
        for id in &self.set.damaged {
            if specs.iter().all(|spec| spec.id != *id) && !self.next.failed_volumes.contains(id) {
                eprintln!(
                    "volume {id} is damaged in the backup, and the cluster no longer has it: save what you \
                     need with `dulse export`, then drop it with --prune"
                );
                self.next.failed_volumes.push(*id);
            }
        }
    }

    /// Fetches the cluster's desired state for the manifest. An S3 volume never counts as deleted,
    /// because the catalog may reference its needles.
    async fn record_intent(&mut self, listed: &BTreeSet<VolumeId>) -> Result<(), ClientError> {
        let entries = self.volumes().map(|(entry, _)| entry);
        let retained = entries.filter(|it| !listed.contains(&it.id) && !it.collection.is_s3());
        let intent = intent(&self.client, retained.map(|entry| entry.id).collect()).await?;
        self.decisions.intent = intent;
        Ok(())
    }

    /// Returns the volumes to copy, and prunes the copies of those that the cluster no longer has.
    fn select_volumes(&mut self, listed: Inventory) -> Result<Vec<VolumeSpec>, ClientError> {
        self.check_cluster(&listed)?;
        let pruned = self.set.prune(&ids_of(&listed).collect(), self.options.prune);
        pruned.map_err(sink(self.dir.path()))?;
        for id in listed.unknown {
            eprintln!(
                "volume {id} is not backed up: it is unknown to the masters; run `dulse cluster recover`"
            );
            self.next.failed_volumes.push(id);
        }
        let specs = listed.volumes;
        match self.options.accept.iter().find(|id| specs.iter().all(|spec| spec.id != **id)) {
            Some(id) => {
                let message = format!("cannot accept volume {id}: the cluster does not have it");
                Err(self.refusal(&message))
            }
            None => Ok(specs),
        }
    }

    fn check_cluster(&self, listed: &Inventory) -> Result<(), ClientError> {
        if listed.cluster.to_string() != self.next.cluster {
            return Err(self.refusal("another cluster has taken the masters' addresses"));
        }
        Ok(())
    }

    fn refusal(&self, message: &str) -> ClientError {
        sink(self.dir.path())(io::Error::other(message))
    }

    /// Fails if the new backup would drop a volume that was not pruned, or replace it with a
    /// corrupt copy. Its `.dat` file may be the last copy of the data, even if its index is lost.
    fn refuse_dropping_volumes(&self) -> io::Result<()> {
        for entry in self.previous().iter().flat_map(|previous| &previous.volumes) {
            let [dat, ..] = entry.paths(self.dir.path());
            let next = self.set.copies.get(&entry.id);
            // No intact record was taken from an unusable copy.
            let may_lack_records = self.set.unusable.contains(&entry.id)
                && self.set.scans.get(&entry.id).is_some_and(|scan| !scan.corrupt.is_empty());
            let is_kept = next.is_some_and(|(next, _)| {
                (next.snapshot.is_some() && !may_lack_records) || entry.snapshot.is_none()
            });
            if !is_kept && !self.set.pruned.contains(&entry.id) && dat.try_exists()? {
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
}

/// The volumes that the cluster has, or may have.
fn ids_of(listed: &Inventory) -> impl Iterator<Item = VolumeId> {
    listed.volumes.iter().map(|spec| spec.id).chain(listed.unknown.iter().copied())
}

fn sink(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |source| ClientError::Sink { name: path.display().to_string(), source }
}
