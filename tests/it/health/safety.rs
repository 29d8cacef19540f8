//! The cluster page and `dulse status` give the same answers about data, service and backups.

use serde_json::{Value, json};

use super::{LIMIT, await_healthy, health, machines::Machines, page};
use crate::{
    backup::{
        commands::{administer, back_up, call_master, fails, succeeds},
        destinations::other_file_system,
    },
    harness::{Role, Server, eventually},
    masters::submit,
    scrubs::damage,
};

pub fn await_answer(master: &Server, question: &str, words: &str) -> Value {
    eventually(words, LIMIT, || {
        let safety = health(master)["safety"].take();
        safety[question]["text"].as_str().unwrap().contains(words).then_some(safety)
    })
}

#[track_caller]
fn assert_both_show(safety: &Value, page: &str, status: &str) {
    for question in ["headline", "data", "service", "backup"] {
        let text = safety[question]["text"].as_str().unwrap();
        assert!(page.contains(text) && status.contains(text), "{text}: {status}\n{page}");
    }
}

#[test]
fn the_status_leads_with_one_copy_and_no_backup_until_a_backup_is_elsewhere() {
    let Some(elsewhere) = other_file_system() else { return };
    let mut server = Server::builder().start();
    submit(&server.master_url(), "the only copy");
    await_healthy(&server);
    let status = administer(&server, "status");
    let first_screen = page(&server);
    assert!(status.starts_with("safety    one copy, no backup\nnext "), "{status}");
    assert!([&status, &first_screen].iter().all(|it| it.contains("backup create DIR --name")));
    assert_both_show(&health(&server)["safety"], &first_screen, &status);

    let _beside_the_data = back_up(&server);
    let safety = await_answer(&server, "backup", "shares a file system with the data");
    assert_eq!(safety["headline"]["text"], "one copy, no backup");
    assert!(
        safety["backup"]["level"] == "warning" && safety["backup_age_secs"].is_u64(),
        "{safety}"
    );

    succeeds(&server, "backup create", elsewhere.path());
    let _does_not_displace_it = back_up(&server);
    server.kill9();
    server.restart();
    let safety = await_answer(&server, "headline", "healthy");
    assert!(safety["next_step"].is_null() && safety["backup_age_secs"].is_u64(), "{safety}");
    for text in [administer(&server, "status"), page(&server)] {
        assert!(text.contains("The last backup is") && text.contains("single replica"), "{text}");
    }
}

#[test]
fn no_backup_is_advised_while_the_only_copy_is_unavailable() {
    let master = Server::builder().role(Role::Master).start();
    let mut server = master.volume_server().start();
    submit(&master.master_url(), "the only copy");
    assert!(await_answer(&master, "headline", "one copy")["next_step"].is_string());
    server.kill9();
    let safety = await_answer(&master, "data", "no usable replica");
    assert!(safety["next_step"].is_null(), "{safety}");
}

#[test]
#[ignore = "scenario"]
fn scenario_the_newest_backup_or_mirror_round_counts() {
    let Some(dir) = other_file_system() else { return };
    let server = Server::builder().start();
    submit(&server.master_url(), "the only copy");
    let rows = [["#backup", include_str!("../../fixtures/last-backup-1.json")]];
    call_master(&server, "/leader/catalog/commit", &json!({"expect": [], "rows": rows}));
    assert_eq!(await_answer(&server, "backup", "days old")["backup"]["level"], "warning");
    let safety = await_answer(&server, "headline", "one copy, old backup");
    assert!(
        safety["headline"]["level"] == "warning" && safety["next_step"].is_string(),
        "{safety}"
    );

    succeeds(&server, "backup mirror --once --name site-b", dir.path());
    assert_eq!(await_answer(&server, "backup", "mirror round")["backup"]["level"], "info");
    administer(&server, "backup retire site-b");
    await_answer(&server, "backup", "days old");
    succeeds(&server, "backup mirror --once", dir.path());
    await_answer(&server, "backup", " s old");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_incomplete_backup_or_mirror_round_does_not_count() {
    let server = Server::builder().start();
    submit(&server.master_url(), "the only copy");
    damage(&server, b"the only copy");
    for words in ["backup create", "backup mirror --once --name site-b"] {
        fails(&server, words, tempfile::tempdir().unwrap().path(), "volume");
    }
    assert!(await_answer(&server, "backup", "None")["next_step"].is_string());
}

#[test]
#[ignore = "scenario"]
fn scenario_after_one_loss_of_three_the_data_would_survive_another_but_the_service_would_not() {
    let machines = Machines::new();
    let mut servers = [0, 1, 2].map(|n| machines.peer(n).flag("--repair-delay=1s").spawn());
    servers.iter_mut().for_each(|server| server.await_ready());
    machines.await_healthy(3);
    machines.upload(0, 5);
    await_answer(&servers[0], "service", "continue without any one machine");

    servers[2].kill9();
    machines.await_finding(0, "MASTER_GONE", &machines.master(2));
    machines.await_finding(0, "SERVER_GONE", &machines.volume(2));
    for server in &servers[..2] {
        await_answer(server, "service", "Losing one more master stops uploads");
        let safety = await_answer(server, "data", "All data survives losing any one machine");
        assert_eq!(safety["service"]["level"], "warning");
        let page = page(server);
        assert_both_show(&safety, &page, &machines.succeed(&["status"]));
        assert_eq!(page.matches(r#"<b class="bad">unreachable"#).count(), 1, "{page}");
    }
    // One of the two is a follower.
    for master in [0, 1].map(|n| format!("--master={}", machines.master(n))) {
        for words in
            [&["status", "--verbose", &master][..], &["cluster", "masters", "list", &master]]
        {
            let text = machines.succeed(words);
            let row = text.lines().find(|line| line.starts_with(&machines.master(2))).unwrap();
            assert!(row.contains("unreachable") && !row.contains("follower"), "{text}");
        }
    }
}
