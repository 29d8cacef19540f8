//! A catalog in memory: the simplest back end that meets the contract.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use dulse_shared::wire::{Commit, FeatureLevel, Item, Page, Problem, Row, Scan, behind_all};
use futures_util::{StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;

use crate::{
    contract::{Catalog, CommitOutcome, Export},
    counter,
};

/// An in-memory catalog, for tests and simulations.
#[derive(Debug, Default)]
pub struct MemoryCatalog(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    rows: BTreeMap<Arc<str>, Row>,
    last_revision: u64,
}

impl MemoryCatalog {
    /// A copy of all rows.
    pub fn snapshot(&self) -> BTreeMap<Arc<str>, Row> {
        self.0.lock().rows.clone()
    }
}

impl State {
    fn first_in(&self, from: &str, to: &str) -> Option<(&Arc<str>, &Row)> {
        let first = self.rows.range::<str, _>((Bound::Included(from), Bound::Unbounded)).next();
        first.filter(|(key, _)| &***key < to)
    }

    fn scan(&self, scan: &Scan) -> Page {
        let mut items = Vec::new();
        let mut next = Some(scan.from.clone());
        while items.len() < scan.limit {
            let Some((key, row)) = next.take().and_then(|from| self.first_in(&from, &scan.to))
            else {
                break;
            };
            if let Some(prefix) = scan.fold.as_ref().and_then(|fold| fold.prefix_of(key)) {
                next = behind_all(prefix);
                items.push(Item::Prefix(prefix.to_owned()));
                continue;
            }
            let value = match row.value.split_once('\n') {
                Some((head, _)) if scan.only_heads => head.into(),
                _ => row.value.clone(),
            };
            next = Some(format!("{key}\0"));
            items.push(Item::Row(key.clone(), Row { revision: row.revision, value }));
        }
        Page { items, next, ..Page::default() }
    }

    fn commit(&mut self, commit: &Commit) -> CommitOutcome {
        let revision = |key: &str| self.rows.get(key).map_or(0, |row| row.revision);
        let holds = commit.expect.iter().all(|(key, expected)| revision(key) == *expected)
            && commit.expect_none.iter().all(|(from, to)| self.first_in(from, to).is_none());
        if !holds {
            return CommitOutcome::Conflict;
        }
        self.last_revision += 1;
        let revision = self.last_revision;
        for (key, value) in &commit.rows {
            match value.clone() {
                Some(added) if counter::is_counter(key) => {
                    let stored = self.rows.get(key.as_str()).map(|row| &*row.value);
                    let value = counter::add(stored, &added);
                    self.rows.insert(key.as_str().into(), Row { revision, value })
                }
                Some(value) => self.rows.insert(key.as_str().into(), Row { revision, value }),
                None => self.rows.remove(key.as_str()),
            };
        }
        CommitOutcome::Committed
    }
}

impl Catalog for MemoryCatalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(async {
            let state = self.0.lock();
            Ok(keys.iter().map(|key| state.rows.get(key.as_str()).cloned()).collect())
        })
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(async { Ok(self.0.lock().scan(scan)) })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async { Ok(self.0.lock().commit(commit)) })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async { Ok(stream::iter(self.snapshot()).map(Ok).boxed()) })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(FeatureLevel::HIGHEST) })
    }
}
