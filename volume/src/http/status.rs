//! `/status`: disks and volumes, in the JSON that existing clients parse.
//!
//! Field names and units are SeaweedFS's. All figures are computed at the time of the request.

use dulse_shared::{
    id::{ReplicaPlacement, Ttl},
    wire::{DirReport, JobProgress, UnservedVolume},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::state::HttpSettings;
use crate::{cluster::masters::Contradiction, engine::volume::Volume, store::Foreign};

/// The state of a foreign volume that no master has refused.
pub(super) const NOT_ADMITTED: &str = "waiting for a master to admit it";

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Status {
    version: String,
    disk_statuses: Vec<DiskStatus>,
    volumes: Vec<VolumeInfo>,
    /// The running background jobs.
    jobs: Vec<Value>,
    /// The volumes that have files here but are not served, each with the reason.
    unserved: Vec<Value>,
    /// Volumes of other programs that are not served yet.
    foreign: Vec<Value>,
    /// Volumes whose report a master contradicts.
    contradictions: Vec<Value>,
}

#[derive(Debug, Serialize)]
struct DiskStatus {
    dir: String,
    all: u64,
    used: u64,
    free: u64,
    percent_free: f64,
    percent_used: f64,
    disk_type: String,
    /// The number of volumes in the directory.
    volumes: u32,
    max_volumes: u32,
    /// The free space in bytes below which the directory gets no new data.
    min_free: u64,
    /// Why the directory cannot be used, if it cannot.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct VolumeInfo {
    id: u32,
    size: u64,
    collection: String,
    disk_type: String,
    disk_id: u32,
    remote_storage_name: &'static str,
    replica_placement: ReplicationDigits,
    ttl: TtlParts,
    version: u8,
    file_count: u64,
    delete_count: u64,
    deleted_byte_count: u64,
    /// The bytes of live needles. Together with the deleted and the overhead bytes, they add up to
    /// `size`.
    live_byte_count: u64,
    overhead_byte_count: u64,
    read_only: bool,
    /// The volume's state as a word: `writable`, or the reason why it is not.
    state: &'static str,
    /// What failed in this volume and when, if anything did.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    compact_revision: u16,
    modified_at_second: u64,
    /// When the volume was last scrubbed completely, in seconds since 1970, or 0 if it never was. A
    /// finding says so if that scrub ended because the disk became unreadable.
    last_scrub_at_second: u64,
    /// The number of records that failed verification in the last scrub.
    scrub_finding_count: u64,
}

/// A volume's replication setting in SeaweedFS's JSON form, which omits digits that are 0.
#[derive(Debug, Serialize)]
struct ReplicationDigits {
    #[serde(skip_serializing_if = "is_zero")]
    node: u8,
    #[serde(skip_serializing_if = "is_zero")]
    rack: u8,
    #[serde(skip_serializing_if = "is_zero")]
    dc: u8,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TtlParts {
    count: u8,
    unit: u8,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn is_zero(digit: &u8) -> bool {
    *digit == 0
}

/// Collects the server's current status for `/status`.
pub(super) fn status(settings: &HttpSettings) -> Status {
    let HttpSettings { store, maintenance, masters, .. } = settings;
    let dirs = store.dirs();
    let volumes = store.volumes();
    Status {
        version: concat!("dulse ", env!("CARGO_PKG_VERSION")).to_owned(),
        volumes: volumes.iter().map(|volume| VolumeInfo::of(volume, &dirs)).collect(),
        disk_statuses: dirs.into_iter().map(DiskStatus::of).collect(),
        jobs: maintenance.running().into_iter().map(job_info).collect(),
        unserved: store.unserved().into_iter().map(unserved_info).collect(),
        foreign: store.foreign().all().into_iter().map(foreign_info).collect(),
        contradictions: masters.contradictions(store).into_iter().map(contradiction_info).collect(),
    }
}

impl DiskStatus {
    #[expect(clippy::cast_precision_loss, reason = "shown as a percentage")]
    fn of(dir: DirReport) -> Self {
        let percent = |bytes: u64| match dir.offered_bytes() {
            0 => 0.0,
            total => bytes as f64 * 100.0 / total as f64,
        };
        let used = dir.used_bytes();
        Self {
            all: dir.total_bytes,
            used,
            free: dir.free_bytes,
            percent_free: percent(dir.free_bytes),
            percent_used: percent(used),
            dir: dir.dir,
            disk_type: dir.disk.0,
            volumes: dir.volumes,
            max_volumes: dir.max_volumes,
            min_free: dir.min_free_bytes,
            reason: dir.trouble,
        }
    }
}

impl VolumeInfo {
    fn of(volume: &Volume, dirs: &[DirReport]) -> Self {
        let report = volume.report();
        let dir = volume.dir().path().display().to_string();
        let disk_id = dirs.iter().position(|report| report.dir == dir).unwrap_or(0);
        let (last_scrub_at_second, scrub_finding_count) = volume.scrubbed().last();
        let overhead_byte_count = report.overhead_bytes();
        Self {
            id: report.id.as_u32(),
            size: report.logical_bytes(),
            collection: report.collection.to_string(),
            disk_type: report.disk.0,
            disk_id: u32::try_from(disk_id).unwrap_or(0),
            remote_storage_name: "",
            replica_placement: ReplicationDigits::of(report.placement),
            ttl: TtlParts::of(report.ttl),
            version: volume.version().as_byte(),
            // This counts uploads, so it includes needles that were since overwritten or deleted.
            file_count: report.live_needles.saturating_add(report.garbage_needles),
            delete_count: report.garbage_needles,
            deleted_byte_count: report.garbage_bytes,
            live_byte_count: report.live_bytes,
            overhead_byte_count,
            read_only: !report.condition.takes_uploads(),
            state: report.condition.word(),
            reason: report.trouble,
            compact_revision: report.compaction_revision,
            modified_at_second: report.modified_at_secs,
            last_scrub_at_second,
            scrub_finding_count,
        }
    }
}

fn job_info(job: JobProgress) -> Value {
    json!({
        "Kind": job.kind,
        "Volume": job.volume,
        "DoneBytes": job.done_bytes,
        "TotalBytes": job.total_bytes,
        "StartedAtSecond": job.started_at_secs,
        "IsAskedFor": job.is_asked_for,
    })
}

fn unserved_info(UnservedVolume { id, collection, reason }: UnservedVolume) -> Value {
    json!({ "Id": id, "Collection": collection, "Reason": reason })
}

fn contradiction_info(Contradiction { volume, master, reason }: Contradiction) -> Value {
    json!({ "Id": volume, "Master": master, "Reason": reason })
}

fn foreign_info(Foreign { volume, refused }: Foreign) -> Value {
    let state = refused.as_deref().unwrap_or(NOT_ADMITTED);
    json!({ "Id": volume.id, "Collection": volume.collection, "State": state })
}

impl ReplicationDigits {
    fn of(placement: ReplicaPlacement) -> Self {
        Self {
            node: placement.same_rack(),
            rack: placement.other_racks(),
            dc: placement.other_data_centers(),
        }
    }
}

impl TtlParts {
    fn of(ttl: Ttl) -> Self {
        Self { count: ttl.count(), unit: ttl.unit() as u8 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_spelled_as_clients_expect_them() {
        let placement = ReplicationDigits::of("110".parse().unwrap());
        assert_eq!(serde_json::to_string(&placement).unwrap(), r#"{"rack":1,"dc":1}"#);
        let ttl = TtlParts::of("3d".parse().unwrap());
        assert_eq!(serde_json::to_string(&ttl).unwrap(), r#"{"Count":3,"Unit":3}"#);
        let report = DirReport {
            dir: "/data".to_owned(),
            disk: dulse_shared::wire::DiskType::default(),
            max_volumes: 8,
            volumes: 1,
            total_bytes: 200,
            free_bytes: 50,
            withheld_bytes: 0,
            min_free_bytes: 1 << 30,
            is_low: false,
            trouble: None,
        };
        let disk = serde_json::to_value(DiskStatus::of(report)).unwrap();
        assert_eq!((disk["used"].as_u64(), disk["percent_free"].as_f64()), (Some(150), Some(25.0)));
        let limits = ["volumes", "max_volumes", "min_free"].map(|name| disk[name].as_u64());
        assert_eq!(limits, [Some(1), Some(8), Some(1 << 30)]);
    }
}
