//! Sends a backed-up volume to the server that a restore has assigned it to.

use std::{io, time::Duration};

use axum::body::{Body, Bytes};
use dulse_client::files::client::Client;
use dulse_shared::{net::routes, process::progress_bar::Bar, wire::VolumeUpload};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use tokio::{sync::watch, task::spawn_blocking, time::timeout};

use super::{backup_file::BackupFile, digest::BUFFER_BYTES};

/// How long an upload may make no progress. After the last byte, the server syncs the volume and
/// may have to read all of it.
const UPLOAD_IDLE_LIMIT: Duration = Duration::from_secs(30 * 60);

/// Sends a volume's files from a generation to the server at `cluster_url`.
pub async fn upload_files(
    client: &Client,
    cluster_url: &str,
    upload: &VolumeUpload,
    files: [BackupFile; 3],
) -> io::Result<()> {
    let header = serde_json::to_vec(upload)?;
    let len = u32::try_from(header.len()).map_err(io::Error::other)?;
    let header = Bytes::from([&len.to_be_bytes()[..], &header].concat());
    let (counter, mut sent) = watch::channel(0);
    let _open_after_last_chunk = counter.clone();
    let chunks = stream::iter([Ok(header)])
        .chain(stream::iter(files).flat_map(chunks_of))
        .inspect_ok(move |chunk| counter.send_modify(|sent| *sent += chunk.len() as u64));
    let total = upload.files.iter().map(|file| file.bytes).sum();
    let bar = Bar::new(&format!("volume {}", upload.config.id), Some(total));
    let stalled = async {
        while let Ok(Ok(())) = timeout(UPLOAD_IDLE_LIMIT, sent.changed()).await {
            bar.advance(*sent.borrow());
        }
    };
    let response = client.peers().stream(
        cluster_url,
        routes::RESTORE_REPLICA,
        Body::from_stream(chunks),
        Duration::MAX,
    );
    let uploaded = tokio::select! {
        response = response => response.map(drop).map_err(io::Error::other),
        () = stalled => Err(io::ErrorKind::TimedOut.into()),
    };
    bar.clear();
    uploaded
}

fn chunks_of(file: BackupFile) -> impl Stream<Item = io::Result<Bytes>> + Send {
    stream::try_unfold(0, move |offset: u64| {
        let file = file.clone();
        let read = move || {
            let mut buffer = vec![0; BUFFER_BYTES];
            let len = file.read_at(&mut buffer, offset)?;
            buffer.truncate(len);
            io::Result::Ok((len > 0).then(|| (Bytes::from(buffer), offset + len as u64)))
        };
        async move { spawn_blocking(read).await? }
    })
}
