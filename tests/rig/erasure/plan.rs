//! Plans which fault hits which server in which stage. Does no I/O.

use rand::{
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};

/// The operation in progress on a volume.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Stage {
    /// The first generation is being written or verified.
    Encoding,
    /// A later generation is being written or verified, for a vacuum or a change of code.
    Vacuum,
    /// A shard of a coded volume is being rebuilt.
    Repair,
    Decoding,
    /// The members switch to a new generation.
    Switching,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Kill,
    Stop,
    Cut,
    Wipe,
    /// Corrupts the victim's shards.
    Spoil,
    Fill,
    Fail,
    /// The victim loses what it has not synced. Like `Blackout`, this needs ext4 on a loop device.
    Power,
    /// All masters and volume servers lose power at once.
    Blackout,
}

/// The victim's role for the volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Victim {
    /// The encoder, the server that rebuilds a shard, or the primary while the members convert.
    Worker,
    /// A holder of a shard, preferably one that is not a member.
    Holder,
    /// A member other than the worker.
    Member,
    Leader,
    All,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Aim {
    pub stage: Stage,
    pub kind: Kind,
    pub victim: Victim,
}

const STAGES: [Stage; 5] =
    [Stage::Encoding, Stage::Vacuum, Stage::Repair, Stage::Decoding, Stage::Switching];

impl Kind {
    /// Whether the victim keeps running during the fault.
    pub fn lets_run(self) -> bool {
        matches!(self, Self::Cut | Self::Spoil | Self::Fill | Self::Fail)
    }

    /// The roles that this fault can target. A full or failing disk needs a server that writes in
    /// this stage.
    fn victims(self, stage: Stage) -> &'static [Victim] {
        use Victim::{All, Holder, Leader, Member, Worker};
        match (self, stage) {
            (Self::Kill | Self::Stop | Self::Cut | Self::Power, _) => {
                &[Worker, Holder, Member, Leader]
            }
            (Self::Wipe, _) | (Self::Fill | Self::Fail, Stage::Encoding | Stage::Vacuum) => {
                &[Worker, Holder, Member]
            }
            (Self::Fill | Self::Fail, Stage::Repair) => &[Worker],
            (Self::Fill | Self::Fail, _) => &[Worker, Member],
            (Self::Spoil, _) => &[Holder],
            (Self::Blackout, _) => &[All],
        }
    }
}

/// Plans rounds of one fault per stage. After as many rounds as there are `kinds`, every kind has
/// hit every stage.
pub fn aims(rng: &mut StdRng, mut kinds: Vec<Kind>, count: usize) -> Vec<Aim> {
    kinds.shuffle(rng);
    let aim = |n: usize| {
        let round = n / STAGES.len();
        let step = n % STAGES.len();
        let stage = STAGES[step];
        let kind = kinds[(round + step) % kinds.len()];
        Aim { stage, kind, victim: *kind.victims(stage).choose(rng).unwrap() }
    };
    (0..count).map(aim).collect()
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn every_kind_meets_every_stage() {
        let kinds = vec![Kind::Kill, Kind::Wipe, Kind::Blackout];
        let aims = aims(&mut StdRng::seed_from_u64(1), kinds.clone(), 3 * STAGES.len());
        for (kind, stage) in kinds.iter().flat_map(|kind| STAGES.map(|stage| (*kind, stage))) {
            assert!(aims.iter().any(|aim| (aim.kind, aim.stage) == (kind, stage)), "{aims:?}");
        }
    }
}
