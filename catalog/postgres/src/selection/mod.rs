//! Decides which back end a gateway may use.
//!
//! Each back end has a [placement row](dulse_catalog::placement). Every read verifies it and every
//! commit is conditional on it, so no call can reach a back end that a migration has retired. The
//! masters' row also names the database that is in use.

mod binding;
mod catalog;
mod epoch_counter;
mod lineage;
mod pause;
mod placement;
mod readiness;
mod refusal;
mod selector;
mod watch;

pub use catalog::SelectedCatalog;
pub(crate) use epoch_counter::EPOCH_KEY;
pub(crate) use lineage::{Backends, is_marked};
pub(crate) use pause::{CURSOR_KEY, activate, complete_at, is_online, thaw};
pub(crate) use placement::{PlacementRow, is_empty, is_local, resumable};
pub(crate) use readiness::{ANSWER_PREFIX, QUESTION_KEY};
pub(crate) use refusal::is_foreign;
