//! No image, and no fate of a worker, harms the server.

use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use image::ImageFormat;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rustix::process::{Pid, Signal, kill_process};

use super::{costly, picture, size_of, store};
use crate::{
    harness::Server,
    http::{Answer, client, get, runtime},
    needles::body,
    process::{eventually, program},
};

const MEMORY_LIMIT_BYTES: u64 = 256_000_000;
const LIMIT: Duration = Duration::from_secs(60);
const FORMATS: [ImageFormat; 4] =
    [ImageFormat::Jpeg, ImageFormat::Png, ImageFormat::Gif, ImageFormat::WebP];

fn small_server() -> Server {
    Server::builder().flag("--memory-limit=256MB").start()
}

fn workers_of(server: &Server) -> Vec<u32> {
    let threads = fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists.collect::<String>().split_whitespace().map(|pid| pid.parse().unwrap()).collect()
}

/// A field of a process's status. `None` if the process has ended.
fn status_field(pid: u32, name: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    Some(value.split_whitespace().next()?.to_owned())
}

/// The workers that have named themselves. Until its `exec`, a child has the server's memory, and
/// stopping it would stop the server's thread too.
fn started_workers_of(server: &Server) -> impl Iterator<Item = u32> {
    let has_name = |pid: &u32| status_field(*pid, "Name").is_some_and(|it| it == "dulse-image");
    workers_of(server).into_iter().filter(has_name)
}

/// The memory of the server and its workers that the kernel cannot reclaim.
fn anonymous_bytes(server: &Server) -> u64 {
    let pids = started_workers_of(server).chain([server.pid()]);
    pids.filter_map(|pid| status_field(pid, "RssAnon")?.parse::<u64>().ok()).sum::<u64>() << 10
}

/// Ends the loops of other threads, even if the test fails.
struct Done<'a>(&'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `work`, and asserts that downloads succeed meanwhile, and that the memory limit holds.
fn beside_downloads(server: &Server, work: impl FnOnce()) {
    let content = body(1, 2 << 20);
    let url = store(server, content.clone());
    let is_done = AtomicBool::new(false);
    let repeat = |pause_ms, step: &mut dyn FnMut()| {
        while !is_done.load(Ordering::Relaxed) {
            step();
            thread::sleep(Duration::from_millis(pause_ms));
        }
    };
    let mut peak = 0;
    thread::scope(|scope| {
        let _done = Done(&is_done);
        for _ in 0..3 {
            scope.spawn(|| repeat(200, &mut || assert!(get(&url).body == content)));
        }
        scope.spawn(|| repeat(10, &mut || peak = peak.max(anonymous_bytes(server))));
        work();
    });
    println!("the server and its workers took at most {} MB", peak / 1_000_000);
    assert!((1..=MEMORY_LIMIT_BYTES).contains(&peak), "{peak}");
}

/// Like `get`, but outlasts a worker's time limit.
fn get_patiently(url: &str) -> Answer {
    runtime().block_on(async {
        let response = client().get(url).timeout(2 * LIMIT).send().await.unwrap();
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        Answer { status, headers, body: response.bytes().await.unwrap().into() }
    })
}

