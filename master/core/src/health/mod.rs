//! The cluster's health: one assessment, which pages, commands and metrics only render.
//!
//! "Healthy" means that uploads, reads and deletes work, and that the cluster is what its flags ask
//! for. Each check calls the function that serves the request or plans the work, and each finding
//! names a cause and a remedy.
//!
//! - `masters`, `servers`, `outages`, `disks`, `s3_status`, `volumes`, `uploads`, `progress`,
//!   `machines`, `tolerance`, `processes`, `replicas`, `racks`, `backups`, `corruption`,
//!   `unreadable`: the checks.
//! - `repairs`, `drains`, `moves`: whether copies advance, and the words that pages show for them.
//! - `verifications`: whether the scrubs advance that former replicas wait for.
//! - `starting`: holds back the findings that are premature on a master that has just started.
//! - `report`: their findings. `assessment`: runs them all. `assessor`: how any master obtains the
//!   result.
//! - `safety`: summarizes the result in a few sentences, with the facts in `protection` and
//!   `rack_loss`.
//! - `mirrors`: the named destinations of backups. `file_systems`: whether a backup shares a file
//!   system with the data.
//! - `absences`: the replicas that no running server has.
//! - `forecast`: when the cluster will be full. It does not affect the verdict.

pub mod absences;
mod access;
mod assessment;
mod assessor;
pub mod backups;
mod copies;
mod corruption;
pub(crate) mod disks;
pub mod drains;
mod event_targets;
pub mod file_systems;
pub(crate) mod forecast;
mod machines;
mod masters;
pub mod mirrors;
pub mod moves;
mod outages;
#[cfg(test)]
mod planned_work_tests;
pub(crate) mod processes;
mod progress;
mod protection;
mod rack_loss;
mod racks;
#[cfg(test)]
mod repair_tests;
pub mod repairs;
mod replicas;
mod report;
pub mod restart;
mod role;
mod s3_status;
mod safety;
mod servers;
mod starting;
#[cfg(test)]
mod tests;
mod tolerance;
mod unreadable;
mod uploads;
mod verifications;
mod volumes;
#[cfg(test)]
mod worn_disk_tests;

pub(crate) use assessment::Assessment;
#[cfg(test)]
pub(crate) use assessment::assess;
pub use assessor::Assessor;
pub(crate) use assessor::{ASSESSMENT_ROUTE, ROUTINE_QUERY};
pub use outages::remove_master;
use report::Report;
pub(crate) use report::{Health, finding_code};
#[cfg(test)]
pub(crate) use role::AssessorRole;
pub(crate) use tolerance::Tolerance;
