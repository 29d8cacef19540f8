//! Asks every volume server for deleted versions, and says what the responses may lack.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use axum::{body::Body, http::Request};
use dulse_backup::directory::inventory;
use dulse_client::{Client, HealthyServer};
use dulse_shared::{
    id::{Collection, Fid, Ts, VolumeId},
    process::{Exit, failed, progress_bar::styled},
    protocol::undelete::{Search, SearchLine},
};
use futures_util::{StreamExt, future::join_all};
use tokio::time::timeout;

use super::history::{Findings, History, ServerNumber};
use crate::time_range::{TimeRange, stamp_text};

/// The maximum number of fids that one run handles. Each takes under a kilobyte of memory.
const MAX_FIDS: usize = 2_000_000;
/// How long a server may send nothing.
const SILENCE_LIMIT: Duration = Duration::from_secs(120);

pub(crate) struct Searcher<'a> {
    pub(super) client: &'a Client,
    pub(super) servers: Vec<HealthyServer>,
    /// The volumes whose files can be undeleted.
    pub(crate) volumes: BTreeMap<VolumeId, Collection>,
}

impl<'a> Searcher<'a> {
    pub(crate) async fn new(client: &'a Client) -> Result<Self, Exit> {
        let specs = inventory(client).await.map_err(failed)?.volumes.into_iter();
        let kept = specs.filter(|spec| spec.ttl.is_none() && !spec.collection.is_s3());
        let volumes = kept.map(|spec| (spec.id, spec.collection)).collect();
        Ok(Self { client, servers: client.health().await.map_err(failed)?.servers, volumes })
    }

    /// Finds all versions of the fids that were deleted or overwritten in `range`, and of their chunks.
    pub(crate) async fn in_range(&self, range: TimeRange) -> Result<Findings, Exit> {
        let mut findings = Findings::default();
        let is_wanted = |line: &SearchLine| match line {
            SearchLine::Ended { ended, .. } => range.contains(*ended),
            _ => true,
        };
        self.ask_all(&Search::Since(range.since), &is_wanted, &mut findings).await?;
        let fids = findings.histories.keys().copied().collect();
        self.add_histories(fids, &mut findings).await?;
        Ok(findings)
    }

    /// Finds all versions of these fids, and of their chunks.
    pub(super) async fn of_fids(&self, fids: BTreeSet<Fid>) -> Result<Findings, Exit> {
        let mut findings = Findings::default();
        self.add_histories(fids, &mut findings).await?;
        Ok(findings)
    }

    async fn add_histories(
        &self,
        fids: BTreeSet<Fid>,
        findings: &mut Findings,
    ) -> Result<(), Exit> {
        self.ask_for(&fids, findings).await?;
        let chunks = findings.chunks().into_iter().filter(|chunk| !fids.contains(chunk));
        self.ask_for(&chunks.collect(), findings).await
    }

    async fn ask_for(&self, fids: &BTreeSet<Fid>, findings: &mut Findings) -> Result<(), Exit> {
        let fids: Vec<Fid> = fids.iter().copied().collect();
        for batch in fids.chunks(Search::MAX_FIDS) {
            self.ask_all(&Search::Fids(batch.to_vec()), &|_| true, findings).await?;
        }
        Ok(())
    }

    async fn ask_all(
        &self,
        search: &Search,
        is_wanted: &dyn Fn(&SearchLine) -> bool,
        findings: &mut Findings,
    ) -> Result<(), Exit> {
        let request = serde_json::to_vec(search).map_err(failed)?;
        let bar = styled("searching", None, "{msg} {pos} versions");
        let shared = RefCell::new(&mut *findings);
        let ask = async |(number, server): (ServerNumber, &HealthyServer)| {
            if shared.borrow().silent.contains_key(&number) {
                return;
            }
            let mut add = |line| {
                let mut findings = shared.borrow_mut();
                if is_wanted(&line) && self.is_of_kept_volume(&line) {
                    findings.add(number, line);
                    bar.inc(1);
                }
                findings.histories.len() <= MAX_FIDS
            };
            if let Err(reason) = self.ask(server, request.clone(), &mut add).await {
                shared.borrow_mut().add(number, SearchLine::Failed(reason));
            }
        };
        join_all(self.servers.iter().enumerate().map(ask)).await;
        bar.finish_and_clear();
        if findings.histories.len() > MAX_FIDS {
            let text =
                "more than two million files match: narrow the range with --since and --until";
            return Err(Exit::Failed(text.to_owned()));
        }
        Ok(())
    }

