//! The order of the top-level modules in a crate. Production code imports only from those below it,
//! so they form no cycle.

use std::collections::BTreeSet;

use crate::{
    modules::{Module, Modules, Reference},
    source::RustFile,
};

/// Each crate's source directory and its top-level modules, top layer first. `lib.rs` or `main.rs` is
/// above them all. A crate that lists none is a single layer.
const LAYERS: &[(&str, &[&str])] = &[
    ("cli/src/", &[]),
    ("cli/commands/src/", &[]),
    (
        "cli/roles/src/",
        &["roles", "admin", "flags", "command_log", "routing", "s3_catalog", "complete_replicas"],
    ),
    ("backup/src/", &["server", "rounds", "directory"]),
    (
        "catalog/src/",
        &[
            "changes",
            "conformance",
            "lineage",
            "memory",
            "row_stream",
            "protocol",
            "placement",
            "counter",
            "checksum",
            "contract",
        ],
    ),
    ("catalog/postgres/src/", &["migration", "selection", "database"]),
    (
        "client/src/",
        &[
            "erase",
            "undelete",
            "listing",
            "fid_list",
            "event",
            "time_range",
            "admin",
            "files",
            "retry",
            "error",
        ],
    ),
    ("master/src/", &["server", "http", "recovery", "commands"]),
    (
        "master/core/src/",
        &[
            "testing",
            "assembly",
            "gauges",
            "graphs",
            "http",
            "health",
            "catalog_service",
            "assign",
            "convergence",
            "coding",
            "control",
            "cluster",
            "config",
            "plan",
            "volume_layout",
            "placement",
            "topology",
        ],
    ),
    (
        "master/raft/src/",
        &[
            "testing",
            "key_range",
            "cluster_log",
            "raft",
            "catalog",
            "cluster_state",
            "storage",
            "finding",
            "config",
        ],
    ),
    (
        "s3/src/",
        &[
            "port",
            "hook",
            "minio_admin",
            "accounts",
            "dialect_admin",
            "identity_admin",
            "access_admin",
            "target_admin",
            "user_import",
            "provisioning",
            "declaration",
        ],
    ),
    ("s3/gateway/src/", &["admin", "rebuild", "import", "api", "gateway", "workers"]),
    (
        "s3/minio/src/",
        &[
            "survey",
            "drive",
            "inventory",
            "meaning",
            "kms",
            "stream",
            "server_config",
            "bucket",
            "walk",
            "xl_meta",
            "version",
            "content",
            "checksums",
            "msgpack",
            "error",
        ],
    ),
    (
        "s3/store/src/",
        &["remote", "auth", "data", "metadata", "audit", "protocol", "error", "flaw"],
    ),
    (
        "shared/src/",
        &[
            "process",
            "net",
            "form",
            "history",
            "runtime",
            "wire",
            "address",
            "id",
            "traffic",
            "memory",
            "capacity",
            "disk",
            "text_file",
            "size",
            "duration",
            "timestamp",
            "shell",
            "terminal",
            "plural",
            "version",
            "backoff",
            "pacer",
            "clock",
            "platform",
            "mount_table",
        ],
    ),
    (
        "image/src/",
        &[
            "link_query",
            "queue",
            "supervisor",
            "worker",
            "render",
            "colours",
            "encode",
            "decode",
            "metadata",
            "limits",
            "transform",
        ],
    ),
    ("shared/codec/src/", &["code", "kernel", "error", "field", "md5"]),
    (
        "volume/src/",
        &[
            "server",
            "offline",
            "http",
            "cluster",
            "coding",
            "replication",
            "maintenance",
            "io",
            "store",
            "engine",
            "replica",
            "disk",
            "erasure",
            "config",
            "format",
        ],
    ),
];

/// The module for old formats and names. It has no layer: an adapter uses whatever replaced the old
/// form, and is called wherever the old form arrives.
const COMPAT: &str = "compat";

/// Rust puts exported macros at the root of their crate, wherever they are defined.
const EXPORTED_MACROS: [&str; 2] = ["crate::json_text", "crate::random_id"];

/// Checks each crate of [`LAYERS`] that is among `files`.
pub(crate) fn violations(files: &[RustFile]) -> Vec<String> {
    let is_present = |root: &str| files.iter().any(|file| file.path.starts_with(root));
    let crates = LAYERS.iter().filter(|(root, layers)| is_present(root) && !layers.is_empty());
    crates.flat_map(|(root, layers)| check_crate(root, layers, files)).collect()
}

fn check_crate(root: &str, layers: &[&str], files: &[RustFile]) -> Vec<String> {
    let modules = Modules::new(root, files);
    let mut found = table_mismatches(root, layers, &modules);
    for module in modules.production() {
        found.extend(upward_imports(layers, &modules, module));
    }
    found
}

/// The table lists every top-level module, and nothing else.
fn table_mismatches(root: &str, layers: &[&str], modules: &Modules<'_>) -> Vec<String> {
    let present: BTreeSet<&str> =
        modules.production().filter_map(Module::top_level).filter(|name| *name != COMPAT).collect();
    let unlisted = present.iter().filter(|name| !layers.contains(name)).map(|name| {
        format!(
            "{root}{name}: this top-level module has no layer: move it into one, or add it to \
             LAYERS in {}, above the modules that it imports",
            file!()
        )
    });
    let stale = layers.iter().filter(|name| !present.contains(*name)).map(|name| {
        format!("{}: {root} has no module `{name}`: remove it from LAYERS, or rename it", file!())
    });
    unlisted.chain(stale).collect()
}

