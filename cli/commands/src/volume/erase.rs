//! `dulse volume vacuum --erase`: removes all that is left of deleted files, and says what remains.

use std::time::Duration;

use dulse_cli_roles::admin::with_progress;
use dulse_client::{
    Client, ClientError, EraseOptions, Erased, Observer, listing::DEFAULT_OLDER_THAN,
};
use dulse_shared::{eprintln, plural::counted, process::Exit};
use serde_json::json;

use crate::{
    observer::{Display, failure},
    output::say,
};

pub(super) async fn erase(
    client: &Client,
    is_confirmed: bool,
    older_than: Option<Duration>,
    is_json: bool,
) -> Result<(), Exit> {
    let display = Display::default();
    let observer = Observer::new(move |event| display.show(event));
    let options = EraseOptions {
        is_confirmed,
        older_than: older_than.unwrap_or(DEFAULT_OLDER_THAN),
        observer,
    };
    let progress =
        || "waiting for listings, for vacuums, and for old shards to be retired".to_owned();
    let erased = with_progress(Box::pin(client.erase(&options)), progress).await;
    let Erased { purged, spared, remains, .. } = erased.map_err(to_exit)?;
    if is_json {
        let is_erased = remains.is_empty();
        say::json(
            &json!({"erased": is_erased, "purged": purged, "spared": spared, "remains": remains}),
        )?;
    } else if remains.is_empty() {
        let purged = counted(purged, "item");
        say::line(&format!(
            "erased the deleted files, and purged {purged} from the trash; backups keep theirs"
        ))?;
    } else {
        remains.iter().try_for_each(|what| say::line(what))?;
    }
    if spared > 0 && !is_json {
        say::line(&format!(
            "spared {}, which may belong to an upload in progress: if none is running, repeat the command with \
             --older-than 0",
            counted(spared, "leftover chunk")
        ))?;
    }
    if remains.is_empty() {
        return Ok(());
    }
    Err(Exit::Failed(
        "deleted files may remain: see `dulse status`, and repeat the command".to_owned(),
    ))
}

fn to_exit(error: ClientError) -> Exit {
    let ClientError::Unconfirmed(entries) = error else {
        return failure(error, "see `dulse status`");
    };
    entries.iter().for_each(|entry| eprintln!("{entry}"));
    let text = "the trash has the deleted volumes or torn tails above, so nothing was erased: pass --yes to erase \
                them too";
    Exit::Failed(text.to_owned())
}
