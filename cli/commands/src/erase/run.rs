//! The steps of an erase: confirm, vacuum, await the shards, empty the trash, and look again.

use std::time::Duration;

use dulse_cli_roles::admin::with_progress;
use dulse_client::Client;
use dulse_shared::{
    eprintln,
    plural::counted,
    println,
    process::{Exit, failed},
    protocol::erase::{EmptyTrash, TrashEntry},
};
use serde_json::json;
use tokio::time::Instant;

use super::surveys::{Generations, Surveys};
use crate::calls::vacuum_quietly;

/// The maximum number of vacuums of one volume. One that was already running keeps recent deletes.
const MAX_VACUUMS: u32 = 3;
/// How long old shards are awaited. The masters retire them within seconds, unless a server is away.
const RETIREMENT_WAIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(500);
const PURGE_LIMIT: Duration = Duration::from_secs(600);

pub(crate) async fn erase(client: &Client, is_confirmed: bool, is_json: bool) -> Result<(), Exit> {
    let first = Surveys::take(client, None).await?;
    if first.has_s3 {
        eprintln!("a deleted S3 object is erased only once its garbage collection has run");
    }
    confirm(&first, is_confirmed)?;
    let old = first.generations();
    let cleared = vacuum_all(client, &first, &old).await?;
    let mut purged = 0;
    for (server, survey) in &cleared.responses {
        let may_go = |entry: &&TrashEntry| {
            !cleared.is_kept_for_repair(entry)
                && (is_confirmed || !cleared.needs_confirmation(entry))
        };
        let paths: Vec<String> =
            survey.trash.iter().filter(may_go).map(|it| it.path.clone()).collect();
        purged += paths.len();
        for paths in paths.chunks(EmptyTrash::MAX_PATHS) {
            let request = EmptyTrash { paths: paths.to_vec() };
            let purge =
                client.peers().post(&server.cluster_url, EmptyTrash::ROUTE, &request, PURGE_LIMIT);
            purge.await.unwrap_or_else(|error| eprintln!("cannot empty the trash: {error}"));
        }
    }
    let remains = Surveys::take(client, Some(&first)).await?.remains(&old, &cleared);
    if is_json {
        println!("{}", json!({"erased": remains.is_empty(), "purged": purged, "remains": remains}));
    } else if remains.is_empty() {
        let purged = counted(purged, "item");
        println!(
            "erased the deleted files, and purged {purged} from the trash; backups keep theirs"
        );
    } else {
        remains.iter().for_each(|what| println!("{what}"));
    }
    if remains.is_empty() {
        return Ok(());
    }
    Err(Exit::Failed(
        "deleted files may remain: see `dulse status`, and repeat the command".to_owned(),
    ))
}

fn confirm(surveys: &Surveys, is_confirmed: bool) -> Result<(), Exit> {
    let mut has_any = false;
    for (server, survey) in &surveys.responses {
        for entry in &survey.trash {
            if surveys.needs_confirmation(entry) && !surveys.is_kept_for_repair(entry) {
                eprintln!("{}: {}", server.url, entry.path);
                has_any = true;
            }
        }
    }
    if has_any && !is_confirmed {
        let text = "the trash has the deleted volumes or torn tails above, so nothing was erased: pass \
                    --yes to erase them too";
        return Err(Exit::Failed(text.to_owned()));
    }
    Ok(())
}

/// Vacuums until no volume has deletes from before the `first` survey, and the `old` shards are retired
/// or in use. Returns the last survey.
async fn vacuum_all(client: &Client, first: &Surveys, old: &Generations) -> Result<Surveys, Exit> {
    let mut vacuums = 1;
    if !first.to_vacuum().is_empty() {
        vacuum_quietly(client, None).await.map_err(failed)?;
    }
    let mut deadline = Instant::now() + RETIREMENT_WAIT;
    let work = async {
        loop {
            let surveys = Surveys::take(client, Some(first)).await?;
            let due = surveys.to_vacuum();
            if !due.is_empty() && vacuums < MAX_VACUUMS {
                vacuums += 1;
                for id in due {
                    vacuum_quietly(client, Some(id)).await.map_err(failed)?;
                }
                deadline = Instant::now() + RETIREMENT_WAIT;
            } else if surveys.unretired(old).is_empty() || Instant::now() >= deadline {
                return Ok(surveys);
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    with_progress(Box::pin(work), || {
        "waiting for vacuums, and for old shards to be retired".to_owned()
    })
    .await
}
