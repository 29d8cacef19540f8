//! Decides the next step in converting a volume between replicas and shards, and which shards are
//! no longer needed.
//!
//! 1. *Encoding.* One server process encodes, and another member verifies. Any failure abandons the
//!    shard generation.
//! 2. *Switching* begins when the shard generation is verified and every holder has its shard.
//! 3. *Coded* begins when every member of a writable epoch uses the shard generation. Older ones
//!    are dropped.
//! 4. *Decoding* ends when every member of a writable epoch is a full replica.
//!
//! Dropping a shard generation deletes nothing. Its shards are discarded once the members have
//! confirmed, in the current epoch, that they do not use it and that its successor is complete.

use std::collections::BTreeMap;

use dulse_shared::{
    id::ServerId,
    wire::{
        Coding, CodingJob, CodingJobState, CodingStage, CodingTask, Generation, GenerationId,
        Incarnation, ReplicaReport, ShardReport, VolumeConfig, VolumeState,
    },
};

/// What the servers reported about one volume in the latest poll.
#[derive(Clone, Debug)]
pub struct CodingView<'a> {
    pub config: &'a VolumeConfig,
    /// The current run of every server that is alive, whether or not it responded.
    pub runs: &'a BTreeMap<ServerId, Incarnation>,
    pub facts: &'a VolumeFacts,
}

/// The replicas, shards and jobs of one volume on the servers that responded.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VolumeFacts {
    pub replicas: BTreeMap<ServerId, ReplicaReport>,
    pub shards: Vec<(ServerId, ShardReport)>,
    pub jobs: Vec<(ServerId, CodingJob)>,
}

/// The leader's next step in the erasure coding of one volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CodingStep {
    /// Orders `server` to run a task for the pending shard generation.
    Order { server: ServerId, task: CodingTask },
    /// Commits the next coding state.
    Advance(Option<Coding>),
    /// Gives up the pending shard generation, by committing a coding state without it.
    Abandon { coding: Option<Coding>, reason: String },
}

/// The next step of an encoding, a switch or a decoding, if one is due.
pub fn plan_coding(view: &CodingView<'_>) -> Option<CodingStep> {
    let coding = view.config.coding.as_deref()?;
    let newest = coding.generations.last()?;
    match coding.stage {
        CodingStage::Encoding => view.encoding_step(coding, newest),
        CodingStage::Switching if view.all_members_use(Some(newest.id)) => {
            let generations = vec![newest.clone()];
            Some(CodingStep::Advance(Some(Coding { stage: CodingStage::Coded, generations })))
        }
        CodingStage::Decoding if view.all_members_use(None) => Some(CodingStep::Advance(None)),
        CodingStage::Switching | CodingStage::Coded | CodingStage::Decoding => None,
    }
}

/// The coding state that starts encoding the shard generation `generation`. `None` if the volume is
/// already being converted.
pub fn begin_encoding(config: &VolumeConfig, generation: Generation) -> Option<Coding> {
    let mut generations = match config.coding.as_deref() {
        None => Vec::new(),
        Some(Coding { stage: CodingStage::Coded, generations }) => generations.clone(),
        Some(_) => return None,
    };
    generations.push(generation);
    Some(Coding { stage: CodingStage::Encoding, generations })
}

/// The coding state that starts decoding a volume. `None` if its first encoding is unfinished,
/// which is abandoned instead.
pub fn begin_decoding(coding: &Coding) -> Option<Coding> {
    let generations = coding.committed().to_vec();
    (!generations.is_empty()).then_some(Coding { stage: CodingStage::Decoding, generations })
}

/// The coding state in which `server` becomes the holder of a shard that it has rebuilt. `None`
/// unless it was rebuilt in the current epoch, because a discard decided since an earlier epoch may
/// still be on its way.
pub fn adopt_shard(view: &CodingView<'_>, server: ServerId, shard: &ShardReport) -> Option<Coding> {
    let mut coding = view.config.coding.as_deref()?.clone();
    let position = coding.committed().iter().position(|known| known.id == shard.id.generation)?;
    let holders = &mut coding.generations.get_mut(position)?.holders;
    if shard.assigned_in != view.config.epoch || holders.contains(&server) {
        return None;
    }
    *holders.get_mut(usize::from(shard.id.number))? = server;
    Some(coding)
}

/// The reported shards that the volume no longer needs, and that may be moved to the trash as of
/// the current epoch.
pub fn plan_discards<'a>(view: &CodingView<'a>) -> Vec<&'a (ServerId, ShardReport)> {
    let coding = view.config.coding.as_deref();
    let is_unneeded = |(server, shard): &&(ServerId, ShardReport)| {
        let number = usize::from(shard.id.number);
        match coding.and_then(|coding| coding.generation(shard.id.generation)) {
            _ if shard.assigned_in >= view.config.epoch => false,
            Some(generation) => {
                generation.holders.get(number) != Some(server)
                    && view.shard(generation, number).is_some_and(ShardReport::is_intact)
                    && view.is_current()
            }
            None => view.is_retired(shard.id.generation),
        }
    };
    view.facts.shards.iter().filter(is_unneeded).collect()
}

