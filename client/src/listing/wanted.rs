//! The list of fids that an application uses, sorted by volume.

use std::{
    io::{self, BufRead, BufReader},
    path::Path,
    sync::Arc,
    time::SystemTime,
};

use super::{buckets::Buckets, scratch::Scratch};
use crate::{
    fid_list::{Purpose, for_each_fid, open},
    time_range,
};

pub(super) struct Wanted {
    pub(super) fids: Buckets<1>,
    /// The time of the file's last change, or of a pipe's first byte.
    pub(super) time: SystemTime,
}

impl Wanted {
    pub(super) fn read(path: &Path, scratch: Arc<Scratch>) -> io::Result<Self> {
        let file = open(path)?;
        let metadata = file.metadata()?;
        let mut reader = BufReader::new(file);
        reader.fill_buf()?;
        let now = time_range::now();
        let time = if metadata.is_file() { metadata.modified()?.min(now) } else { now };

        let mut fids = Buckets::new(scratch);
        for_each_fid(reader, Purpose::Comparison, |fid| fids.push([fid]))?;
        fids.flush()?;
        Ok(Self { fids, time })
    }
}
