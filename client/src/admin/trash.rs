//! Explains why a vacuum has not lowered the disk use, for the command and for the pages.

use std::time::Duration;

use dulse_shared::{
    net::{peer::PeerClient, routes},
    size::ByteSize,
};
use futures_util::future::join_all;

/// The timeout of a request to a volume server, which only lists its trash.
const SPACE_LIMIT: Duration = Duration::from_secs(5);

/// Says how much the trash keeps of deleted files, on those of the servers that respond. `None` if it
/// keeps nothing.
pub async fn trash_notice(peers: &PeerClient, cluster_urls: &[String]) -> Option<String> {
    let asked = cluster_urls.iter().map(|url| peers.fetch(url, routes::DISK_SPACE, SPACE_LIMIT));
    let disks = join_all(asked).await.into_iter().flatten().flatten();
    let saved_bytes: u64 = disks.flat_map(|disk| disk.saved_files).map(|(_, bytes)| bytes).sum();
    if saved_bytes == 0 {
        return None;
    }
    Some(format!(
        "the trash keeps {} of deleted files for `dulse undelete`: `df` counts them as used, and \
         uploads take their space when they need it",
        ByteSize(saved_bytes)
    ))
}
