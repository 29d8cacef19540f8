//! The cluster page has one row for each machine, whatever runs on it.

use serde_json::json;

use super::{
    LIMIT,
    machines::{Machines, host},
    page,
};
use crate::{
    admin_pages::{
        operator::{TOKEN, await_preview, complete, token_file},
        outages::await_page,
    },
    harness::{Server, eventually},
    http::get,
};

fn rows(master: &Server) -> Vec<String> {
    let row = |rest: &str| rest.split_once("</tr>").unwrap().0.to_owned();
    page(master).split(r#"<th scope="row">"#).skip(1).map(row).collect()
}

#[test]
#[ignore = "scenario"]
fn scenario_three_machines_have_three_rows_and_a_dead_one_comes_first_with_one_state() {
    let machines = Machines::new();
    let mut servers = machines.cluster();
    let all = eventually("a gateway and a volume server in each row", LIMIT, || {
        Some(rows(&servers[0]))
            .filter(|rows| rows.iter().all(|it| it.contains("alive") && it.contains("<progress")))
    });
    assert_eq!(all.len(), 3, "{all:?}");
    for (n, row) in all.iter().enumerate() {
        for part in [format!(">{}<", host(n)), machines.url(n), machines.volume(n)] {
            assert!(row.contains(&part), "{part}: {row}");
        }
    }

    machines.upload(0, 10);
    servers[2].kill9();
    let dead = format!(r#""dot-bad">{}<"#, host(2));
    eventually("the dead machine in the first row", LIMIT, || {
        let first = rows(&servers[0]).remove(0);
        let is_shown = [&dead, ">0</a>", "Forget"].iter().all(|it| first.contains(it))
            && first.matches("unreachable").count() == 1
            && !first.contains("gone");
        (is_shown && page(&servers[0]).contains(">2 of 3 are up<")).then_some(())
    });
}

#[test]
fn volumes_in_trouble_come_first_and_machines_sort_by_rack() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let start = |(n, rack)| machines.volume_server(n, n).flag(format!("--rack={rack}")).start();
    let _first = start((1, "c"));
    machines.upload(0, 1);
    let mut second = start((2, "a"));
    let _third = start((3, "b"));
    let text = |path: &str| get(&format!("{}{path}", machines.url(0))).text();
    let position = |page: &str, n| page.find(&format!(">{}</span>", host(n))).unwrap();
    let sorted = text("/ui?sort=Rack");
    assert!([2, 3, 1].map(|n| position(&sorted, n)).is_sorted(), "{sorted}");

    let assign = format!("/dir/assign?collection=lost&dataNode={}", machines.volume(2));
    assert!(text(&assign).contains("\"fid\""));
    second.kill9();
    eventually("the lost volume in the first row", LIMIT, || {
        let page = text("/ui/volumes");
        let first_row = page.split_once("<tbody>")?.1.split_once("</tr>")?.0;
        first_row.contains(r#"class="bad""#).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_every_step_of_retiring_a_machine_names_the_removal_of_its_master() {
    let (_file, flag) = token_file(TOKEN);
    let machines = Machines::new();
    let mut servers = [0, 1, 2].map(|n| machines.peer(n).flag(&flag).spawn());
    servers.iter_mut().for_each(|server| server.await_ready());
    machines.await_healthy(3);
    machines.upload(0, 1);
    let removal = format!("dulse cluster masters remove {}:", host(2));
    let [drain, forget] = ["drain", "forget"].map(|verb| json!({"do": verb, "server": host(2)}));
    await_preview(&servers[0], &drain, &removal);
    complete(&servers[0], &drain, "done");
    for other in &servers[1..] {
        await_page(other, "/ui/events", "an administrator confirmed: drain");
    }
    await_page(&servers[0], "/ui", ">3 S3 gateways");
    servers[2].kill9();
    await_preview(&servers[0], &forget, &removal);
    assert!(complete(&servers[0], &forget, "done").contains(&removal));
    await_page(&servers[0], "/ui", "although its volume servers have left");
    await_page(&servers[0], "/ui", &format!("To remove its master: <code>{removal}"));
    await_page(&servers[0], "/ui", ">2 S3 gateways");
}