impl<'a> CodingView<'a> {
    /// The report of shard `number` of a shard generation, if its assigned holder has reported it.
    pub fn shard(&self, generation: &Generation, number: usize) -> Option<&'a ShardReport> {
        let holder = generation.holders.get(number)?;
        let mut reported = self.facts.shards.iter().filter(|(server, _)| server == holder);
        let is_it = |shard: &ShardReport| {
            shard.id.generation == generation.id && usize::from(shard.id.number) == number
        };
        reported.find_map(|(_, shard)| is_it(shard).then_some(shard))
    }

    /// Whether every holder has reported an intact shard.
    pub fn is_complete(&self, generation: &Generation) -> bool {
        let mut numbers = 0..generation.code.total_shards();
        numbers.all(|number| self.shard(generation, number).is_some_and(ShardReport::is_intact))
    }

    /// Whether all members and all shards are confirmed intact and current, so that the volume
    /// needs no other copy of its data.
    pub fn is_settled(&self) -> bool {
        let active = self.config.coding.as_deref().and_then(Coding::active);
        self.all_members_use(active.map(|generation| generation.id))
            && active.is_none_or(|generation| self.is_complete(generation))
    }

    /// Whether the epoch is writable, and every member has confirmed in it that it is an intact stub of
    /// `base`, or an intact full replica if `base` is `None`.
    fn all_members_use(&self, base: Option<GenerationId>) -> bool {
        let confirms = |replica: &ReplicaReport| {
            replica.epoch == self.config.epoch && replica.base == base && replica.is_sound
        };
        let mut members = self.config.members.iter();
        self.config.state == VolumeState::Writable
            && members.all(|member| self.facts.replicas.get(&member.server).is_some_and(confirms))
    }

    /// Whether every member has accepted this writable epoch, and no replica is ahead of it. Masters that
    /// were restored from an old directory reuse epochs, and may not know where the shards are now.
    fn is_current(&self) -> bool {
        self.config.members.iter().all(|member| self.is_open_on(member.server))
            && self.facts.replicas.values().all(|replica| replica.epoch <= self.config.epoch)
    }

    /// Whether the shards of a dropped shard generation may be discarded. The replicas are checked
    /// too, because restored masters may not know which one a replica uses.
    fn is_retired(&self, generation: GenerationId) -> bool {
        self.is_settled()
            && self.is_current()
            && self.facts.replicas.values().all(|replica| replica.base != Some(generation))
    }

    fn encoding_step(&self, coding: &Coding, pending: &Generation) -> Option<CodingStep> {
        let abandon = |reason: String| {
            let generations = coding.committed().to_vec();
            let stage = CodingStage::Coded;
            let coding = (!generations.is_empty()).then_some(Coding { stage, generations });
            Some(CodingStep::Abandon { coding, reason })
        };
        let encoder = pending.encoder;
        if self.runs.get(&encoder.server) != Some(&encoder.run)
            || !self.config.members.contains(&encoder)
        {
            return abandon("the encoding server stopped or lost its replica".to_owned());
        }
        if let Some(holder) = pending.holders.iter().find(|holder| !self.runs.contains_key(holder))
        {
            return abandon(format!("server {holder}, which was to hold a shard, is unreachable"));
        }
        let mut members = self.config.members.iter().map(|member| member.server);
        let verifier = members.find(|server| *server != encoder.server).unwrap_or(encoder.server);
        for (task, server) in [(CodingTask::Encode, encoder.server), (CodingTask::Verify, verifier)]
        {
            match self.job(server, pending.id, task) {
                Some(CodingJobState::Done) => {}
                Some(CodingJobState::Failed { error }) => return abandon(error.clone()),
                Some(CodingJobState::Running { .. }) => return None,
                None => {
                    return self.is_open_on(server).then_some(CodingStep::Order { server, task });
                }
            }
        }
        // Verification read all shards, so one that is missing now has been lost since.
        if !self.is_complete(pending) {
            return abandon("a shard was lost or became unreachable during encoding".to_owned());
        }
        let generations = coding.generations.clone();
        Some(CodingStep::Advance(Some(Coding { stage: CodingStage::Switching, generations })))
    }

    /// Whether `server` has accepted the current, writable epoch, so that every upload of earlier
    /// epochs is committed or truncated.
    fn is_open_on(&self, server: ServerId) -> bool {
        let replica = self.facts.replicas.get(&server);
        self.config.state == VolumeState::Writable
            && replica.is_some_and(|replica| replica.epoch == self.config.epoch)
    }

    fn job(
        &self,
        server: ServerId,
        generation: GenerationId,
        task: CodingTask,
    ) -> Option<&'a CodingJobState> {
        let mut jobs = self.facts.jobs.iter();
        let found =
            jobs.find(|(at, job)| (*at, job.generation, job.task) == (server, generation, task));
        found.map(|(_, job)| &job.state)
    }
}
