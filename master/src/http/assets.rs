//! Serves the scripts and styles of a master's pages: those of all servers, its own, and the S3
//! console's. Its own scripts import the console's modules.

use axum::http::Uri;
use dulse_master_core::http::render::{Reply, no_route};
use dulse_shared::net::pages::{asset, asset_among};

const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The assets that only a master's pages load.
const OWN_ASSETS: &[(&str, &str, &str)] = &[
    ("/ui/outage.js", SCRIPT, include_str!("../../assets/outage.js")),
    ("/ui/actions.js", SCRIPT, include_str!("../../assets/actions.js")),
    ("/ui/fids.css", CSS, include_str!("../../assets/fids/fids.css")),
    ("/ui/fid-copy.js", SCRIPT, include_str!("../../assets/fids/fid-copy.js")),
    ("/ui/fid-list.js", SCRIPT, include_str!("../../assets/fids/fid-list.js")),
    ("/ui/fid-memory.js", SCRIPT, include_str!("../../assets/fids/fid-memory.js")),
    ("/ui/fid-upload.js", SCRIPT, include_str!("../../assets/fids/fid-upload.js")),
    ("/ui/fid-view.js", SCRIPT, include_str!("../../assets/fids/fid-view.js")),
];

pub(super) async fn assets(uri: Uri) -> Reply {
    let path = uri.path();
    asset(path)
        .or_else(|| asset_among(OWN_ASSETS, path))
        .or_else(|| asset_among(super::console_assets::ASSETS, path))
        .ok_or_else(|| no_route(path))
}
