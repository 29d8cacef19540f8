//! A replica's volume file as it is sent despite bad sectors.

use std::sync::Arc;

use crate::{
    disk::{Stub, VolumeFile, ZeroFilled},
    engine::volume::Volume,
    format::Superblock,
};

/// The volume's file `dat` of this compaction `revision`, with zeros for its bad sectors and with
/// its superblock from memory. The receiver needs an intact index to get past the zeros.
pub(crate) fn zero_filled(
    volume: &Volume,
    dat: Arc<dyn VolumeFile>,
    revision: u16,
) -> Arc<dyn VolumeFile> {
    let superblock = Superblock { compaction_revision: revision, ..volume.published().superblock };
    Arc::new(ZeroFilled::with_header(dat, superblock.encode().to_vec()))
}

/// Like [`zero_filled`], for a stub as it is stored.
pub(crate) fn zero_filled_stub(stub: &Stub) -> Arc<dyn VolumeFile> {
    Arc::new(ZeroFilled::with_header(stub.stored_file().clone(), stub.header().to_vec()))
}
