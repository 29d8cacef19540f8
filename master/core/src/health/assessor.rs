//! Gets the current assessment on any master: the leader computes it, and followers relay the leader's.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    clock::BootTime,
    net::{
        address::ServerAddress,
        peer::{PeerClient, PeerError},
        route::Post,
    },
    wire::{Code, Problem},
};
use parking_lot::Mutex;

use super::{
    assessment::{Assessment, assess},
    role::AssessorRole,
    starting::{CATCHING_UP, ELECTING},
};
use crate::{
    cluster::{Cluster, revision::Revision},
    control::growth::Provisioner,
};

/// The leader's route for its assessment. With the query [`ROUTINE_QUERY`], that may be an earlier one.
pub(crate) const ASSESSMENT_ROUTE: Post<(), Assessment> = Post::new("/leader/assessment");
pub(crate) const ROUTINE_QUERY: &str = "routine";
const ROUTINE_ASSESSMENT_ROUTE: Post<(), Assessment> = Post::new("/leader/assessment?routine");
/// The timeout for fetching the leader's assessment. Together with a probe of the other masters, it
/// stays within the three seconds that commands wait.
const LIMIT: Duration = Duration::from_millis(1_500);
/// How often a follower fetches the leader's assessment for its metrics and graphs.
const RELAY_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum age at which an assessment from the leader is still shown.
const MAX_AGE: Duration = Duration::from_secs(5);
/// The number of volumes above which an assessment is cached, for [`REUSE_FACTOR`] times as long as
/// it took. Computing one visits every volume, under the topology's lock.
const MANY_VOLUMES: usize = 2_000;
const REUSE_FACTOR: u32 = 10;

pub struct Assessor {
    cluster: Arc<Cluster>,
    provisioner: Arc<Provisioner>,
    peers: PeerClient,
    /// The last assessment that this master computed as the leader, and until when it may be
    /// reused.
    computed: Mutex<Option<(Arc<Assessment>, BootTime)>>,
    /// The last assessment for the followers' routine requests, with its revision and time.
    routine: Mutex<Option<(Arc<Assessment>, Revision, BootTime)>>,
    /// The last assessment that this master obtained while it was not the leader, and when.
    relayed: Mutex<Option<(Arc<Assessment>, BootTime)>>,
}

impl Assessor {
    pub fn new(cluster: Arc<Cluster>, provisioner: Arc<Provisioner>, peers: PeerClient) -> Self {
        let (computed, routine, relayed) = Default::default();
        Self { cluster, provisioner, peers, computed, routine, relayed }
    }

    pub async fn current(&self) -> Arc<Assessment> {
        self.obtain(ASSESSMENT_ROUTE).await
    }

    /// Computes the assessment, or fetches it from `route` on the leader.
    async fn obtain(&self, route: Post<(), Assessment>) -> Arc<Assessment> {
        if let Ok(assessment) = self.as_leader() {
            return assessment;
        }
        // Only the leader can tell whether a master without a cluster id is joining one.
        let is_empty = self.cluster.cluster_id().is_err() && !self.cluster.log.is_elected();
        let can_relay = is_empty || self.cluster.log.why_leaderless().is_none();
        let assessment = match self.cluster.log.leadership().leader {
            Some(leader) if can_relay => self.relay(leader, route).await,
            _ => self.alone(&self.cluster.log.reachable_masters().await),
        };
        let assessment = Arc::new(assessment.unless_premature(&self.cluster));
        *self.relayed.lock() = Some((assessment.clone(), self.cluster.clock.boot()));
        assessment
    }

    /// Returns the most recent assessment that is available without a network call.
    pub(crate) fn latest(&self) -> Arc<Assessment> {
        self.as_leader()
            .ok()
            .or_else(|| self.last_relayed())
            .unwrap_or_else(|| Arc::new(self.alone(&[]).unless_premature(&self.cluster)))
    }

    pub(crate) fn last_relayed(&self) -> Option<Arc<Assessment>> {
        let (assessment, at) = self.relayed.lock().clone()?;
        (self.cluster.clock.since(at) < MAX_AGE).then_some(assessment)
    }

