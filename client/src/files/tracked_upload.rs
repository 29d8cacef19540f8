//! An upload whose caller learns every fid that may hold its data, and so can delete all of them.

use dulse_shared::id::Fid;

use super::{
    client::Client,
    source::Source,
    upload::{Stored, UploadOptions},
};
use crate::error::ClientError;

impl Client {
    /// Stores the source as one needle, never in chunks, and retries like [`Client::upload`].
    ///
    /// `on_assign` gets each fid before it is written. An attempt that fails or is dropped may still have
    /// stored its needle.
    pub async fn upload_tracked(
        &self,
        source: &Source,
        options: &UploadOptions,
        on_assign: impl Fn(Fid),
    ) -> Result<Stored, ClientError> {
        self.upload_whole(source, options, "", on_assign).await
    }
}
