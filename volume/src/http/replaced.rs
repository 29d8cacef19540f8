//! Consults the other replicas about a record that a write would replace, if its header cannot be
//! trusted here.
//!
//! The log takes any cookie for a destroyed header, so that a lost file can be replaced. A write
//! must therefore pass this check first: the file is not lost while another replica has it intact.

use std::sync::Arc;

use dulse_shared::{
    id::Fid,
    wire::{Code, Problem},
};

use super::{
    error::{read_problem, write_problem},
    state::PublicPort,
};
use crate::{
    engine::{
        log::WriteError,
        volume::{Located, Volume},
    },
    io::{
        large_needle::LargeNeedle,
        reader::{ReadContext, read_frame},
    },
    replication::copy_from_members,
};

/// Another replica's copy of the needle that a write to `fid` would replace. `None` if the local
/// record decides: it is absent or verifies, or no replica has it intact.
pub(super) async fn intact_copy(
    state: &PublicPort,
    volume: &Arc<Volume>,
    fid: Fid,
) -> Result<Option<LargeNeedle>, Problem> {
    match volume.locate(fid.key) {
        // The stub's rows have the cookies of erasure-coded needles.
        Some(local)
            if local.dat.stub().is_none_or(|stub| !stub.is_in_base(local.offset))
                && volume.config().is_shared() =>
        {
            Box::pin(copy_unless_trusted(state, volume, fid, &local)).await
        }
        _ => Ok(None),
    }
}

async fn copy_unless_trusted(
    state: &PublicPort,
    volume: &Arc<Volume>,
    fid: Fid,
    local: &Located,
) -> Result<Option<LargeNeedle>, Problem> {
    let context = ReadContext { volume: &**volume, key: fid.key };
    let frame = read_frame(context, local).await;
    if frame.is_ok_and(|(head, _)| !local.is_erased(head.header().cookie)) {
        return Ok(None);
    }
    // Until the volume takes writes, a replica that has the record may not be a member.
    volume.check_takes_deletes().map_err(|refusal| write_problem(fid, &refusal.into()))?;
    let copy =
        copy_from_members(&state.settings.links, volume, fid.key).await.map_err(|error| {
            let text = format!(
                "needle {fid} is damaged on this server, and another replica has not sent its copy \
             ({error}); nothing was changed: try again"
            );
            Problem::new(Code::NotReady, text)
        })?;
    let Some(copy) = copy else { return Ok(None) };
    let needle = read_frame(context, &copy)
        .await
        .and_then(|(head, tail)| LargeNeedle::new(volume.clone(), copy, &head, tail));
    needle.map(Some).map_err(|error| read_problem(fid, &error))
}

/// Fails if there is a `copy`, and it has another cookie than `fid`.
pub(super) fn check_cookie(copy: Option<&LargeNeedle>, fid: Fid) -> Result<(), Problem> {
    if copy.is_some_and(|copy| copy.cookie() != fid.cookie) {
        return Err(write_problem(fid, &WriteError::CookieMismatch));
    }
    Ok(())
}
