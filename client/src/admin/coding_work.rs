//! Encodes and decodes volumes through the leader.

use std::time::Duration;

use dulse_shared::{
    net::routes,
    wire::{ChangeCoding, CodingStatus},
};

use crate::{error::ClientError, files::client::Client};

/// The timeout of an erasure coding request. The leader retries a busy volume for some seconds
/// before it responds.
const LIMIT: Duration = Duration::from_secs(30);

impl Client {
    /// Returns the leader's erasure coding status. With a `change`, first starts encoding or
    /// decoding a volume.
    pub async fn erasure_coding(
        &self,
        change: Option<ChangeCoding>,
    ) -> Result<CodingStatus, ClientError> {
        self.post_to_the_leader(routes::CHANGE_CODING, &change, LIMIT).await
    }
}
