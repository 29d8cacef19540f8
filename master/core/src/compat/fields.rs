//! Deprecated top-level fields of `/cluster/health` and `/ui/status.json`.

use std::collections::BTreeMap;

use dulse_shared::net::address::ServerAddress;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{http::state::HttpState, placement::LocationFilter};

/// A response with additional fields.
#[derive(Serialize)]
pub struct Extended<T> {
    #[serde(flatten)]
    view: T,
    #[serde(flatten)]
    fields: Value,
}

/// Adds `address`: this master's `host:port`, or an empty string until it has joined a cluster.
pub(crate) fn with_address<T>(state: &HttpState, view: T) -> Extended<T> {
    let own = state.cluster.log.masters().into_iter().find(|master| master.is_this_one);
    let address = own.and_then(|master| master.address.parse::<ServerAddress>().ok());
    let address = address.map(|address| address.public()).unwrap_or_default();
    Extended { view, fields: json!({ "address": address }) }
}

/// Adds `layouts`: the writable capacity of each layout.
pub fn with_layouts<T>(state: &HttpState, view: T) -> Extended<T> {
    let layouts = state.cluster.layouts();
    let sorted: BTreeMap<_, _> = layouts.layouts.iter().collect();
    let entries = sorted.into_iter().map(|(key, layout)| {
        let counts = layout.writable.counts(&LocationFilter::default());
        json!({
            "collection": key.collection.to_string(),
            "replication": key.placement.to_string(),
            "ttl": key.ttl.to_string(),
            "disk": key.disk.0,
            "writable_volumes": counts.volumes,
            "crowded_volumes": counts.nearly_full,
            "writable_bytes": layout.remaining_bytes,
        })
    });
    Extended { view, fields: json!({ "layouts": entries.collect::<Value>() }) }
}
