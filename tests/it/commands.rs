//! The client commands against a real server: their output, their effects and their exit codes.

use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt,
    path::Path,
    process::{Command, Output},
    time::Duration,
};

use dulse_cli_roles::s3_catalog::S3Catalog;
use dulse_client::Client;
use reqwest::Method;
use rustix::process::Signal;
use serde_json::Value;

use crate::{
    harness::{Process, Server, dulse, eventually, run},
    http,
};

/// A server and a directory to work in.
struct Desk {
    server: Server,
    scratch: tempfile::TempDir,
}

impl Desk {
    fn new() -> Self {
        Self { server: Server::builder().start(), scratch: tempfile::tempdir().unwrap() }
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = dulse();
        command.args(args).current_dir(&self.scratch);
        command.env("DULSE_MASTER", self.server.master_address());
        command
    }

    fn run(&self, args: &[&str]) -> Output {
        run(&mut self.command(args))
    }

    /// Runs a command that must succeed with an empty stderr, and returns its stdout.
    fn stdout_of(&self, args: &[&str]) -> String {
        let output = self.run(args);
        let words = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), words.as_str()), (Some(0), ""), "{args:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs a command that must exit with `code` and print all `parts` to stderr. Returns its
    /// stdout.
    fn refusal_of(&self, args: &[&str], code: i32, parts: &[&str]) -> String {
        let output = self.run(args);
        let words = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {words}");
        for part in parts {
            assert!(words.contains(part), "{args:?}: no {part} in {words}");
        }
        String::from_utf8(output.stdout).unwrap()
    }

    fn write(&self, name: &str, content: &[u8]) {
        std::fs::write(self.scratch.path().join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.scratch.path().join(name)).unwrap()
    }

    fn put(&self, name: &str, content: &[u8]) -> String {
        self.write(name, content);
        let line = self.stdout_of(&["put", name]);
        line.split('\t').next().unwrap().to_owned()
    }
}

/// Pseudorandom bytes without runs of equal values.
fn noise(len: usize) -> Vec<u8> {
    crate::needles::body(1, len)
}

#[test]
#[ignore = "scenario"]
fn scenario_put_get_and_delete_round_trip_a_file() {
    let desk = Desk::new();
    for (name, content) in
        [("empty", vec![]), ("größe.txt", b"hello\n".to_vec()), ("big.bin", noise(3_000_000))]
    {
        let fid = desk.put(name, &content);
        desk.stdout_of(&["get", &fid, "-o", "copy"]);
        assert_eq!(desk.read("copy"), content, "{name}");
        assert_eq!(desk.run(&["get", &fid]).stdout, content, "{name}");
        assert_eq!(desk.stdout_of(&["delete", &fid]).trim(), fid);
        desk.refusal_of(&["get", &fid, "-o", "other"], 1, &[&fid, "deleted"]);
        assert!(!desk.scratch.path().join("other").exists());
        desk.refusal_of(&["delete", &fid], 1, &[&fid]);
    }
}

