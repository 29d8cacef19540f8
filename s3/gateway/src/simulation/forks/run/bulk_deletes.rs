//! One seeded run in which a rollback interrupts or follows a bulk deletion, which is anchored only
//! after all its commits. The rollback must be detected if it undoes an acknowledged entry.

use dulse_s3_store::{
    data::storage::Storage,
    error::Result,
    metadata::{
        codec,
        keys::{ObjectPath, Table},
        object::objects,
        rows::Object,
    },
};
use futures_util::FutureExt;

use super::Forks;
use crate::simulation::{
    model::{Attributes, KEYS, Operation},
    requests::{BUCKET, change, delete_versions},
    runs::Coverage,
    scheduler::finish,
};

const PATH: ObjectPath<'static> = ObjectPath { bucket: BUCKET, key: KEYS[0] };

/// Deletes versions with one request, or for comparison with one request each.
async fn delete(storage: &Storage, ids: &[String], is_bulk: bool) -> Vec<Result<()>> {
    if is_bulk {
        return delete_versions(&storage.store, PATH, ids).await;
    }
    let mut results = Vec::new();
    for id in ids.iter().cloned() {
        results.push(change(storage, PATH, Operation::DeleteVersion { id, bypass: false }).await);
    }
    results
}

impl Forks {
    /// Executes the run, and returns its coverage. Panics if a deletion was acknowledged, and then
    /// undone by a rollback that goes unnoticed.
    pub(in crate::simulation::forks) fn run_bulk_delete(mut self) -> Coverage {
        let mut ids = self.store_versions();
        ids.retain(|_| self.below(3) != 0);
        let snapshot = self.snapshot();
        let fault_rate = [0, 0, 20, 80][self.below(4)];
        self.world().fault_rate = fault_rate;
        // A client repeats an interrupted request on another gateway.
        if self.below(3) == 0 {
            let first = delete_versions(&self.gateways[0].storage.store, PATH, &ids);
            let mut first = Box::pin(first);
            (0..self.below(40)).find_map(|_| first.as_mut().now_or_never());
        }
        let gateway = self.gateways[1].clone();
        let is_bulk = self.below(4) != 0;
        let mut request = Box::pin(delete(&gateway.storage, &ids, is_bulk));
        let early = (0..self.below(80)).find_map(|_| request.as_mut().now_or_never());
        self.world().oracle.has_forked = true;
        let stores = 1 + self.below(if self.original.database.is_some() { 6 } else { 2 }) as u8;
        self.roll_back(stores, &snapshot, false);
        let results = early.unwrap_or_else(|| finish(request));
        self.come_to_rest();
        let existing = self.existing_ids();
        let is_undone =
            ids.iter().zip(&results).any(|(id, result)| result.is_ok() && existing.contains(id));
        if is_undone {
            self.world().count("undone bulk deletions");
        }
        self.recover(is_undone);
        std::mem::take(&mut self.world().coverage)
    }

    /// Stores a few versions of one key, and returns their ids.
    fn store_versions(&self) -> Vec<String> {
        let storage = &self.gateways[0].storage;
        finish(change(storage, PATH, Operation::SetVersioning(true))).unwrap();
        let put = |number: usize| {
            let body = format!("<{number}>");
            let put = Operation::Put { body, attributes: Attributes::default(), if_absent: false };
            finish(change(storage, PATH, put)).unwrap();
            finish(objects::find(&storage.store, PATH, None)).unwrap().value.version()
        };
        (0..4).map(put).collect()
    }

    /// Returns the ids of all versions, from the catalog's rows, which a refused gateway cannot read.
    fn existing_ids(&self) -> Vec<String> {
        let rows = self.world().rows[self.original.catalog()].catalog.snapshot();
        let versions = rows
            .iter()
            .filter(|(key, _)| Table::Objects.contains(key) || Table::Versions.contains(key));
        versions
            .map(|(key, row)| codec::decode::<Object>(key, &row.value).unwrap().version())
            .collect()
    }
}
