//! The client library: assign, upload, read, delete and look up, and list, undelete and erase.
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
pub mod erase;
pub mod error;
pub mod event;
pub mod fid_list;
pub mod files;
pub mod listing;
pub mod retry;
mod time_range;
pub mod undelete;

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
    erase::{EraseOptions, Erased},
    error::{ClientError, ErrorKind},
    event::{Event, Observer, Outcome},
    files::{
        client::{AssignOptions, Client},
        download::Download,
        link::{Link, LinkOptions},
        needle_info::NeedleInfo,
        source::{Progress, Source},
        timeouts::Timeouts,
        upload::{Stored, UploadOptions},
    },
    listing::{CompareOptions, Difference, ListOptions, ListedFile, Listing},
    undelete::{DeletedListing, UndeleteOptions, Undeleted},
};
