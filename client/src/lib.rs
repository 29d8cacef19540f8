//! The client library: assign, upload, read, delete and look up.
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

pub mod admin;
pub mod error;
pub mod files;
pub mod retry;

pub use bytes::Bytes;
pub use dulse_shared::{
    id::{Collection, Fid, ParseFidError, ReplicaPlacement, Ttl, VolumeId},
    net::{cluster_identity::ClusterIdentity, public_tls::Authorities},
    wire::{AssignResponse, Code, Location},
};

pub use crate::{
    admin::{
        cluster_health::{ClusterHealth, Finding, HealthyServer},
        copies_work::Comparison,
        volume_work::{VolumeWork, Work, WorkProgress, WorkingServer},
    },
    error::{ClientError, ErrorKind},
    files::{
        client::{AssignOptions, Client},
        download::Download,
        link::{Link, LinkOptions},
        needle_info::NeedleInfo,
        source::{Progress, Source},
        timeouts::Timeouts,
        upload::{Stored, UploadOptions},
    },
};
