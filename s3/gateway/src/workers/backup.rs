//! What backup and restore need to know about the catalog: a hold on garbage collection, the needles that
//! an export references, and the rows to restore.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_catalog::Catalog;
pub use dulse_s3_store::metadata::recovery::restore::RESTORE_KEY;
use dulse_s3_store::{
    error::Result,
    metadata::{
        access::{
            access_keys::AccessKey,
            identity::{Entity, IdentityKind},
        },
        clock::ClockRow,
        codec,
        encryption::{envelope::Envelope, key_file::KeyVersion},
        events::targets::{Pause, Target},
        gc::{
            garbage::{Garbage, QUEUES},
            holds::Hold,
        },
        keys::{self, Table},
        recovery::{backup_series, outdated},
        rows::{Object, Part, Upload, fids},
        transaction::Transaction,
        walk::Walk,
    },
};
use dulse_shared::{
    id::Fid,
    wire::{Code, Problem, behind_all},
};

/// The number of attempts to reach the catalog when a hold is released, so that one election does
/// not fail a whole backup.
const RELEASE_ATTEMPTS: usize = 10;

/// A hold on garbage collection. While it is held, no needle that the catalog referenced at or
/// after its start is deleted.
pub struct GcHold {
    catalog: Arc<dyn Catalog>,
    key: String,
}

impl GcHold {
    /// How often [`Self::renew`] must be called.
    pub const RENEW_INTERVAL: Duration = Duration::from_secs(5);

    /// Takes a new hold.
    pub async fn acquire(catalog: Arc<dyn Catalog>) -> Result<Self, Problem> {
        Self::acquire_as(catalog, rand::random()).await
    }

    /// Takes a new hold under the id `holder`, which must be a random number that was never used.
    /// The caller can save it for [`Self::abandon`].
    pub async fn acquire_as(catalog: Arc<dyn Catalog>, holder: u64) -> Result<Self, Problem> {
        let key = Hold::key(holder);
        let mut txn = Transaction::new(&*catalog);
        txn.writes.put(key.clone(), &Hold::Everything)?;
        txn.commit().await?;
        Ok(Self { catalog, key })
    }

    /// Ends the hold of a process that has died, if it still exists.
    pub async fn abandon(catalog: &dyn Catalog, holder: u64) -> Result<(), Problem> {
        let mut txn = Transaction::new(catalog);
        txn.writes.delete(Hold::key(holder));
        txn.commit().await?;
        Ok(())
    }

    /// Renews the hold. Fails only if the hold is known to be lost; other errors are logged.
    pub async fn renew(&self) -> Result<(), Problem> {
        match self.touch().await {
            Ok(true) => {}
            Ok(false) => return Err(lost()),
            Err(error) => {
                tracing::warn!("cannot renew the lease that pauses S3 garbage collection: {error}")
            }
        }
        Ok(())
    }

    /// Releases the hold. Succeeds only if it was in force the whole time, which is certain if its
    /// row still exists, because an expired hold's row is never recreated.
    pub async fn release(&self) -> Result<(), Problem> {
        let mut attempts = 1;
        loop {
            match self.touch().await {
                Ok(true) => break,
                Ok(false) => return Err(lost()),
                Err(error) if attempts == RELEASE_ATTEMPTS => return Err(error.into()),
                Err(_) => attempts += 1,
            }
        }
        let mut txn = Transaction::new(&*self.catalog);
        txn.writes.delete(self.key.clone());
        if let Err(error) = txn.commit().await {
            tracing::warn!(
                "cannot release the lease that pauses S3 garbage collection, so the pause lasts \
                 until it expires: {error}"
            );
        }
        Ok(())
    }

