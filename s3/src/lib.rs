//! The S3 gateway. Objects' bytes are needles, and their names and metadata are rows of a catalog.
//!
//! An upload is written to needles first, and exists as an object once a commit references them.
//! `s3/store` and `s3/gateway` implement that. This crate assembles the S3 port, and administers
//! identities and targets:
//!
//! - `hook` serves `accounts` (IAM and STS) and `minio_admin` on the S3 port.
//! - `access_admin`, `dialect_admin`, `identity_admin` and `target_admin` serve the command line.
//! - `provisioning` applies declarations at a gateway's start.
//! - `declaration` is `dulse s3 apply`, and `user_import` copies the users of a MinIO.

pub mod access_admin;
mod accounts;
pub mod declaration;
pub mod dialect_admin;
#[cfg(test)]
mod gateway_tests;
pub mod hook;
mod identity_admin;
mod minio_admin;
mod port;
pub mod provisioning;
pub mod target_admin;
mod user_import;

pub use dulse_s3_gateway::{
    admin::{Admin, NeedleInfo, OrphanAction, OrphanScan, check_rows, gc_lease_holder},
    api::{AccessLog, PortConfig, TrustedProxies, check_bucket_name},
    gateway::{Gateway, GatewayConfig},
    import::{Import, ImportCounts, ImportFinding, ImportOptions, ImportSource},
    rebuild::{OnConflict, RebuildReport, RebuildRun},
    workers::{
        backup, bucket_metrics::BucketUsage, quarantine::PurgeReport,
        replication::check::ReplicationReport,
    },
};
pub use dulse_s3_store::{
    data::{
        http_needles::{COLLECTION, HttpTransport},
        spool::check_spool_directory,
    },
    metadata::{
        access::{
            access_keys::{Identity, Keys, list_access_keys, put_access_key},
            identity::IdentityKind,
            permissions::Permission,
        },
        encryption::{
            activation::{
                KeyState, KeyStatus, forget_master_key, list_master_keys, replace_master_key,
            },
            key_file::{DEFAULT_MASTER_KEY, KeyFile, KeyVersion},
        },
        events::targets::{S3Endpoint, TargetEndpoint, TargetSettings},
        rows::Quota,
    },
    remote::request::signed_request,
};
pub use port::S3Port;

pub use crate::{
    access_admin::{AccessAdmin, KeyInfo, Question, UserInfo, Verdict},
    declaration::{
        Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
        DeclaredTarget, DeclaredUser,
    },
    target_admin::{TargetAdmin, TargetInfo},
};
