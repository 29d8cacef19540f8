//! The cluster's health: one assessment, which pages, commands and metrics only render.
//!
//! "Healthy" means that uploads, reads and deletes work, and that the cluster is what its flags ask for. Each
//! question is put to the function that serves the request or plans the work, and each finding names a cause and
//! a remedy.
//!
//! - `masters`, `servers`, `volumes`, `uploads`, `progress`, `tolerance`: the questions.
//! - `assessment`: their sum. `assessor`: how any master obtains it.

mod assessment;
mod assessor;
mod masters;
mod progress;
mod servers;
mod tolerance;
mod uploads;
mod volumes;

use std::borrow::Cow;

use dulse_shared::{
    id::VolumeId,
    wire::{Condition, Warning},
};
use serde::{Deserialize, Serialize};

#[cfg(test)]
pub(crate) use self::assessment::{Vantage, assess};
pub(crate) use self::{
    assessment::Assessment,
    assessor::{ASSESSMENT_ROUTE, Assessor},
    tolerance::Tolerance,
};
use crate::volume_layout::Standing;

/// Volume ids named in one sentence; the table lists all.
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
    /// For people.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::AtRisk => "at risk",
            Self::Unavailable => "unavailable",
        }
    }

    /// For style sheets.
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::AtRisk => "at-risk",
            Self::Healthy | Self::Unavailable => self.words(),
        }
    }

    /// The colour that it has.
    pub(crate) const fn shade(self) -> &'static str {
        match self {
            Self::Healthy => "good",
            Self::AtRisk => "warn",
            Self::Unavailable => "bad",
        }
    }
}

/// The verdict and why.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Health {
    /// The gravest of the findings.
    pub(crate) verdict: Verdict,
    /// What the verdict means for those who use the cluster.
    pub(crate) summary: String,
    /// What was found, gravest first; empty when all is well.
    pub(crate) findings: Vec<Finding>,
}

/// One thing that is not as it should be.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Finding {
    /// How grave it is.
    pub(crate) verdict: Verdict,
    /// A stable word for programs.
    pub(crate) code: Cow<'static, str>,
    /// What and what to do.
    pub(crate) sentence: String,
}

impl Health {
    fn of(mut findings: Vec<Finding>, has_single_replicas: bool) -> Self {
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.verdict));
        let verdict = findings.first().map_or(Verdict::Healthy, |finding| finding.verdict);
        let summary = match verdict {
            Verdict::Healthy if has_single_replicas => {
                "Uploads, reads and deletes work. Some volumes have a single replica, and would be lost with their disk."
            }
            Verdict::Healthy => {
                "Uploads, reads and deletes work, and every volume has all its replicas."
            }
            Verdict::AtRisk => "All data is readable, but the findings below need attention.",
            Verdict::Unavailable => "Some data cannot currently be read or written.",
        };
        Self { verdict, summary: summary.to_owned(), findings }
    }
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

/// What the questions have found so far.
#[derive(Default)]
struct Report {
    findings: Vec<Finding>,
    notices: Vec<Warning>,
}

impl Report {
    fn find(&mut self, verdict: Verdict, code: &'static str, sentence: impl Into<String>) {
        self.findings.push(Finding::new(verdict, code, sentence));
    }

    fn notice(&mut self, code: &str, sentence: impl Into<String>) {
        self.notices.push(Warning { code: code.to_owned(), sentence: sentence.into() });
    }
}

/// Standings that are part of a volume's ordinary life are no findings.
pub(crate) const fn gravity(standing: Standing) -> Option<(Verdict, &'static str)> {
    match standing {
        Standing::Writable | Standing::Closed | Standing::Creating | Standing::Stopping => None,
        Standing::Behind => Some((Verdict::AtRisk, "VOLUME_BEHIND")),
        Standing::MissingCopies => Some((Verdict::AtRisk, "VOLUME_UNDER_REPLICATED")),
        Standing::OnServer(condition) => match condition {
            Condition::LowSpace | Condition::NoRoom => Some((Verdict::AtRisk, "LOW_SPACE")),
            Condition::Corrupt => Some((Verdict::AtRisk, "VOLUME_CORRUPT")),
            Condition::Damaged => Some((Verdict::AtRisk, "VOLUME_DAMAGED")),
            Condition::Failed => Some((Verdict::AtRisk, "VOLUME_FAILED")),
            _ => None,
        },
        Standing::Diverged => Some((Verdict::AtRisk, "VOLUME_DIVERGED")),
        Standing::OtherKind => Some((Verdict::Unavailable, "VOLUME_OTHER_KIND")),
        Standing::NotThere => Some((Verdict::Unavailable, "VOLUME_MISSING")),
        Standing::ServerGone => Some((Verdict::Unavailable, "VOLUME_UNAVAILABLE")),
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

#[cfg(test)]
mod tests;