    /// Rewrites the hold's row, and returns whether it still existed.
    async fn touch(&self) -> Result<bool> {
        let mut txn = Transaction::new(&*self.catalog);
        while txn.get::<Hold>(self.key.clone()).await?.is_some() {
            txn.writes.put(self.key.clone(), &Hold::Everything)?;
            if txn.commit().await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn lost() -> Problem {
    Problem::new(
        Code::Conflict,
        "the lease that pauses S3 garbage collection expired because it was not renewed in time",
    )
}

/// Records the run that follows `previous_run` in a series of backups, and returns its number. Pass
/// 0 for the first run. `None` if the catalog does not descend from the one that the previous run
/// exported.
pub async fn continue_series(
    catalog: &dyn Catalog,
    series: u64,
    previous_run: u64,
) -> Result<Option<u64>, Problem> {
    Ok(backup_series::next_run(catalog, series, previous_run).await?)
}

/// Whether the catalog is older than the volumes, and awaits a rebuild.
pub async fn is_catalog_outdated(catalog: &dyn Catalog) -> Result<bool, Problem> {
    Ok(outdated::marker(catalog).await?.is_some())
}

/// Finds the needles that an export of the catalog needs.
#[derive(Default)]
pub struct References {
    /// The parts' needles by upload id. They are held back until the garbage rows have shown which
    /// uploads are dead.
    parts: BTreeMap<String, Vec<Fid>>,
    master_keys: BTreeSet<KeyVersion>,
}

impl References {
    /// Adds the export's next row, in key order. Returns the needles that are now known to be
    /// needed.
    pub fn add(&mut self, key: &str, value: &str) -> Result<Vec<Fid>, Problem> {
        if Table::Objects.contains(key) || Table::Versions.contains(key) {
            let object = codec::decode::<Object>(key, value)?;
            self.add_master_key(object.encryption.as_deref());
            return Ok(object.needles().collect());
        }
        if Table::AccessKeys.contains(key) {
            let sealed = codec::decode::<AccessKey>(key, value)?.sealed_secret;
            self.master_keys.extend(sealed.map(|sealed| sealed.master_key));
        } else if keys::is_target(key) {
            let token = codec::decode::<Target>(key, value)?.token;
            self.master_keys.extend(token.and_then(|token| token.master_key().cloned()));
        } else if Table::Roles.contains(key) {
            let role = codec::decode::<Entity>(key, value)?.role;
            self.master_keys.extend(role.and_then(|role| role.secret.master_key().cloned()));
        } else if Table::Uploads.contains(key) {
            self.add_master_key(codec::decode::<Upload>(key, value)?.encryption.as_deref());
        } else if Table::Parts.contains(key) {
            let needles = fids(&codec::decode::<Part>(key, value)?.data);
            self.parts.entry(keys::part_of(key).0.to_owned()).or_default().extend(needles);
        } else if QUEUES.iter().any(|queue| queue.contains(key))
            && let Some(upload_id) = codec::decode::<Garbage>(key, value)?.upload
        {
            self.parts.remove(&upload_id);
        }
        Ok(Vec::new())
    }

    fn add_master_key(&mut self, envelope: Option<&Envelope>) {
        self.master_keys.extend(envelope.and_then(Envelope::master_key).cloned());
    }

    /// The master key versions that the rows added so far are encrypted with.
    pub fn master_keys(&self) -> Vec<KeyVersion> {
        self.master_keys.iter().cloned().collect()
    }

    /// Returns the remaining needed needles. Call it after the last row.
    pub fn finish(self) -> Vec<Fid> {
        self.parts.into_values().flatten().collect()
    }
}

/// The phase of a restore in which a catalog row is written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RestorePhase {
    /// The first phase: all rows but the buckets', which no request or lifecycle rule can reach
    /// yet.
    Contents,
    /// The last phase: the buckets' rows, which make their contents visible.
    Buckets,
}

/// The phase in which the row with this key is restored. `None` for a row that is not restored,
/// because it describes the running cluster rather than its data.
pub fn restore_phase(key: &str) -> Option<RestorePhase> {
    use Table::{
        BackupSeries, Buckets, Gateways, Holds, Lease, OpenBatches, SealedBatches, Status,
    };
    let is_transient = [BackupSeries, Gateways, Holds, Lease, OpenBatches, SealedBatches, Status]
        .iter()
        .any(|table| table.contains(key));
    if is_transient || key.starts_with(RESTORE_KEY) {
        return None;
    }
    Some(if Buckets.contains(key) { RestorePhase::Buckets } else { RestorePhase::Contents })
}

/// The value that a row gets when it is restored at `wall_ms`. `None` if the cluster keeps its own
/// value instead.
pub fn restored_value(
    key: &str,
    value: Arc<str>,
    wall_ms: u64,
) -> Result<Option<Arc<str>>, Problem> {
    if keys::is_target(key) {
        let paused = Target { paused_by: Some(Pause::Restore), ..codec::decode(key, &value)? };
        return Ok(Some(codec::encode(&paused)?));
    }
    if !Table::Clock.contains(key) {
        return Ok(Some(value));
    }
    let restored = codec::decode::<ClockRow>(key, &value)?.restored(wall_ms);
    Ok(restored.as_ref().map(codec::encode).transpose()?)
}

/// Whether a catalog has no buckets, objects or uploads.
pub async fn is_catalog_empty(catalog: &dyn Catalog) -> Result<bool, Problem> {
    for table in [Table::Buckets, Table::Objects, Table::Versions, Table::Uploads] {
        if Walk::new(catalog, table.prefix()).page_size(1).peek().await?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The half-open key range of all access keys.
pub fn access_key_range() -> (String, String) {
    range(Table::AccessKeys)
}

/// The half-open key ranges of all users, groups, roles, managed policies and providers, and of the
/// generations of their names. Each range comes before the ranges that its rows refer to.
pub fn identity_ranges() -> Vec<(String, String)> {
    IdentityKind::ALL
        .iter()
        .map(|kind| kind.table())
        .chain([Table::Generations])
        .map(range)
        .collect()
}

/// The half-open key range of all buckets.
pub fn bucket_range() -> (String, String) {
    range(Table::Buckets)
}

fn range(table: Table) -> (String, String) {
    (table.prefix(), behind_all(&table.prefix()).unwrap_or_default())
}
