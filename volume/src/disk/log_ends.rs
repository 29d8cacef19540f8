//! `log-ends.json`: how far each unreplicated volume had been written. It detects files that were
//! replaced by older copies, where no other replica could. Stored at feature level 4 only: marks
//! replace it.

use std::{collections::BTreeMap, io};

use dulse_shared::{
    id::{LogIndex, VolumeId},
    wire::{Epoch, VolumeReport},
};
use serde::{Deserialize, Serialize};

use super::{DataDir, JsonFile};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogEnds {
    volumes: BTreeMap<VolumeId, (Epoch, LogIndex)>,
    /// The epoch in each volume's sidecar, which may lag behind the current epoch until the next
    /// append.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    stored_epochs: BTreeMap<VolumeId, Epoch>,
}

impl JsonFile for LogEnds {
    const NAME: &str = "log-ends.json";
}

impl LogEnds {
    pub(crate) fn delete(dir: &DataDir) -> io::Result<()> {
        let path = dir.path().join(Self::NAME);
        if dir.files().is_there(&path)? { dir.files().remove(&path) } else { Ok(()) }
    }

    /// Whether the reported volume has lost records since this file was written. A shorter log in a
    /// later epoch is a deliberate restore, and does not count. Files from an earlier epoch do
    /// count, whatever their length.
    pub(crate) fn is_ahead_of(&self, report: &VolumeReport) -> bool {
        let recorded = self.volumes.get(&report.id).filter(|_| report.placement.copies() == 1);
        recorded.is_some_and(|&(epoch, end)| report.epoch <= epoch && report.log_end < end)
            || self.stored_epochs.get(&report.id).is_some_and(|stored| report.epoch < *stored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_format() {
        let stored = include_str!("../../../tests/fixtures/log-ends-1.json").trim_end();
        let entry = ("7".parse().unwrap(), (Epoch(3), LogIndex(120)));
        let ends = LogEnds {
            volumes: BTreeMap::from([entry]),
            stored_epochs: BTreeMap::from([(entry.0, Epoch(2))]),
        };
        assert_eq!(serde_json::from_str::<LogEnds>(stored).unwrap(), ends);
        assert_eq!(serde_json::to_string(&ends).unwrap(), stored);
    }
}
