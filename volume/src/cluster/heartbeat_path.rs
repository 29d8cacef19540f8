//! The path of a heartbeat request. Its query carries what the released `Heartbeat` has no field for.

use dulse_shared::{
    net::{public_tls::PublicTls, public_url::HOST_PLACEHOLDER},
    wire::CatalogPosition,
};

use super::heartbeat::ReportContext;
use crate::store::Witness;

pub(super) fn heartbeat_path(context: &ReportContext) -> String {
    let ReportContext { store, tls, introduction, .. } = context;
    let (tokens, outdated) = (context.tokens.current(), context.tokens.outdated_volumes());
    let dirs = || store.data_dirs().iter();
    let trash_bytes: u64 = dirs().map(|dir| dir.space().trash().purgeable_bytes()).sum();
    let mut query = vec![
        format!("file_systems={}", list(dirs().map(|dir| dir.device()))),
        format!("timeline={}", store.level().timeline()),
        format!("free_bytes={}", list(dirs().map(|dir| dir.free_bytes()))),
        format!("trash_bytes={trash_bytes}"),
        format!("generation={}", tokens.generation),
        format!("tokens={}", list(tokens.values.into_iter())),
    ];
    if !outdated.is_empty() {
        query.push(format!("outdated_volumes={}", list(outdated.into_iter())));
    }
    if context.is_beside_master {
        query.push("is_beside_master=true".to_owned());
    }
    if introduction.public_url.contains(HOST_PLACEHOLDER) {
        query.push("follows_request_host=true".to_owned());
    }
    if let Some(secs) = tls.as_ref().and_then(PublicTls::expires_at_secs) {
        query.push(format!("certificate_expires_at_secs={secs}"));
    }
    if let Some(CatalogPosition { tenure, index }) = Witness::of(store).latest() {
        query.push(format!("tenure={tenure}&index={index}"));
    }
    format!("/heartbeat?{}", query.join("&"))
}

fn list(numbers: impl Iterator<Item = impl ToString>) -> String {
    numbers.map(|number| number.to_string()).collect::<Vec<_>>().join(",")
}
