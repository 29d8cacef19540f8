//! A disk that is mounted read-only, as after a file system error.

use std::process::Command;

use crate::prerequisites::skip;

/// Whether a server can get mounts of its own. If not, the caller returns.
pub(crate) fn can_mount() -> bool {
    let probe = ["--mount", "mount", "--bind", "/etc/hosts", "/etc/hosts"];
    let works = Command::new("unshare").args(probe).output().is_ok_and(|it| it.status.success());
    if !works {
        skip("root, for a mount namespace");
    }
    works
}