    /// The saved files of a deleted volume outlast it.
    fn is_of_kept_volume(&self, line: &SearchLine) -> bool {
        match line {
            SearchLine::Ended { version, .. } => {
                self.volumes.contains_key(&version.needle.fid.volume)
            }
            _ => true,
        }
    }

    /// Passes each line of a server's response to `add`, until that returns `false`.
    async fn ask(
        &self,
        server: &HealthyServer,
        request: Vec<u8>,
        add: &mut dyn FnMut(SearchLine) -> bool,
    ) -> Result<(), String> {
        if !server.is_alive() {
            return Err("it is not running".to_owned());
        }
        let request = Request::post(Search::ROUTE).body(Body::from(request));
        let response = self.client.peers().send(&server.cluster_url, request, SILENCE_LIMIT).await;
        let mut pieces =
            response.map_err(|error| error.to_string())?.into_body().into_data_stream();
        let mut buffer = Vec::new();
        while let Ok(Some(Ok(piece))) = timeout(SILENCE_LIMIT, pieces.next()).await {
            buffer.extend_from_slice(&piece);
            let Some(end) = buffer.iter().rposition(|byte| *byte == b'\n') else { continue };
            for line in serde_json::Deserializer::from_slice(&buffer[..end]).into_iter() {
                match line.map_err(|error| error.to_string())? {
                    SearchLine::End => return Ok(()),
                    SearchLine::Failed(reason) => return Err(reason),
                    line => {
                        if !add(line) {
                            return Ok(());
                        }
                    }
                }
            }
            buffer.drain(..=end);
        }
        Err("its response broke off".to_owned())
    }

    /// Why the findings may lack versions that ended in a range.
    pub(crate) fn doubts_since(&self, findings: &Findings, since: Ts) -> Vec<String> {
        self.doubts(findings, self.volumes.keys().map(|id| (*id, Some(since))).collect())
    }

    /// Why the findings may lack the last version of one of these fids. If no version of a fid is known,
    /// none can be restored in error.
    pub(super) fn doubts_about(&self, findings: &Findings, fids: &BTreeSet<Fid>) -> Vec<String> {
        let mut volumes: BTreeMap<VolumeId, Option<Ts>> = BTreeMap::new();
        for fid in fids.iter().filter(|fid| self.volumes.contains_key(&fid.volume)) {
            let history = findings.histories.get(fid);
            if history.and_then(History::live).is_none() {
                let ended = history.and_then(History::last_ended).map(|last| last.ended);
                let since = volumes.entry(fid.volume).or_default();
                *since = ended.into_iter().chain(*since).min();
            }
        }
        if volumes.is_empty() { Vec::new() } else { self.doubts(findings, volumes) }
    }

    /// `volumes` has the time from which each volume's gaps count.
    fn doubts(&self, findings: &Findings, volumes: BTreeMap<VolumeId, Option<Ts>>) -> Vec<String> {
        let silent = findings.silent.iter();
        let mut doubts: Vec<String> = silent
            .map(|(number, why)| format!("{} was not searched: {why}", self.servers[*number].url))
            .collect();
        let unread = findings.unread.iter();
        doubts.extend(unread.map(|(number, why)| format!("{}: {why}", self.servers[*number].url)));
        for (id, since) in volumes {
            let mut members = findings.members.get(&id).into_iter().flat_map(BTreeMap::values);
            if !members.clone().any(|member| member.problem.is_none()) {
                let problem = members.find_map(|member| member.problem.as_deref());
                let problem = problem.unwrap_or("no replica has responded");
                doubts.push(format!("volume {id} was not searched completely: {problem}"));
            }
            if let Some((until, since)) = findings.gaps.get(&id).zip(since)
                && *until >= since
            {
                let until = stamp_text(*until);
                doubts.push(format!(
                    "volume {id} has not kept all files that were deleted until {until}, because of an \
                     erase, a drain or a lack of space: choose a later --since"
                ));
            }
        }
        doubts
    }
}
