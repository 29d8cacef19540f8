//! All collections with their sizes: the page `/ui/collections`, and `/cluster/collections` in JSON.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::{extract::State, http::Uri};
use dulse_master_core::http::{
    disk_usage::DiskUsageView, params::Params, render::Reply, state::HttpState, view::all_volumes,
};
use dulse_shared::net::{
    pages::{PageFrame, page},
    table::{Column, Table},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use super::frame::frame;

/// One collection's totals in the list of collections. Sizes count one replica of each volume.
#[derive(Default, Serialize)]
struct CollectionView {
    name: String,
    volumes: usize,
    coded_volumes: usize,
    /// The number of volumes that no server has reported to this master. The totals omit their
    /// contents.
    unreported_volumes: usize,
    /// The distinct replication settings of the collection's volumes.
    replication: BTreeSet<String>,
    live_needles: u64,
    live_bytes: u64,
    garbage_bytes: u64,
}

impl CollectionView {
    fn volumes_link(&self) -> String {
        format!("volumes?q=collection={}", utf8_percent_encode(self.label(), NON_ALPHANUMERIC))
    }

    fn label(&self) -> &str {
        dulse_master_core::http::view::collection_label(&self.name)
    }
}

#[derive(Serialize)]
struct CollectionList {
    collections: Vec<CollectionView>,
    /// The bytes in the trash across the whole cluster, counting every replica.
    trash_bytes: u64,
}

#[derive(Template)]
#[template(path = "collections.html")]
struct CollectionsPage {
    frame: PageFrame,
    table: Table<CollectionView>,
    trash_bytes: u64,
}

const COLUMNS: [Column<CollectionView>; 6] = [
    Column::text("Collection", |a, b| a.name.cmp(&b.name)),
    Column::number("Volumes", |a, b| a.volumes.cmp(&b.volumes)),
    Column::number("Coded", |a, b| a.coded_volumes.cmp(&b.coded_volumes)),
    Column::number("Needles", |a, b| a.live_needles.cmp(&b.live_needles)),
    Column::number("Live", |a, b| a.live_bytes.cmp(&b.live_bytes)),
    Column::number("Garbage", |a, b| a.garbage_bytes.cmp(&b.garbage_bytes)),
];

fn list(state: &HttpState) -> CollectionList {
    let mut by_name = BTreeMap::<String, CollectionView>::new();
    for volume in all_volumes(state) {
        let empty =
            |name: &String| CollectionView { name: name.clone(), ..CollectionView::default() };
        let sum = by_name.entry(volume.collection).or_insert_with_key(empty);
        sum.volumes += 1;
        sum.coded_volumes += usize::from(volume.erasure_coding.is_some());
        sum.unreported_volumes += usize::from(!volume.is_known);
        sum.replication.insert(volume.replication);
        sum.live_needles += volume.live_needles;
        sum.live_bytes += volume.live_bytes;
        sum.garbage_bytes += volume.garbage_bytes;
    }
    let trash_bytes = DiskUsageView::of(&state.cluster).usage.total.trash_bytes;
    CollectionList { collections: by_name.into_values().collect(), trash_bytes }
}

pub(super) async fn as_page(State(state): State<HttpState>, uri: Uri) -> Reply {
    let CollectionList { collections, trash_bytes } = list(&state);
    let table = Table::new(collections, &COLUMNS, &uri, |collection| collection.label().to_owned());
    page(CollectionsPage { frame: frame("Collections", &uri), table, trash_bytes }.render())
}

pub(super) async fn as_json(State(state): State<HttpState>, params: Params) -> Reply {
    // Fail on a master that is still waiting to join, which would list no collections.
    state.cluster.cluster_id()?;
    params.reply(&list(&state))
}
