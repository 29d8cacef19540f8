//! Asks every volume server for deleted versions.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{
    id::{Collection, Fid, Ts, VolumeId},
    net::routes,
    wire::{
        FeatureLevel, VolumeSpec,
        listing::ListedNeedle,
        queries::SearchQuery,
        undelete::{Search, SearchLine},
    },
};
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::history::{Findings, ServerNumber};
use crate::{
    admin::{
        cluster_health::HealthyServer,
        json_lines::{JsonLines, SILENCE_LIMIT},
    },
    error::ClientError,
    event::{Event, Observer},
    files::client::Client,
    listing::unknown_collection,
    time_range::TimeRange,
};

/// The maximum number of fids that one run handles. Each takes under a kilobyte of memory.
const MAX_FIDS: usize = 2_000_000;

/// Whether to keep a version that ended at this stamp.
type Filter<'a> = &'a (dyn Fn(&ListedNeedle, Ts) -> bool + Sync);

pub(crate) struct Searcher<'a> {
    pub(super) client: &'a Client,
    pub(super) observer: &'a Observer,
    pub(crate) servers: Vec<HealthyServer>,
    /// The volumes whose files can be undeleted.
    pub(crate) volumes: BTreeMap<VolumeId, VolumeSpec>,
    /// The only collection whose files are wanted. Their chunks may be in any.
    collection: Option<&'a Collection>,
    /// Whether the cluster's files state their periods.
    pub(super) has_periods: bool,
}

impl<'a> Searcher<'a> {
    pub(crate) async fn new(
        client: &'a Client,
        collection: Option<&'a Collection>,
        observer: &'a Observer,
    ) -> Result<Self, ClientError> {
        let inventory = client.inventory().await?;
        let has_periods = inventory.settings.feature_level >= FeatureLevel::PERIODS;
        let kept = inventory.volumes.into_iter().filter(|spec| !spec.collection.is_s3());
        let volumes: BTreeMap<_, _> = kept.map(|spec| (spec.id, spec)).collect();
        if let Some(wanted) = collection
            && !volumes.values().any(|spec| spec.collection == *wanted)
        {
            return Err(unknown_collection(wanted));
        }
        let servers = client.health().await?.servers;
        Ok(Self { client, observer, servers, volumes, collection, has_periods })
    }

    /// Whether the files of a volume are wanted.
    pub(super) fn is_in_scope(&self, id: VolumeId) -> bool {
        let is_wanted =
            |spec: &VolumeSpec| self.collection.is_none_or(|wanted| spec.collection == *wanted);
        self.volumes.get(&id).is_some_and(is_wanted)
    }

    pub(crate) fn no_findings(&self) -> Findings {
        let mut findings = Findings::default();
        findings
            .expiring
            .extend(self.volumes.values().filter(|spec| !spec.ttl.is_none()).map(|spec| spec.id));
        findings
    }

    /// Finds all versions of the fids that were deleted or overwritten in `range`, and of their chunks.
    pub(super) async fn in_range(&self, range: TimeRange) -> Result<Findings, ClientError> {
        // A manifest of another collection shows which needles of this one are its chunks.
        let is_wanted = |needle: &ListedNeedle, ended| {
            range.contains(ended)
                && needle.chunk_of.is_none()
                && (self.is_in_scope(needle.fid.volume) || !needle.chunks.is_empty())
        };
        let mut findings = self.ended_since(range.since, &is_wanted).await?;
        let fids = findings.histories.keys().copied().collect();
        self.add_histories(fids, &mut findings).await?;
        Ok(findings)
    }

    /// Finds the wanted ones among the versions that ended at `since` or later.
    pub(super) async fn ended_since(
        &self,
        since: Ts,
        is_wanted: Filter<'_>,
    ) -> Result<Findings, ClientError> {
        let mut findings = self.no_findings();
        self.ask_all(SearchQuery::default(), &Search::Since(since), is_wanted, &mut findings)
            .await?;
        findings.end_search(self.volumes.keys().copied());
        Ok(findings)
    }

