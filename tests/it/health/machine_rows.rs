//! The cluster page has one row for each machine, whatever runs on it.

use super::{
    LIMIT,
    machines::{Machines, host},
    page,
};
use crate::{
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
