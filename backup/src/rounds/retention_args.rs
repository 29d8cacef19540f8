//! The flags that say how many generations a backup directory keeps.

use clap::{Args, value_parser};
use dulse_shared::process::Exit;

use crate::directory::Retention;

/// The maximum value of a `--keep` flag, because `backup.json` lists every generation and
/// verification opens the files of all.
const MAX_KEPT: i64 = 1_000;
/// The default retention of a new or named backup.
pub(crate) const DEFAULT_RETENTION: Retention =
    Retention { keep_last: 3, keep_daily: 7, keep_monthly: 0 };

/// The `--keep` flags, which the backup directory remembers. A run that gives any of them replaces
/// all three.
#[derive(Debug, Args)]
pub struct RetentionArgs {
    /// Keep the last N complete generations. The directory remembers the --keep flags; new ones replace all three.
    /// Unless all three are given, the previous ones keep their generations for seven more days.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(..=MAX_KEPT))]
    keep_last: Option<u32>,
    /// Keep the last complete generation of each of the last N days (UTC) that have one.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(..=MAX_KEPT))]
    keep_daily: Option<u32>,
    /// Keep the last complete generation of each of the last N months that have one.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(..=MAX_KEPT))]
    keep_monthly: Option<u32>,
}

impl RetentionArgs {
    pub fn is_given(&self) -> bool {
        self.keep_last.or(self.keep_daily).or(self.keep_monthly).is_some()
    }

    /// Whether all three flags are given, so that none can have been forgotten.
    pub(crate) fn is_complete(&self) -> bool {
        self.keep_last.and(self.keep_daily).and(self.keep_monthly).is_some()
    }

    pub fn validate(&self) -> Result<(), Exit> {
        if self.retention() == Some(Retention::default()) {
            let message = "the --keep flags would keep nothing: to keep only the latest backup, pass \
                           --keep-last 1";
            return Err(Exit::Usage(message.to_owned()));
        }
        Ok(())
    }

    pub(crate) fn retention(&self) -> Option<Retention> {
        self.is_given().then(|| Retention {
            keep_last: self.keep_last.unwrap_or(0),
            keep_daily: self.keep_daily.unwrap_or(0),
            keep_monthly: self.keep_monthly.unwrap_or(0),
        })
    }
}
