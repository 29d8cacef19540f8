//! The client library: assign, upload, read, delete, look up; and the commands built on it.
//!
//! A [`Client`] needs only the addresses of masters. It asks them to assign fids and locate
//! volumes, caches the locations, and transfers data directly to and from volume servers. Every
//! call has a timeout and a bounded number of retries.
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
//!
//! The default feature `commands` adds the command line's commands, the backup engine and the S3 catalog. A
//! program that only stores and reads files can turn it off.

#![deny(missing_docs)]

#[cfg(feature = "commands")]
pub mod backup;
#[cfg(feature = "commands")]
pub mod command;

pub use bytes::Bytes;
#[cfg(feature = "commands")]
pub use dulse_client_core::admin::catalog::S3Catalog;
pub use dulse_client_core::{
    admin::{
        cluster_health::{ClusterHealth, Finding, HealthyServer},
        copies_work::Comparison,
        volume_work::{VolumeWork, Work, WorkProgress, WorkingServer},
    },
    error::{ClientError, ErrorKind},
    files::{
        client::{AssignOptions, Client},
        download::Download,
        needle_info::NeedleInfo,
        source::{Progress, Source},
        timeouts::Timeouts,
        upload::{Stored, UploadOptions},
    },
};
pub use dulse_shared::{
    id::{Collection, Fid, ParseFidError, ReplicaPlacement, Ttl, VolumeId},
    net::{cluster_identity::ClusterIdentity, public_tls::Authorities},
    wire::{AssignResponse, Code, Location},
};
