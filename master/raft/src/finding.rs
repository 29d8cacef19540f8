//! One cause of bad health. Any layer can report one, and `health` collects them.

use std::borrow::Cow;

use dulse_shared::{
    id::VolumeId,
    plural::listed,
    wire::{FindingCode, Severity},
};
use serde::{Deserialize, Serialize};

/// Volume ids in one message, and commands in one finding. The status page lists all.
const MAX_NAMED: usize = 10;

/// The codes whose only advice is to wait.
const ALWAYS_IN_PROGRESS: [FindingCode; 6] = [
    FindingCode::Draining,
    FindingCode::MasterBehind,
    FindingCode::MasterJoining,
    FindingCode::MasterLagging,
    FindingCode::VolumeBehind,
    FindingCode::VolumeMoving,
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    #[default]
    Healthy,
    /// Everything can be read; something needs attention.
    AtRisk,
    /// Something cannot be read or written.
    Unavailable,
}

impl Verdict {
    #[doc(hidden)]
    pub fn is_healthy(&self) -> bool {
        *self == Self::Healthy
    }

    /// The name for operators.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::AtRisk => "at risk",
            Self::Unavailable => "unavailable",
        }
    }

    /// The CSS class of its colour.
    pub const fn shade(self) -> &'static str {
        match self {
            Self::Healthy => "good",
            Self::AtRisk => "warn",
            Self::Unavailable => "bad",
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

/// One cause of bad health, or a notice. Masters exchange them, so new fields need defaults.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// Healthy for a notice.
    #[serde(default, skip_serializing_if = "Verdict::is_healthy")]
    pub verdict: Verdict,
    /// That of a [`FindingCode`], or one that a server of a later version has reported.
    pub code: Cow<'static, str>,
    /// What has happened and what is at stake, then a colon and the next step.
    pub sentence: String,
    /// The remedy in general.
    #[serde(default)]
    pub remedy: Cow<'static, str>,
    /// Shell lines that apply the remedy. None destroys data without asking for `--yes`.
    #[serde(default)]
    pub commands: Vec<String>,
    /// The machine on which they must run, while its server is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The condition ends by itself, so operators are shown work in progress.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_progress: bool,
}

impl Finding {
    /// With the code's severity, and those of its commands that have no placeholder.
    pub fn new(code: FindingCode, sentence: impl Into<String>) -> Self {
        let commands = code.commands().filter(|command| !command.contains(char::is_uppercase));
        Self {
            verdict: code.severity().into(),
            code: code.as_str().into(),
            sentence: sentence.into(),
            remedy: code.remedy().into(),
            commands: commands.map(str::to_owned).collect(),
            host: None,
            in_progress: ALWAYS_IN_PROGRESS.contains(&code),
        }
    }

    /// One that a volume server or a gateway has reported. An unknown code counts as a risk.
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

    /// Lowers the severity, for a case that is less grave than the code's worst.
    pub fn at_most(self, verdict: Verdict) -> Self {
        Self { verdict: self.verdict.min(verdict), ..self }
    }

    /// Replaces the commands. Their arguments must have passed [`shell_word`].
    pub fn with_commands(self, commands: impl IntoIterator<Item = String>) -> Self {
        Self { commands: commands.into_iter().take(MAX_NAMED).collect(), ..self }
    }

    /// Marks a case that needs no operator.
    pub fn in_progress(self) -> Self {
        Self { in_progress: true, ..self }
    }

    pub fn on_host(self, host: &str) -> Self {
        Self { host: Some(host.to_owned()), ..self }
    }

    pub fn is(&self, code: FindingCode) -> bool {
        self.code == code.as_str()
    }
}

/// An address, a name or a path as one argument of a shell command.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-+.,:/@=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.into()
    } else {
        format!("'{}'", text.replace('\'', r"'\''")).into()
    }
}

/// The command that gets a directory out of the way without destroying it.
pub fn move_aside(path: &str) -> String {
    format!("mv {} {}", shell_word(path), shell_word(&format!("{path}.aside")))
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

    #[test]
    fn reported_text_stays_one_argument() {
        assert_eq!(shell_word("10.0.0.1:8080"), "10.0.0.1:8080");
        assert_eq!(shell_word(""), "''");
        assert_eq!(shell_word("a'; rm $x"), r"'a'\''; rm $x'");
    }
}
