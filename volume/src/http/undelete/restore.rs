//! Uploads an ended version again, from this server's replica or saved file to the volume's primary.

use std::{io, sync::Arc, time::Duration};

use axum::http::Request;
use dulse_shared::{
    id::{NeedleKey, Ts, VolumeId},
    wire::{Code, Problem, needle_restore::RestoreMode, undelete::Undelete},
};

use crate::{
    disk::OpenMode,
    engine::{
        deleted::{EndedVersions, SavedVersions},
        verified::VerificationLocks,
        volume::Located,
    },
    format::{CURRENT_VERSION, RowSize, Version},
    http::{
        reupload::{successful, upload_of},
        router,
        state::PublicPort,
    },
    io::{
        blocking::on_blocking_pool,
        reader::{ReadableVolume, read_located},
    },
    store::Store,
};

pub(super) async fn restore(gateway_port: &PublicPort, request: Undelete) -> Result<(), Problem> {
    let fid = request.fid;
    let lost = |cause: &dyn std::fmt::Display| {
        Problem::new(Code::NotFound, format!("cannot read the deleted version of {fid}: {cause}"))
    };
    let store = gateway_port.settings.store.clone();
    let located =
        on_blocking_pool(move || locate(&store, &request)).await.map_err(|it| lost(&it))?;
    let source = Arc::new(EndedRecords { id: fid.volume, verified: VerificationLocks::default() });
    let found =
        read_located(&source, fid.key, fid.cookie, located).await.map_err(|it| lost(&it))?;
    if found.version(fid.volume).ts != request.stamp {
        return Err(lost(&"a vacuum has moved it"));
    }
    let mode = request.replaces.map_or(RestoreMode::Missing, RestoreMode::Version);
    let mut upload = upload_of(&found).await.map_err(|it| lost(&it))?.restoring(mode);
    if let Some(Ts(until_ns)) = request.superseded_until {
        let next_secs = Duration::from_nanos(until_ns).as_secs() + 1;
        upload = upload.modified_at(next_secs.max(gateway_port.settings.clock.wall_secs()));
    }
    let put = Request::put(format!("/{fid}?{}", upload.query)).body(());
    let (mut put, ()) =
        put.map_err(|it| Problem::new(Code::Internal, it.to_string()))?.into_parts();
    put.headers = upload.headers;
    successful(router::serve(gateway_port, &put, upload.body).await?).await.map(drop)
}

fn locate(store: &Store, request: &Undelete) -> io::Result<Located> {
    let id = request.fid.volume;
    let records = match request.place.saved_at {
        None => {
            let volume =
                store.volume(id).ok_or_else(|| io::Error::other("the replica has moved"))?;
            // No record begins at this offset, so it stands for the live one, whose TTL is to start again.
            if request.place.offset == 0 {
                return volume
                    .locate(request.fid.key)
                    .ok_or_else(|| io::Error::other("it has been deleted"));
            }
            EndedVersions::of(&volume)?.records
        }
        Some(at) => {
            let found = store.data_dirs().iter().find_map(|dir| {
                let path = dir.space().trash().saved_path(id, at)?;
                Some(dir.files().open(&path, OpenMode::Read))
            });
            let file = found.ok_or_else(|| io::Error::other("its saved file was purged"))??;
            SavedVersions::open(file)?.records
        }
    };
    let offset = request.place.offset;
    Ok(Located {
        is_own: offset >= records.own_from,
        dat: records.dat,
        revision: 0,
        offset,
        size: RowSize::Live(request.body_bytes),
        policy: Default::default(),
    })
}

/// The volume of an ended version, for a read. Such a version does not expire, and is not repaired.
#[derive(Debug)]
struct EndedRecords {
    id: VolumeId,
    verified: VerificationLocks,
}

impl ReadableVolume for EndedRecords {
    fn id(&self) -> VolumeId {
        self.id
    }

    fn version(&self) -> Version {
        CURRENT_VERSION
    }

    fn now_secs(&self) -> u64 {
        0
    }

    fn verified(&self) -> &VerificationLocks {
        &self.verified
    }

    fn note_suspect(&self, _: NeedleKey) {}
}
