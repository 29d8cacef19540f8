//! The list of fids that an application uses. Whatever it lacks may be deleted, so no line is skipped
//! that could have been meant as a fid.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    os::fd::AsFd,
    path::Path,
    sync::Arc,
    time::SystemTime,
};

use super::{buckets::Buckets, scratch::Scratch};
use crate::{restore::parse_entry, time_range};

/// The maximum length of a line, which may be a file's URL.
const MAX_LINE_BYTES: u64 = 4 << 10;

pub(super) struct Wanted {
    pub(super) fids: Buckets<1>,
    /// The time of the file's last change, or of a pipe's first byte.
    pub(super) time: SystemTime,
}

impl Wanted {
    pub(super) fn read(path: &Path, scratch: Arc<Scratch>) -> io::Result<Self> {
        Self::read_from(path, scratch).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot compare with {}: {error}", path.display()))
        })
    }

    fn read_from(path: &Path, scratch: Arc<Scratch>) -> io::Result<Self> {
        let file = if path == Path::new("-") {
            File::from(io::stdin().as_fd().try_clone_to_owned()?)
        } else {
            File::open(path)?
        };
        let metadata = file.metadata()?;
        let mut reader = BufReader::new(file);
        reader.fill_buf()?;
        let now = time_range::now();
        let time = if metadata.is_file() { metadata.modified()?.min(now) } else { now };

        let mut fids = Buckets::new(scratch);
        let mut line = Vec::new();
        for number in 1_u64.. {
            line.clear();
            let length = reader.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)?;
            if length == 0 {
                break;
            }
            let text = String::from_utf8_lossy(&line);
            // A spreadsheet adds a byte order mark, and quotes each fid, because it has a comma.
            let text = text.trim_start_matches('\u{feff}').trim().trim_matches('"');
            if text.is_empty() || (number == 1 && text.eq_ignore_ascii_case("fid")) {
                continue;
            }
            match parse_entry(text) {
                Some(fid) if (length as u64) < MAX_LINE_BYTES => fids.push([fid])?,
                _ => {
                    return Err(io::Error::other(format!(
                        "line {number} is not one fid, such as 3,01637037d6: write one to a line with \
                         nothing else, in UTF-8"
                    )));
                }
            }
        }
        fids.flush()?;
        if fids.volumes().next().is_none() {
            return Err(io::Error::other("it lists no fid, so its query has probably failed"));
        }
        Ok(Self { fids, time })
    }
}