    /// Finds the wanted ones among all manifests and marked chunks that have ended.
    pub(crate) async fn ended_large_files(
        &self,
        is_wanted: Filter<'_>,
    ) -> Result<Findings, ClientError> {
        let mut findings = self.no_findings();
        self.ask_all(SearchQuery { large: true }, &Search::Since(Ts(0)), is_wanted, &mut findings)
            .await?;
        findings.end_search(self.volumes.keys().copied());
        Ok(findings)
    }

    /// Finds all versions of these fids, and of their chunks.
    pub(super) async fn of_fids(&self, fids: BTreeSet<Fid>) -> Result<Findings, ClientError> {
        let mut findings = self.no_findings();
        self.add_histories(fids, &mut findings).await?;
        Ok(findings)
    }

    async fn add_histories(
        &self,
        fids: BTreeSet<Fid>,
        findings: &mut Findings,
    ) -> Result<(), ClientError> {
        self.ask_for(&fids, findings).await?;
        let chunks = findings.chunks().into_iter().filter(|chunk| !fids.contains(chunk)).collect();
        self.ask_for(&chunks, findings).await
    }

    /// Adds all versions of these fids.
    pub(crate) async fn ask_for(
        &self,
        fids: &BTreeSet<Fid>,
        findings: &mut Findings,
    ) -> Result<(), ClientError> {
        let fids: Vec<Fid> = fids.iter().copied().collect();
        for batch in fids.chunks(Search::MAX_FIDS) {
            self.ask_all(
                SearchQuery::default(),
                &Search::Fids(batch.to_vec()),
                &|_, _| true,
                findings,
            )
            .await?;
            findings
                .end_search(BTreeSet::from_iter(batch.iter().map(|fid| fid.volume)).into_iter());
        }
        Ok(())
    }

    async fn ask_all(
        &self,
        query: SearchQuery,
        search: &Search,
        is_wanted: Filter<'_>,
        findings: &mut Findings,
    ) -> Result<(), ClientError> {
        let servers =
            Vec::from_iter((0..self.servers.len()).filter(|it| !findings.silent.contains_key(it)));
        let shared = Mutex::new(&mut *findings);
        let add = &|number, line: SearchLine| {
            let mut findings = shared.lock();
            // The saved files of a deleted volume outlast it.
            let is_skipped = matches!(&line, SearchLine::Ended { version, ended, .. }
                if !self.volumes.contains_key(&version.needle.fid.volume) || !is_wanted(&version.needle, *ended));
            if !is_skipped {
                findings.add(number, line);
            }
            findings.histories.len()
        };
        join_all(servers.into_iter().map(|number| self.ask(number, query, search, add))).await;
        self.observer.notify(Event::StepEnded);
        if findings.histories.len() > MAX_FIDS {
            let text =
                "more than two million files match: narrow the range with --since and --until";
            return Err(ClientError::Invalid(text.to_owned()));
        }
        Ok(())
    }

    /// Passes each line of a server's response to `add`, which returns the number of fids so far.
    async fn ask(
        &self,
        number: ServerNumber,
        query: SearchQuery,
        search: &Search,
        add: &(dyn Fn(ServerNumber, SearchLine) -> usize + Sync),
    ) {
        let server = &self.servers[number];
        let read = async {
            if !server.is_alive() {
                return Err("it is not running".to_owned());
            }
            let route = routes::SEARCH.with(&query);
            let response = self
                .client
                .peers()
                .post_for_stream(&server.cluster_url, route, search, SILENCE_LIMIT)
                .await;
            let mut response = JsonLines::new(response.map_err(|error| error.to_string())?);
            let mut fids = 0;
            while fids <= MAX_FIDS {
                for line in response.next().await?.parsed() {
                    match line? {
                        SearchLine::End => return Ok(()),
                        SearchLine::Failed(reason) => return Err(reason),
                        line => fids = add(number, line),
                    }
                }
                self.observer.notify(Event::Searched { fids: fids as u64 });
            }
            Ok(())
        };
        if let Err(reason) = read.await {
            add(number, SearchLine::Failed(reason));
        }
    }
}
