//! Encodes and decodes volumes through the leader.

use std::time::Duration;

use dulse_shared::wire::{ChangeCoding, CodingStatus};

use crate::{error::ClientError, files::client::Client};

/// The leader retries a busy volume for some seconds.
const LIMIT: Duration = Duration::from_secs(30);

impl Client {
    /// Begins to encode or decode a volume if `change` says so, and returns the leader's status.
    pub async fn erasure_coding(
        &self,
        change: Option<ChangeCoding>,
    ) -> Result<CodingStatus, ClientError> {
        self.post_to_the_leader(ChangeCoding::ROUTE, &change, LIMIT).await
    }
}
