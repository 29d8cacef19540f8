//! The fid API as a benchmark target, used through the client library with its retries and tokens.
//!
//! The benchmark writes into the ordinary volumes of a collection, so repeated runs create no
//! volumes of their own.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    os::unix::fs::OpenOptionsExt,
};

use axum::body::Bytes;
use dulse_client::{AssignOptions, Client, ClientError, Source, UploadOptions};
use dulse_shared::{id::Fid, process::one_line, wire::Code};

use super::{
    payload::Verifier,
    target::{Deletion, ObjectLocation, Target},
};

pub struct FidTarget {
    client: Client,
    options: UploadOptions,
    /// The name of the file that lists the fids that remain after the run.
    fid_file: String,
}

impl FidTarget {
    pub fn new(client: Client, assign: AssignOptions, run_name: &str) -> Self {
        let options = UploadOptions { assign, ..UploadOptions::default() };
        Self { client, options, fid_file: format!("{run_name}.fids") }
    }

    fn write_fid_file(&self, fids: &[Fid]) -> io::Result<()> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(&self.fid_file)?;
        let mut file = BufWriter::new(file);
        fids.iter().try_for_each(|fid| writeln!(file, "{fid}"))?;
        file.flush()
    }
}

impl Target for FidTarget {
    type Key = Fid;

    const API: &'static str = "fid";

    /// Assigns one fid, so that creating the first volume does not count in the latencies. An
    /// unused fid costs nothing.
    async fn prepare(&self) -> Result<(), String> {
        self.client.assign(&self.options.assign).await.map(drop).map_err(|error| one_line(&error))
    }

    async fn write(
        &self,
        _index: u32,
        content: Bytes,
        on_attempt: impl Fn(Fid) + Send + Sync,
    ) -> Result<Fid, String> {
        let source = Source::from(content);
        let stored = self.client.upload_tracked(&source, &self.options, on_attempt).await;
        stored.map(|stored| stored.fid).map_err(|error| one_line(&error))
    }

    async fn read(&self, fid: Fid, verifier: &mut Verifier) -> Result<(), String> {
        let mut download = self.client.read(fid).await.map_err(|error| one_line(&error))?;
        while let Some(chunk) = download.chunk().await.map_err(|error| one_line(&error))? {
            verifier.check(&chunk)?;
        }
        Ok(())
    }

    async fn delete(&self, fid: Fid) -> Result<Deletion, String> {
        match self.client.delete(fid).await {
            Ok(_) => Ok(Deletion::Deleted),
            Err(ClientError::NotFound(_)) => Ok(Deletion::NotFound),
            // The needle under this key is someone else's, so the write was rejected.
            Err(error) if error.code() == Some(Code::CookieMismatch) => Ok(Deletion::NotFound),
            Err(error) => Err(one_line(&error)),
        }
    }

    /// Removes nothing: the volumes stay, because other clients may have written to them.
    async fn tear_down(&self) -> Result<(), String> {
        Ok(())
    }

    fn location(&self, fids: &[Fid]) -> Option<ObjectLocation> {
        (!fids.is_empty()).then(|| match self.write_fid_file(fids) {
            Ok(()) => ObjectLocation::FidFile(self.fid_file.clone()),
            Err(error) => {
                tracing::warn!("cannot write {}: {error}", self.fid_file);
                ObjectLocation::Fids(fids.to_vec())
            }
        })
    }
}
