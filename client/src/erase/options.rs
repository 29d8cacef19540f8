//! The options of an erase.

use std::time::Duration;

use crate::{event::Observer, listing::DEFAULT_OLDER_THAN};

#[derive(Clone, Debug)]
pub struct EraseOptions {
    /// Whether to erase the deleted volumes and torn tails in the trash too. If there are any, an erase
    /// without this fails. Once any volume is gone, only an erase with this deletes abandoned uploads.
    pub is_confirmed: bool,
    /// How long an upload must have stored no chunk before it counts as abandoned.
    pub older_than: Duration,
    pub observer: Observer,
}

impl Default for EraseOptions {
    fn default() -> Self {
        Self { is_confirmed: false, older_than: DEFAULT_OLDER_THAN, observer: Observer::default() }
    }
}