#[test]
fn put_prints_a_line_for_each_file_that_works_and_names_those_that_do_not() {
    let desk = Desk::new();
    desk.write("a", b"first");
    desk.write("b", b"second");
    let parts = ["missing", "No such file"];
    let lines = desk.refusal_of(&["put", "a", "missing", "b", "--json"], 1, &parts);
    let mut stored: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    stored.sort_by_key(|line| line["path"].to_string());
    assert_eq!((stored.len(), &stored[0]["size"], &stored[1]["size"]), (2, &5.into(), &6.into()));
    assert_eq!(stored[1]["name"], "b");
    let second = stored[1]["fid"].as_str().unwrap();
    assert_eq!(desk.stdout_of(&["get", second]), "second");
    assert_eq!(stored[1]["url"], format!("{}/{second}", desk.server.volume_url()));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_directory_is_put_whole_and_several_files_are_got_into_one() {
    let desk = Desk::new();
    std::fs::create_dir_all(desk.scratch.path().join("tree/below")).unwrap();
    for n in 0..50 {
        desk.write(&format!("tree/{}{n:02}", if n % 2 == 0 { "" } else { "below/" }), &[n]);
    }
    let lines = desk.stdout_of(&["put", "-r", "tree"]);
    let mut stored: Vec<Vec<&str>> = lines.lines().map(|line| line.split('\t').collect()).collect();
    stored.sort_by_key(|line| line[2]);
    let paths: Vec<&str> = stored.iter().map(|line| line[2]).collect();
    assert_eq!((paths.len(), paths[0], paths[49]), (50, "tree/00", "tree/below/49"));
    desk.refusal_of(&["put", "tree"], 1, &["tree", "put -r"]);
    std::fs::create_dir(desk.scratch.path().join("copies")).unwrap();
    let mut get = vec!["get", "-o", "copies"];
    get.extend(stored.iter().map(|line| line[1]));
    desk.stdout_of(&get);
    assert_eq!(desk.read(&format!("copies/{}", stored[49][0])), [49]);
    desk.refusal_of(&["get", stored[0][0], stored[1][0], "-o", "one"], 2, &["directory"]);
    assert!(desk.stdout_of(&["completions", "bash"]).contains("--jwt-signing-key-file"));
    desk.stdout_of(&["man", "copies"]);
    let page = String::from_utf8(desk.read("copies/dulse-volume-scrub.1")).unwrap();
    assert!(page.contains("dulse volume scrub \\-\\-volume 3"), "{page}");
}

#[test]
fn standard_input_is_stored_under_the_given_name() {
    let desk = Desk::new();
    desk.write("input", b"from a pipe");
    let mut command = desk.command(&["put", "-", "--name", "note.txt", "--json"]);
    let input = std::fs::File::open(desk.scratch.path().join("input")).unwrap();
    let output = command.stdin(input).output().unwrap();
    let stored: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(stored["name"], "note.txt");
    assert_eq!(desk.stdout_of(&["get", stored["fid"].as_str().unwrap()]), "from a pipe");
}

/// The number of needles that are not deleted.
fn live_needles(server: &Server) -> i64 {
    let status = http::get(&format!("{}/status", server.volume_url())).json();
    let live = |volume: &Value| {
        volume["FileCount"].as_i64().unwrap() - volume["DeleteCount"].as_i64().unwrap()
    };
    status["Volumes"].as_array().unwrap().iter().map(live).sum()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_long_file_is_stored_in_chunks_and_leaves_none_of_them_behind() {
    let desk = Desk::new();
    let content = noise(40_000_003);
    let fid = desk.put("long", &content);
    assert_eq!(live_needles(&desk.server), 11, "ten chunks of 4 MiB and the list");
    desk.stdout_of(&["get", &fid, "-o", "copy"]);
    assert!(desk.read("copy") == content);
    let url = format!("{}/{fid}", desk.server.volume_url());
    let part = http::send(Method::GET, &url, &[("range", "bytes=4194300-4194309")], Vec::new());
    assert_eq!((part.status, part.body.as_slice()), (206, &content[4_194_300..4_194_310]));
    desk.stdout_of(&["delete", &fid]);
    assert_eq!(live_needles(&desk.server), 0);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_upload_that_a_signal_ends_leaves_no_chunks() {
    let desk = Desk::new();
    let long = desk.scratch.path().join("long");
    std::fs::File::create(&long).unwrap().set_len(1 << 30).unwrap();
    for signal in [Signal::INT, Signal::TERM] {
        let args = vec!["put".to_owned(), long.display().to_string()];
        let master = ("DULSE_MASTER".to_owned(), desk.server.master_address());
        let mut put = Process::new(tempfile::tempdir().unwrap(), args).envs(vec![master]);
        put.spawn();
        eventually("many chunks", Duration::from_secs(20), || {
            (live_needles(&desk.server) > 12).then_some(())
        });
        put.signal(signal);
        assert_eq!(put.wait_for_exit().code(), Some(128 + signal.as_raw()));
        let left = live_needles(&desk.server);
        assert!(left <= 4, "{left} chunks are left, and only 4 were on their way");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_with_keys_nobody_reads_or_writes_without_a_token_and_commands_have_theirs() {
    let scratch = tempfile::tempdir().unwrap();
    let key = |name: &str| {
        let path = scratch.path().join(name);
        std::fs::write(&path, format!("{name}\n")).unwrap();
        path.display().to_string()
    };
    let builder = Server::builder().flag(format!("--jwt-signing-key-file={}", key("write")));
    let server = builder.flag(format!("--jwt-read-signing-key-file={}", key("read"))).start();
    let desk = Desk { server, scratch };
    let fid = desk.put("a", b"first");
    let url = format!("{}/{fid}", desk.server.volume_url());
    for method in [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::DELETE] {
        let answer = http::send(method.clone(), &url, &[], b"x".to_vec());
        assert_eq!(answer.status, 401, "{method}");
    }
    assert_eq!(desk.stdout_of(&["get", &fid]), "first");
    let long = noise(33 << 20);
    let long_fid = desk.put("long", &long);
    desk.stdout_of(&["get", &long_fid, "-o", "copy"]);
    assert!(desk.read("copy") == long);
    let submit = format!("{}/submit", desk.server.master_url());
    assert_eq!(http::send(Method::POST, &submit, &[("content-type", "a/b")], vec![7]).status, 201);

    let page = [("content-type", "a/b"), ("origin", "https://evil.example")];
    assert_eq!(http::send(Method::POST, &submit, &page, vec![7]).status, 403);

    let delete = format!("{}/col/delete?collection=x", desk.server.master_url());
    http::get(&delete).error(403, "forbidden");

    let assign = || http::get(&format!("{}/dir/assign", desk.server.master_url()));
    let assigned = assign();
    let other = assign();
    let new = assigned.json()["fid"].as_str().unwrap().to_owned();
    let put = |answer: &http::Answer| {
        let token = answer.header("authorization").unwrap();
        let url = format!("{}/{new}", desk.server.volume_url());
        http::send(Method::PUT, &url, &[("authorization", &token)], b"x".to_vec()).status
    };
    assert_eq!((put(&other), put(&assigned)), (401, 201), "each token is for its own fid");
    let three = http::get(&format!("{}/dir/assign?count=3", desk.server.master_url()));
    let third = format!("{}_2", three.json()["fid"].as_str().unwrap());
    let url = format!("{}/{third}", desk.server.volume_url());
    let token = |answer: &http::Answer| answer.json()["auth"].as_str().unwrap().to_owned();
    let sent = http::send(Method::PUT, &format!("{url}?jwt={}", token(&three)), &[], vec![7]);
    assert_eq!(sent.status, 201);
    let lookup = format!("{}/dir/lookup?verbose=true&fileId={third}", desk.server.master_url());
    let sent = http::send(
        Method::DELETE,
        &format!("{url}?jwt={}", token(&http::get(&lookup))),
        &[],
        Vec::new(),
    );
    assert_eq!(sent.status, 202);
    let list = format!("{}/{new}?cm=true", desk.server.volume_url());
    let token = assigned.header("authorization").unwrap();
    let sent = http::send(Method::PUT, &list, &[("authorization", &token)], b"{}".to_vec());
    assert_eq!(sent.status, 401, "a list reads and deletes what it names");
    desk.stdout_of(&["delete", &fid, &long_fid, &new]);
    assert_eq!(live_needles(&desk.server), 1, "what was submitted");
}

#[test]
fn collections_have_volumes_of_their_own_and_other_replications_are_refused() {
    let desk = Desk::new();
    let plain = desk.put("a", b"x");
    let line = desk.stdout_of(&["put", "a", "--collection", "pictures", "--ttl", "3d"]);
    let volume = |fid: &str| fid.split(',').next().unwrap().to_owned();
    assert_ne!(volume(&line), volume(&plain));
    desk.refusal_of(&["put", "a", "--replication", "001"], 1, &["001"]);
    desk.refusal_of(&["put", "a", "--collection", "../x"], 2, &["--collection"]);
}

#[test]
fn lookup_and_scrub_name_the_server_behind_a_proxy() {
    let server = Server::builder().flag("--public-url=127.0.0.1/files").start();
    let desk = Desk { server, scratch: tempfile::tempdir().unwrap() };
    let fid = desk.put("a", b"x");
    let volume = fid.split(',').next().unwrap();
    let json: Value = serde_json::from_str(&desk.stdout_of(&["lookup", volume, "--json"])).unwrap();
    assert_eq!(json["locations"][0]["publicUrl"], "127.0.0.1/files");
    let address = json["locations"][0]["url"].as_str().unwrap();
    assert_eq!(desk.stdout_of(&["lookup", volume]), format!("http://{address}\n"));
    assert_eq!(desk.stdout_of(&["lookup", &fid]), format!("http://{address}/{fid}\n"));
    let scrub: Value =
        serde_json::from_str(&desk.stdout_of(&["volume", "scrub", "--json"])).unwrap();
    assert_eq!(scrub["servers"][0]["server"], address);
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs file names that are not UTF-8")]
fn put_tells_apart_the_paths_that_are_not_utf_8() {
    let desk = Desk::new();
    let dir = desk.scratch.path().join("old");
    std::fs::create_dir(&dir).unwrap();
    for name in [b"caf\xe8", b"caf\xe9"] {
        std::fs::write(dir.join(OsStr::from_bytes(name)), name).unwrap();
    }
    let path_in = |line: &str| {
        let stored: Value = serde_json::from_str(line).unwrap();
        stored["path"].as_str().unwrap().to_owned()
    };
    let mut paths: Vec<_> =
        desk.stdout_of(&["put", "-r", "--json", "old"]).lines().map(path_in).collect();
    paths.sort();
    assert_eq!(paths, [r"old/caf\xE8", r"old/caf\xE9"]);
    let columns = desk.stdout_of(&["put", "-r", "old"]);
    assert!(paths.iter().all(|path| columns.contains(path)), "{columns}");
}

#[test]
fn ls_shows_the_type_with_which_a_live_or_deleted_file_is_served() {
    let desk = Desk::new();
    let file = crate::needles::try_assign(&desk.server, "").ok().unwrap();
    let headers = [
        ("content-type", "application/octet-stream"),
        ("content-disposition", "inline; filename=cat.png"),
    ];
    assert_eq!(http::send(Method::PUT, &file.url, &headers, b"a picture".to_vec()).status, 201);
    assert_eq!(http::get(&file.url).header("content-type").unwrap(), "image/png");
    let live = desk.stdout_of(&["ls"]);
    desk.stdout_of(&["delete", &file.fid]);
    let deleted = desk.run(&["ls", "--deleted"]).stdout;
    for listing in [live, String::from_utf8(deleted).unwrap()] {
        assert!(listing.ends_with("\timage/png\tcat.png\n"), "{listing}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_lookup_names_the_servers_of_a_volume() {
    let desk = Desk::new();
    let fid = desk.put("a", b"x");
    let volume = fid.split(',').next().unwrap();
    let url = desk.server.volume_url();
    assert_eq!(desk.stdout_of(&["lookup", volume]).trim(), url);
    assert_eq!(desk.stdout_of(&["lookup", &fid]).trim(), format!("{url}/{fid}"));
    let json: Value = serde_json::from_str(&desk.stdout_of(&["lookup", volume, "--json"])).unwrap();
    assert_eq!(json["volumeId"], volume);
    assert_eq!(format!("http://{}", json["locations"][0]["url"].as_str().unwrap()), url);
    desk.refusal_of(&["lookup", "4000000000"], 1, &["4000000000"]);
    desk.refusal_of(&["lookup", "x"], 2, &["expected an integer"]);
}

#[test]
fn status_shows_leader_servers_and_how_many_volumes_are_in_which_state() {
    let desk = Desk::new();
    desk.put("a", b"x");
    let address = |url: String| url.trim_start_matches("http://").to_owned();
    let status: Value = serde_json::from_str(&desk.stdout_of(&["status", "--json"])).unwrap();
    assert_eq!(status["leader"], address(desk.server.master_url()));
    assert_eq!(status["servers"][0]["url"], address(desk.server.volume_url()));
    assert_eq!(status["volumes"]["writable"], status["servers"][0]["volumes"], "{status}");
    let text = desk.stdout_of(&["status"]);
    assert!(text.contains(&address(desk.server.master_url())), "{text}");
    assert!(text.contains("writable"), "{text}");
}

#[test]
fn the_status_counts_a_full_volume_as_full() {
    let desk = Desk {
        server: Server::builder().flag("--volume-size-limit=1MB").start(),
        scratch: tempfile::tempdir().unwrap(),
    };
    desk.put("a", &noise(1_100_000));
    eventually("a full volume", Duration::from_secs(10), || {
        let status: Value = serde_json::from_str(&desk.stdout_of(&["status", "--json"])).unwrap();
        (status["volumes"]["full"] == 1).then_some(())
    });
}

#[test]
fn without_a_master_the_error_says_what_to_start() {
    let scratch = tempfile::tempdir().unwrap();
    let nobody = format!("127.0.0.1:{}", crate::harness::free_port());
    let output = run(dulse().args(["status", "--master", &nobody]).current_dir(&scratch));
    let words = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(words.lines().count(), 1, "{words}");
    for part in [nobody.as_str(), "refused", "--master"] {
        assert!(words.contains(part), "{words}");
    }
}

#[test]
fn usage_errors_are_reported_before_any_request() {
    let desk = Desk::new();
    desk.refusal_of(&["get", "3"], 2, &["comma"]);
    desk.refusal_of(&["put"], 2, &["FILE"]);
    desk.refusal_of(&["put", "a", "b", "--name", "c"], 2, &["--name"]);
    desk.refusal_of(&["status", "--master", "nowhere:x"], 2, &["host:port"]);
    assert_eq!(std::fs::read_dir(Path::new(desk.scratch.path())).unwrap().count(), 0);
}

#[test]
fn the_free_space_of_a_disk_that_two_servers_share_counts_once() {
    let server = Server::builder().start();
    let _second = server.volume_server().start();
    let status = |flags: &[&str]| {
        let output =
            run(dulse().arg("status").args(flags).env("DULSE_MASTER", server.master_address()));
        String::from_utf8(output.stdout).unwrap()
    };
    let (text, free_bytes) = eventually("both servers report", Duration::from_secs(30), || {
        let json: serde_json::Value = serde_json::from_str(&status(&["--json"])).ok()?;
        json["disk_usage"]["servers"].get(1)?;
        Some((status(&[]), json["disk_usage"]["total"]["free_bytes"].as_u64()?))
    });
    let line = |start| text.lines().find(|line| line.starts_with(start)).unwrap();
    let column = line("MACHINE").find("FREE").unwrap();
    let shown = line("127.0.0.1")[column..].split("  ").next().unwrap();
    let shown: dulse_shared::size::ByteSize = shown.parse().unwrap();
    // Other tests write to the same disk meanwhile.
    assert!(shown.0 < free_bytes / 2 * 3, "{free_bytes} bytes are free: {text}");
}

#[test]
fn put_names_and_counts_a_link_to_a_directory() {
    let desk = Desk::new();
    std::fs::create_dir(desk.scratch.path().join("tree")).unwrap();
    desk.write("tree/a", b"a");
    std::os::unix::fs::symlink(".", desk.scratch.path().join("tree/link")).unwrap();
    let stored = desk.refusal_of(&["put", "-r", "tree"], 1, &["not followed", "1 file: tree/link"]);
    assert_eq!(stored.lines().count(), 1);
}

#[test]
fn an_interrupted_put_prints_every_file_that_it_has_stored() {
    let desk = Desk::new();
    (0..5_000).for_each(|n| desk.write(&n.to_string(), b"a"));
    let args = ["put", "-r", desk.scratch.path().to_str().unwrap()].map(str::to_owned).into();
    let master = ("DULSE_MASTER".to_owned(), desk.server.master_address());
    let mut put = Process::new(tempfile::tempdir().unwrap(), args).envs(vec![master]);
    put.spawn();
    eventually("an upload", Duration::from_secs(30), || put.stdout().lines().next().map(drop));
    put.signal(Signal::INT);
    put.wait_for_exit();
    assert_eq!(put.stdout().lines().count() as i64, live_needles(&desk.server));
}

#[test]
fn a_missing_file_does_not_stop_the_downloads_into_a_directory() {
    let desk = Desk::new();
    desk.write("a", b"content");
    let stored = run(&mut desk.command(&["put", "a", "--json"])).stdout;
    let stored: Value = serde_json::from_slice(&stored).unwrap();
    let fid = stored["fid"].as_str().unwrap();
    let output = run(&mut desk.command(&["get", "1,ffaabbccdd", fid, "-o", "."]));
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("1,ffaabbccdd"));
    assert_eq!(std::fs::read(desk.scratch.path().join(fid)).unwrap(), b"content");
}

#[test]
fn an_interrupted_get_keeps_its_files_and_an_interrupted_delete_prints_every_fid() {
    let desk = Desk::new();
    (0..900).for_each(|n| desk.write(&n.to_string(), b"a"));
    let stored = run(&mut desk.command(&["put", "-r", ".", "--json"])).stdout;
    let fid =
        |line| serde_json::from_str::<Value>(line).unwrap()["fid"].as_str().unwrap().to_owned();
    let fids: Vec<String> = str::from_utf8(&stored).unwrap().lines().map(fid).collect();
    let interrupt = |words: &[&str], has_begun: &dyn Fn(&Process) -> bool| {
        let args = words.iter().map(ToString::to_string).chain(fids.clone()).collect();
        let master = ("DULSE_MASTER".to_owned(), desk.server.master_address());
        let mut command = Process::new(tempfile::tempdir().unwrap(), args).envs(vec![master]);
        command.spawn();
        eventually(words[0], Duration::from_secs(30), || has_begun(&command).then_some(()));
        command.signal(Signal::INT);
        command.wait_for_exit();
        command.stdout()
    };

    let output = tempfile::tempdir().unwrap();
    let names = || std::fs::read_dir(output.path()).unwrap().map(|it| it.unwrap().file_name());
    interrupt(&["get", "-o", output.path().to_str().unwrap()], &|_| names().count() > 100);
    assert!(names().count() > 50 && names().all(|name| fids.iter().any(|fid| name == **fid)));

    let deleted = interrupt(&["delete"], &|delete| !delete.stdout().is_empty());
    assert_eq!((fids.len() - deleted.lines().count()) as i64, live_needles(&desk.server));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_long_command_outlasts_a_slow_connection() {
    let mut secret = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut secret, &[b'7'; 64]).unwrap();
    let flag = format!("--cluster-secret-file={}", secret.path().display());
    let server = Server::builder().flag(&flag).start();
    let mut rebuild = dulse();
    rebuild.args(["s3", "rebuild", &flag]).env("DULSE_MASTER", server.master_address());
    let output = std::thread::scope(|scope| {
        let command = scope.spawn(|| run(&mut rebuild));
        // Each pause outlasts the time that servers allow each other for a TLS handshake.
        while !command.is_finished() {
            server.signal(Signal::STOP);
            std::thread::sleep(Duration::from_millis(1_200));
            server.signal(Signal::CONT);
            std::thread::sleep(Duration::from_millis(300));
        }
        command.join().unwrap()
    });
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_commands_catalog_outlasts_a_pause_of_the_master() {
    let server = Server::builder().start();
    let catalog = S3Catalog::for_command(Client::new(&[server.master_address()]).unwrap());
    let read = || http::runtime().block_on(catalog.rows(&[]));
    read().unwrap();
    server.signal(Signal::STOP);
    std::thread::scope(|scope| {
        let reader = scope.spawn(read);
        // The pause outlasts the timeout of a read.
        std::thread::sleep(Duration::from_secs(6));
        server.signal(Signal::CONT);
        reader.join().unwrap().unwrap();
    });
}

#[test]
fn put_refuses_an_s3_url_before_it_uploads_anything() {
    let output = run(dulse().args(["put", "README.md", "s3://photos/", "--master", "127.0.0.1:1"]));
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("aws s3 cp"), "{output:?}");
}
