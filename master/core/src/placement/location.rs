//! The location that a request asks for: a data center, a rack, a volume server, or a combination.
//!
//! The location constrains only the primary. The replica placement decides where the other replicas
//! go.

use std::fmt;

use dulse_shared::terminal::prose;
use serde::{Deserialize, Serialize};

/// The data center, rack and address that a volume's primary must have. A field that is `None`
/// matches any server.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LocationFilter {
    pub(crate) data_center: Option<String>,
    pub(crate) rack: Option<String>,
    /// The volume server, as `host:port` of its public listener.
    pub(crate) data_node: Option<String>,
}

impl LocationFilter {
    /// Whether the filter is empty, and so matches every server.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn matches(&self, data_center: &str, rack: &str, url: &str) -> bool {
        let matches =
            |wanted: &Option<String>, place: &str| wanted.as_deref().is_none_or(|w| w == place);
        matches(&self.data_center, data_center)
            && matches(&self.rack, rack)
            && matches(&self.data_node, url)
    }
}

/// Formats the filter as request parameters, such as `dataCenter=dc1 and rack=r1`.
impl fmt::Display for LocationFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = [
            ("dataCenter", &self.data_center),
            ("rack", &self.rack),
            ("dataNode", &self.data_node),
        ];
        let named = named.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
        for (at, (name, value)) in named.enumerate() {
            let before = if at == 0 { "" } else { " and " };
            write!(f, "{before}{name}={}", prose(value))?;
        }
        Ok(())
    }
}
