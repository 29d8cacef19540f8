//! The S3 gateway. Objects' bytes are needles, and their names and metadata are rows of a catalog.
//!
//! `api` speaks the protocol and `workers` runs in the background. Both use `auth`, `data` and `metadata`,
//! never the reverse. An upload goes into needles first, and exists once one commit has referenced them.

mod access_admin;
mod admin;
mod api;
mod auth;
mod compat;
mod data;
mod declaration;
#[cfg(test)]
mod encryption_tests;
mod error;
#[cfg(test)]
mod flaw;
mod gateway;
mod identity_admin;
mod import;
mod metadata;
mod port;
mod protocol;
mod remote;
#[cfg(test)]
mod simulation;
mod target_admin;
mod workers;

pub use access_admin::{AccessAdmin, KeyInfo, Question, UserInfo, Verdict};
pub use admin::{Admin, NeedleInfo, OrphanAction, OrphanScan, check_rows, gc_lease_holder};
pub use api::{AccessLog, PortConfig, TrustedProxies, check_bucket_name};
pub use compat::{
    Catalog, Cluster, GatewaySettings, Orphans, Rebuild, gateway_on_duty, identities,
    remove_identity, set_identity,
};
pub use data::{
    http_needles::{COLLECTION, HttpTransport, HttpTransport as Door},
    spool::check_spool_directory,
};
pub use declaration::{
    Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
    DeclaredUser,
};
pub use gateway::{Gateway, GatewayConfig};
pub use import::{Import, ImportCounts, ImportFinding, ImportOptions, ImportSource};
pub use metadata::{
    access_keys::{Identity, Keys, delete_access_key, list_access_keys, put_access_key},
    encryption::{
        activation::{
            KeyState, KeyStatus, forget_master_key, list_master_keys, replace_master_key,
        },
        key_file::{DEFAULT_MASTER_KEY, KeyFile, KeyVersion},
    },
    events::targets::{S3Endpoint, TargetEndpoint, TargetSettings},
    identity::IdentityKind,
    permissions::{Permission, Permission as Right},
    rows::Quota,
};
pub use port::S3Port;
#[doc(hidden)]
pub use remote::request::signed_request;
pub use target_admin::{TargetAdmin, TargetInfo};
pub use workers::{
    backup,
    bucket_metrics::BucketUsage,
    quarantine::PurgeReport,
    rebuild::{OnConflict, RebuildReport, RebuildRun},
    replication::check::ReplicationReport,
};
