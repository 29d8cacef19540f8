//! Health findings, each of which describes one problem and its remedy. Any layer can report a
//! finding, and `health` collects them.

use std::{borrow::Cow, ffi::OsStr};

use dulse_shared::{
    id::VolumeId,
    plural::listed,
    shell::ShellCommand,
    wire::{FindingCode, Severity, status::FindingSummary},
};
use serde::{Deserialize, Serialize};

/// The maximum number of volume ids in one message, and of commands in one finding. The status page
/// lists all volumes.
const MAX_NAMED: usize = 10;

/// The finding codes that count as work in progress by default, because their remedy is to wait.
const IN_PROGRESS: [FindingCode; 7] = [
    FindingCode::Draining,
    FindingCode::MasterBehind,
    FindingCode::MasterJoining,
    FindingCode::MasterLagging,
    FindingCode::Starting,
    FindingCode::VolumeBehind,
    FindingCode::VolumeMoving,
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    #[default]
    Healthy,
    /// All data can be read, but something needs attention.
    AtRisk,
    /// Some data cannot be read or written.
    Unavailable,
}

impl Verdict {
    pub fn is_healthy(&self) -> bool {
        *self == Self::Healthy
    }

    /// The verdict's name as shown to operators.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::AtRisk => "at risk",
            Self::Unavailable => "unavailable",
        }
    }
}

impl From<Severity> for Verdict {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Notice => Self::Healthy,
            Severity::Unavailable => Self::Unavailable,
            _ => Self::AtRisk,
        }
    }
}

/// One health problem or notice, with its remedy. Masters exchange findings, so new fields need
/// defaults.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The finding's severity, as the cluster verdict that it implies. A notice has `Healthy`.
    #[serde(default, skip_serializing_if = "Verdict::is_healthy")]
    pub verdict: Verdict,
    /// The name of a [`FindingCode`], or an unknown code that a server of a later version has
    /// reported.
    pub code: Cow<'static, str>,
    /// The message for operators: what has happened and what is at stake, then a colon and the next
    /// step.
    pub sentence: String,
    /// The general remedy for all findings with this code.
    #[serde(default)]
    pub remedy: Cow<'static, str>,
    /// Shell commands that apply the remedy. None of them destroys data without asking for `--yes`.
    #[serde(default)]
    pub commands: Vec<ShellCommand>,
    /// The machine on which `commands` must be run, while its server is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Whether the condition resolves itself, so that operators see it as work in progress.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_progress: bool,
}

impl Finding {
    /// Creates a finding with the code's severity and remedy, and with those of the code's commands
    /// that have no placeholder.
    pub fn new(code: FindingCode, sentence: impl Into<String>) -> Self {
        let commands = code.commands().filter(|command| !command.contains(char::is_uppercase));
        Self {
            verdict: code.severity().into(),
            code: code.as_str().into(),
            sentence: sentence.into(),
            remedy: code.remedy().into(),
            commands: commands.map(ShellCommand::new).collect(),
            host: None,
            in_progress: IN_PROGRESS.contains(&code),
        }
    }

    /// Creates a finding that a volume server or gateway has reported. An unknown code gets the
    /// verdict `AtRisk`.
    pub fn reported(code: &str, sentence: impl Into<String>) -> Self {
        match FindingCode::parse(code) {
            Some(code) => Self::new(code, sentence),
            None => Self {
                verdict: Verdict::AtRisk,
                code: code.to_owned().into(),
                sentence: sentence.into(),
                remedy: "Do what the message says".into(),
                commands: Vec::new(),
                host: None,
                in_progress: false,
            },
        }
    }

    /// Caps the severity at `verdict`, for a case that is less serious than the code's worst.
    pub fn at_most(self, verdict: Verdict) -> Self {
        Self { verdict: self.verdict.min(verdict), ..self }
    }

    /// Replaces the finding's commands.
    pub fn with_commands(self, commands: impl IntoIterator<Item = ShellCommand>) -> Self {
        Self { commands: commands.into_iter().take(MAX_NAMED).collect(), ..self }
    }

    /// Marks the finding as work in progress, which needs no operator.
    pub fn in_progress(self) -> Self {
        Self { in_progress: true, ..self }
    }

    pub fn on_host(self, host: &str) -> Self {
        Self { host: Some(host.to_owned()), ..self }
    }

    /// The message without its next step. Masters of other releases send only the whole message, so
    /// it is split at the first colon outside parentheses, which may quote an error.
    pub fn cause(&self) -> &str {
        let mut causes = self.sentence.match_indices(": ").map(|(at, _)| &self.sentence[..at]);
        let is_closed = |cause: &&str| cause.matches('(').count() <= cause.matches(')').count();
        causes.find(is_closed).unwrap_or(&self.sentence)
    }

    pub fn summary(&self) -> FindingSummary<'_> {
        FindingSummary {
            code: &self.code,
            is_notice: self.verdict.is_healthy(),
            in_progress: self.in_progress,
        }
    }

    pub fn is(&self, code: FindingCode) -> bool {
        self.code == code.as_str()
    }
}

/// Returns a shell command that renames a directory to `PATH.aside`, instead of deleting it.
pub fn move_aside(path: impl AsRef<OsStr>) -> ShellCommand {
    let mut aside = path.as_ref().to_owned();
    aside.push(".aside");
    ShellCommand::new("mv").arg(path).arg(aside)
}

/// Lists commands for a message, each between backticks.
pub fn all_of(commands: &[ShellCommand]) -> String {
    Vec::from_iter(commands.iter().map(|command| format!("`{command}`"))).join(" and ")
}

pub fn named(mut ids: Vec<VolumeId>) -> String {
    ids.sort_unstable();
    let noun = if ids.len() == 1 { "volume" } else { "volumes" };
    format!("{noun} {}", listed(&ids, MAX_NAMED, ", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_offered_only_if_it_can_be_run_as_it_stands() {
        let commands = |code| Finding::new(code, "").commands;
        assert_eq!(commands(FindingCode::UpgradeNotFinalized), ["dulse cluster finalize-upgrade"]);
        assert!(commands(FindingCode::ServerGone).is_empty());
    }
}
