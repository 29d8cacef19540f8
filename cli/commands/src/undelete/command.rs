//! The flags of `dulse undelete`, and its exit status.

use std::{path::PathBuf, sync::Arc, time::SystemTime};

use clap::{ArgGroup, Args};
use dulse_cli_roles::{
    admin::with_progress,
    flags::{AdminArgs, OutputArgs, parse_fid},
};
use dulse_client::{Event, Observer, UndeleteOptions};
use dulse_shared::{
    eprintln,
    id::{Collection, Fid},
    process::Exit,
    timestamp::time_text,
};
use parking_lot::Mutex;

use super::report::{Counts, Report};
use crate::{
    files::with_listed_fids,
    observer::{Display, failure},
    time_range::{GivenTime, parse_given_time, parse_time, require_order, wall_ms},
};

/// Bring back deleted or overwritten files under their fids.
///
/// A deleted fid gets its last version. With --since alone, so does every file that was deleted in that
/// time. A file that exists is left as it is, so the command can be repeated. Exit code 1 if any file
/// could not be brought back, or a named one has other content.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse undelete 3,01637037d6\n  \
    dulse undelete --since 2h --dry-run\n  \
    dulse undelete 3,01637037d6 --overwrite --since 2027-01-05T12:00:00Z\n  \
    dulse undelete --since 2027-01-05T12:00:00Z --until 2027-01-05T12:30:00Z --overwrite",
    group = ArgGroup::new("files").args(["fids", "fids_file", "since"]).required(true).multiple(true))]
pub struct UndeleteArgs {
    /// The fids, or the files' URLs.
    #[arg(value_name = "FID", value_parser = parse_fid)]
    fids: Vec<Fid>,
    /// File with fids, one to a line or in a CSV column named fid; - is standard input.
    #[arg(long, value_name = "FILE")]
    fids_file: Option<PathBuf>,
    /// Undo only the deletes in this collection; "" is the unnamed one.
    #[arg(long)]
    collection: Option<Collection>,
    /// Undo the deletes since then: an age such as 2h, a date, or a time with its zone.
    #[arg(long, value_name = "TIME", value_parser = parse_given_time)]
    since: Option<GivenTime>,
    /// Undo only the deletes before then, and skip the files that have changed later.
    #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "since")]
    until: Option<SystemTime>,
    /// Also undo overwrites, so that each fid gets what it held at --since. That must then be a time, not
    /// an age. The replaced content can be undeleted in turn.
    #[arg(long, requires = "since")]
    overwrite: bool,
    /// Go on although a server is down, deleted files were not kept, clocks are apart, or not all files fit.
    /// A file may then get another version than the one that you mean.
    #[arg(long)]
    incomplete: bool,
    /// Print what would be restored, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl UndeleteArgs {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        let Self { collection, until, overwrite, incomplete, dry_run, .. } = self;
        let since = self.since.map(|since| since.time);
        require_order(since, until)?;
        // A later run with the same age could begin after the accident, and undo this run's writes.
        if let Some(since) = self.since.filter(|since| overwrite && since.is_age) {
            let time = time_text(wall_ms(since.time));
            return Err(Exit::Usage(format!(
                "--overwrite needs a time, not an age: pass --since {time}"
            )));
        }
        let fids = with_listed_fids(&self.fids, self.fids_file.as_deref()).await?;
        let client = self.admin.connect()?;
        let report = Arc::new(Mutex::new(Report {
            is_json: self.output.json,
            total: 0,
            counts: Counts::default(),
        }));
        let observer = observer(report.clone());
        let options = UndeleteOptions {
            fids,
            collection,
            since,
            until,
            overwrite,
            incomplete,
            dry_run,
            observer,
        };
        let progress = || report.lock().progress();
        let result = with_progress(Box::pin(client.undelete(&options)), progress).await;

        let report = report.lock();
        if result.is_ok() || report.total > 0 {
            report.summary(dry_run, result.as_ref().map_or(&[], |undeleted| &undeleted.doubts));
        }
        result.map_err(|error| failure(error, "remove the causes above, or pass --incomplete"))?;
        let Counts { differs, changed_later, failed, .. } = report.counts;
        if differs > 0 {
            eprintln!(
                "what differs was overwritten, and is left as it is: to get the earlier content, pass --overwrite, \
                 and a time before that in --since"
            );
        }
        let has_missed_named = !options.fids.is_empty() && differs + changed_later > 0;
        if failed > 0 || has_missed_named { Err(Exit::Reported) } else { Ok(()) }
    }
}

fn observer(report: Arc<Mutex<Report>>) -> Observer {
    let display = Display::default();
    Observer::new(move |event| match event {
        Event::Undeleted { fid, outcome, total } => report.lock().file(fid, outcome, total),
        event => display.show(event),
    })
}
