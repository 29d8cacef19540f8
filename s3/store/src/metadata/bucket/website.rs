//! Where a bucket's website configuration is stored, and from which feature level.

use dulse_catalog::FeatureLevel;

use crate::{
    error::{Error, Result},
    metadata::{rows::WEBSITE_SETTING, store::Store},
};

/// The name of the bucket setting that holds the website configuration.
pub const SETTING: &str = WEBSITE_SETTING;

/// Fails unless the feature level supports websites. An older gateway would report that the bucket
/// has no website, and could not delete it.
pub fn require_level(store: &Store) -> Result<()> {
    if store.has_level(FeatureLevel::GENERATIONS) {
        return Ok(());
    }
    Err(Error::InvalidRequest(
        "websites need feature level 6: upgrade every server, then run `dulse cluster \
         finalize-upgrade`",
    ))
}
