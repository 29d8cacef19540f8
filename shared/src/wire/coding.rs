//! The replicated state of an erasure-coded volume.
//!
//! This state is part of the volume's configuration, so every change to it begins an epoch, reaches
//! the members' sidecars, and is fenced like any other change.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::Member;
use crate::id::ServerId;

crate::random_id! {
    /// Identifies a shard generation, which is one encoding of a volume. Every attempt to encode
    /// gets a new random id.
    GenerationId(u64)
}

impl GenerationId {
    /// The id as a number, which seeds the checksums of the shards' pages.
    pub const fn as_u64(self) -> u64 {
        self.0
    }
}

/// The numbers of data and parity shards, written `4+2`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct ErasureCode {
    data: u8,
    parity: u8,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "invalid erasure code {0:?}: expected K+M with 2 to 16 data shards and 1 to 4 parity shards, \
     for example 4+2"
)]
pub struct ParseCodeError(String);

impl ErasureCode {
    /// The maximum number of data shards. It bounds memory, because encoding holds a few blocks of
    /// every shard.
    pub const MAX_DATA_SHARDS: u8 = 16;
    /// The maximum number of parity shards. A coded volume's log needs one more replica than this,
    /// and at most five replicas are supported.
    pub const MAX_PARITY_SHARDS: u8 = 4;

    /// Creates a code, or returns `None` unless it has 2 to 16 data shards and 1 to 4 parity
    /// shards.
    pub const fn new(data: u8, parity: u8) -> Option<Self> {
        let is_data_valid = data >= 2 && data <= Self::MAX_DATA_SHARDS;
        let is_parity_valid = parity >= 1 && parity <= Self::MAX_PARITY_SHARDS;
        if is_data_valid && is_parity_valid { Some(Self { data, parity }) } else { None }
    }

    /// The number of data shards. Any set of this many shards can reconstruct the others.
    pub const fn data_shards(self) -> usize {
        self.data as usize
    }

    /// The number of parity shards, which is how many shards may be lost.
    pub const fn parity_shards(self) -> usize {
        self.parity as usize
    }

    /// The number of data and parity shards together.
    pub const fn total_shards(self) -> usize {
        self.data_shards() + self.parity_shards()
    }
}

impl fmt::Display for ErasureCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

impl FromStr for ErasureCode {
    type Err = ParseCodeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let code = text.split_once('+').filter(|(_, parity)| !parity.contains('+')).and_then(
            |(data, parity)| Self::new(data.trim().parse().ok()?, parity.trim().parse().ok()?),
        );
        code.ok_or_else(|| ParseCodeError(text.to_owned()))
    }
}

crate::json_text!(ErasureCode);

/// Which erasure code full volumes get automatically.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErasurePolicy {
    /// Use the widest code that the failure domains allow.
    Auto,
    /// Encode no volumes automatically. Coded volumes stay coded, and are still repaired and
    /// vacuumed.
    Off,
    /// Use the given code.
    Code(ErasureCode),
}

impl fmt::Display for ErasurePolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str("auto"),
            Self::Off => f.write_str("off"),
            Self::Code(code) => code.fmt(f),
        }
    }
}

impl FromStr for ErasurePolicy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "off" => Ok(Self::Off),
            _ => text.parse().map(Self::Code).map_err(|error| format!("{error}; or auto, or off")),
        }
    }
}

crate::json_text!(ErasurePolicy);

/// A shard generation: one encoding of a volume, and the servers that hold its shards.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Generation {
    pub id: GenerationId,
    pub code: ErasureCode,
    /// The only server process that may encode this shard generation, so that a shard's name
    /// identifies exactly one content.
    pub encoder: Member,
    /// The server of each shard, by shard number.
    pub holders: Vec<ServerId>,
}

