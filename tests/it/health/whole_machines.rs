//! The status names a lost machine once, and commands take a machine with all its disks.

use std::fs;

use super::{
    LIMIT,
    machines::{Machines, host},
    page,
};
use crate::{
    harness::{Server, dulse, eventually, run},
    masters::try_submit,
    several_disks::{Disks, health},
};

#[test]
#[ignore = "scenario"]
fn scenario_a_lost_machine_has_one_procedure_which_leaves_three_masters() {
    let machines = Machines::new();
    let mut servers = machines.cluster();
    let files = machines.upload(0, 5);
    servers[2].kill9();
    fs::remove_dir_all(machines.dir(2)).unwrap();
    let lost = format!("machine {} is unreachable", host(2));
    let procedure = "start an empty one at its address";
    // On a busy machine, the others may be without a leader for a moment, and then name no procedure.
    let shows_once = |text: &str| {
        // A volume server's death is noticed before a master's.
        let has_other_advice = text.contains("masters remove") || text.contains("cluster forget");
        assert!(!(text.contains(&lost) && has_other_advice), "{text}");
        (text.matches(&lost).count() == 1 && text.contains(procedure)).then_some(())
    };
    eventually("the status", LIMIT, || shows_once(&machines.succeed(&["status"])));
    eventually("the check", LIMIT, || shows_once(&machines.command(&["status", "--check"]).1));
    eventually("the page", LIMIT, || shows_once(&page(&servers[0])));
    machines.await_finding(0, "SERVER_GONE", &lost);
    machines.await_finding(0, "MASTER_GONE", &lost);

    servers[2].restart();
    machines.await_healthy(3);
    machines.await_readable(&files);
    assert_eq!(machines.health(0).unwrap()["tolerance"]["of"]["masters"], 3);

    // The master's address names the machine too.
    let summary = machines.succeed(&["cluster", "maintenance", &machines.master(1), "--for=0s"]);
    assert!(summary.starts_with(&format!("{} is", host(1))), "{summary}");

    eventually("a removal", LIMIT, || {
        machines.command(&["cluster", "masters", "remove", &machines.master(2)]).0.then_some(())
    });
    eventually("the notice", LIMIT, || {
        machines.health(0)?["notices"].to_string().contains("has two masters").then_some(())
    });
}

/// Whether `dulse WORDS` succeeded, and all that it printed.
fn administer(master: &Server, words: &str) -> (bool, String) {
    let output = run(dulse().args(words.split(' ')).env("DULSE_MASTER", master.master_address()));
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
#[ignore = "scenario"]
fn scenario_the_address_of_a_process_names_all_its_disks() {
    let disks = Disks::choose();
    let server = disks.server(&[1, 2, 3]).start();
    let fid = eventually("an upload", LIMIT, || try_submit(&server.master_url(), "kept").ok());
    let process = disks.address(0);
    let succeed = |words: &str| {
        let (has_succeeded, text) = administer(&server, words);
        assert!(has_succeeded, "{words}: {text}");
        text
    };
    let count_plans = |plan: &str| health(&server)["servers"].to_string().matches(plan).count();
    succeed(&format!("cluster maintenance {process} --for=10m"));
    eventually("three disks in maintenance", LIMIT, || {
        (count_plans("maintenance") == 3).then_some(())
    });
    let status = succeed("status");
    let rows: Vec<&str> = status.lines().filter(|line| line.starts_with("127.0.0.1")).collect();
    assert!(matches!(rows[..], [row] if row.contains("3 alive, in maintenance")), "{status}");
    assert!(succeed("status --verbose").contains(&disks.address(3)));
    let html = page(&server);
    assert_eq!(html.matches(r#"data-action="maintenance""#).count(), 1, "{html}");
    assert!(html.contains(r#"data-action="drain" data-server="127.0.0.1""#), "{html}");
    assert!((1..=3).all(|n| html.contains(&format!("disk{n}</a>"))), "{html}");
    succeed("cluster maintenance 127.0.0.1 --for=0s");
    succeed(&format!("cluster maintenance {} --for=10m", disks.address(2)));
    let status = succeed("status");
    let is_named =
        |n| status.contains(&format!("{}  {}", disks.address(n), disks.dir(n.into()).display()));
    assert_eq!([1, 2, 3].map(is_named), [false, true, false], "{status}");
    succeed("cluster maintenance 127.0.0.1 --for=0s");
    for (command, reason) in [("drain", "no volume server would remain"), ("forget", "is running")]
    {
        let (has_succeeded, text) = administer(&server, &format!("cluster {command} {process}"));
        assert!(!has_succeeded && text.contains(reason), "{text}");
    }

    let _others = [(); 2].map(|()| server.volume_server().start());
    let text = succeed(&format!("cluster drain {process}"));
    assert!(text.contains("has no volumes left"), "{text}");
    eventually("three drained disks", LIMIT, || (count_plans("drained") == 3).then_some(()));
    assert_eq!(succeed(&format!("get {fid}")), "kept");
    succeed(&format!("cluster drain {process} --cancel"));
    eventually("no drained disk", LIMIT, || (count_plans("drained") == 0).then_some(()));
}

#[test]
fn forgetting_a_machine_counts_the_loss_of_all_its_servers_together() {
    let machines = Machines::new();
    let _master = machines.only_master().flag("--default-replication=001").start();
    let mut servers = [1, 2].map(|n| machines.volume_server(n, 1).start());
    machines.upload(0, 1);
    let forget = format!("dulse cluster forget {}", host(1));
    servers.iter_mut().for_each(|server| server.kill9());
    let finding = machines.await_finding(0, "SERVER_GONE", &format!("machine {}", host(1)));
    assert_eq!(finding["commands"][0], forget);
    machines.confirm(&forget, "--yes");
    let health = machines.health(0).unwrap();
    assert!(!health["findings"].to_string().contains("SERVER_GONE"), "{health}");
}
