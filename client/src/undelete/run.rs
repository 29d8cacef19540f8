//! The steps of an undelete: search, plan, write, and try again what has moved meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use dulse_shared::{
    id::{Collection, Fid, Ts},
    wire::clock_report::CLOCK_TOLERANCE,
};

use super::{
    history::Findings,
    plan::{FilePlan, Selection, files_in, plan},
    search::Searcher,
    writer::{Failure, Writer},
};
use crate::{
    error::ClientError,
    event::{Event, Observer, Outcome},
    files::client::Client,
    time_range::{TimeRange, now},
};

/// How often a file is searched for again, after a vacuum has moved it or a write has failed.
const MAX_RETRIES: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Which deletes to undo. It needs `fids`, `since`, or both.
#[derive(Clone, Debug, Default)]
pub struct UndeleteOptions {
    /// The files. Without any, all that were deleted in the range.
    pub fids: Vec<Fid>,
    pub collection: Option<Collection>,
    /// The time of the earliest delete to undo.
    pub since: Option<SystemTime>,
    /// The first time whose deletes stay. A file that has changed since then is skipped.
    pub until: Option<SystemTime>,
    /// Whether to undo overwrites too: each fid then gets what it held before the range. It needs `since`.
    pub overwrite: bool,
    /// Whether to go on although the search is incomplete, or not all files fit.
    pub incomplete: bool,
    /// Whether to report the outcomes, but change nothing.
    pub dry_run: bool,
    pub observer: Observer,
}

#[derive(Debug)]
#[non_exhaustive]
pub struct Undeleted {
    /// The outcome for each file. One may have failed although the call has not.
    pub files: BTreeMap<Fid, Outcome>,
    /// Why the search was incomplete. It is empty unless the options have accepted that.
    pub doubts: Vec<String>,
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
    searcher: &'a Searcher<'a>,
    options: &'a UndeleteOptions,
    selection: Selection,
    total: u64,
    files: BTreeMap<Fid, Outcome>,
}

impl Client {
    /// Brings deleted files back under their fids. It needs the cluster ports, and can be repeated.
    ///
    /// If a version may be hidden, it restores nothing, and fails with [`ClientError::Incomplete`].
    pub async fn undelete(&self, options: &UndeleteOptions) -> Result<Undeleted, ClientError> {
        let selection = options.selection()?;
        let searcher = Searcher::new(self, options.collection.as_ref(), &options.observer).await?;
        let named = BTreeSet::from_iter(options.fids.iter().copied());
        if options.collection.is_some()
            && let Some(fid) = named.iter().find(|fid| !searcher.is_in_scope(fid.volume))
        {
            return Err(ClientError::Invalid(format!(
                "{fid} is not in that collection, so nothing was restored"
            )));
        }
        let (findings, fids) = match selection {
            Selection::Range { range, .. } if named.is_empty() => {
                let findings = searcher.in_range(range).await?;
                let mut fids = files_in(&findings, range);
                fids.retain(|fid| searcher.is_in_scope(fid.volume));
                (findings, fids)
            }
            _ => (searcher.of_fids(named.clone()).await?, named.clone()),
        };
        let doubts = match selection {
            Selection::Last => searcher.doubts_about(&findings, &named),
            Selection::Range { range, .. } => {
                let doubts = searcher.doubts_since(&findings, range.since, &named);
                [doubts, searcher.doubts_about_times(&findings, &named).await].concat()
            }
        };
        if !doubts.is_empty() && !options.incomplete {
            let consequence = "the right version of a file may be hidden, so nothing was restored";
            return Err(ClientError::Incomplete { consequence, causes: doubts });
        }
        doubts.iter().for_each(|doubt| options.observer.notify(Event::Notice(doubt)));
        let mut run = Run {
            searcher: &searcher,
            options,
            selection,
            total: fids.len() as u64,
            files: BTreeMap::new(),
        };
        run.restore(findings, fids).await?;
        Ok(Undeleted { files: run.files, doubts })
    }
}

impl UndeleteOptions {
    fn selection(&self) -> Result<Selection, ClientError> {
        if self.since.is_some_and(|since| since > now() + CLOCK_TOLERANCE) {
            return Err(ClientError::Invalid(
                "--since is in the future: check its date and its zone".to_owned(),
            ));
        }
        if self.since.is_some() {
            let range = TimeRange::new(self.since, self.until)?;
            return Ok(Selection::Range { range, may_overwrite: self.overwrite });
        }
        if self.fids.is_empty() || self.overwrite || self.until.is_some() {
            return Err(ClientError::Invalid(
                "an undelete needs --since, unless it only names fids".to_owned(),
            ));
        }
        Ok(Selection::Last)
    }
}

impl Run<'_> {
    async fn restore(
        &mut self,
        findings: Findings,
        fids: BTreeSet<Fid>,
    ) -> Result<(), ClientError> {
        let mut plans = Vec::new();
        for fid in fids {
            if !self.searcher.volumes.contains_key(&fid.volume) {
                let cause = "its volume was deleted, or belongs to S3: a deleted one stays in its server's trash for a day";
                self.note(fid, Outcome::Failed(cause.to_owned()));
                continue;
            }
            match plan(&findings, fid, self.selection) {
                Ok(plan) => plans.push(plan),
                Err(outcome) => self.note(fid, outcome),
            }
        }
        if !self.options.incomplete
            && let Some(server) =
                Writer::new(self.searcher, &findings).server_without_space(&plans).await
        {
            return Err(ClientError::NoSpace(server.to_owned()));
        }
        if self.options.dry_run {
            plans.iter().for_each(|plan| self.note(plan.fid, plan.success()));
            return Ok(());
        }
        let mut retries = self.write(&findings, plans, true).await;
        for retry in 1..=MAX_RETRIES {
            if retries.is_empty() {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE * retry).await;
            let fids = retries.keys().copied().collect();
            let findings = self.searcher.of_fids(fids).await?;
            let plans = self.plan_again(&findings, retries);
            retries = self.write(&findings, plans, retry < MAX_RETRIES).await;
        }
        Ok(())
    }

    /// An upload since the first plan wins, even with --overwrite.
    fn plan_again<'f>(&mut self, findings: &'f Findings, retries: Retries) -> Vec<FilePlan<'f>> {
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
        &mut self,
        findings: &Findings,
        plans: Vec<FilePlan<'_>>,
        may_retry: bool,
    ) -> Retries {
        let writer = Writer::new(self.searcher, findings);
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
        writer.write_all(plans, &mut report).await;
        retries
    }

    fn note(&mut self, fid: Fid, outcome: Outcome) {
        self.options.observer.notify(Event::Undeleted {
            fid,
            outcome: &outcome,
            total: self.total,
        });
        self.files.insert(fid, outcome);
    }
}
