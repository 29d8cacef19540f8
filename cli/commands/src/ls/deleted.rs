//! `dulse ls --deleted`: the last version of each file that is deleted.

use dulse_client::Client;
use dulse_shared::{eprintln, id::Collection, process::Exit};

use super::{errors::failure, fetch::unknown_collection, output::Output};
use crate::{time_range::TimeRange, undelete::Searcher};

pub(super) async fn list_deleted(
    client: &Client,
    collection: Option<&Collection>,
    range: TimeRange,
    is_json: bool,
) -> Result<(), Exit> {
    let mut searcher = Searcher::new(client).await?;
    if let Some(wanted) = collection {
        searcher.volumes.retain(|_, collection| collection == wanted);
        if searcher.volumes.is_empty() {
            return Err(unknown_collection(wanted));
        }
    }
    let findings = searcher.in_range(range).await?;
    let chunks = findings.chunks();
    let mut output = Output::new(is_json);
    for (fid, history) in &findings.histories {
        if let Some(last) = history.last_ended().filter(|last| range.contains(last.ended))
            && history.live().is_none()
            && !chunks.contains(fid)
            && let Some(collection) = searcher.volumes.get(&fid.volume)
        {
            output.deleted_file(collection, &last.version.needle, last.ended).map_err(failure)?;
        }
    }
    output.finish().map_err(failure)?;
    let doubts = searcher.doubts_since(&findings, range.since);
    doubts.iter().for_each(|doubt| eprintln!("{doubt}"));
    if doubts.is_empty() {
        Ok(())
    } else {
        Err(Exit::Failed("the listing is incomplete".to_owned()))
    }
}
