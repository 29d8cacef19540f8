//! Iteration over the rows with one prefix or in one range, fetched a page at a time.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use dulse_catalog::{Catalog, Fold, Item, Row, Scan};
use dulse_shared::wire::behind_all;

use super::codec::{RowValue, Stored};
use crate::error::Result;

/// The maximum page size: a full S3 listing, plus one row to tell whether it is truncated.
const MAX_PAGE_ROWS: usize = 1_001;
/// The default page size, which is small because a whole row can list hundreds of needles.
const DEFAULT_PAGE_ROWS: usize = 200;

pub struct Walk<'a> {
    catalog: &'a dyn Catalog,
    scan: Scan,
    is_finished: bool,
    fetched: VecDeque<Item>,
}

impl<'a> Walk<'a> {
    pub fn new(catalog: &'a dyn Catalog, prefix: String) -> Self {
        let to = behind_all(&prefix).unwrap_or_default();
        let scan = Scan { from: prefix, to, limit: DEFAULT_PAGE_ROWS, ..Scan::default() };
        Self { catalog, scan, is_finished: false, fetched: VecDeque::new() }
    }

    pub fn over(catalog: &'a dyn Catalog, keys: Range<String>) -> Self {
        let is_finished = keys.is_empty();
        let scan =
            Scan { from: keys.start, to: keys.end, limit: DEFAULT_PAGE_ROWS, ..Scan::default() };
        Self { catalog, scan, is_finished, fetched: VecDeque::new() }
    }

    pub fn starting_at(mut self, key: String) -> Self {
        self.scan.from = self.scan.from.max(key);
        self
    }

    pub fn ending_before(mut self, key: String) -> Self {
        self.scan.to = self.scan.to.min(key);
        self
    }

    pub fn page_size(mut self, rows: usize) -> Self {
        self.scan.limit = rows.clamp(1, MAX_PAGE_ROWS);
        self
    }

    /// Groups keys into common prefixes.
    pub fn folded(mut self, fold: Option<Fold>) -> Self {
        self.scan.fold = fold;
        self
    }

    /// Fetches only the head line of each value.
    pub fn heads_only(mut self) -> Self {
        self.scan.only_heads = true;
        self
    }

    pub async fn peek(&mut self) -> Result<Option<&Item>> {
        while self.fetched.is_empty() && !self.is_finished {
            let page = self.catalog.scan(&self.scan).await?;
            self.fetched.extend(page.items);
            self.is_finished = page.next.is_none();
            self.scan.from = page.next.unwrap_or_default();
        }
        Ok(self.fetched.front())
    }

    pub async fn next_item(&mut self) -> Result<Option<Item>> {
        self.peek().await?;
        Ok(self.fetched.pop_front())
    }

    pub async fn next_row(&mut self) -> Result<Option<(Arc<str>, Row)>> {
        while let Some(item) = self.next_item().await? {
            if let Item::Row(key, row) = item {
                return Ok(Some((key, row)));
            }
        }
        Ok(None)
    }

    pub async fn next<T: RowValue>(&mut self) -> Result<Option<Stored<T>>> {
        self.next_row().await?.map(|(key, row)| Stored::decode(&key, &row)).transpose()
    }

    /// Reads the next `count` rows, or all that remain if there are fewer.
    pub async fn take<T: RowValue>(&mut self, count: usize) -> Result<Vec<Stored<T>>> {
        let mut rows = Vec::new();
        while rows.len() < count {
            let Some(row) = self.next().await? else { break };
            rows.push(row);
        }
        Ok(rows)
    }

    pub async fn all<T: RowValue>(mut self) -> Result<Vec<Stored<T>>> {
        self.take(usize::MAX).await
    }
}
