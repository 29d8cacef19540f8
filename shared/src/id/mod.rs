//! Identifiers, and small value types such as TTL and replica placement.
//!
//! These types do no I/O. External input is parsed with `FromStr`, whose error describes the
//! expected format.

mod collection;
mod cookie;
mod fid;
mod json_text;
mod log_index;
mod needle_key;
mod random_id;
mod replica_placement;
mod ts;
mod ttl;
mod volume_id;

pub use collection::{Collection, ParseCollectionError};
pub use cookie::Cookie;
pub use fid::{Fid, ParseFidError};
pub use log_index::LogIndex;
pub use needle_key::NeedleKey;
pub use random_id::{ClusterId, ParseRandomIdError, ServerId};
pub use replica_placement::{ParseReplicaPlacementError, ReplicaPlacement};
pub use ts::Ts;
pub use ttl::{ParseTtlError, Ttl, TtlUnit};
pub use volume_id::{ParseVolumeIdError, VolumeId};
