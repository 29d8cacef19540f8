//! The OpenAPI descriptions list exactly the public routes. `scripts/check openapi` compares the responses.

use std::{collections::BTreeSet, fs, path::Path};

use reqwest::Method;
use serde_json::Value;
use syn::{
    Expr, Lit, Pat,
    visit::{self, Visit},
};

use crate::{
    harness::Server,
    http::{get, send},
    needles::Needles,
};

const MASTER: &str = "/openapi.json";
const VOLUME: &str = "/openapi-volume.json";
const METHODS: [&str; 8] = ["get", "head", "put", "post", "delete", "options", "patch", "trace"];

fn description(server: &Server, path: &str) -> Value {
    let response = get(&format!("{}{path}", server.master_url()));
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()
}

/// Paths and their methods.
fn operations(description: &Value) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::new();
    for (path, item) in description["paths"].as_object().unwrap() {
        let methods = METHODS.into_iter().filter(|method| item.get(method).is_some());
        found.extend(methods.map(|method| (path.clone(), method.to_owned())));
    }
    found
}

/// Whether the path belongs to the web pages, their assets or their data, which are not part of the
/// API.
fn is_page(path: &str) -> bool {
    matches!(path, "/" | "/ui" | "/favicon.ico") || path.starts_with("/ui/")
}

fn source(path: impl AsRef<Path>) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn string(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Lit(syn::ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

/// The functions that a chain such as `get(a).post(b).layer(c)` calls.
fn called(expression: &Expr) -> Vec<String> {
    match expression {
        Expr::MethodCall(call) => [called(&call.receiver), vec![call.method.to_string()]].concat(),
        Expr::Call(call) => called(&call.func),
        Expr::Path(path) => path.path.segments.iter().map(|it| it.ident.to_string()).collect(),
        _ => Vec::new(),
    }
}

/// The routes of axum routers. The method may be `any`.
#[derive(Default)]
struct AxumRoutes {
    routes: BTreeSet<(String, String)>,
    /// The functions and modules whose routers are merged in.
    merged: Vec<String>,
}

impl Visit<'_> for AxumRoutes {
    fn visit_expr_method_call(&mut self, call: &syn::ExprMethodCall) {
        match call.method.to_string().as_str() {
            "route" => {
                let path = string(&call.args[0]).expect("a public route's path is a literal");
                let mut methods = called(&call.args[1]);
                methods.retain(|name| name == "any" || METHODS.contains(&name.as_str()));
                assert!(!methods.is_empty(), "cannot tell the methods of {path}");
                self.routes.extend(methods.into_iter().map(|method| (path.clone(), method)));
            }
            "merge" => self.merged.push(called(&call.args[0]).remove(0)),
            name @ ("nest" | "nest_service" | "route_service") => panic!("cannot follow {name}"),
            _ => {}
        }
        visit::visit_expr_method_call(self, call);
    }
}

/// The paths and methods of the master's public port.
pub fn master_routes() -> BTreeSet<(String, String)> {
    let mut found = AxumRoutes::default();
    for path in ["master/core/src/http/routes.rs", "master/src/http/page_routes.rs"] {
        let text = source(path);
        found.visit_file(&syn::parse_file(&text).unwrap());
        // That parameter is the second file's router.
        for name in found.merged.drain(..).filter(|name| name != "administration") {
            assert!(text.contains(&format!("fn {name}(")), "move the routes of {name} to {path}");
        }
    }
    found.routes
}

/// The paths that code matches or compares with: the volume server has no router.
#[derive(Default)]
struct ComparedPaths(BTreeSet<String>);

impl Visit<'_> for ComparedPaths {
    fn visit_pat(&mut self, pattern: &Pat) {
        if let Pat::Lit(syn::ExprLit { lit: Lit::Str(text), .. }) = pattern {
            self.0.insert(text.value());
        }
        visit::visit_pat(self, pattern);
    }

    fn visit_expr_binary(&mut self, binary: &syn::ExprBinary) {
        self.0.extend([&binary.left, &binary.right].into_iter().filter_map(|side| string(side)));
        visit::visit_expr_binary(self, binary);
    }
}

pub fn volume_paths() -> BTreeSet<String> {
    let mut found = ComparedPaths::default();
    for file in ["volume/src/http/router.rs", "volume/src/http/pages.rs"] {
        found.visit_file(&syn::parse_file(&source(file)).unwrap());
    }
    found.0.into_iter().filter(|path| path.starts_with('/')).collect()
}

