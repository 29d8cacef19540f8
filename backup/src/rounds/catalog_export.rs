//! Stages a consistent snapshot of the catalog: as changes to the previous backup's copy if
//! possible, and otherwise in full.

use std::{fs::File, io, path::Path};

use dulse_catalog::{
    Row,
    changes::{CopyUpdate, Reader},
};
use dulse_shared::{
    disk::DiskFailure,
    disk::temporary_file,
    eprintln,
    process::{Exit, failed},
};
use futures_util::{StreamExt, future::join, stream};
use tokio::{
    io::{AsyncSeekExt, AsyncWriteExt, BufWriter},
    sync::mpsc,
    task::spawn_blocking,
};

use super::catalog_copy::CatalogCopy;
use crate::directory::{BackupWriter, CatalogEntry, progress};

/// The number of rows of a full copy that may wait for the backup's disk.
const QUEUED_ROWS: usize = 256;

pub(crate) async fn stage(writer: &BackupWriter, reader: Reader<'_>) -> Result<CatalogCopy, Exit> {
    if !reader.catalog.logs_changes().await.map_err(failed)? {
        let export = reader.catalog.export().await.map_err(failed)?;
        return index(writer, &writer.write_catalog(export).await.map_err(failed)?).await;
    }
    let bytes = writer.previous().and_then(|it| it.catalog).map_or(0, |it| it.file.bytes);
    if let Some(state) = writer.previous_catalog_state() {
        let staging = writer.staging();
        let resumed = spawn_blocking(move || CatalogCopy::resume(state?, &staging));
        let updated = match resumed.await.map_err(failed)? {
            Ok(previous) => update(previous, reader, &writer.staging()).await?,
            Err(error) => Err(error),
        };
        match updated {
            Ok(copy) => return Ok(copy),
            // A full copy would need even more space, and would give up the position in the change
            // log.
            Err(error) if DiskFailure::Full.caused(&error) => return Err(failed(error)),
            Err(error) => eprintln!("the whole S3 catalog is copied again: {error}"),
        }
    }
    copy_all(writer, reader, bytes).await
}

/// Applies the catalog's changes to the previous copy. An inner error says why this copy cannot be
/// updated incrementally.
async fn update(
    mut copy: CatalogCopy,
    reader: Reader<'_>,
    scratch: &Path,
) -> Result<io::Result<CatalogCopy>, Exit> {
    let cut =
        reader.cut(copy.summary.position, copy.state.catalog.bytes()).await.map_err(failed)?;
    if !cut.is_incremental() {
        return Ok(Err(io::Error::other(
            "its change log does not reach back to the previous backup",
        )));
    }
    let bytes = copy.state.catalog.bytes();
    let mut update = CopyUpdate::begin(reader, cut, bytes).await.map_err(failed)?;
    let changes = spool(&mut update, scratch).await.map_err(failed)?;
    copy.summary.position = update.confirm(bytes).await.map_err(failed)?;
    spawn_blocking(move || copy.apply_all(changes).map(|()| copy)).await.map_err(failed)
}

/// Copies every row, and then the rows that changed meanwhile.
async fn copy_all(
    writer: &BackupWriter,
    reader: Reader<'_>,
    previous_bytes: u64,
) -> Result<CatalogCopy, Exit> {
    let cut = reader.cut(None, previous_bytes).await.map_err(failed)?;
    let mut update = CopyUpdate::begin(reader, cut, previous_bytes).await.map_err(failed)?;
    let base = write_base(writer, &mut update).await?;
    let changes = spool(&mut update, &writer.staging()).await.map_err(failed)?;
    let position = update.confirm(base.file.bytes).await.map_err(failed)?;
    let mut copy = index(writer, &base).await?;
    copy.summary.position = position;
    let applied = spawn_blocking(move || copy.apply_all(changes).map(|()| copy));
    applied.await.map_err(failed)?.map_err(failed)
}

/// Saves the update's remaining changes in an unnamed file, because merging them may take longer
/// than the catalog keeps a snapshot open.
async fn spool(update: &mut CopyUpdate<'_>, scratch: &Path) -> io::Result<File> {
    let mut file = BufWriter::new(tokio::fs::File::from_std(temporary_file(scratch)?));
    let incomplete = |problem| io::Error::other(format!("the catalog export failed: {problem}"));
    while let Some(change) = update.next_change().await.map_err(incomplete)? {
        file.write_all(&serde_json::to_vec(&change)?).await?;
        progress::advance();
    }
    file.flush().await?;
    file.rewind().await?;
    Ok(file.into_inner().into_std().await)
}

/// Stages the first round of a full copy, which has all rows in key order, as the base file.
async fn write_base(
    writer: &BackupWriter,
    update: &mut CopyUpdate<'_>,
) -> Result<CatalogEntry, Exit> {
    let (sender, mut receiver) = mpsc::channel(QUEUED_ROWS);
    let read = async move {
        while let Some(change) = update.next_of_round().await.transpose() {
            let has_failed = change.is_err();
            let row = change
                .map(|(key, value)| (key, Row { revision: 0, value: value.unwrap_or_default() }));
            if sender.send(row).await.is_err() || has_failed {
                break;
            }
            progress::advance();
        }
    };
    let rows = stream::poll_fn(move |context| receiver.poll_recv(context)).boxed();
    let (written, ()) = join(writer.write_catalog(rows), read).await;
    written.map_err(failed)
}

/// Counts the rows of a staged base file, and builds its index of references.
async fn index(writer: &BackupWriter, base: &CatalogEntry) -> Result<CatalogCopy, Exit> {
    let state = writer.new_catalog_state(base).map_err(failed)?;
    let staging = writer.staging();
    spawn_blocking(move || CatalogCopy::of_export(state, &staging))
        .await
        .map_err(failed)?
        .map_err(failed)
}
