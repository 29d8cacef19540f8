//! One cause of bad health. Any layer can report one, and `health` collects them.

use std::borrow::Cow;

use dulse_shared::id::VolumeId;
use serde::{Deserialize, Serialize};

/// Volume ids in one message. The status page lists all.
const MAX_NAMED: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Healthy,
    /// Everything can be read; something needs attention.
    AtRisk,
    /// Something cannot be read or written.
    Unavailable,
}

impl Verdict {
    /// The name for operators.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::AtRisk => "at risk",
            Self::Unavailable => "unavailable",
        }
    }

    /// The CSS class.
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::AtRisk => "at-risk",
            Self::Healthy | Self::Unavailable => self.words(),
        }
    }

    /// The CSS class of its colour.
    pub(crate) const fn shade(self) -> &'static str {
        match self {
            Self::Healthy => "good",
            Self::AtRisk => "warn",
            Self::Unavailable => "bad",
        }
    }
}

/// One cause of bad health.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub(crate) verdict: Verdict,
    /// A stable identifier for programs.
    pub(crate) code: Cow<'static, str>,
    /// The cause and the remedy.
    pub(crate) sentence: String,
}

impl Finding {
    pub(crate) fn new(
        verdict: Verdict,
        code: impl Into<Cow<'static, str>>,
        sentence: impl Into<String>,
    ) -> Self {
        Self { verdict, code: code.into(), sentence: sentence.into() }
    }
}

pub(crate) fn named(mut ids: Vec<VolumeId>) -> String {
    ids.sort_unstable();
    let listed: Vec<String> = ids.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    let noun = if ids.len() == 1 { "volume" } else { "volumes" };
    match ids.len().checked_sub(MAX_NAMED) {
        Some(more) if more > 0 => format!("{noun} {} and {more} more", listed.join(", ")),
        _ => format!("{noun} {}", listed.join(", ")),
    }
}
