//! Conformance checks that need two clients. A single client orders its own commits, which can hide
//! weak isolation in the database.

use std::sync::atomic::{AtomicBool, Ordering};

use dulse_shared::wire::{Commit, Problem};
use futures_util::{
    FutureExt, TryStreamExt,
    future::{BoxFuture, try_join},
};

use super::{Checked, reset, write, writing};
use crate::contract::{
    Catalog,
    CommitOutcome::{Committed, Conflict, Unknown},
};

const ROUNDS: usize = 100;
/// The number of rows in each test commit. Many rows keep a transaction open longer, and spread it
/// over the nodes of a distributed database.
const ROWS_PER_COMMIT: usize = 20;

type Clients<'a> = [&'a dyn Catalog; 2];

/// Returns the named checks for two separate clients of a catalog that nobody else uses. Await them
/// one at a time.
pub fn two_client_checks(
    clients: [&dyn Catalog; 2],
) -> Vec<(&'static str, BoxFuture<'_, Result<(), Problem>>)> {
    vec![
        ("a read after another client's commit", a_read_sees_whole_commits(clients).boxed()),
        ("two commits that fill one gap", one_commit_fills_a_gap(clients).boxed()),
        ("two commits that rely on absent rows", one_commit_finds_a_row_absent(clients).boxed()),
        ("an export during commits", an_export_has_whole_commits(clients).boxed()),
    ]
}

fn keys_of(prefix: &str) -> Vec<String> {
    (0..ROWS_PER_COMMIT).map(|number| format!("{prefix}{number}")).collect()
}

async fn write_round(catalog: &dyn Catalog, keys: &[String], round: usize) -> Checked {
    let value = round.to_string();
    write(catalog, &keys.iter().map(|key| (&**key, Some(&*value))).collect::<Vec<_>>()).await
}

/// Repeats `read`, which returns the values of `keys`, during and after each of the writer's commits.
async fn read_during_commits<'a>(
    writer: &dyn Catalog,
    keys: &[String],
    read: &(dyn Fn() -> BoxFuture<'a, Result<Vec<String>, Problem>> + Sync),
) -> Checked {
    reset(writer, &[]).await?;
    write_round(writer, keys, 0).await?;
    for round in 1..=ROUNDS {
        let is_acknowledged = AtomicBool::new(false);
        let commit = write_round(writer, keys, round)
            .inspect(|_| is_acknowledged.store(true, Ordering::SeqCst));
        let reads = async {
            let [old, new] = [round - 1, round].map(|round| vec![round.to_string(); keys.len()]);
            while !is_acknowledged.load(Ordering::SeqCst) {
                let values = read().await?;
                assert!(values == old || values == new, "a client saw part of a commit");
                tokio::task::yield_now().await;
            }
            assert!(read().await? == new, "a client missed an acknowledged commit");
            Ok(())
        };
        try_join(commit, reads).await?;
    }
    Ok(())
}

async fn a_read_sees_whole_commits([writer, reader]: Clients<'_>) -> Checked {
    let keys = keys_of("row");
    let read = || {
        async {
            Ok(reader.get(&keys).await?.iter().flatten().map(|row| row.value.to_string()).collect())
        }
        .boxed()
    };
    read_during_commits(writer, &keys, &read).await
}

async fn an_export_has_whole_commits([writer, reader]: Clients<'_>) -> Checked {
    let read = || {
        async {
            reader.export().await?.map_ok(|(_, row)| row.value.to_string()).try_collect().await
        }
        .boxed()
    };
    read_during_commits(writer, &keys_of("row"), &read).await
}

/// Sends two commits concurrently, and asserts that exactly one is applied. Each must violate the
/// other's condition, while writing different rows.
async fn race([one, other]: Clients<'_>, mut commits: [Commit; 2]) -> Checked {
    for (commit, prefix) in commits.iter_mut().zip(["one", "other"]) {
        commit.rows.extend(keys_of(prefix).into_iter().map(|key| (key, Some("".into()))));
    }
    let outcomes = try_join(one.commit(&commits[0]), other.commit(&commits[1])).await?;
    if let (Unknown(problem), _) | (_, Unknown(problem)) = outcomes {
        return Err(problem);
    }
    assert!(outcomes != (Committed, Committed), "both of two conflicting commits were applied");
    assert!(outcomes != (Conflict, Conflict), "neither of two conflicting commits was applied");
    Ok(())
}

/// Checks that only one of two commits can insert into a range that both expect to be empty. The
/// range alternates between one key's versions and a whole bucket.
async fn one_commit_fills_a_gap(clients: Clients<'_>) -> Checked {
    reset(clients[0], &[]).await?;
    for round in 0..ROUNDS {
        let gap =
            if round.is_multiple_of(2) { format!("v{round}\0key") } else { format!("v{round}") };
        let filling = |version| Commit {
            expect_none: vec![(format!("{gap}\0"), format!("{gap}\u{1}"))],
            ..writing(&[(&format!("v{round}\0key\0{version}"), Some(""))])
        };
        race(clients, [0, 1].map(filling)).await?;
    }
    Ok(())
}

async fn one_commit_finds_a_row_absent(clients: Clients<'_>) -> Checked {
    reset(clients[0], &[]).await?;
    for round in 0..ROUNDS {
        let relying = |(absent, written)| Commit {
            expect: vec![(format!("{absent}{round}"), 0)],
            ..writing(&[(&format!("{written}{round}"), Some(""))])
        };
        race(clients, [("a", "b"), ("b", "a")].map(relying)).await?;
    }
    Ok(())
}
