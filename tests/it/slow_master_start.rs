//! A `dulse server` serves while its master opens its files. `strace` holds the master there.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
};

use reqwest::Method;
use rustix::process::Signal;

use crate::{
    harness::{Server, ServerBuilder, eventually},
    http::{Answer, attempt},
    masters::try_submit,
    several_disks::{Disks, LIMIT, Stored, health},
    strace::{Hold, can_trace},
};

const CATALOG: &str = "master/catalog.redb";

fn try_get(url: &str) -> Option<Answer> {
    attempt(Method::GET, url, &[], Vec::new()).ok()
}

fn await_success(url: &str) -> Answer {
    eventually(url, LIMIT, || try_get(url).filter(|response| response.status == 200))
}

fn has_announced(server: &Server) -> bool {
    server.stdout().lines().any(|line| line == "ready")
}

#[track_caller]
fn assert_starting(machine: &Disks) {
    let probe = try_get(&format!("{}/startupz", machine.url("volume-port"))).unwrap();
    assert_eq!(probe.status, 503);
    assert!(probe.text().contains("its master is opening"), "{}", probe.text());
}

/// Runs a server alone on `disks`, stores a file, and stops it. Returns the file's URL.
fn store_file(machine: &Disks, disks: &[usize]) -> String {
    let mut server = machine.server(disks).start();
    let fid = eventually("an upload", LIMIT, || try_submit(&server.master_url(), "kept").ok());
    assert!(server.terminate().success());
    format!("{}/{fid}", machine.url("volume-port"))
}

/// Sends a request for a fid to the master's port, without waiting for the response.
fn begin_assign(machine: &Disks) -> TcpStream {
    let url = machine.url("master-port");
    let address = url.trim_start_matches("http://");
    let mut stream = eventually("the master's port", LIMIT, || TcpStream::connect(address).ok());
    let request =
        format!("GET /dir/assign HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream
}

fn response(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

/// Restarts the first of three machines with its master held, and uses it.
fn serves_through_the_other_masters(disks: &[usize]) {
    if !can_trace() {
        return;
    }
    let machines = [(); 3].map(|()| Disks::choose());
    let peers = machines.each_ref().map(Disks::master_address).join(",");
    let builder = |machine: &Disks, disks: &[usize]| -> ServerBuilder {
        machine.server(disks).flag(format!("--peers={peers}"))
    };
    let own = &machines[0];
    let mut first = builder(own, disks).spawn();
    let mut others = [1, 2].map(|number| builder(&machines[number], &[1]).spawn());
    first.await_ready();
    others.iter_mut().for_each(|server| server.await_ready());
    let stored = Stored::on(&first);
    let fid = eventually("an upload", LIMIT, || try_submit(&first.master_url(), "kept").ok());
    assert!(first.terminate().success());

    let (mut first, hold) = Hold::spawn(builder(own, disks), &[own.dir(1).join(CATALOG)]);
    await_success(&format!("{}/readyz", own.url("s3-port")));
    assert_eq!(await_success(&format!("{}/{fid}", own.url("volume-port"))).text(), "kept");
    let succeed = |method: Method, target: &str, body: &str| {
        let send = || stored.s3.send(method.clone(), target, &[], body.into());
        eventually(target, LIMIT, || Some(send()).filter(|it| it.status == 200)).text()
    };
    assert_eq!(succeed(Method::GET, "/bucket/3", ""), "3");
    succeed(Method::PUT, "/bucket/meanwhile", "new");
    eventually("the status names the absent master", LIMIT, || {
        health(&others[0]).to_string().contains("MASTER_GONE").then_some(())
    });
    assert_starting(own);
    assert!(!has_announced(&first));

    drop(hold);
    first.await_ready();
    await_success(&format!("{}/startupz", first.volume_url()));
    stored.assert_kept(&first);
    assert_eq!(succeed(Method::GET, "/bucket/meanwhile", ""), "new");
}

#[test]
fn a_server_of_a_cluster_serves_fids_and_s3_while_its_master_opens() {
    serves_through_the_other_masters(&[1]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_with_several_disks_serves_fids_and_s3_while_its_master_opens() {
    serves_through_the_other_masters(&[1, 2]);
}

#[test]
fn a_single_server_serves_reads_while_its_master_opens_and_an_assignment_waits() {
    if !can_trace() {
        return;
    }
    let machine = Disks::choose();
    let file = store_file(&machine, &[1]);
    let (mut server, hold) = Hold::spawn(machine.server(&[1]), &[machine.dir(1).join(CATALOG)]);
    assert_eq!(await_success(&file).text(), "kept");
    let assignment = begin_assign(&machine);
    for port in ["volume-port", "s3-port"] {
        let status = |path| try_get(&format!("{}{path}", machine.url(port))).unwrap().status;
        assert_eq!((status("/healthz"), status("/readyz")), (200, 503), "{port}");
    }
    let unknown = try_get(&format!("{}/999,0112345678", machine.url("volume-port"))).unwrap();
    assert_eq!(unknown.status, 503, "only a master knows that a volume does not exist");
    assert_starting(&machine);
    assert!(!has_announced(&server));

    drop(hold);
    let assigned = response(assignment);
    assert!(assigned.starts_with("HTTP/1.1 200"), "{assigned}");
    server.await_ready();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_machine_whose_three_masters_open_does_not_blame_its_disks() {
    if !can_trace() {
        return;
    }
    let machine = Disks::choose();
    let file = store_file(&machine, &[1, 2, 3]);
    let catalogs = [1, 2, 3].map(|disk| machine.dir(disk).join(CATALOG));
    let (mut server, hold) = Hold::spawn(machine.server(&[1, 2, 3]), &catalogs);
    let refusal = response(begin_assign(&machine));
    assert!(refusal.contains("its master is opening"), "{refusal}");
    assert_starting(&machine);

    drop(hold);
    server.await_ready();
    assert_eq!(await_success(&file).text(), "kept");
}

#[test]
fn a_signal_stops_a_server_in_order_while_its_master_opens() {
    if !can_trace() {
        return;
    }
    let machine = Disks::choose();
    let file = store_file(&machine, &[1]);
    let (mut server, hold) = Hold::spawn(machine.server(&[1]), &[machine.dir(1).join(CATALOG)]);
    await_success(&file);
    server.signal(Signal::TERM);
    hold.release_after_exit(&server);
    assert!(server.wait_for_exit().success());
    assert!(server.stderr().contains("stopping"), "{}", server.stderr());
    assert!(!has_announced(&server));

    let _server = machine.server(&[1]).start();
    assert_eq!(await_success(&file).text(), "kept");
}

#[test]
fn a_master_that_fails_to_open_ends_a_server_that_already_serves() {
    if !can_trace() {
        return;
    }
    let machine = Disks::choose();
    let file = store_file(&machine, &[1]);
    let marker = machine.dir(1).join("master/diverged");
    fs::write(&marker, "").unwrap();
    let (mut server, hold) = Hold::spawn(machine.server(&[1]), &[marker]);
    await_success(&file);
    drop(hold);
    assert_eq!(server.wait_for_exit().code(), Some(1));
    let log = server.stderr();
    assert!(
        log.lines().any(|line| line.starts_with("error: ") && line.contains("diverged")),
        "{log}"
    );
    assert!(!has_announced(&server));
}
