//! The pages work under any path of a reverse proxy, because no link leaves that path.

use std::collections::BTreeSet;

use reqwest::Url;

use super::operator::upload;
use crate::{harness::Server, http::get};

/// The values of the attributes in `html` that hold URLs.
fn links(html: &str) -> impl Iterator<Item = &str> {
    let values = [" href=\"", " src=\"", " action=\""].map(|start| html.split(start).skip(1));
    values.into_iter().flatten().filter_map(|rest| rest.split('"').next())
}

/// Resolves each link of a page as a browser does behind the proxy, and returns the URLs that the
/// proxy would request.
fn proxied_links(server: &str, path: &str) -> Vec<String> {
    const PROXY: &str = "http://proxy.example/a/b";
    let page = Url::parse(&format!("{PROXY}{path}")).unwrap();
    let html = get(&format!("{server}{path}")).text();
    let targets = links(&html).map(|link| page.join(link).unwrap());
    let targets: Vec<Url> = targets.filter(|target| target.host() == page.host()).collect();
    assert!(targets.iter().any(|target| target.path().ends_with("/ui/style.css")), "{html}");
    let upstream = |target: &Url| match target.as_str().strip_prefix(PROXY) {
        Some(below) => format!("{server}{below}"),
        None => panic!("{path} links to {target}"),
    };
    targets.iter().map(upstream).collect()
}

#[test]
#[ignore = "scenario"]
fn scenario_every_link_of_every_page_stays_under_a_proxys_path() {
    let server = Server::builder().start();
    let fid = upload(&server, "", 10).0.fid;
    let mut targets = BTreeSet::new();
    for path in ["/", "/ui", "/ui/", "/ui/index.html"] {
        targets.extend(proxied_links(&server.master_url(), path));
        targets.extend(proxied_links(&server.volume_url(), path));
    }
    let volume = format!("volumes/{}", fid.split(',').next().unwrap());
    let file = format!("fids?fid={fid}");
    for page in ["servers", "volumes", &volume, "collections", "events", "fids", &file, "s3"] {
        targets.extend(proxied_links(&server.master_url(), &format!("/ui/{page}")));
    }
    for target in targets.iter().filter(|target| !target.ends_with("/submit")) {
        assert_eq!(get(target).status, 200, "{target}");
    }
}
