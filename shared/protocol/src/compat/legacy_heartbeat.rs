//! The heartbeat format of releases up to 0.1.1, kept for rolling upgrades. It never gains a field.
//!
//! `ServerFacts` are sent in the query string, `Orders` beside the response's own fields, and
//! refusals as error codes.

use std::str::FromStr;

use dulse_shared::wire::{
    CatalogPosition, Code, HEARTBEAT_REFUSED, HeartbeatAnswer, MASTER_IS_EMPTY, Problem, Timeline,
};
use serde::{Deserialize, Serialize};

use crate::heartbeat::{HeartbeatError, Orders, Refusal, ServerFacts};

/// The legacy heartbeat route: `POST` on a master's cluster port.
pub const ROUTE: &str = "/heartbeat";

/// The `ServerFacts` in the query string of a legacy heartbeat. Lists are comma-separated.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct LegacyQuery {
    timeline: Timeline,
    generation: u64,
    tokens: String,
    outdated_volumes: String,
    is_beside_master: bool,
    file_systems: String,
    free_bytes: String,
    trash_bytes: u64,
    certificate_expires_at_secs: Option<u64>,
    follows_request_host: bool,
    tenure: Option<u64>,
    index: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct LegacyResponse {
    #[serde(flatten)]
    pub answer: HeartbeatAnswer,
    #[serde(flatten)]
    pub orders: Orders,
}

impl From<LegacyQuery> for ServerFacts {
    fn from(query: LegacyQuery) -> Self {
        let position = query.tenure.zip(query.index);
        Self {
            timeline: query.timeline,
            generation: query.generation,
            tokens: parse_list(&query.tokens),
            outdated_volumes: parse_list(&query.outdated_volumes),
            is_beside_master: query.is_beside_master,
            file_systems: parse_list(&query.file_systems),
            free_bytes: parse_list(&query.free_bytes),
            disks: Vec::new(),
            trash_bytes: query.trash_bytes,
            certificate_expires_at_secs: query.certificate_expires_at_secs,
            follows_request_host: query.follows_request_host,
            catalog_position: position.map(|(tenure, index)| CatalogPosition { tenure, index }),
            ..Self::default()
        }
    }
}

/// Returns the legacy heartbeat's path, with `facts` encoded in the query string.
pub fn path(facts: &ServerFacts) -> String {
    let mut query = vec![
        format!("timeline={}", facts.timeline),
        format!("generation={}", facts.generation),
        format!("tokens={}", list(&facts.tokens)),
        format!("outdated_volumes={}", list(&facts.outdated_volumes)),
        format!("is_beside_master={}", facts.is_beside_master),
        format!("file_systems={}", list(&facts.file_systems)),
        format!("free_bytes={}", list(&facts.free_bytes)),
        format!("trash_bytes={}", facts.trash_bytes),
        format!("follows_request_host={}", facts.follows_request_host),
    ];
    if let Some(secs) = facts.certificate_expires_at_secs {
        query.push(format!("certificate_expires_at_secs={secs}"));
    }
    if let Some(CatalogPosition { tenure, index }) = facts.catalog_position {
        query.push(format!("tenure={tenure}&index={index}"));
    }
    format!("{ROUTE}?{}", query.join("&"))
}

pub fn encode_error(error: HeartbeatError) -> Problem {
    match error {
        HeartbeatError::Failed(problem) => problem,
        HeartbeatError::Refused(refusal) => match refusal {
            Refusal::OtherCluster(message) => Problem::new(Code::OtherCluster, message),
            Refusal::EmptyMaster(message) => Problem::new(MASTER_IS_EMPTY, message),
            Refusal::MustNotServe(message) => Problem::new(HEARTBEAT_REFUSED, message),
        },
    }
}

/// Returns the refusal that a legacy error response encodes, if any.
pub fn decode_refusal(code: Code, message: &str) -> Option<Refusal> {
    match code {
        Code::OtherCluster => Some(Refusal::OtherCluster(message.to_owned())),
        MASTER_IS_EMPTY => Some(Refusal::EmptyMaster(message.to_owned())),
        HEARTBEAT_REFUSED => Some(Refusal::MustNotServe(message.to_owned())),
        _ => None,
    }
}

fn list(numbers: &[impl ToString]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn parse_list<T: FromStr>(text: &str) -> Vec<T> {
    text.split(',').map_while(|item| item.parse().ok()).collect()
}
