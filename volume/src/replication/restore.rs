//! Receives a volume's files from a backup, and opens them only if their checksums match.

use std::{io, sync::Arc};

use axum::{
    body::{Body, BodyDataStream},
    extract::State,
};
use dulse_shared::wire::{Code, FileDigest, Problem, VolumeUpload};

use super::{frame::Frames, send::Replicator, transfer::receive_file};
use crate::{
    disk::{Claim, VolumeFile},
    io::blocking::on_blocking_pool,
    store::IncomingVolume,
};

pub(super) async fn restore(
    State(replicator): State<Replicator>,
    body: Body,
) -> Result<(), Problem> {
    let mut frames = Frames::new(body.into_data_stream());
    let upload = read_header(&mut frames).await;
    let upload = upload.map_err(|error| {
        Problem::new(Code::BadRequest, format!("invalid volume upload: {error}"))
    })?;
    let id = upload.config.id;
    let digests = upload.files;
    let store = replicator.store;
    let failed =
        |error| Problem::new(Code::Internal, format!("cannot restore volume {id}: {error}"));
    let reserved = on_blocking_pool(move || Ok(IncomingVolume::reserve(&store, &upload))).await;
    let incoming = reserved.map_err(failed)??;
    let created = on_blocking_pool(move || Ok((incoming.create_files()?, incoming))).await;
    let (files, incoming) = created.map_err(failed)?;
    let received = async {
        for (file, digest) in files.into_iter().zip(digests) {
            receive(&mut frames, file, digest, incoming.claim()).await?;
        }
        Ok(())
    };
    let received: io::Result<()> = received.await;
    on_blocking_pool(move || received.and_then(|()| incoming.finish())).await.map_err(failed)
}

async fn read_header(frames: &mut Frames<BodyDataStream>) -> io::Result<VolumeUpload> {
    let len = frames.take(size_of::<u32>()).await?;
    let len = len.as_ref().try_into().map_or(0, u32::from_be_bytes);
    Ok(serde_json::from_slice(&frames.take(len as usize).await?)?)
}

async fn receive(
    frames: &mut Frames<BodyDataStream>,
    file: Arc<dyn VolumeFile>,
    expected: FileDigest,
    claim: &Arc<Claim>,
) -> io::Result<()> {
    let mut checksum = 0;
    receive_file(frames, &file, expected.bytes, claim, |chunk, _| {
        checksum = crc32c::crc32c_append(checksum, chunk);
    })
    .await?;
    if checksum != expected.crc32c {
        return Err(io::Error::other(format!(
            "CRC32C mismatch: expected {:08x}, computed {checksum:08x}",
            expected.crc32c
        )));
    }
    on_blocking_pool(move || file.sync_data()).await
}