#[test]
fn the_master_has_exactly_the_described_routes() {
    let described = operations(&description(&Server::builder().start(), MASTER));
    let mut routes = master_routes();
    routes.retain(|(path, _)| !is_page(path));
    let serves = |route: &(String, String), operation: &(String, String)| {
        route.0 == operation.0 && (route.1 == "any" || route.1 == operation.1)
    };
    let missing: Vec<_> =
        routes.iter().filter(|route| !described.iter().any(|it| serves(route, it))).collect();
    assert!(missing.is_empty(), "add to master/openapi/master.json: {missing:?}");
    let extra: Vec<_> =
        described.iter().filter(|it| !routes.iter().any(|route| serves(route, it))).collect();
    assert!(extra.is_empty(), "described, but not served: {extra:?}");
}

#[test]
fn the_volume_server_has_exactly_the_described_routes() {
    let server = Server::builder().start();
    let fid = Needles::default().put(&server, b"content").fid;
    let (volume, needle) = fid.split_once(',').unwrap();
    let is_served = |path: &str, method: &str| {
        let path = path.replace("{fid}", &fid).replace("{volumeId}", volume);
        let url = format!("{}{}", server.volume_url(), path.replace("{needle}", needle));
        let method = method.to_uppercase().parse().unwrap();
        let status = send(method, &url, &[("content-type", "text/plain")], Vec::new()).status;
        !matches!(status, 400 | 405)
    };
    // Every path accepts OPTIONS and HEAD, and the other forms of a fid all its methods. They are described once.
    let forms = ["/{volumeId}/{needle}", "/{volumeId}/{needle}/{name}", "/{volumeId}/{needle}/a/b"];
    let paths = volume_paths()
        .into_iter()
        .filter(|path| !is_page(path))
        .collect::<BTreeSet<_>>()
        .into_iter()
        .chain(forms.map(str::to_owned));
    let candidates = paths
        .map(|path| (path, "get".to_owned()))
        .chain(METHODS.map(|method| ("/{fid}".to_owned(), method.to_owned())));
    let served: BTreeSet<_> = candidates.filter(|(path, method)| is_served(path, method)).collect();
    let described = operations(&description(&server, VOLUME));
    let missing = &served - &described;
    let extra = &described - &served;
    assert!(missing.is_empty(), "add to master/openapi/volume.json: {missing:?}");
    assert!(extra.is_empty(), "described, but not served: {extra:?}");
}

fn references(node: &Value) -> Vec<&str> {
    match node {
        Value::Object(fields) => {
            let own = fields.get("$ref").and_then(Value::as_str);
            fields.values().flat_map(references).chain(own).collect()
        }
        Value::Array(items) => items.iter().flat_map(references).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn each_description_is_self_contained_and_has_the_manuals_error_codes() {
    let server = Server::builder().start();
    let manual = source("docs/reference/http-api.md");
    // Another test compares this table with the program.
    let rows = manual.split_once("## Error codes").unwrap().1.lines();
    let codes: BTreeSet<&str> =
        rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect();
    for path in [MASTER, VOLUME] {
        let description = description(&server, path);
        assert_eq!(description["info"]["version"], env!("CARGO_PKG_VERSION"));
        for reference in references(&description) {
            assert!(description.pointer(&reference[1..]).is_some(), "{path} lacks {reference}");
        }
        let described = description["components"]["schemas"]["ErrorCode"]["enum"].as_array();
        let described = described.unwrap().iter().filter_map(Value::as_str);
        assert_eq!(described.collect::<BTreeSet<_>>(), codes);
    }
}

#[test]
fn a_closed_server_serves_the_descriptions_with_the_address_that_the_client_can_use() {
    let server = Server::builder().flag("--s3-only").flag("--public-url={host}:8443").start();
    assert_eq!(description(&server, MASTER)["servers"][0]["url"], "/");
    let url = format!("{}{VOLUME}", server.master_url());
    let volume = send(Method::GET, &url, &[("host", "files.example.com:9333")], Vec::new()).json();
    let variables = &volume["servers"][0]["variables"];
    assert_eq!(variables["scheme"]["default"], "http");
    assert_eq!(variables["address"]["default"], "files.example.com:8443");
}

#[test]
fn a_disk_type_that_no_server_has_is_a_bad_request_on_every_route() {
    let server = Server::builder().start();
    let post = |route: &str, disk: &str| {
        let url = format!("{}/{route}?count=1&disk={disk}", server.master_url());
        send(Method::POST, &url, &[("content-type", "text/plain")], b"content".to_vec())
    };
    for route in ["dir/assign", "submit", "vol/grow"] {
        let message = post(route, "tape").error(400, "bad_request");
        assert!(message.contains("a disk of type \"tape\""), "{message}");
        assert!(post(route, "HDD").status < 300);
    }
}
