//! S3's background work as a gateway last published it in the catalog.

use dulse_shared::wire::{S3Status, bounded_sentence};

use super::Cluster;
use crate::health::{Finding, Verdict};

/// Gateways publish one finding for each kind of trouble.
const MAX_FINDINGS: usize = 32;

/// From this master's own copy of the catalog; `None` until a gateway has published one. Do not call it
/// inside [`Cluster::look`].
pub(crate) fn read(cluster: &Cluster) -> Option<S3Status> {
    let row = cluster.log.catalog_row(S3Status::KEY)?;
    let mut status = serde_json::from_str(&row.value).unwrap_or_else(|error| {
        let message = format!("the status that an S3 gateway published is invalid: {error}");
        S3Status {
            findings: vec![("S3_STATUS_INVALID".to_owned(), message)],
            ..S3Status::default()
        }
    });
    status.findings.truncate(MAX_FINDINGS);
    for (_, message) in &mut status.findings {
        *message = bounded_sentence(message);
    }
    Some(status)
}

/// Its findings, which are all at risk.
pub(crate) fn findings(status: Option<&S3Status>) -> Vec<Finding> {
    let published = status.iter().flat_map(|status| &status.findings);
    published.map(|(code, message)| Finding::new(Verdict::AtRisk, code.clone(), message)).collect()
}
