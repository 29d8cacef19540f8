//! The cluster page has one row for each machine, whatever runs on it.

use super::{
    LIMIT,
    machines::{Machines, host},
    page,
};
use crate::harness::{Server, eventually};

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
            .filter(|rows| rows.iter().all(|it| it.matches("alive").count() == 2))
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
        let is_shown = [&dead, ">0 volumes<", "Forget"].iter().all(|it| first.contains(it))
            && first.matches("unreachable").count() == 1
            && !first.contains("gone");
        (is_shown && page(&servers[0]).contains(">2 of 3 are up<")).then_some(())
    });
}
