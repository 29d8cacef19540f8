//! Undeletes, comparisons and erases under wrong clocks. The servers run in this process, so that the
//! tests can step their clocks.

use std::{fs, time::Duration};

use dulse_shared::{clock::Clock, timestamp::time_text};
use tempfile::TempDir;

use super::files_with;
use crate::{
    golden_expiring::Store,
    harness::eventually,
    http::runtime,
    needles::body,
    site::{LIMIT, Site},
};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

struct Cluster {
    site: Site,
    master_clock: Clock,
    volume_clock: Clock,
    store: Store,
    dir: TempDir,
}

impl Cluster {
    /// Starts servers whose clocks agree, and are `behind` that of the commands.
    fn start(behind: Duration) -> Self {
        let wall_ns = Clock::System.wall_ns() - behind.as_nanos() as u64;
        let [master_clock, volume_clock] = [(); 2].map(|()| Clock::manual(wall_ns));
        let dir = tempfile::tempdir().unwrap();
        let store =
            Store::start_with_clocks(dir.path(), master_clock.clone(), volume_clock.clone());
        let store = runtime().block_on(store);
        Self { site: Site::in_process(&store), master_clock, volume_clock, store, dir }
    }

    fn jump_ahead(&self, time: Duration) {
        self.master_clock.jump_ahead(time);
        self.volume_clock.jump_ahead(time);
    }

    /// Sets both clocks to the commands' time.
    fn set_clocks(&self) {
        for clock in [&self.master_clock, &self.volume_clock] {
            clock.jump_back(Duration::from_nanos(
                clock.wall_ns().saturating_sub(Clock::System.wall_ns()),
            ));
            clock.jump_ahead(Duration::from_nanos(
                Clock::System.wall_ns().saturating_sub(clock.wall_ns()),
            ));
        }
    }

    fn stop(self) {
        runtime().block_on(self.store.stop());
    }
}

#[test]
fn a_write_under_a_clock_that_is_ahead_does_not_date_later_deletes() {
    let cluster = Cluster::start(Duration::ZERO);
    let site = &cluster.site;
    let [earlier, later] = [(); 2].map(|()| site.store("", "", b"photo"));
    cluster.volume_clock.jump_ahead(8 * HOUR);
    site.try_put(&earlier, b"under the wrong clock").unwrap();
    assert!(site.expect(1, "undelete --since=1h").contains("over a minute apart"));
    cluster.volume_clock.jump_back(8 * HOUR);

    site.delete(&earlier);
    cluster.jump_ahead(2 * SECOND);
    let since = time_text(cluster.master_clock.wall_ns() / 1_000_000);
    site.delete(&later);
    site.expect(0, &format!("undelete --since={since}"));
    assert_eq!([&earlier, &later].map(|fid| site.read(fid).is_some()), [false, true]);

    // A needle with a TTL keeps the later time.
    cluster.volume_clock.jump_ahead(8 * HOUR);
    site.try_put(&format!("{later}?ttl=1y"), b"under the wrong clock").unwrap();
    cluster.volume_clock.jump_back(8 * HOUR);
    assert!(site.expect(1, "undelete --since=1h").contains("was written under a wrong clock"));
    cluster.stop();
}

#[test]
fn an_upload_under_a_slow_clock_is_no_orphan() {
    let cluster = Cluster::start(Duration::ZERO);
    let site = &cluster.site;
    cluster.volume_clock.jump_back(72 * HOUR);
    let [_new, listed] = [(); 2].map(|()| site.store("", "", b"photo"));
    let list = cluster.dir.path().join("list.txt");
    fs::write(&list, listed).unwrap();
    let compare = format!("ls --compare={}", list.display());
    assert!(site.expect(1, &compare).contains("no orphan is printed"));
    cluster.volume_clock.jump_ahead(72 * HOUR);
    assert!(site.expect(0, &compare).starts_with("0 orphans"));
    cluster.stop();
}

#[test]
fn a_command_whose_own_clock_is_wrong_undeletes_only_named_files() {
    let cluster = Cluster::start(3 * HOUR);
    let site = &cluster.site;
    let fid = site.store("", "", b"photo");
    site.delete(&fid);
    assert!(
        site.expect(1, "undelete --since=1h").contains("and this machine are over a minute apart")
    );
    assert!(site.expect(0, &format!("undelete {fid}")).contains("1 restored"));
    cluster.stop();
}

#[test]
fn the_ttl_of_an_overwritten_large_file_starts_again_for_its_chunks_too() {
    let cluster = Cluster::start(5 * 24 * HOUR);
    let site = &cluster.site;
    let (manifest, _) = site.store_chunks("&ttl=10d", &body(1, 150));
    let fid = site.store("&ttl=10d", "cm=true", &manifest);
    cluster.set_clocks();
    site.try_put(&fid, b"small").unwrap();
    let since = time_text(cluster.master_clock.wall_ns() / 1_000_000 - 60_000);
    let words = ["undelete", &fid, "--overwrite", "--since", &since];
    eventually("the server hears the master's time", LIMIT, || {
        site.command(&words).status.success().then_some(())
    });
    cluster.jump_ahead(9 * 24 * HOUR);
    assert_eq!(site.read(&fid), Some(body(1, 150)));
    cluster.stop();
}

#[test]
fn an_erase_under_a_clock_that_is_ahead_keeps_the_chunks_of_a_file_that_only_seems_expired() {
    let cluster = Cluster::start(Duration::ZERO);
    let site = &cluster.site;
    let (manifest, _) = site.store_chunks_with("", "chunkOf=00c0ffee12345678", &body(1, 150));
    let fid = site.store("", "cm=true&ttl=6h", &manifest);
    cluster.volume_clock.jump_ahead(8 * HOUR);
    site.expect(1, "volume vacuum --erase --older-than=0");
    cluster.volume_clock.jump_back(8 * HOUR);
    assert_eq!(site.read(&fid), Some(body(1, 150)));
    cluster.stop();
}

#[test]
fn an_erase_deletes_expired_files_once_the_server_trusts_its_clock() {
    let cluster = Cluster::start(HOUR);
    let site = &cluster.site;
    let [expired, lasting] = [1, 2].map(|seed| body(seed, 64));
    let fids = [site.store("", "ttl=1m", &expired), site.store("", "ttl=1y", &lasting)];
    cluster.set_clocks();
    let printed = site.expect(1, "volume vacuum --erase");
    assert!(
        printed.contains(&fids[0]) && printed.contains("does not trust its clock"),
        "{printed}"
    );

    cluster.volume_clock.advance(HOUR);
    cluster.set_clocks();
    eventually("an erase", LIMIT, || {
        site.command(&["volume", "vacuum", "--erase"]).status.success().then_some(())
    });
    assert_eq!(files_with(cluster.dir.path(), &expired), [""; 0]);
    assert_eq!(site.read(&fids[1]), Some(lasting));
    cluster.stop();
}