/// The first reference to each layer above that of `module`.
fn upward_imports<'a>(
    layers: &[&str],
    modules: &'a Modules<'a>,
    module: &'a Module<'a>,
) -> Vec<String> {
    let own = module.top_level();
    if own == Some(COMPAT) {
        return Vec::new();
    }
    let Some(depth) = layers.iter().position(|layer| Some(*layer) == own) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    let mut reported = BTreeSet::new();
    for Reference { path, line, target, route } in modules.references(module) {
        // The first other layer counts. What that one re-exports is checked there.
        let entered = route.iter().filter_map(|step| step.top_level()).find(|it| Some(*it) != own);
        let above = match entered.or(target.module().top_level()) {
            Some(layer) if layers[..depth].contains(&layer) => format!("`{layer}`"),
            Some(_) => continue,
            None if EXPORTED_MACROS.contains(&&*path.to_string()) => continue,
            None => "the crate root".to_owned(),
        };
        if reported.insert(above.clone()) {
            found.push(format!(
                "{}:{line}: `{path}`: {above} is above `{}`: move the definition down, or this code up",
                module.file.path, layers[depth]
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{assert_tidy, crates::CRATES, source::parse};

    const ORDER: [&str; 3] = ["server", "store", "disk"];

    /// The violations of a small layered crate, given the text of a file in its middle layer.
    fn with_log(layers: &[&str], text: &str) -> Vec<String> {
        let files = [
            (
                "lib.rs",
                "pub use server::{Server, Server as Daemon, routes, config::*};
                 pub use disk::{File, file::*};
                 fn main() {}",
            ),
            ("server/mod.rs", "pub use {crate::disk::File, run::Server};"),
            ("server/run.rs", "use crate::{File, store::log}; pub struct Server;"),
            ("server/routes.rs", "pub fn list() {}"),
            ("server/config.rs", "pub struct Config;"),
            ("store/mod.rs", "pub mod log;"),
            ("store/log.rs", text),
            ("disk/mod.rs", "pub use file::File;"),
            ("disk/file.rs", "pub struct File; pub fn open() {}"),
            ("tests/mod.rs", "use crate::Server;"),
        ];
        let files = files.map(|(path, text)| parse(&format!("a/src/{path}"), text));
        check_crate("a/src/", layers, &files)
    }

    #[test]
    fn downward_imports_other_crates_and_test_code_pass() {
        for text in [
            "use crate::{disk::File, open}; fn a(_: crate::File) { b!(crate::disk::file::open()); }",
            "use {a::a, b::*, server::Other, super::*}; fn c(server: u8) { d!(server, e::server); }",
            "mod inner { use super::super::log; }",
            "#[cfg(test)] mod tests { use crate::Server; }",
            "impl A { #[cfg(test)] fn b() { crate::tests::c(); } }",
        ] {
            assert_tidy(with_log(&ORDER, text));
        }
    }

    #[test]
    fn an_upward_import_is_found_however_it_is_written() {
        for text in [
            "use crate::server::Server;",
            "use super::super::server;",
            "use crate::{disk, server::{self as front}};",
            "use crate::server::*;",
            "use crate::server::File;",
            "use crate::Server;",
            "use crate::Daemon;",
            "use crate::Config;",
            "fn a() { crate::routes::list(); }",
            "fn a() { use crate::Server; }",
            "mod inner { use super::super::super::Server; }",
            "fn a() { b!(1, [crate::Server::<u8>::new()]); }",
            "a! { use crate::{disk::File, server::Server}; }",
            "macro_rules! a { () => { $crate::Daemon }; }",
            "#[arg(value_parser = crate::routes::list)] struct A;",
            "#[serde(with = \"crate::routes\")] struct A;",
        ] {
            let found = with_log(&ORDER, text);
            let is_expected = |line: &String| {
                line.starts_with("a/src/store/log.rs:1:")
                    && line.contains("`server` is above `store`")
            };
            assert!(found.len() == 1 && is_expected(&found[0]), "{text}: {found:?}");
        }
    }

    #[test]
    fn the_crate_root_is_above_every_layer() {
        for text in ["use crate::*;", "use crate as all;", "fn a() { crate::main(); }"] {
            let found = with_log(&ORDER, text);
            assert!(
                found.len() == 1 && found[0].contains("crate root is above"),
                "{text}: {found:?}"
            );
        }
    }

    #[test]
    fn a_module_without_an_entry_and_an_entry_without_a_module_are_found() {
        let found = with_log(&["server", "engine", "disk"], "");
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("a/src/store: this top-level module has no layer"));
        assert!(found[1].contains("a/src/ has no module `engine`: remove it"));
    }

    #[test]
    fn the_table_has_exactly_the_crates_of_the_product() {
        let dirs = CRATES.iter().map(|(dir, _)| format!("{dir}/src/"));
        let present: BTreeSet<String> = dirs.chain(["cli/src/".to_owned()]).collect();
        assert_eq!(present, LAYERS.iter().map(|(dir, _)| dir.to_string()).collect());
    }
}
