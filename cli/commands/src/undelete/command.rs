//! The flags and the steps of `dulse undelete`.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use clap::Args;
use dulse_cli_roles::{
    admin::with_progress,
    flags::{AdminArgs, OutputArgs, parse_fid},
};
use dulse_shared::{
    eprintln,
    id::{Fid, Ts},
    process::Exit,
};

use super::{
    history::Findings,
    plan::{FilePlan, Outcome, Selection, files_in, plan},
    report::{Counts, Report},
    search::Searcher,
    writer::{Failure, Writer},
};
use crate::time_range::{GivenTime, TimeRange, parse_given_time, parse_time, stamp_text};

/// How often a file is searched for again, after a vacuum has moved it or a write has failed.
const MAX_RETRIES: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Bring back deleted or overwritten files under their fids.
///
/// A fid gets its last version. With --since, every file that was deleted in that time gets what it held
/// before. A file that exists is left as it is, so the command can be repeated. Exit code 1 if any file
/// could not be brought back.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse undelete 3,01637037d6\n  \
    dulse undelete --since 2h --dry-run\n  \
    dulse undelete --since 2027-01-05T12:00:00Z --until 2027-01-05T12:30:00Z --overwrite")]
pub struct UndeleteArgs {
    /// The fids, or the files' URLs.
    #[arg(value_name = "FID", required_unless_present = "since", value_parser = parse_fid,
        conflicts_with_all = ["since", "until", "overwrite"])]
    fids: Vec<Fid>,
    /// Undo the deletes since then, in all collections: an age such as 2h, or a time in RFC 3339.
    #[arg(long, value_name = "TIME", value_parser = parse_given_time)]
    since: Option<GivenTime>,
    /// Undo only the deletes before then, and skip the files that have changed later.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<Ts>,
    /// Also undo overwrites. --since must then be a time. The replaced content can be undeleted in turn.
    #[arg(long)]
    overwrite: bool,
    /// Go on although a server is down, deleted files were not kept, or not all files fit. A file may then
    /// get another version than the one that you mean.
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

/// The files that are to be tried again, each with what its first plan said.
type Retries = BTreeMap<Fid, Retry>;

struct Retry {
    /// The stamps of the chosen version, and of the live one.
    stamps: (Option<Ts>, Option<Ts>),
    success: Outcome,
    /// Why the last attempt failed.
    message: String,
}

struct Run<'a> {
    searcher: Searcher<'a>,
    selection: Selection,
    may_be_incomplete: bool,
    report: RefCell<Report>,
}

impl UndeleteArgs {
    pub async fn run(self) -> Result<(), Exit> {
        let range = TimeRange::new(self.since.map(|since| since.stamp), self.until)?;
        // A later run with the same age could begin after the accident, and undo this run's writes.
        if self.overwrite && self.since.is_some_and(|since| since.age.is_some()) {
            let time = stamp_text(range.since);
            return Err(Exit::Usage(format!(
                "--overwrite needs a time, not an age: pass --since {time}"
            )));
        }
        let client = self.admin.connect()?;
        let searcher = Searcher::new(&client).await?;
        let (findings, fids, doubts, selection) = if self.fids.is_empty() {
            let findings = searcher.in_range(range).await?;
            let fids = files_in(&findings, range);
            let mut doubts = searcher.doubts_since(&findings, range.since);
            if self
                .since
                .zip(findings.period)
                .is_some_and(|(since, period)| since.elapsed() > period)
            {
                doubts
                    .push("--since goes back further than the masters' --keep-deleted".to_owned());
            }
            (findings, fids, doubts, Selection::Range { range, may_overwrite: self.overwrite })
        } else {
            let fids: BTreeSet<Fid> = self.fids.iter().copied().collect();
            let findings = searcher.of_fids(fids.clone()).await?;
            let doubts = searcher.doubts_about(&findings, &fids);
            (findings, fids, doubts, Selection::Last)
        };
        doubts.iter().for_each(|doubt| eprintln!("{doubt}"));
        if !doubts.is_empty() && !self.incomplete {
            let text = "the right version of a file may be hidden, so nothing was restored: remove the \
                        causes above, or pass --incomplete";
            return Err(Exit::Failed(text.to_owned()));
        }
        let report = RefCell::new(Report { is_json: self.output.json, counts: Counts::default() });
        let run = Run { searcher, selection, may_be_incomplete: self.incomplete, report };
        let progress =
            || format!("so far, of {} files: {}", fids.len(), run.report.borrow().counts);
        let result =
            with_progress(Box::pin(run.restore(findings, &fids, self.dry_run)), progress).await;
        let report = run.report.into_inner();
        report.summary(self.dry_run, &doubts);
        result?;
        if report.counts.differs > 0 {
            eprintln!("what differs is left as it is: pass --overwrite to replace it");
        }
        if report.counts.failed == 0 { Ok(()) } else { Err(Exit::Reported) }
    }
}

