//! The addresses that clients get, and by which a process reaches itself.

use reqwest::Method;

use super::{command, succeed};
use crate::{
    harness::{Server, free_port},
    http::{get, send},
    masters::submit,
    s3_client::Caller,
};

#[test]
fn with_the_settings_of_the_image_each_client_gets_urls_with_the_host_that_it_used() {
    let port = free_port();
    let image = Server::builder().env("DULSE_BIND", "0.0.0.0").env("DULSE_ADVERTISE", "127.0.0.1");
    let server = image.port("volume-port", port).start();
    for host in ["sibling", "10.1.2.3", "[fd00::1]", "127.0.0.1"] {
        let sent = format!("{host}:9333");
        let expected = format!("{host}:{port}");
        let ask = |method, path: &str, body: &str| {
            let headers = [("host", &*sent), ("content-type", "application/octet-stream")];
            send(method, &format!("{}{path}", server.master_url()), &headers, body.into())
        };
        let stored = ask(Method::POST, "/submit", "data").json();
        let fid = stored["fid"].as_str().unwrap();
        assert_eq!(stored["fileUrl"], format!("{expected}/{fid}"));
        let redirect = ask(Method::GET, &format!("/{fid}"), "").header("location");
        assert_eq!(redirect.unwrap(), format!("http://{expected}/{fid}"));
        let found = ask(Method::GET, &format!("/dir/lookup?fileId={fid}"), "").json();
        for location in [&ask(Method::GET, "/dir/assign", "").json(), &found["locations"][0]] {
            assert_eq!([&location["url"], &location["publicUrl"]], [&expected; 2]);
        }
        assert!(ask(Method::GET, "/", "").text().contains(&format!("//{expected}/ui")));
        let page = send(Method::GET, &server.volume_url(), &[("host", &expected)], Vec::new());
        assert!(page.text().contains(&server.master_url().replace("127.0.0.1", host)));
        for path in ["/", "/dir/status", "/cluster/health"] {
            assert!(!ask(Method::GET, path, "").text().contains("{host}"), "{path}");
        }
    }
}

#[test]
fn a_volume_server_redirects_to_the_host_that_its_client_used() {
    let holder = Server::builder().flag("--public-url={host}:81").start();
    let fid = submit(&holder.master_url(), "data");
    let other = holder.volume_server().flag("--read-mode=redirect").start();
    let url = format!("{}/{fid}", other.volume_url());
    let response = send(Method::GET, &url, &[("host", "files.example:82")], Vec::new());
    assert_eq!(response.header("location").unwrap(), format!("http://files.example:81/{fid}"));

    let (code, text) = command(&["volume", "--public-url={hostname}:81"]);
    assert!(code == 2 && text.contains("the only placeholder"), "{text}");
}

#[test]
fn a_public_url_with_a_path_is_given_to_applications_and_gets_no_request_from_dulse() {
    // Nothing listens there, as if the proxy refused every request.
    let location = format!("127.0.0.1:{}/files", free_port());
    let server = Server::builder().flag(format!("--public-url={location}/")).start();
    let master = server.master_url();
    let fid = submit(&master, "data");
    let headers = [("content-type", "application/octet-stream")];
    let stored = send(Method::POST, &format!("{master}/submit"), &headers, "data".into()).json();
    assert_eq!(stored["fileUrl"], format!("{location}/{}", stored["fid"].as_str().unwrap()));
    let found = get(&format!("{master}/dir/lookup?fileId={fid}")).json();
    let own_address = server.volume_url().replace("http://", "");
    for place in [&get(&format!("{master}/dir/assign")).json(), &found["locations"][0]] {
        assert_eq!([&place["url"], &place["publicUrl"]], [&own_address, &location]);
    }
    assert!(get(&format!("{master}/ui")).text().contains(&format!("{}/ui", server.volume_url())));

    let flag = format!("--master={}", server.master_address());
    assert_eq!(succeed(&["get", &flag, &format!("{location}/{fid}")]), "data");
    succeed(&["delete", &flag, stored["fid"].as_str().unwrap()]);
    let put = succeed(&["put", &flag, "--json", "Cargo.toml"]);
    assert!(put.contains(&format!("http://{location}/")), "{put}");

    let other = server.volume_server().flag("--read-mode=redirect").start();
    for redirecting in [&master, &other.volume_url()] {
        let target = get(&format!("{redirecting}/{fid}")).header("location");
        assert_eq!(target.unwrap(), format!("{}/{fid}", server.volume_url()));
    }
}

#[test]
fn a_public_url_has_no_scheme_and_a_plain_path() {
    for (url, reason) in [
        ("https://example.com/files", "without a scheme"),
        ("/files", "without a scheme"),
        ("example.com/files?a=b", "the path may have"),
        ("example.com/a/../b", "the path may have"),
        ("example.com/{host}", "the path may have"),
    ] {
        let (code, text) = command(&["volume", &format!("--public-url={url}")]);
        assert!(code == 2 && text.contains(reason), "{url}: {text}");
    }
}

#[test]
fn a_server_works_under_a_name_that_it_cannot_resolve() {
    let server =
        Server::builder().flag("--bind=127.0.0.1").flag("--advertise=store.invalid").start();
    let fid = submit(&server.master_url(), "data");
    assert_eq!(get(&format!("{}/{fid}", server.volume_url())).text(), "data");
    let s3 = Caller::of(&server);
    s3.put("/photos", Vec::new());
    s3.put("/photos/a", b"data".to_vec());
    assert_eq!(s3.get("/photos/a").text(), "data");
}
