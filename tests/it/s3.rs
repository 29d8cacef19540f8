//! The S3 API with signed requests: what is refused, what is stored, and what is recreated.

use std::{collections::BTreeMap, fs, thread, time::Duration};

use reqwest::Method;

use crate::{
    harness::{Server, dulse, eventually, run},
    http::{Answer, attempt, send},
    needles::body,
    s3_client::{Caller, PART_BYTES, elements, s3},
    s3_locality::three_gateways,
};

const LIMIT: Duration = Duration::from_secs(30);

#[test]
fn keys_are_what_clients_say_and_no_paths() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let long = "l".repeat(1024);
    let keys = ["a/b", "a/b/c", "x//y", "tail/", "%2B%20%2525", "%C3%A9%E6%97%A5", &long];
    for (n, key) in keys.iter().enumerate() {
        caller.put(&format!("/bucket/{key}"), body(n as u64, n * 100));
    }
    let listed = elements(&caller.get("/bucket?list-type=2&encoding-type=url").text(), "Key");
    let mut expected = keys.to_vec();
    // By the bytes of what they stand for.
    expected.sort_by_key(|key| percent_encoding::percent_decode_str(key).collect::<Vec<u8>>());
    assert_eq!(listed, expected);
    for (n, key) in keys.iter().enumerate() {
        assert_eq!(caller.get(&format!("/bucket/{key}")).body, body(n as u64, n * 100), "{key}");
    }
    let folded = caller.get("/bucket?delimiter=%2F&list-type=2&prefix=a%2F").text();
    assert_eq!(elements(&folded, "Key"), ["a/b"]);
    assert!(folded.contains("<CommonPrefixes><Prefix>a/b/</Prefix></CommonPrefixes>"), "{folded}");
    assert_eq!(caller.send(Method::DELETE, "/bucket", &[], Vec::new()).status, 409);
}

#[test]
fn a_body_that_is_not_as_announced_is_refused() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let put = |len: &str, trailer: &str| {
        let headers = [
            ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
            ("x-amz-decoded-content-length", len),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ];
        let body = format!("3\r\nabc\r\n0\r\n{trailer}\r\n");
        caller.send(Method::PUT, "/bucket/a", &headers, body.into_bytes()).status
    };
    let sum = "x-amz-checksum-crc32:NSRBwg==\r\n";
    assert_eq!(put("3", sum), 200);
    assert_eq!(put("1000", sum), 400);
    assert_eq!(put("3", ""), 400);
    assert_eq!(put("3", &sum.replace('N', "M")), 400);
    let more = [("x-amz-write-offset-bytes", "3")];
    assert_eq!(caller.send(Method::PUT, "/bucket/a", &more, b"def".to_vec()).status, 501);
    assert_eq!(caller.get("/bucket/a").body, b"abc");
    let nul = caller.send(Method::DELETE, "/bucket/a%00b", &[], Vec::new());
    assert_eq!(nul.status, 400, "{}", nul.text());
}

#[test]
#[ignore = "scenario"]
fn scenario_requests_without_permission_are_refused() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/private", Vec::new());
    caller.put("/private/a", b"a".to_vec());
    let url = format!("http://{}/private/a", caller.host);
    assert_eq!(send(Method::GET, &url, &[], Vec::new()).status, 403);
    // What is private stays so in a bucket that is not.
    let shared = [("x-amz-acl", "public-read")];
    assert_eq!(caller.send(Method::PUT, "/shared", &shared, Vec::new()).status, 200);
    caller.put("/shared/private", b"a".to_vec());
    assert_eq!(caller.send(Method::PUT, "/shared/a", &shared, b"a".to_vec()).status, 200);
    for (target, status) in
        [("a", 200), ("a?tagging", 403), ("private", 403), ("private?tagging", 403)]
    {
        let url = format!("http://{}/shared/{target}", caller.host);
        assert_eq!(send(Method::GET, &url, &[], Vec::new()).status, status, "{target}");
    }
    // A header of Amazon's that the signature does not have could be added on the way.
    let mut signed = caller.sign(&Method::PUT, "/private/a", &[], b"b");
    signed.push(("x-amz-acl".to_owned(), "public-read".to_owned()));
    let signed: Vec<(&str, &str)> =
        signed.iter().map(|(name, value)| (&**name, &**value)).collect();
    assert_eq!(send(Method::PUT, &url, &signed, b"b".to_vec()).status, 403);
    let old = [("authorization", "AWS key:signature"), ("date", "Thu, 24 Dec 2026 00:00:00 GMT")];
    assert!(send(Method::GET, &url, &old, Vec::new()).status >= 400);
    let stranger = Caller { secret_key: "guessed".to_owned(), ..caller.clone() };
    assert_eq!(stranger.get("/private/a").status, 403);

    let (_, reader) =
        s3(&server, &["key", "add", "--json", "--bucket", "private", "--right", "read"]);
    let reader = Caller::new(&server, &serde_json::from_str(&reader).unwrap());
    assert_eq!(reader.get("/private/a").body, b"a");
    assert_eq!(reader.send(Method::PUT, "/private/a", &[], Vec::new()).status, 403);
    assert_eq!(reader.send(Method::DELETE, "/private/a", &[], Vec::new()).status, 403);
    assert_eq!(reader.send(Method::PUT, "/own", &[], Vec::new()).status, 403);
    assert_eq!(elements(&reader.get("/").text(), "Name"), ["private"]);
    // What a key makes is its own.
    let (_, maker) = s3(&server, &["key", "add", "--json"]);
    let maker = Caller::new(&server, &serde_json::from_str(&maker).unwrap());
    maker.put("/own", Vec::new());
    maker.put("/own/a", Vec::new());
    assert_eq!(maker.get("/private").status, 403);
    assert_eq!(elements(&maker.get("/").text(), "Name"), ["own"]);
    assert!(s3(&server, &["key", "delete", &reader.access_key]).0);
    eventually("the key is forgotten", LIMIT, || {
        (reader.get("/private/a").status == 403).then_some(())
    });
}