impl Run<'_> {
    async fn restore(
        &self,
        findings: Findings,
        fids: &BTreeSet<Fid>,
        is_dry_run: bool,
    ) -> Result<(), Exit> {
        let mut plans = Vec::new();
        for &fid in fids {
            match plan(&findings, fid, self.selection) {
                Ok(plan) => plans.push(plan),
                Err(outcome) => self.note(fid, outcome),
            }
        }
        if !self.may_be_incomplete
            && let Some(server) =
                Writer::new(&self.searcher, &findings).server_without_space(&plans).await
        {
            return Err(Exit::Failed(format!(
                "{server} has too little space for all these files, so nothing was restored: free space \
                 on its disk. --incomplete restores those that fit, but a vacuum may then drop the others"
            )));
        }
        if is_dry_run {
            plans.iter().for_each(|plan| self.note(plan.fid, plan.success()));
            return Ok(());
        }
        let mut retries = self.write(&findings, plans, true).await;
        for retry in 1..=MAX_RETRIES {
            if retries.is_empty() {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE * retry).await;
            let findings = self.searcher.of_fids(retries.keys().copied().collect()).await?;
            let plans = self.plan_again(&findings, retries);
            retries = self.write(&findings, plans, retry < MAX_RETRIES).await;
        }
        Ok(())
    }

    /// An upload since the first plan wins, even with --overwrite.
    fn plan_again<'f>(&self, findings: &'f Findings, retries: Retries) -> Vec<FilePlan<'f>> {
        let mut plans = Vec::new();
        for (fid, Retry { stamps, success, message }) in retries {
            match plan(findings, fid, self.selection) {
                Ok(plan) if plan.stamps() == stamps => plans.push(plan),
                // The server with the chosen version has failed, and another version must not take its place.
                Ok(plan) if plan.live == stamps.1 => self.note(fid, Outcome::Failed(message)),
                Ok(_) | Err(Outcome::Differs) => self.note(fid, Outcome::ChangedLater),
                Err(Outcome::Unchanged) if findings.histories[&fid].is_live_as_before() => {
                    self.note(fid, success);
                }
                Err(Outcome::Unchanged) => self.note(fid, Outcome::ChangedLater),
                Err(Outcome::Failed(_)) => self.note(fid, Outcome::Failed(message)),
                Err(outcome) => self.note(fid, outcome),
            }
        }
        plans
    }

    async fn write(
        &self,
        findings: &Findings,
        plans: Vec<FilePlan<'_>>,
        may_retry: bool,
    ) -> Retries {
        let mut retries = Retries::new();
        let mut report = |plan: &FilePlan<'_>, result| match result {
            Ok(()) => self.note(plan.fid, plan.success()),
            Err(Failure { is_transient: true, message }) if may_retry => {
                retries.insert(
                    plan.fid,
                    Retry { stamps: plan.stamps(), success: plan.success(), message },
                );
            }
            Err(Failure { message, .. }) => self.note(plan.fid, Outcome::Failed(message)),
        };
        Writer::new(&self.searcher, findings).write_all(plans, &mut report).await;
        retries
    }

    fn note(&self, fid: Fid, outcome: Outcome) {
        self.report.borrow_mut().file(fid, outcome);
    }
}
