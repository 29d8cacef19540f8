//! What the masters agree on about an erasure-coded volume.
//!
//! It is part of the volume's configuration, so every change begins an epoch, reaches the members' sidecars
//! and is fenced like any other.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::Member;
use crate::id::ServerId;

crate::random_id! {
    /// Names one encoding of a volume. Every attempt draws a new one.
    GenerationId(u64)
}

impl GenerationId {
    /// As it seeds the checksums of pages.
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
    /// Encoding holds a few blocks of every shard in memory.
    pub const MAX_DATA_SHARDS: u8 = 16;
    /// The log has one replica more, and at most five are supported.
    pub const MAX_PARITY_SHARDS: u8 = 4;

    /// `None` outside the limits.
    pub const fn new(data: u8, parity: u8) -> Option<Self> {
        let is_data_valid = data >= 2 && data <= Self::MAX_DATA_SHARDS;
        let is_parity_valid = parity >= 1 && parity <= Self::MAX_PARITY_SHARDS;
        if is_data_valid && is_parity_valid { Some(Self { data, parity }) } else { None }
    }

    /// Any this many shards determine the others.
    pub const fn data_shards(self) -> usize {
        self.data as usize
    }

    /// This many shards may be lost.
    pub const fn parity_shards(self) -> usize {
        self.parity as usize
    }

    /// Data and parity shards.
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

/// Which code full volumes get without an operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErasurePolicy {
    /// The widest one that the failure domains allow.
    Auto,
    /// None. Coded volumes stay coded, and are still repaired and vacuumed.
    Off,
    /// This one.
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

/// One encoding of a volume, and where its shards are.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Generation {
    pub id: GenerationId,
    pub code: ErasureCode,
    /// The only server process that may encode it, so that a shard's name identifies one content.
    pub encoder: Member,
    /// The server of each shard, by shard number.
    pub holders: Vec<ServerId>,
}

/// How far a volume is between replicas and shards.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CodingStage {
    /// The last generation is being written and verified. No member may use it.
    Encoding,
    /// The last generation is committed, and the members switch to it.
    Switching,
    /// All members use the only generation.
    Coded,
    /// The members become full replicas again.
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

/// The coding state of a volume. While it has one, it refuses all uploads, so every generation holds every
/// needle that is still live.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Coding {
    pub stage: CodingStage,
    /// One, or an old and a new one.
    pub generations: Vec<Generation>,
}

impl Coding {
    /// The generations that members may use.
    pub fn committed(&self) -> &[Generation] {
        match (self.stage, self.generations.split_last()) {
            (CodingStage::Encoding, Some((_, older))) => older,
            _ => &self.generations,
        }
    }

    /// The generation that members switch to.
    pub fn active(&self) -> Option<&Generation> {
        self.committed().last()
    }

    /// The generation that is being encoded.
    pub fn pending(&self) -> Option<&Generation> {
        self.generations.last().filter(|_| self.stage == CodingStage::Encoding)
    }

    /// A generation by its id, committed or not.
    pub fn generation(&self, id: GenerationId) -> Option<&Generation> {
        self.generations.iter().find(|generation| generation.id == id)
    }

    /// The code that all members have used. The log then needs one replica more than its parity shards.
    pub fn established_code(&self) -> Option<ErasureCode> {
        let established = match (self.stage, self.generations.as_slice()) {
            (CodingStage::Coded, [only]) => only,
            (CodingStage::Encoding | CodingStage::Switching, [old, _]) => old,
            _ => return None,
        };
        Some(established.code)
    }
}

/// What a member has to do with its replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Conversion {
    /// Nothing.
    None,
    /// Become a stub of this generation.
    Switch(GenerationId),
    /// Become a full replica.
    Decode,
    /// Its shards were retired and there are no others, so it does not count as a replica.
    Stranded,
}

impl Conversion {
    /// For a stub of the generation `base`, or for a full replica if `base` is `None`.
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
