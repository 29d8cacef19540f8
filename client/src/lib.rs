//! The client library: assign, upload, read, delete, look up; and the commands built on it.
//!
//! A [`Client`] knows masters and nothing else. It asks them where to write and where volumes
//! are, remembers the latter, and talks to volume servers directly. Every call has a time limit
//! and a bounded number of attempts; what failed says what to do.
//!
//! ```no_run
//! # async fn example() -> Result<(), dulse_client::ClientError> {
//! use dulse_client::{Client, Source, UploadOptions};
//!
//! let client = Client::new(&["127.0.0.1:9333"])?;
//! let stored = client.upload(&Source::from("hello"), &UploadOptions::default()).await?;
//! let hello = client.read(stored.fid).await?.into_bytes(1 << 20).await?;
//! client.delete(stored.fid).await?;
//! # Ok(())
//! # }
//! ```

#![deny(missing_docs)]

pub mod backup;
mod catalog;
mod chunks;
mod client;
mod cluster_health;
pub mod command;
mod complete_replicas;
mod copies_work;
mod deprecated;
mod download;
mod error;
mod inventory;
mod location_cache;
mod masters;
mod masters_work;
mod needle_info;
mod retry;
mod source;
mod tracked_upload;
mod upload;
mod volume_work;

pub use catalog::S3Catalog;
pub use client::{AssignOptions, Client};
pub use cluster_health::{ClusterHealth, Finding, HealthyServer};
pub use copies_work::Comparison;
#[expect(deprecated, reason = "released names stay exported")]
pub use deprecated::{
    Assigned, ClusterMasters, ClusterStatus, DiskStatus, MAX_NEEDLE_BYTES, MasterRole,
    ServerStatus, UnservedStatus, VolumeState, VolumeStatus, WorkAt,
};
pub use download::Download;
pub use dulse_shared::net::public_tls::Authorities;
pub use error::ClientError;
pub use needle_info::NeedleInfo;
pub use source::Source;
pub use upload::{Progress, Stored, UploadOptions};
pub use volume_work::{VolumeWork, Work, WorkProgress, WorkingServer};
