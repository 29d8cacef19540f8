//! One binary for all tests that run the real program.
//!
//! Each test starts its own servers on its own ports in its own directory through [`harness`], and
//! polls with deadlines. Behavior that involves only one crate is tested in that crate.
//!
//! Some tests run only on Linux: macOS has no `/proc`, no `prlimit` and no loopback address but
//! 127.0.0.1.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]
#![allow(clippy::print_stdout, reason = "a test prints what explains its failure")]

mod admin_pages;
mod backup;
mod bad_requests;
mod bad_starts;
mod benchmark;
mod caches;
mod capacity;
mod change_feed;
mod client_library;
mod cluster_commands;
mod cluster_port;
mod cluster_secret;
mod command_output;
mod commands;
mod compat;
mod compression;
mod contradictions;
mod copies;
mod damaged_master;
mod day;
mod deaths;
mod deployment;
mod dir_limits;
#[cfg(target_os = "linux")]
mod disk_faults;
mod disk_identity;
mod download_links;
mod durability;
mod elsewhere;
mod erasure;
mod exhaustion;
mod feature_levels;
mod fid_api;
#[cfg(target_os = "linux")]
mod foreign_files;
mod full_master;
mod full_volumes;
mod golden;
mod golden_expiring;
mod growth;
mod guards;
mod harness;
mod health;
mod help;
mod hostile_names;
mod http;
mod images;
#[cfg(target_os = "linux")]
mod joining;
mod large;
mod large_ranges;
mod large_submit;
mod leaving;
mod live_dir;
mod lost_master;
mod ls;
mod master_dir;
mod master_names;
mod masters;
mod missing_dirs;
mod needles;
mod nginx;
mod offline;
mod openapi;
mod ports;
mod prerequisites;
mod private_needles;
mod process;
mod provisioning;
mod readme;
mod recovery;
mod reference_tables;
mod repairs;
mod rewriting_proxy;
mod rolling_uploads;
mod rust_client;
mod s3;
mod s3_access;
mod s3_anonymous;
mod s3_client;
mod s3_defaults;
mod s3_encryption;
mod s3_env;
mod s3_events;
mod s3_garbage;
mod s3_identity;
mod s3_import;
mod s3_lifecycle;
mod s3_lineage;
mod s3_locality;
mod s3_metadata;
mod s3_only;
mod s3_postgres;
mod s3_postgres_operation;
mod s3_protocol;
mod s3_rebuild;
mod s3_replication;
mod s3_sessions;
mod s3_status;
mod s3_validation;
mod safe_defaults;
mod scrubs;
#[cfg(target_os = "linux")]
mod send_ahead;
mod settings;
mod several_disks;
mod site;
#[cfg(target_os = "linux")]
mod slow_master_start;
mod start_stop;
mod strace;
mod strangers;
mod survivor;
mod test_database;
mod tls;
#[cfg(target_os = "linux")]
mod trust;
mod tus;
mod undelete;
mod under_load;
mod unmount;
mod upload_links;
mod watching;
mod worn_disks;