#[test]
fn a_cors_preflight_passes_for_a_presigned_url_or_a_matching_bucket_rule() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let rules = "<CORSConfiguration><CORSRule><AllowedOrigin>http://a</AllowedOrigin>\
        <AllowedMethod>PUT</AllowedMethod></CORSRule></CORSConfiguration>";
    caller.put("/bucket?cors", rules.into());
    let allowed = |origin: &str, target: &str| {
        let headers = [("origin", origin), ("access-control-request-method", "PUT")];
        let url = format!("http://{}{target}", caller.host);
        let answer = send(Method::OPTIONS, &url, &headers, Vec::new());
        (answer.status, answer.header("access-control-allow-origin"))
    };
    assert_eq!(allowed("http://a", "/bucket/x"), (200, Some("http://a".to_owned())));
    assert_eq!(allowed("http://b", "/bucket/x"), (403, None));
    assert_eq!(allowed("http://b", "/bucket/x?a=X-Amz-Signature=1"), (403, None));
    let by_link = allowed("http://b", "/bucket/x?X-Amz-Signature=1");
    assert_eq!(by_link, (200, Some("http://b".to_owned())));
}

#[test]
fn a_locked_version_stays_however_it_was_uploaded() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    let lockable = [("x-amz-bucket-object-lock-enabled", "true")];
    assert_eq!(caller.send(Method::PUT, "/locked", &lockable, Vec::new()).status, 200);
    let rule = b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
        <DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
        </ObjectLockConfiguration>";
    caller.put("/locked?object-lock", rule.to_vec());
    caller.put("/locked/whole", b"a".to_vec());
    caller.put_parts("/locked/parts", &[body(1, PART_BYTES), body(2, 10)]);
    let words = ["key", "add", "--json", "--bucket", "locked", "--right", "write"];
    let writer = Caller::new(&server, &serde_json::from_str(&s3(&server, &words).1).unwrap());
    for key in ["whole", "parts"] {
        let found = caller.get(&format!("/locked/{key}"));
        let version = found.header("x-amz-version-id").unwrap();
        let target = format!("/locked/{key}?versionId={version}");
        let delete = |caller: &Caller, headers: &[(&str, &str)]| {
            caller.send(Method::DELETE, &target, headers, Vec::new()).status
        };
        let bypass = [("x-amz-bypass-governance-retention", "true")];
        assert_eq!(delete(&caller, &[]), 403, "{key}");
        assert_eq!(delete(&writer, &bypass), 403, "{key}");
        assert_eq!(delete(&caller, &bypass), 204, "{key}");
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_one_of_many_conditional_writes_wins_whichever_gateway_it_goes_to() {
    let (_servers, callers) = three_gateways(&["--default-replication=000"]);
    callers[0].put("/race", Vec::new());
    for round in 0..20 {
        let target = format!("/race/{round}");
        let attempt = |n: usize| {
            let body = n.to_string().into_bytes();
            callers[n % 3].send(Method::PUT, &target, &[("if-none-match", "*")], body).status
        };
        let attempt = &attempt;
        let statuses: Vec<u16> = thread::scope(|scope| {
            let all: Vec<_> = (0..12).map(|n| scope.spawn(move || attempt(n))).collect();
            all.into_iter().map(|one| one.join().unwrap()).collect()
        });
        let winners: Vec<usize> = (0..12).filter(|n| statuses[*n] == 200).collect();
        assert_eq!(winners.len(), 1, "{statuses:?}");
        assert_eq!(statuses.iter().filter(|status| **status == 412).count(), 11, "{statuses:?}");
        for caller in &callers {
            assert_eq!(caller.get(&target).text(), winners[0].to_string());
        }
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_lost_catalog_is_rebuilt_from_the_volumes() {
    let mut server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    for n in 0..50 {
        caller.put(&format!("/bucket/{n}"), body(n, 1));
        caller.put(&format!("/bucket/{n}"), body(n, n as usize * 77));
    }
    caller.put("/versions", Vec::new());
    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    caller.put("/versions?versioning", enabled.to_vec());
    for n in 0..3 {
        caller.put_parts("/versions/parts", &[body(n, PART_BYTES), body(n, 10)]);
        caller.put("/versions/whole", body(n, 10));
    }
    let versions =
        |caller: &Caller| elements(&caller.get("/versions?versions").text(), "VersionId");
    let had = versions(&caller);
    assert_eq!(had.len(), 6);
    let large = [body(1, PART_BYTES), body(2, PART_BYTES), body(3, 10)];
    caller.put_parts("/bucket/parts", &large);
    caller.put("/bucket/long", body(4, 20 << 20));
    let listing = "/bucket?list-type=2";
    let told = |answer: Answer| {
        let text = answer.text();
        (elements(&text, "Key"), elements(&text, "ETag"), elements(&text, "Size"))
    };
    let before = told(caller.get(listing));
    assert_eq!(before.0.len(), 52);

    let volumes = server.volume_address();
    let master = server.master_address();
    server.terminate();
    fs::remove_dir_all(server.dir().join("master")).unwrap();
    server.spawn();
    eventually("the masters know the volumes again", LIMIT, || {
        let words = ["cluster", "recover", "--from", &volumes, "--master", &master];
        run(dulse().args(words)).status.success().then_some(())
    });
    server.await_ready();
    let (is_done, text) = s3(&server, &["rebuild"]);
    assert!(is_done, "{text}");
    // Keys were lost as well.
    let caller = Caller::of(&server);
    assert_eq!(told(caller.get(listing)), before);
    assert_eq!(versions(&caller), had);
    assert_eq!(caller.get("/bucket/parts").body, large.concat());
    assert_eq!(caller.get("/bucket/long").body, body(4, 20 << 20));
    let (is_whole, text) = s3(&server, &["check"]);
    assert!(is_whole, "{text}");
}

#[test]
#[ignore = "scenario"]
fn scenario_what_was_answered_before_kill_9_is_there_and_whole() {
    let mut server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let mut stored = BTreeMap::new();
    for round in 0..3_u64 {
        let write = |thread: u64| {
            let mut stored = BTreeMap::new();
            for n in 0.. {
                let target = format!("/bucket/{thread}/{}", n % 20);
                let seed = round * 1_000 + n;
                let body = body(seed, 5_000);
                let url = format!("http://{}{target}", caller.host);
                let signed = caller.sign(&Method::PUT, &target, &[], &body);
                let signed: Vec<_> =
                    signed.iter().map(|(name, value)| (&**name, &**value)).collect();
                match attempt(Method::PUT, &url, &signed, body) {
                    Ok(answer) if answer.status == 200 => stored.insert(target, vec![seed]),
                    // It may be there or not.
                    _ => return (stored, Some((target, seed))),
                };
            }
            (stored, None)
        };
        let write = &write;
        thread::scope(|scope| {
            let writers: Vec<_> = (0..4).map(|n| scope.spawn(move || write(n))).collect();
            thread::sleep(Duration::from_millis(500));
            server.kill9();
            for writer in writers {
                let (answered, doubtful) = writer.join().unwrap();
                stored.extend(answered);
                let (target, seed) = doubtful.unwrap();
                stored.entry(target).or_insert_with(Vec::new).push(seed);
            }
        });
        server.restart();
        for (target, seeds) in &stored {
            let answer = caller.get(target);
            let is_one = seeds.iter().any(|seed| answer.body == body(*seed, 5_000));
            assert!(
                is_one || (seeds.len() == 1 && answer.status == 404),
                "{target}: {}",
                answer.status
            );
        }
        stored.retain(|target, seeds| {
            let found = caller.get(target).body;
            seeds.retain(|seed| found == body(*seed, 5_000));
            !seeds.is_empty()
        });
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_removing_two_delete_markers_at_once_makes_the_object_current() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    caller.put("/bucket?versioning", enabled.to_vec());
    for key in 0..20 {
        let target = format!("/bucket/{key}");
        caller.put(&target, b"a".to_vec());
        let marker = || {
            let deleted = caller.send(Method::DELETE, &target, &[], Vec::new());
            let id = deleted.header("x-amz-version-id").unwrap();
            format!("<Object><Key>{key}</Key><VersionId>{id}</VersionId></Object>")
        };
        let mut markers = [marker(), marker()];
        markers.rotate_left(key % 2);
        let delete = format!("<Delete>{}</Delete>", markers.concat());
        assert_eq!(caller.send(Method::POST, "/bucket?delete", &[], delete.into()).status, 200);
        assert_eq!(caller.get(&target).status, 200, "{target}");
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_private_object_is_not_served_to_a_request_authorized_just_before_it() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.send(Method::PUT, "/public", &[("x-amz-acl", "public-read")], Vec::new());
    let url = format!("http://{}/public/a", caller.host);
    let is_done = std::sync::OnceLock::new();
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in (0..20_000).take_while(|_| is_done.get().is_none()) {
                    assert_ne!(send(Method::GET, &url, &[], Vec::new()).status, 200);
                }
            });
        }
        for _ in 0..100 {
            caller.put("/public/a", b"private".to_vec());
            caller.send(Method::DELETE, "/public/a", &[], Vec::new());
        }
        is_done.set(()).unwrap();
    });
}
