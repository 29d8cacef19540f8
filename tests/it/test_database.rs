//! With `DULSE_TEST_POSTGRES` set to a URL, every test cluster keeps its catalog in a schema of that database.
//! With `DULSE_TEST_PGBOUNCER` too, dulse connects to that URL instead, which must lead to the same database.
//!
//! A cluster is known by its masters' ports, so its gateways and commands get the URL by their `--master`.

use std::{
    collections::BTreeMap,
    process::Command,
    sync::{Mutex, PoisonError},
};

use crate::harness::{Server, dulse};

const URL_VARIABLE: &str = "DULSE_CATALOG_URL";
const POOLER_VARIABLE: &str = "DULSE_TEST_PGBOUNCER";

/// The URL of each cluster, by its data directory or list of peers, and by its masters' ports.
static URLS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// The URL of a new, empty schema.
pub fn new_schema() -> String {
    let server = std::env::var("DULSE_TEST_POSTGRES").expect("set DULSE_TEST_POSTGRES to a URL");
    let name = format!("dulse_test_{:016x}", rand::random::<u64>());
    sql(&server, &format!("CREATE SCHEMA {name}"));
    let server = std::env::var(POOLER_VARIABLE).unwrap_or(server);
    let separator = if server.contains('?') { '&' } else { '?' };
    format!("{server}{separator}options=-c%20search_path%3D{name}")
}

/// Runs statements in one transaction, and returns the rows of the last.
pub fn sql(url: &str, statements: &str) -> String {
    // A pooler refuses psql's way of selecting the schema.
    let url = match [POOLER_VARIABLE, "DULSE_TEST_POSTGRES"].map(std::env::var) {
        [Ok(pooler), Ok(server)] => url.replace(&pooler, &server),
        _ => url.to_owned(),
    };
    let output =
        Command::new("psql").args(["-XqAtw", "--command", statements, &url]).output().unwrap();
    assert!(output.status.success(), "{statements}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// The environment variable with the catalog URL of a command's cluster. `None` if the catalog is
/// embedded, or if the test has set the variable itself.
pub fn catalog_variable(command: &Command) -> Option<(String, String)> {
    if std::env::var_os("DULSE_TEST_POSTGRES").is_none()
        || variable(command, URL_VARIABLE).is_some()
    {
        return None;
    }
    let mut urls = URLS.lock().unwrap_or_else(PoisonError::into_inner);
    let own_port = match command.get_args().next().and_then(|role| role.to_str()) {
        Some("server") => flag(command, "--master-port"),
        Some("master") => flag(command, "--port"),
        _ => None,
    };
    let url = match own_port {
        Some(port) => {
            let cluster = flag(command, "--peers").or_else(|| flag(command, "--dir"));
            let url =
                urls.entry(cluster.unwrap_or(port.clone())).or_insert_with(new_schema).clone();
            urls.insert(port, url.clone());
            Some(url)
        }
        None => {
            let masters = flag(command, "--master").or_else(|| variable(command, "DULSE_MASTER"));
            let port =
                masters.as_deref().and_then(|it| it.split([',', ':']).nth(1)?.split('.').next());
            port.and_then(|port| urls.get(port).cloned())
        }
    };
    Some((URL_VARIABLE.to_owned(), url?))
}

/// The URL of a server's catalog. None if it is embedded.
pub fn catalog_url(server: &Server) -> Option<String> {
    catalog_variable(dulse().env("DULSE_MASTER", server.master_address())).map(|(_, url)| url)
}

fn flag(command: &Command, name: &str) -> Option<String> {
    let args: Vec<_> = command.get_args().map(|arg| arg.to_string_lossy()).collect();
    let joined = args.iter().find_map(|arg| arg.strip_prefix(name)?.strip_prefix('='));
    let separate = args.windows(2).find(|pair| pair[0] == name).map(|pair| &*pair[1]);
    joined.or(separate).map(str::to_owned)
}

fn variable(command: &Command, name: &str) -> Option<String> {
    let (_, value) = command.get_envs().find(|(known, _)| *known == name)?;
    Some(value?.to_string_lossy().into_owned())
}
