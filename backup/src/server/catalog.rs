//! A generation's catalog files as a [`Catalog`] that refuses writes. No row is kept in memory.

use std::{io, sync::Arc};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Item, Page, Problem, Row, Scan,
};
use dulse_shared::wire::{Code, behind_all};
use dulse_volume::http::archive::DAMAGE_ADVICE;
use futures_util::future::BoxFuture;
use tokio::task::spawn_blocking;

use crate::directory::{CatalogFiles, Generation};

/// The revision of every row, because a backup's rows never change.
const REVISION: u64 = 1;
/// The size of keys and values at which a page of a scan ends. A thousand typical rows fit.
const MAX_PAGE_BYTES: usize = 1 << 20;

pub(crate) struct ServedCatalog {
    /// The catalog's files, or `None` if the cluster had no S3 data. After an error here, needles
    /// can still be read by fid.
    files: Result<Option<CatalogFiles>, Problem>,
    level: FeatureLevel,
}

impl ServedCatalog {
    /// Opens a generation's catalog, reading its files once to verify them. Blocks.
    pub(crate) fn open(generation: &Generation) -> Self {
        let manifest = &generation.manifest;
        let files = if manifest.lacks_catalog() {
            let text = "the backup has no S3 catalog: restore all of it with `dulse backup \
                        restore-cluster`, then run `dulse s3 rebuild`";
            Err(Problem::new(Code::Internal, text))
        } else {
            generation.catalog().map_err(unreadable)
        };
        let level = manifest.settings.as_ref().map(|settings| settings.feature_level);
        Self { files, level: level.unwrap_or_default() }
    }

    /// The error with which every read fails, if the catalog is missing or unreadable.
    pub(crate) fn failure(&self) -> Option<&Problem> {
        self.files.as_ref().err()
    }

    /// Runs `read` on the catalog's files, on the blocking pool. Returns `None` if the backup has
    /// no catalog.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&CatalogFiles) -> io::Result<T> + Send + 'static,
    ) -> Result<Option<T>, Problem> {
        let Some(files) = self.files.clone()? else { return Ok(None) };
        let result = spawn_blocking(move || read(&files)).await.map_err(io::Error::other);
        result.flatten().map(Some).map_err(unreadable)
    }
}

impl Catalog for ServedCatalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(async move {
            let mut sorted = keys.to_vec();
            sorted.sort();
            sorted.dedup();
            let found =
                self.read(move |files| files.get(sorted.iter().map(String::as_str).collect()));
            let found = found.await?.unwrap_or_default();
            let row = |value: &Arc<str>| Row { revision: REVISION, value: value.clone() };
            Ok(keys.iter().map(|key| found.get(key).map(row)).collect())
        })
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(async move {
            let scan = scan.clone();
            let page = self.read(move |files| page_of(&scan, |key| files.rows_from(key)));
            Ok(page.await?.unwrap_or_default())
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        // Without writes, a commit only confirms that what was read has not changed.
        let outcome =
            if commit.rows.is_empty() { Ok(CommitOutcome::Committed) } else { Err(only_reads()) };
        Box::pin(async { outcome })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async { Err(only_reads()) })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(self.level) })
    }
}

/// Computes one page of a scan. `rows_from` returns the rows from a key onward, in order, and is
/// called again to skip each common prefix.
fn page_of<R: Iterator<Item = io::Result<(String, Arc<str>)>>>(
    scan: &Scan,
    rows_from: impl Fn(&str) -> io::Result<R>,
) -> io::Result<Page> {
    let mut page = Page::default();
    let mut bytes = 0;
    let mut rows = rows_from(&scan.from)?;
    while let Some((key, value)) = rows.next().transpose()?.filter(|(key, _)| *key < scan.to) {
        if page.items.len() >= scan.limit || bytes >= MAX_PAGE_BYTES {
            page.next = Some(key);
            break;
        }
        if let Some(prefix) = scan.fold.as_ref().and_then(|fold| fold.prefix_of(&key)) {
            bytes += prefix.len();
            page.items.push(Item::Prefix(prefix.to_owned()));
            let Some(after) = behind_all(prefix) else { break };
            rows = rows_from(&after)?;
            continue;
        }
        let value = match value.split_once('\n') {
            Some((head, _)) if scan.only_heads => head.into(),
            _ => value,
        };
        bytes += key.len() + value.len();
        page.items.push(Item::Row(key.into(), Row { revision: REVISION, value }));
    }
    Ok(page)
}

fn unreadable(error: io::Error) -> Problem {
    let text = format!("cannot read the backup's S3 catalog: {error}; {DAMAGE_ADVICE}");
    Problem::new(Code::Corrupt, text)
}

fn only_reads() -> Problem {
    Problem::new(Code::Forbidden, "the catalog of a served backup supports only lookups and scans")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use dulse_catalog::{Fold, MemoryCatalog};
    use futures_util::FutureExt;

    use super::*;

    type Rows = BTreeMap<String, Arc<str>>;

    fn page_in(rows: &Rows, scan: &Scan) -> Page {
        let rows_from = |key: &str| Ok(rows.clone().split_off(key).into_iter().map(Ok));
        page_of(scan, rows_from).unwrap()
    }

    fn all_items(mut scan: Scan, page: impl Fn(&Scan) -> Page) -> Vec<Item> {
        let mut all = Vec::new();
        loop {
            let Page { items, next, .. } = page(&scan);
            assert!(items.len() <= scan.limit);
            all.extend(items);
            let Some(next) = next else { return all };
            scan.from = next;
        }
    }

    #[test]
    fn a_scan_returns_what_the_reference_catalog_returns() {
        let keys = ["a", "o", "oa", "oa/1", "oa/2", "oa0", "ob\0v/1", "oc/d/1", "oc/e", "od", "p"];
        let rows: Rows = keys.map(|key| (key.to_owned(), format!("{key}\nrest").into())).into();
        let reference = MemoryCatalog::default();
        let written = rows.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        let commit = Commit { rows: written, ..Commit::default() };
        assert_eq!(reference.commit(&commit).now_or_never(), Some(Ok(CommitOutcome::Committed)));
        let expected = |scan: &Scan| reference.scan(scan).now_or_never().unwrap().unwrap();
        let slash = |behind| Some(Fold { behind, delimiter: "/".to_owned() });
        for (from, to) in [("", "z"), ("o", "p"), ("oa/2", "oc/e"), ("oc/", "oc0"), ("x", "y")] {
            for fold in [None, slash(1), slash(3)] {
                for (limit, only_heads) in [(1, false), (2, true), (100, false)] {
                    let fold = fold.clone();
                    let scan = Scan { from: from.into(), to: to.into(), limit, fold, only_heads };
                    let found = all_items(scan.clone(), |scan| page_in(&rows, scan));
                    assert_eq!(found, all_items(scan.clone(), expected), "{scan:?}");
                }
            }
        }
    }

    #[test]
    fn a_page_of_long_rows_is_short() {
        let value: Arc<str> = "x".repeat(MAX_PAGE_BYTES / 2).into();
        let rows: Rows = ["a", "b", "c"].map(|key| (key.to_owned(), value.clone())).into();
        let page = page_in(&rows, &Scan { to: "z".to_owned(), limit: 10, ..Scan::default() });
        assert_eq!(page.items.len(), 2);
        assert_eq!(page.next.as_deref(), Some("c"));
    }
}
