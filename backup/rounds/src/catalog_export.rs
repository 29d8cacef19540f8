//! Stages a consistent snapshot of the catalog: as changes to the previous backup's copy if
//! possible, and otherwise in full.

use std::{fs::File, io, path::Path, sync::Arc};

use dulse_backup_directory::{BackupWriter, progress};
use dulse_catalog::{Export, Row};
use dulse_catalog_changes::{Reader, Snapshot};
use dulse_process::{Exit, failed};
use futures_util::{StreamExt, stream};
use tokio::{
    io::{AsyncSeekExt, AsyncWriteExt, BufWriter},
    sync::oneshot,
    task::spawn_blocking,
};

use super::catalog_copy::CatalogCopy;

pub(crate) async fn stage(writer: &BackupWriter, reader: Reader<'_>) -> Result<CatalogCopy, Exit> {
    if !reader.catalog.logs_changes().await.map_err(failed)? {
        return write_export(writer, reader.catalog.export().await.map_err(failed)?).await;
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
            Err(error) if is_out_of_space(&error) => return Err(failed(error)),
            Err(error) => eprintln!("the whole S3 catalog is copied again: {error}"),
        }
    }
    let cut = reader.cut(None, bytes).await.map_err(failed)?;
    let (export, finished) = as_export(reader.read(cut).await.map_err(failed)?);
    confirm(write_export(writer, export).await?, reader, finished.await.map_err(failed)?).await
}

pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Applies the catalog's changes to the previous copy. An inner error says why this copy cannot be
/// updated incrementally.
async fn update(
    copy: CatalogCopy,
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
    let mut snapshot = reader.read(cut).await.map_err(failed)?;
    let changes = spool(&mut snapshot, scratch).await.map_err(failed)?;
    let mut copy = confirm(copy, reader, snapshot).await?;
    spawn_blocking(move || copy.apply_all(changes).map(|()| copy)).await.map_err(failed)
}

/// Saves the snapshot's changes in an unnamed file, because merging them may take longer than the
/// catalog keeps a snapshot open.
async fn spool(snapshot: &mut Snapshot, scratch: &Path) -> io::Result<File> {
    let mut file = BufWriter::new(tokio::fs::File::from_std(tempfile::tempfile_in(scratch)?));
    let incomplete = |problem| io::Error::other(format!("the catalog export failed: {problem}"));
    while let Some(change) = snapshot.next_change().await.map_err(incomplete)? {
        file.write_all(&serde_json::to_vec(&change)?).await?;
        progress::advance();
    }
    file.flush().await?;
    file.rewind().await?;
    Ok(file.into_inner().into_std().await)
}

async fn confirm(
    mut copy: CatalogCopy,
    reader: Reader<'_>,
    snapshot: Snapshot,
) -> Result<CatalogCopy, Exit> {
    copy.summary.position =
        reader.confirm(snapshot, copy.state.catalog.bytes()).await.map_err(failed)?;
    Ok(copy)
}

/// Turns a full snapshot into a stream of rows. The receiver gets the snapshot back after the last
/// row.
fn as_export(snapshot: Snapshot) -> (Export, oneshot::Receiver<Snapshot>) {
    let (sender, finished) = oneshot::channel();
    let rows = stream::try_unfold((snapshot, sender), |(mut snapshot, sender)| async move {
        let Some((key, value)) = snapshot.next_change().await? else {
            drop(sender.send(snapshot));
            return Ok(None);
        };
        let row: (Arc<str>, _) = (key, Row { revision: 0, value: value.unwrap_or_default() });
        Ok(Some((row, (snapshot, sender))))
    });
    (rows.boxed(), finished)
}

async fn write_export(writer: &BackupWriter, export: Export) -> Result<CatalogCopy, Exit> {
    let base = writer.write_catalog(export).await.map_err(failed)?;
    let state = writer.new_catalog_state(&base).map_err(failed)?;
    let staging = writer.staging();
    spawn_blocking(move || CatalogCopy::of_export(state, &staging))
        .await
        .map_err(failed)?
        .map_err(failed)
}
