//! The replication configuration in a bucket's row. The serialized names are a stored format.

use serde::{Deserialize, Serialize};

/// The header that marks a request as coming from replication. A bucket that is itself replicated
/// refuses such requests, so no loop can form.
pub const REPLICA_HEADER: &str = "x-dulse-replica";

/// The maximum number of replication rules per bucket. They are limited because every request
/// decodes its bucket's row.
const MAX_RULES: usize = 50;
const MAX_RULES_BYTES: usize = 8 << 10;
const MAX_ID_BYTES: usize = 255;
/// The maximum size of a rule's prefix, which is that of the longest object key.
const MAX_PREFIX_BYTES: usize = 1_024;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replication {
    pub target: String,
    /// The target's ARN, as the client wrote it.
    pub role: String,
    /// The random id of the target's destination, which versions record in their replication state.
    pub destination: u64,
    pub destination_bucket: String,
    pub rules: Vec<ReplicationRule>,
}

/// One rule of a replication configuration. Settings that the client omitted are `None`, so that it
/// reads back what it wrote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationRule {
    pub id: String,
    pub is_enabled: bool,
    pub prefix: String,
    /// Whether the rule has a `Filter` element. Without one, it follows the first version of S3's
    /// schema.
    pub has_filter: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub markers: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<bool>,
}

impl ReplicationRule {
    /// Whether the rule replicates delete markers. As on AWS, the default is yes only for a rule
    /// without a `Filter`.
    pub(crate) fn copies_markers(&self) -> bool {
        self.markers.unwrap_or(!self.has_filter)
    }

    pub(crate) fn copies_existing(&self) -> bool {
        self.existing.unwrap_or(true)
    }

    fn rank(&self) -> u32 {
        self.priority.unwrap_or(0)
    }

    fn competes_with(&self, other: &Self) -> bool {
        self.is_enabled
            && other.is_enabled
            && self.rank() == other.rank()
            && (self.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&self.prefix))
    }
}

impl Replication {
    /// Returns the enabled rule with the highest priority that matches an object key.
    pub fn rule_for(&self, key: &str) -> Option<&ReplicationRule> {
        let matching = self.rules.iter().filter(|it| it.is_enabled && key.starts_with(&it.prefix));
        matching.max_by_key(|rule| rule.rank())
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        let rules = &self.rules;
        let is_small = || serde_json::to_vec(rules).is_ok_and(|it| it.len() <= MAX_RULES_BYTES);
        if !(1..=MAX_RULES).contains(&rules.len()) || !is_small() {
            return Err(format!(
                "a replication configuration must have 1 to {MAX_RULES} rules, of at most \
                 {MAX_RULES_BYTES} bytes together"
            ));
        }
        for (index, rule) in rules.iter().enumerate() {
            if rule.id.len() > MAX_ID_BYTES || rule.prefix.len() > MAX_PREFIX_BYTES {
                return Err(format!(
                    "a rule's id can have at most {MAX_ID_BYTES} bytes, and its prefix {MAX_PREFIX_BYTES}"
                ));
            }
            let earlier = &rules[..index];
            if earlier.iter().any(|other| other.id == rule.id) {
                return Err(format!("two rules have the id {:?}", rule.id));
            }
            if let Some(other) = earlier.iter().position(|other| other.competes_with(rule)) {
                return Err(format!(
                    "rules {} and {} overlap: give them different priorities",
                    other + 1,
                    index + 1
                ));
            }
        }
        Ok(())
    }
}
