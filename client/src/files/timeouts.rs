//! The time limits of a client's requests.

use std::time::Duration;

/// The time limits of a [`Client`](super::client::Client). Each applies to one attempt, and a call
/// makes up to five attempts at each server. A transfer that makes progress has no time limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Timeouts {
    /// How long a master may take to assign a fid. The default is 15 s, because a master may need
    /// 10 s to create volumes first.
    pub assign: Duration,
    /// How long a master may take to locate a volume. The default is 5 s.
    pub lookup: Duration,
    /// How long a volume server may take to begin its response to a read or a delete, and how long
    /// a download may then stall. The default is 30 s, because the server may wait for its disk.
    pub read: Duration,
    /// How long an upload may stall. The default is 90 s, because a server may queue an upload for
    /// a minute. One second is added for each 128 KiB, for a proxy that buffers the upload.
    pub upload: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            assign: Duration::from_secs(15),
            lookup: Duration::from_secs(5),
            read: Duration::from_secs(30),
            upload: Duration::from_secs(90),
        }
    }
}
