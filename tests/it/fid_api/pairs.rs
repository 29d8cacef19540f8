//! Metadata uploaded as `Seaweed-Name` headers.

use reqwest::Method;

use crate::{
    harness::Server,
    http::{Answer, get, send},
    needles::assign,
};

fn round_trip(names: &[impl std::fmt::Display]) -> Answer {
    let server = Server::builder().start();
    let url = assign(&server).url;
    let names: Vec<_> = names.iter().map(|name| format!("Seaweed-{name}")).collect();
    let headers: Vec<_> = names.iter().map(|name| (name.as_str(), "red")).collect();
    assert_eq!(send(Method::PUT, &url, &headers, vec![1]).status, 201);
    let answer = get(&url);
    assert!(names.iter().all(|name| answer.header(name).as_deref() == Some("red")), "{answer:?}");
    answer
}

#[test]
fn a_pair_has_both_names_unless_a_browser_or_proxy_acts_on_it() {
    let names = [
        "Color",
        "Set-Cookie",
        "Location",
        "Link",
        "Transfer-Encoding",
        "Content-Encoding",
        "Clear-Site-Data",
        "Referrer-Policy",
        "Service-Worker-Allowed",
        "X_Accel_Redirect",
        "Seaweed-S3",
    ];
    let answer = round_trip(&names);
    for name in names {
        assert_eq!(answer.header(name).as_deref(), (name == "Color").then_some("red"), "{name}");
    }
}

#[test]
fn many_pairs_stay_within_the_header_limit_of_clients() {
    assert!(round_trip(&Vec::from_iter(0..80)).headers.len() < 100);
}
