//! The replication configuration in a bucket's row. Pure. The serialized names are a stored format.

use serde::{Deserialize, Serialize};

/// Marks the requests of replication. A bucket that is replicated itself refuses them, so no loop can form.
pub const REPLICA_HEADER: &str = "x-dulse-replica";

/// Every request decodes its bucket's row.
const MAX_RULES: usize = 50;
const MAX_RULES_BYTES: usize = 8 << 10;
const MAX_ID_BYTES: usize = 255;
/// The longest key.
const MAX_PREFIX_BYTES: usize = 1_024;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replication {
    pub target: String,
    /// The target's ARN, as the client wrote it.
    pub role: String,
    /// The id of the target's destination, which versions record.
    pub destination: u64,
    pub destination_bucket: String,
    pub rules: Vec<ReplicationRule>,
}

/// What the client omitted is None, so that it reads back what it wrote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationRule {
    pub id: String,
    pub is_enabled: bool,
    pub prefix: String,
    /// Otherwise the rule has the first version of S3's schema.
    pub has_filter: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub markers: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<bool>,
}

impl ReplicationRule {
    /// The default is AWS's for each schema.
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
    /// The enabled rule with the highest priority that matches a key.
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