/// The stage of a volume's conversion between full replicas and erasure-coded shards.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CodingStage {
    /// The newest shard generation is being written and verified. No member may use it yet.
    Encoding,
    /// The newest shard generation is committed, and the members are switching to it.
    Switching,
    /// There is one shard generation, and all members use it.
    Coded,
    /// The members are becoming full replicas again.
    Decoding,
}

impl CodingStage {
    /// A phrase that completes "the volume is …".
    pub const fn words(self) -> &'static str {
        match self {
            Self::Encoding => "being encoded",
            Self::Switching => "switching to its shards",
            Self::Coded => "erasure-coded",
            Self::Decoding => "being decoded",
        }
    }
}

/// The erasure coding state of a volume. A volume with such a state refuses all uploads. Only in the
/// stage `Coded` may its log take restored needles, which the next shard generation then holds.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Coding {
    pub stage: CodingStage,
    /// The volume's shard generations: one, or an old one followed by a new one.
    pub generations: Vec<Generation>,
}

impl Coding {
    /// The shard generations that are committed, and that members may therefore use.
    pub fn committed(&self) -> &[Generation] {
        match (self.stage, self.generations.split_last()) {
            (CodingStage::Encoding, Some((_, older))) => older,
            _ => &self.generations,
        }
    }

    /// The newest committed shard generation, which members use or switch to.
    pub fn active(&self) -> Option<&Generation> {
        self.committed().last()
    }

    /// The shard generation that is being encoded, if any.
    pub fn pending(&self) -> Option<&Generation> {
        self.generations.last().filter(|_| self.stage == CodingStage::Encoding)
    }

    /// Finds a shard generation by its id, whether it is committed or not.
    pub fn generation(&self, id: GenerationId) -> Option<&Generation> {
        self.generations.iter().find(|generation| generation.id == id)
    }

    /// The code of the shard generation that all members have switched to; `None` during a first
    /// encoding or a decoding. The volume's log then needs one more replica than the code has
    /// parity shards.
    pub fn established_code(&self) -> Option<ErasureCode> {
        let established = match (self.stage, self.generations.as_slice()) {
            (CodingStage::Coded, [only]) => only,
            (CodingStage::Encoding | CodingStage::Switching, [old, _]) => old,
            _ => return None,
        };
        Some(established.code)
    }
}

/// The conversion that a member must apply to its replica to match the volume's erasure coding
/// state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Conversion {
    /// The replica needs no conversion.
    None,
    /// The replica must become a stub that refers to this shard generation.
    Switch(GenerationId),
    /// The stub must become a full replica.
    Decode,
    /// The stub's shards were retired and the volume has no others, so the stub does not count as a
    /// replica.
    Stranded,
}

impl Conversion {
    /// Returns the conversion that `coding` requires of a stub of the shard generation `base`, or
    /// of a full replica if `base` is `None`.
    pub fn of(coding: Option<&Coding>, base: Option<GenerationId>) -> Self {
        let Some((coding, active)) = coding.and_then(|coding| Some((coding, coding.active()?)))
        else {
            return if base.is_some() { Self::Stranded } else { Self::None };
        };
        match (coding.stage, base) {
            (CodingStage::Decoding, None) => Self::None,
            (CodingStage::Decoding, Some(base)) if coding.generation(base).is_some() => {
                Self::Decode
            }
            _ if base == Some(active.id) => Self::None,
            _ => Self::Switch(active.id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_and_policies_are_parsed_within_their_limits() {
        assert_eq!("4+2".parse(), Ok(ErasurePolicy::Code(ErasureCode { data: 4, parity: 2 })));
        for text in ["auto", "off", "2+1", "16+4"] {
            assert_eq!(text.parse::<ErasurePolicy>().unwrap().to_string(), text);
        }
        for text in ["", "4", "4+", "1+1", "4+0", "17+2", "4+5", "4++2", "4+2+1", "-4+2", "on"] {
            assert!(text.parse::<ErasurePolicy>().unwrap_err().contains("K+M"), "{text}");
        }
    }
}
