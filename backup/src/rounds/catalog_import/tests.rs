//! An import that dies at any commit shows no partial bucket, and resumes to the same rows.

use dulse_catalog::{Export, FeatureLevel, MemoryCatalog, Page, Problem};
use futures_util::{FutureExt, TryStreamExt, future::BoxFuture};
use parking_lot::Mutex;

use super::*;
use crate::directory::{CatalogEntry, FileEntry};

/// Applies some commits; the next one stays in flight for ever.
struct Stalling<'a> {
    inner: &'a MemoryCatalog,
    applied: usize,
    sent: Mutex<Vec<Commit>>,
}

impl Catalog for Stalling<'_> {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.inner.get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.inner.scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        let mut sent = self.sent.lock();
        sent.push(commit.clone());
        if sent.len() > self.applied {
            std::future::pending().boxed()
        } else {
            self.inner.commit(commit)
        }
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.inner.export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.inner.feature_level()
    }
}

async fn keys_of(catalog: &dyn Catalog) -> Vec<String> {
    catalog.export().await.unwrap().map_ok(|(key, _)| key.to_string()).try_collect().await.unwrap()
}

#[tokio::test]
async fn an_import_that_dies_at_any_commit_resumes_and_its_late_commits_conflict() {
    let objects: Vec<String> = (0..9).map(|n| format!("ophotos\0{n}")).collect();
    let mut keys = [vec!["aRESTORED".to_owned(), "bphotos".to_owned()], objects.clone()].concat();
    let line = |key| serde_json::to_string(&(key, "x".repeat(BATCH_BYTES / 4))).unwrap() + "\n";
    let dir = tempfile::tempdir().unwrap();
    let text = keys.iter().map(line).collect::<String>();
    std::fs::write(dir.path().join("catalog.jsonl"), &text).unwrap();
    let file = FileEntry { bytes: text.len() as u64, crc32c: None };
    let export = CatalogEntry { file, rows: 11, references: 0, missing: 0 };
    let manifest = Manifest { catalog: Some(export), ..Manifest::default() };
    let files = CatalogFiles::open(dir.path(), &[file]).unwrap();
    let run = async |catalog: &dyn Catalog| {
        let import = CatalogImport {
            catalog,
            manifest: &manifest,
            files: Some(&files),
            disables_lifecycle: false,
        };
        import.begin().await.unwrap();
        import.complete().await.unwrap();
    };
    keys.push(finished_key());
    keys.sort();
    for applied in 0.. {
        let catalog = MemoryCatalog::default();
        let own = [Table::Endpoints.prefix(), Table::Dialect.prefix(), "aOWN".to_owned()];
        let own = own.map(|key| (key, Some("{}".into())));
        let own = Commit { rows: own.into(), ..Commit::default() };
        assert_eq!(catalog.commit(&own).await, Ok(CommitOutcome::Committed));
        let stalling = Stalling { inner: &catalog, applied, sent: Mutex::default() };
        if run(&stalling).now_or_never().is_some() {
            return assert!(applied > 5, "the rows take several commits");
        }
        let partial = keys_of(&catalog).await;
        if partial.iter().any(|key| key == "bphotos") {
            assert!(objects.iter().all(|key| partial.contains(key)), "{partial:?}");
        }
        run(&catalog).await;
        assert_eq!(keys_of(&catalog).await, keys);
        for late in stalling.sent.into_inner() {
            assert_eq!(catalog.commit(&late).await, Ok(CommitOutcome::Conflict));
        }
    }
}
