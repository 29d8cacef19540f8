//! Verifies an upload's MD5 and gzip encoding, and measures its uncompressed length.
//!
//! Data that is declared as gzip but is not is never stored. Long work runs on the blocking pool.

use std::io;

use dulse_shared::{
    form::check_md5,
    wire::{Code, Problem},
};
use md5::{Digest, Md5};

use super::Upload;
use crate::{
    engine::needle_data::NeedleData,
    format::DataLen,
    io::gunzip::{self, CorePermits},
};

/// The maximum size of an upload that is hashed and decompressed inline. A larger one can take a
/// millisecond, so it goes to the blocking pool.
const INLINE_BYTES: u64 = 4 << 10;

/// The permits for inspecting uploads. They are separate from those of reads, so that uploads which
/// expand to a gigabyte cannot delay reads.
static UPLOADS: CorePermits = CorePermits::new(gunzip::cores);

impl Upload {
    /// Verifies the upload's MD5 and gzip encoding, and returns its uncompressed length.
    pub(in crate::http) async fn inspect(&self) -> Result<u64, Problem> {
        if !self.info.is_gzipped && self.info.content_md5.is_none() {
            return Ok(self.data.data_len());
        }
        let data = self.data.clone();
        let is_gzipped = self.info.is_gzipped;
        let expected = self.info.content_md5.clone();
        let work = move || inspect(&data, is_gzipped, expected.as_deref());
        if self.data.data_len() <= INLINE_BYTES {
            return work();
        }
        let done = gunzip::run_with_permit(&UPLOADS, move || Ok(work())).await;
        done.map_err(|error| Problem::new(Code::Internal, error.to_string()))?
    }
}

struct Md5Writer<'a>(&'a mut Md5);

impl io::Write for Md5Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the data's uncompressed length, after checking the MD5 of the uncompressed data against
/// `expected`.
fn inspect(data: &NeedleData, is_gzipped: bool, expected: Option<&str>) -> Result<u64, Problem> {
    let mut hasher = Md5::new();
    let len = if is_gzipped {
        let measured = gunzip::measure(data.reader(), |piece| {
            if expected.is_some() {
                hasher.update(piece);
            }
        });
        measured.map_err(|error| {
            // An OS error number means that the disk failed, and not that the gzip data is invalid.
            if error.raw_os_error().is_some() {
                return unreadable(&error);
            }
            let text = format!("invalid gzip data in the upload: {error}; nothing was stored");
            Problem::new(Code::BadRequest, text)
        })?
    } else {
        let mut writer = Md5Writer(&mut hasher);
        io::copy(&mut data.reader(), &mut writer).map_err(|error| unreadable(&error))?
    };
    if let Some(expected) = expected {
        check_md5(&hasher.finalize(), expected)?;
    }
    Ok(len)
}

fn unreadable(error: &io::Error) -> Problem {
    let text = format!(
        "the upload cannot be read back from its temporary file: {error}; nothing was stored: \
             check the disk"
    );
    Problem::new(Code::Internal, text)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use bytes::Bytes;
    use flate2::{Compression, write::GzEncoder};

    use super::*;

    const MD5_OF_HELLO: &str = "XUFAKrxLKna5cZ2REBfFkg==";

    fn gzipped_hello() -> NeedleData {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(b"hello").unwrap();
        Bytes::from(encoder.finish().unwrap()).into()
    }

    #[test]
    fn the_md5_is_that_of_the_file_without_compression() {
        let hello = Bytes::from_static(b"hello").into();
        assert_eq!(inspect(&hello, false, Some(MD5_OF_HELLO)).unwrap(), 5);
        assert_eq!(inspect(&gzipped_hello(), true, Some(MD5_OF_HELLO)).unwrap(), 5);
        let error = inspect(&hello, false, Some("1B2M2Y8AsgTpgAmY7PhCfg==")).unwrap_err();
        assert_eq!(error.code, Code::Md5Mismatch);
    }

    #[test]
    fn an_upload_that_is_declared_gzip_must_be_valid_gzip() {
        assert_eq!(inspect(&gzipped_hello(), true, None).unwrap(), 5);
        let error = inspect(&Bytes::from_static(b"hello").into(), true, None).unwrap_err();
        assert_eq!(error.code, Code::BadRequest);
    }
}
