//! `log-ends.json`: how far each volume with a single replica had been written. It tells a volume's files from
//! older copies of them, which no other replica can. Stored from feature level 4 on.

use std::{collections::BTreeMap, io};

use dulse_shared::{
    id::{LogIndex, VolumeId},
    wire::{Epoch, VolumeReport},
};
use serde::{Deserialize, Serialize};

use super::{
    DataDir,
    file::{durable_replace, read_small_file},
};

const LOG_ENDS_FILE: &str = "log-ends.json";

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogEnds {
    volumes: BTreeMap<VolumeId, (Epoch, LogIndex)>,
}

impl LogEnds {
    /// Empty if the directory has none.
    pub(crate) fn read(dir: &DataDir) -> io::Result<Self> {
        match read_small_file(&**dir.files(), &dir.path().join(LOG_ENDS_FILE))? {
            Some(bytes) => Ok(serde_json::from_slice(&bytes)?),
            None => Ok(Self::default()),
        }
    }

    pub(crate) fn write(&self, dir: &DataDir) -> io::Result<()> {
        durable_replace(&**dir.files(), &dir.path().join(LOG_ENDS_FILE), &serde_json::to_vec(self)?)
    }

    /// Whether a volume lacks records that it had. A restore may shorten it, but begins a later epoch.
    pub(crate) fn is_ahead_of(&self, report: &VolumeReport) -> bool {
        let recorded = self.volumes.get(&report.id).filter(|_| report.placement.copies() == 1);
        recorded.is_some_and(|&(epoch, end)| report.epoch <= epoch && report.log_end < end)
    }

    /// Drops the entries of these volumes.
    pub(crate) fn remove(&mut self, reports: &[VolumeReport]) {
        for report in reports {
            self.volumes.remove(&report.id);
        }
    }

    /// These entries, and those of the given volumes.
    pub(crate) fn with(&self, reports: &[VolumeReport]) -> Self {
        let single = reports.iter().filter(|report| report.placement.copies() == 1);
        let mut volumes = self.volumes.clone();
        volumes.extend(single.map(|report| (report.id, (report.epoch, report.log_end))));
        Self { volumes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_format() {
        let stored = include_str!("../../../tests/fixtures/log-ends-1.json").trim_end();
        let entry = ("7".parse().unwrap(), (Epoch(3), LogIndex(120)));
        let ends = LogEnds { volumes: BTreeMap::from([entry]) };
        assert_eq!(serde_json::from_str::<LogEnds>(stored).unwrap(), ends);
        assert_eq!(serde_json::to_string(&ends).unwrap(), stored);
    }
}
