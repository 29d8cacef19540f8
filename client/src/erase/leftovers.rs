//! Decides which leftovers an erase deletes. Pure.
//!
//! A *leftover* is a marked chunk that no live manifest lists. Its file was overwritten or deleted, or its
//! upload was abandoned or is still in progress.

use std::collections::{HashMap, HashSet};

use dulse_shared::{
    id::{Fid, Ts},
    wire::chunk_mark::UploadId,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Leftover {
    pub(super) fid: Fid,
    pub(super) stamp: Ts,
    pub(super) upload: UploadId,
}

/// What is known of the manifests that the listing has not found live.
#[derive(Default)]
pub(super) struct Evidence {
    /// The chunks of those that had ended before the listing.
    pub(super) ended: HashSet<Fid>,
    /// The chunks of the others. Such a manifest may have been stored after its volume was listed.
    pub(super) needed: HashSet<Fid>,
    /// The upload of each marked chunk that has ended.
    pub(super) uploads: HashMap<Fid, UploadId>,
}

/// The leftovers that can be deleted. An upload whose chunks are all older than `abandoned_before` is over.
pub(super) fn deletable(
    leftovers: &[Leftover],
    evidence: &Evidence,
    abandoned_before: Ts,
) -> Vec<Leftover> {
    let live = leftovers.iter().map(|it| (&it.fid, &it.upload));
    let listed = live.chain(&evidence.uploads).filter(|(chunk, _)| evidence.ended.contains(chunk));
    let ended: HashSet<UploadId> = listed.map(|(_, upload)| *upload).collect();
    let recent = leftovers.iter().filter(|it| it.stamp >= abandoned_before);
    let recent: HashSet<UploadId> = recent.map(|it| it.upload).collect();
    let may_go = |it: &&Leftover| {
        (ended.contains(&it.upload) || !recent.contains(&it.upload))
            && !evidence.needed.contains(&it.fid)
    };
    leftovers.iter().filter(may_go).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fid(key: u8) -> Fid {
        format!("1,{key:02x}637037d6").parse().unwrap()
    }

    /// Two leftovers of one upload, with the keys and stamps 10 and 20.
    fn upload() -> [Leftover; 2] {
        let upload = UploadId::random();
        [10, 20].map(|key| Leftover { fid: fid(key), stamp: Ts(key.into()), upload })
    }

    #[test]
    fn an_upload_without_a_manifest_is_spared_until_its_newest_chunk_is_old() {
        let upload = upload();
        assert_eq!(deletable(&upload, &Evidence::default(), Ts(20)), []);
        assert_eq!(deletable(&upload, &Evidence::default(), Ts(21)), upload);
    }

    #[test]
    fn an_ended_manifest_takes_the_failed_attempts_of_its_upload_along_and_no_other_upload() {
        let ours = upload();
        let other = upload().map(|it| Leftover { fid: fid(40), ..it });
        let ended = HashSet::from([fid(30)]);
        let evidence = Evidence {
            ended,
            uploads: HashMap::from([(fid(30), ours[0].upload)]),
            ..Evidence::default()
        };
        assert_eq!(deletable(&[ours, other].concat(), &evidence, Ts(0)), ours);
    }

    #[test]
    fn a_chunk_is_spared_if_a_manifest_has_listed_it_since_the_listing_began() {
        let upload = upload();
        let [ended, needed] = [(); 2].map(|()| HashSet::from([fid(10)]));
        assert_eq!(
            deletable(&upload, &Evidence { ended, needed, ..Evidence::default() }, Ts(99)),
            upload[1..]
        );
    }
}