#[track_caller]
fn assert_result_or_refusal(name: &str, answer: &Answer) {
    match answer.status {
        200 => assert!(image::guess_format(&answer.body).is_ok(), "{name}"),
        400 => assert!(!answer.error(400, "bad_request").is_empty()),
        413 => assert!(!answer.error(413, "too_large").is_empty()),
        // An unoptimized worker on a busy machine reaches this limit before that on its CPU time.
        503 => assert!(answer.text().contains("no result after 60 s"), "{name}: {}", answer.text()),
        status => panic!("{name}: {status}, {}", answer.text()),
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_costly_pictures_leave_a_small_server_within_its_limit() {
    let server = small_server();
    beside_downloads(&server, || {
        for (name, data, query) in costly::all() {
            let answer = get_patiently(&format!("{}?{query}", store(&server, data)));
            assert_result_or_refusal(name, &answer);
            println!("{name}: {} {:.120}", answer.status, answer.text().escape_debug().to_string());
            assert!(answer.body.len() < 100_000, "{name}");
        }
        let ordinary = store(&server, picture(ImageFormat::Jpeg, 0));
        assert_eq!(size_of(&get(&format!("{ordinary}?width=8"))), (8, 4));
    });
}

/// Changes a few bytes, most of them in the headers, and perhaps cuts or repeats a part.
fn mutated(mut data: Vec<u8>, random: &mut StdRng) -> Vec<u8> {
    for _ in 0..random.random_range(1..5) {
        let reach = [32, 200, data.len()][random.random_range(0..3)].min(data.len());
        let at = random.random_range(0..reach);
        data[at] = [0, 0x3f, 0x7f, 0xff, random.random()][random.random_range(0..5)];
    }
    let at = random.random_range(1..data.len());
    match random.random_range(0..10) {
        0 => data.truncate(at),
        1 => data.extend_from_within(at..),
        _ => {}
    }
    data
}

fn resize_mutated_pictures(count: u64) {
    const QUERIES: [&str; 5] = [
        "width=20",
        "width=20000",
        "width=20&height=20&format=webp",
        "height=9&format=jpeg",
        "crop_x2=9&crop_y2=9&format=png",
    ];
    let server = small_server();
    let originals = FORMATS.map(|format| picture(format, 0));
    let mut results = 0;
    beside_downloads(&server, || {
        for seed in 0..count {
            let mut random = StdRng::seed_from_u64(seed);
            let data = mutated(originals[seed as usize % 4].clone(), &mut random);
            let query = QUERIES[random.random_range(0..QUERIES.len())];
            let answer = get_patiently(&format!("{}?{query}", store(&server, data)));
            assert_result_or_refusal(&format!("seed {seed}"), &answer);
            results += u64::from(answer.status == 200);
        }
    });
    println!("{results} of {count} pictures got a result");
    assert!(results > count / 20 && results < count, "{results}");
}

#[test]
#[ignore = "scenario"]
fn scenario_mutated_pictures_get_a_result_or_a_refusal() {
    resize_mutated_pictures(100);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_mutated_pictures_get_a_result_or_a_refusal() {
    resize_mutated_pictures(10_000);
}

/// Requests `url`, whose worker gets `signal`. Returns the status and the body.
fn get_with_signal(server: &Server, url: &str, signal: Signal) -> (u16, String) {
    eventually("no worker runs", LIMIT, || workers_of(server).is_empty().then_some(()));
    thread::scope(|scope| {
        let response = scope.spawn(|| get_patiently(url));
        // A pause between the looks could miss the worker.
        let worker = loop {
            assert!(!response.is_finished(), "no worker was started");
            if let Some(pid) = started_workers_of(server).next() {
                break pid;
            }
        };
        kill_process(Pid::from_raw(worker as i32).unwrap(), signal).unwrap();
        let answer = response.join().unwrap();
        (answer.status, answer.text())
    })
}

#[test]
#[ignore = "scenario"]
fn scenario_only_a_workers_own_failure_is_cached() {
    let server = small_server();
    let slow = store(&server, costly::webp_with_code_groups());
    beside_downloads(&server, || {
        for signal in [Signal::KILL, Signal::TERM, Signal::KILL] {
            let (status, text) = get_with_signal(&server, &format!("{slow}?width=1"), signal);
            assert!(status == 503 && text.contains("retry"), "{status} {text}");
        }
        for (width, signal, expected, reason) in [
            (2, Signal::XCPU, 413, "CPU time"),
            (3, Signal::ABORT, 413, "memory"),
            (4, Signal::ILL, 400, "crashed"),
        ] {
            let url = format!("{slow}?width={width}");
            let (status, text) = get_with_signal(&server, &url, signal);
            assert!(status == expected && text.contains(reason), "{status} {text}");
            let again = get(&url);
            assert!(again.status == expected && again.text().contains(reason), "{}", again.text());
        }
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_worker_that_hangs_is_killed() {
    let server = small_server();
    let slow = store(&server, costly::webp_with_code_groups());
    let ordinary = store(&server, picture(ImageFormat::Png, 0));
    beside_downloads(&server, || {
        let (status, text) = get_with_signal(&server, &format!("{slow}?width=1"), Signal::STOP);
        assert!(status == 503 && text.contains("60 s"), "{status} {text}");
        assert_eq!(size_of(&get(&format!("{ordinary}?width=8"))), (8, 4));
    });
    eventually("no worker runs", LIMIT, || workers_of(&server).is_empty().then_some(()));
}

#[test]
fn workers_start_under_the_smallest_limit_after_the_binary_is_replaced() {
    let dir = tempfile::tempdir_in(program().parent().unwrap()).unwrap();
    let installed = dir.path().join("dulse");
    fs::hard_link(program(), &installed).unwrap();
    let runner = ["sh", "-c", r#"shift; exec "$0" "$@""#, installed.to_str().unwrap()];
    let server = Server::builder().run_by(&runner).flag("--memory-limit=64MiB").start();
    fs::remove_file(&installed).unwrap();
    fs::write(&installed, "another release").unwrap();
    for format in FORMATS {
        let url = store(&server, picture(format, 0));
        assert_eq!(size_of(&get(&format!("{url}?width=8"))), (8, 4));
    }
}
