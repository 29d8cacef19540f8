//! The four answers at the top of the cluster page.

use super::operator::{LIMIT, address, fetch, upload};
use crate::{
    copies::cluster,
    harness::{Server, eventually},
    http::get,
    s3_client::Caller,
};

fn await_page(master: &Server, parts: &[&str]) -> String {
    eventually(&format!("{parts:?}"), LIMIT, || {
        Some(fetch(master, "/ui").text()).filter(|page| parts.iter().all(|it| page.contains(it)))
    })
}

#[test]
#[ignore = "scenario"]
fn scenario_stored_data_is_counted_in_files_objects_and_buckets() {
    // The gateway counts more often with a short grace period.
    let server = Server::builder().flag("--s3-gc-grace=4s").start();
    let caller = Caller::of(&server);
    for path in ["/one", "/two"] {
        caller.put(path, Vec::new());
    }
    for path in ["/one/a", "/one/b", "/two/a"] {
        caller.put(path, vec![1; 1_000]);
    }
    upload(&server, "", 3 << 20);
    let page = await_page(
        &server,
        &["<b>1</b> file<", "<b>3</b> objects in", "<b>2</b> buckets", ">3 MB<", "single replica"],
    );
    assert!(page.contains("An estimate needs"), "{page}");
    assert!(!page.contains("needle") && !page.contains("Default"), "{page}");
}

#[test]
fn tolerance_is_one_sentence_that_follows_a_failure() {
    let (master, mut servers) = cluster(2);
    upload(&master, "", 1_000);
    await_page(&master, &["All data survives losing any one server, but not a shared disk."]);
    let dead = address(&servers[1]);
    servers[1].kill9();
    await_page(
        &master,
        &["One more failure can lose data.", ">1 of 2 volume servers<", "under-replicated"],
    );
    let list = fetch(&master, "/ui/servers?q=unreachable").text();
    assert!(list.contains(&format!(">{dead}<")) && list.contains("1 volume server<"), "{list}");
}

#[test]
fn a_machine_with_many_volume_servers_shows_them_all_and_actions_for_the_dead_one() {
    let (master, mut servers) = cluster(5);
    let last = servers.iter_mut().max_by_key(|server| address(server)).unwrap();
    let forget = format!("Forget {}", address(last));
    last.kill9();
    let page = await_page(&master, &[">1 machine<", r#""dot-warn">127.0.0.1<"#, &forget]);
    assert_eq!(page.matches(r#"class="server"#).count(), 5, "{page}");
    assert!(fetch(&master, "/ui/servers?q=127.0.0.1:").text().contains("5 volume servers"));
}

#[test]
fn a_full_cluster_says_that_its_data_is_readable() {
    let mut before = Server::builder().start();
    upload(&before, "", 1_000);
    assert!(before.terminate().success());
    let server = Server::builder().dir(before.dir()).flag("--min-free-space=1000TB").start();
    await_page(
        &server,
        &[">readable, but full<", ">now<", "<b>0 B</b> left", "Uploads are refused"],
    );
}

#[test]
fn the_space_left_respects_the_limit_on_volumes() {
    let server = Server::builder().flag("--max-volumes=3").flag("--volume-size-limit=2MB").start();
    await_page(&server, &["<b>6 MB</b> left for new data", "<code>--max-volumes"]);
}

#[test]
fn a_volume_server_counts_the_volumes_that_fit_and_not_its_slots() {
    let server = Server::builder().flag("--volume-size-limit=30GB").start();
    upload(&server, "", 100);
    let page = get(&format!("{}/ui", server.volume_url())).text();
    let further = page.split_once("space for ").unwrap().1.split(' ').next().unwrap();
    let free_bytes = dulse_shared::platform::space_at(server.dir()).unwrap().free_bytes;
    assert!(further.parse::<u64>().unwrap() <= free_bytes / (30 << 30) + 1, "{page}");
}

#[test]
fn the_bar_of_all_disks_agrees_with_that_of_the_only_disk() {
    let server = Server::builder().start();
    let page = await_page(&server, &[r#"<rect class="part-free""#]);
    let number_after = |text: &str| -> u64 {
        page.split_once(text).unwrap().1.split('"').next().unwrap().parse().unwrap()
    };
    let used_percent = number_after(r#"aria-label="Disk usage" max="100" value=""#);
    let used_permille = number_after(r#"<rect class="part-free" x=""#);
    assert!(used_permille.abs_diff(used_percent * 10) <= 20, "{page}");
}
