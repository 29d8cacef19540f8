//! Restricts certain APIs and crates to one directory.

use crate::{
    paths::{lines_naming, named_paths},
    source::RustFile,
};

/// A restriction: under `within`, only files under `allowed` may name the paths in `prefixes`.
struct Door {
    within: &'static str,
    prefixes: &'static [&'static str],
    allowed: &'static [&'static str],
    reason: &'static str,
}

const DOORS: [Door; 2] = [
    Door {
        within: "volume/src/",
        prefixes: &["std::fs", "std::os::unix::fs", "tokio::fs", "rustix::fs", "rustix::io"],
        allowed: &["volume/src/disk/"],
        reason: "files are touched in volume/src/disk/ only, where faults are injected",
    },
    Door {
        within: "volume/src/format/",
        prefixes: &["tokio", "axum", "reqwest", "hyper", "tracing"],
        allowed: &[],
        reason: "the codec is pure",
    },
];

/// The crate whose names stay in one directory, because its generics spread.
const RAFT_CRATE: &str = "openraft";
const RAFT_HOME: &str = "master/raft/src/raft/";

pub(crate) const RULES: [fn(&RustFile) -> Vec<String>; 2] = [doors, raft_stays_home];

/// Reports production code that names a restricted path outside its allowed directory.
fn doors(file: &RustFile) -> Vec<String> {
    let mut found = Vec::new();
    if file.is_test {
        return found;
    }
    for door in DOORS.iter().filter(|door| file.path.starts_with(door.within)) {
        if door.allowed.iter().any(|allowed| file.path.starts_with(allowed)) {
            continue;
        }
        for (path, line) in named_paths(&file.production) {
            if door.prefixes.iter().any(|prefix| is_below(&path, prefix)) {
                found.push(format!("{}:{line}: `{path}`: {}", file.path, door.reason));
            }
        }
    }
    found
}

/// Reports uses of openraft outside its directory, including those in macros and tests.
fn raft_stays_home(file: &RustFile) -> Vec<String> {
    if file.path.starts_with(RAFT_HOME) || file.path.starts_with("tests/tidy/") {
        return Vec::new();
    }
    let lines = lines_naming(file, RAFT_CRATE);
    let violation =
        |line| format!("{}:{line}: {RAFT_CRATE} is named in {RAFT_HOME} only", file.path);
    lines.into_iter().map(violation).collect()
}

fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::parse;

    #[test]
    fn file_access_outside_the_disk_module_is_found_except_in_tests() {
        let bad = "use std::{fs::File, io};\nfn a() { std::fs::read(\"b\"); }\nuse rustix::fs as f;\n#[cfg(test)]\nmod tests { use std::fs; }\n";
        assert_eq!(doors(&parse("volume/src/store.rs", bad)).len(), 3);
        assert_eq!(doors(&parse("volume/src/disk/file.rs", bad)), Vec::<String>::new());
        assert_eq!(doors(&parse("master/src/a.rs", bad)), Vec::<String>::new());
        assert_eq!(doors(&parse("volume/src/format/a.rs", "use tokio::io::AsyncRead;")).len(), 1);
        assert_eq!(
            doors(&parse("volume/src/format/a.rs", "use tokio_util::io::A;")),
            Vec::<String>::new()
        );
    }

    #[test]
    fn a_raft_name_elsewhere_is_found_in_macros_too() {
        let bad = format!("fn a() {{ println!(\"{{:?}}\", {RAFT_CRATE}::Raft); }}\n");
        assert_eq!(raft_stays_home(&parse("master/src/server.rs", &bad)).len(), 1);
        assert_eq!(
            raft_stays_home(&parse("master/raft/src/raft/a.rs", &bad)),
            Vec::<String>::new()
        );
    }
}