    pub fn as_leader(&self) -> Result<Arc<Assessment>, Problem> {
        self.cluster.log.require_leadership()?;
        if let Some(why) = self.cluster.log.why_leaderless() {
            return Err(Problem::new(Code::NoLeader, why));
        }
        let mut computed = self.computed.lock();
        let began = self.cluster.clock.boot();
        if let Some((assessment, _)) = computed.as_ref().filter(|(_, until)| began < *until) {
            return Ok(assessment.clone());
        }
        let failing = self.provisioner.failing_servers();
        let assessment = assess(&self.cluster, &AssessorRole::Leader { failing: &failing });
        let assessment = Arc::new(assessment.unless_premature(&self.cluster));
        let took = self.cluster.clock.since(began);
        let is_large = self.cluster.layouts().volumes.len() > MANY_VOLUMES;
        *computed = is_large.then(|| (assessment.clone(), began.plus(took * REUSE_FACTOR)));
        Ok(assessment)
    }

    /// Like [`Assessor::as_leader`], for a follower's routine request. An assessment is reused for
    /// the lifetime of its revision, so a finding whose cause changes no layout, such as a server's
    /// warning, can be that late in the followers' metrics.
    pub(crate) fn for_routine(&self) -> Result<Arc<Assessment>, Problem> {
        self.cluster.log.require_leadership()?;
        let now = self.cluster.clock.boot();
        let mut routine = self.routine.lock();
        if let Some((assessment, last, at)) = &*routine
            && *last == self.cluster.revision()
            && now.since(*at) < last.lifetime()
            && assessment.refused_assigns == self.cluster.convergence.refused_assigns()
        {
            return Ok(assessment.clone());
        }
        // Rebuild first, or the assessment's own rebuild would end its revision.
        self.cluster.rebuild_if_stale();
        let revision = self.cluster.revision();
        // An assessment that `as_leader` has cached may be of an earlier revision.
        let is_fresh = self.computed.lock().as_ref().is_none_or(|(_, until)| now >= *until);
        let assessment = self.as_leader()?;
        *routine = is_fresh.then(|| (assessment.clone(), revision, now));
        Ok(assessment)
    }

    /// Keeps [`Assessor::latest`] fresh on a follower.
    pub(crate) async fn keep_relaying(self: Arc<Self>) {
        loop {
            tokio::time::sleep(self.cluster.clock.until_tick(RELAY_INTERVAL)).await;
            if !self.cluster.log.leads() {
                self.obtain(ROUTINE_ASSESSMENT_ROUTE).await;
            }
        }
    }

    async fn relay(&self, leader: ServerAddress, route: Post<(), Assessment>) -> Assessment {
        let address = leader.cluster();
        match self.peers.post(&address, route, &(), LIMIT).await {
            Ok(mut assessment) => {
                let own = self.cluster.log.masters().into_iter().find(|master| master.is_this_one);
                for master in &mut assessment.masters {
                    master.is_this_one = own.as_ref().is_some_and(|own| own.node == master.node);
                }
                if self.cluster.cluster_id().is_err() {
                    return assessment.starting(CATCHING_UP);
                }
                assessment.supplement(self.cluster.log.findings());
                assessment
            }
            Err(error) => {
                let mut assessment = self.alone(&self.cluster.log.reachable_masters().await);
                if self.cluster.log.why_leaderless().is_some() {
                    return assessment;
                }
                // The leader has just handed over, or its successor is not confirmed yet.
                if matches!(error, PeerError::Refused { code: Some(Code::NoLeader), .. }) {
                    return assessment.starting(ELECTING);
                }
                assessment.note_unreachable_leader(&error.to_string());
                assessment
            }
        }
    }

    fn alone(&self, reachable: &[(String, bool)]) -> Assessment {
        match self.cluster.log.why_leaderless() {
            Some(why) => assess(&self.cluster, &AssessorRole::Leaderless { why: &why, reachable }),
            None => assess(&self.cluster, &AssessorRole::Follower { reachable }),
        }
    }
}
