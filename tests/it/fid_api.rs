//! The fid API as clients of SeaweedFS use it.
