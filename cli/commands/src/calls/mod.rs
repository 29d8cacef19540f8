//! The commands of the command line that talk to a cluster.
//!
//! Results go to stdout, and messages to stderr. A command that processes several items generally
//! reports each failure and continues with the rest.

mod backup;
mod changes;
mod cluster_events;
mod cluster_wait;
mod coding;
mod collections;
mod copies;
mod delete;
mod event_targets;
mod finalize_upgrade;
mod get;
mod inventory;
mod lookup;
mod machines;
mod masters;
mod outcome;
mod prepare_stop;
mod put;
mod recover;
mod request_bar;
mod say;
mod scrub;
mod server_rows;
mod status;
mod status_check;
mod table;
mod utc;
mod vacuum;
mod volume_detail;
mod work;

pub use backup::report_backup;
pub use changes::{ChangesRequest, changes};
pub use cluster_events::cluster_events;
pub use cluster_wait::{Wanted, cluster_wait};
pub use coding::{change_coding, shards};
pub use collections::list_collections;
pub use copies::{change_cluster, change_copies, repair};
pub use delete::delete;
pub use dulse_shared::process::progress_bar::Bar;
pub use finalize_upgrade::finalize_upgrade;
pub use get::{GetRequest, get};
pub use lookup::{LookupSubject, lookup, parse_subject};
pub use masters::masters;
pub use outcome::Outcome;
pub use prepare_stop::prepare_stop;
pub use put::{PutRequest, put};
pub use recover::recover;
pub use request_bar::RequestBar;
pub use scrub::scrub;
pub use status::{status, verbose_status};
pub use status_check::status_check;
pub use table::add_table;
pub use vacuum::vacuum;
pub use volume_detail::show_volume;
