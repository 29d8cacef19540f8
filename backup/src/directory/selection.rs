//! The value of `--at`, which selects a generation.

use std::{io, path::Path, str::FromStr};

use dulse_shared::{shell::ShellCommand, timestamp::Timestamp};

use super::retention::GenerationInfo;

const LAST_SECOND_OF_DAY: i64 = 24 * 3_600 - 1;

/// Selects one generation of a backup directory, by number or by time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum At {
    Number(u64),
    /// The last generation whose date is no later than this time, in seconds since 1970.
    Time(i64),
}

impl FromStr for At {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(number) = text.parse() {
            return Ok(Self::Number(number));
        }
        match Timestamp::parse(text) {
            Some(Timestamp::Time(time)) => Ok(Self::Time(time.unix_timestamp())),
            Some(date) => Ok(Self::Time(date.start().unix_timestamp() + LAST_SECOND_OF_DAY)),
            None => {
                Err("expected a generation's number, a date such as 2026-12-31, or a time such as \
                         2026-12-31T18:00:00Z")
            }
        }
    }
}

impl At {
    /// Selects one of the generations of the backup `dir`.
    pub(crate) fn select(
        self,
        dir: &Path,
        generations: &[GenerationInfo],
    ) -> io::Result<GenerationInfo> {
        let found = generations.iter().rfind(|generation| match self {
            Self::Number(number) => generation.number == number,
            Self::Time(secs) => generation.date().unix_timestamp() <= secs,
        });
        found.copied().ok_or_else(|| {
            let wanted = match self {
                Self::Number(number) => format!("generation {number}"),
                Self::Time(_) => "generation that old".to_owned(),
            };
            let list = ShellCommand::new("dulse backup generations").arg(dir);
            io::Error::other(format!("{} has no {wanted}: see `{list}`", dir.display()))
        })
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::timestamp::time_text;
    use time::{OffsetDateTime, format_description::well_known::Rfc3339};

    use super::*;
    use crate::directory::GenerationState;

    #[test]
    fn a_number_a_date_or_a_time_selects_a_generation() {
        let starts = ["2026-12-30T02:00:00.9Z", "2026-12-31T02:00:00Z", "2026-12-31T23:00:00Z"];
        let generations: Vec<GenerationInfo> = (4..)
            .zip(starts)
            .map(|(number, time)| GenerationInfo {
                number,
                started_ms: OffsetDateTime::parse(time, &Rfc3339).unwrap().unix_timestamp() as u64
                    * 1_000,
                ended_ms: None,
                state: GenerationState::Complete,
            })
            .collect();
        let select = |text: &str| {
            let at = text.parse::<At>().unwrap();
            at.select(Path::new("dir"), &generations).ok().map(|generation| generation.number)
        };
        assert_eq!(["5", "3", "7"].map(select), [Some(5), None, None]);
        assert_eq!(
            ["2026-12-29", "2026-12-30", "2026-12-31"].map(select),
            [None, Some(4), Some(6)]
        );
        assert_eq!(select("2026-12-31T23:30:00+01:00"), Some(5));
        assert_eq!(
            select(&time_text(generations[0].started_ms)),
            Some(4),
            "a time as the list prints it"
        );
        for text in ["", "yesterday", "-1", "2026-12-31T18:00:00", "31.12.2026"] {
            assert!(text.parse::<At>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_during_a_run_selects_the_generation_before_it() {
        let generation = |number, started_secs: u64, ended_secs: u64| GenerationInfo {
            number,
            started_ms: started_secs * 1_000,
            ended_ms: Some(ended_secs * 1_000),
            state: GenerationState::Complete,
        };
        let generations = [generation(1, 10, 20), generation(2, 30, 40)];
        let select =
            |secs| At::Time(secs).select(Path::new("dir"), &generations).ok().map(|it| it.number);
        assert_eq!([19, 20, 39, 40].map(select), [None, Some(1), Some(1), Some(2)]);
    }
}
