//! Dispatches the calls of an undelete, and reports the saved files and the space that it may use.

use std::{collections::BTreeMap, io};

use axum::{
    Json, Router,
    body::Body,
    extract::{Query, State},
};
use dulse_shared::{
    net::{json_request::JsonRequest, route::TypedRouter, routes},
    wire::{
        Code, Problem,
        queries::SearchQuery,
        undelete::{DiskSpace, RecordLapse, Search, Undelete},
    },
};

use super::{restore::restore, search::search};
use crate::{
    disk::{OpenMode, SavedFile},
    http::{json_lines::JsonLines, state::PublicPort},
    io::blocking::on_blocking_pool,
    store::Store,
};

pub(crate) fn routes(gateway_port: PublicPort) -> Router {
    Router::new()
        .post(routes::SEARCH, start_search)
        .post(routes::UNDELETE, undelete)
        .get(routes::DISK_SPACE, space)
        .post(routes::RECORD_LAPSE, record_lapse)
        .with_state(gateway_port)
}

async fn start_search(
    State(port): State<PublicPort>,
    Query(SearchQuery { large: only_large }): Query<SearchQuery>,
    JsonRequest(request): JsonRequest<Search>,
) -> Result<Body, Problem> {
    let store = port.settings.store;
    store.level().active().require_lowest()?;
    Ok(JsonLines::body(port.settings.tasks, move |lines| {
        search(&store, request, only_large, lines)
    }))
}

async fn undelete(
    State(port): State<PublicPort>,
    JsonRequest(request): JsonRequest<Undelete>,
) -> Result<Json<()>, Problem> {
    restore(&port, request).await.map(Json)
}

async fn space(State(port): State<PublicPort>) -> Result<Json<Vec<DiskSpace>>, Problem> {
    on_blocking_pool(move || disks_of(&port.settings.store)).await.map(Json).map_err(internal)
}

async fn record_lapse(
    State(port): State<PublicPort>,
    JsonRequest(RecordLapse { volume: id, until }): JsonRequest<RecordLapse>,
) -> Result<Json<()>, Problem> {
    let missing = || Problem::new(Code::VolumeNotFound, format!("volume {id} is not here"));
    let volume = port.settings.store.volume(id).ok_or_else(missing)?;
    let record = move || {
        volume.dir().space().move_to_trash(|trash| trash.record_lapse(volume.name(), until))
    };
    on_blocking_pool(record).await.map(Json).map_err(internal)
}

fn internal(error: io::Error) -> Problem {
    Problem::new(Code::Internal, error.to_string())
}

fn disks_of(store: &Store) -> io::Result<Vec<DiskSpace>> {
    let mut disks = BTreeMap::new();
    for dir in store.data_dirs().iter().filter(|dir| dir.failure().is_none()) {
        let device = dir.space().pool_id();
        let available_bytes = dir.space().available_bytes();
        let disk = disks.entry(device).or_insert_with(|| DiskSpace {
            device,
            available_bytes,
            reserve_bytes: 0,
            spare_bytes: dir.space().spare_bytes(),
            saved_files: Vec::new(),
        });
        disk.reserve_bytes = disk.reserve_bytes.max(dir.space().reserve_bytes());
        // A file may have been purged since it was listed.
        let sized = |file: SavedFile| {
            Some((file.at, dir.files().open(&file.path, OpenMode::Read).ok()?.len().ok()?))
        };
        disk.saved_files.extend(dir.trash().saved_files()?.into_iter().filter_map(sized));
    }
    Ok(disks.into_values().collect())
}
