//! A master continues alone although the other two are only cut off from it.

use super::{WRONG_LEADER_WAIT, grown, has_voters, sleep};
use crate::{cluster_state::desired::DesiredChange, raft::Survivor};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_that_were_wrongly_given_up_share_no_key_with_the_survivor_and_stop() {
    let mut schedule = grown().await;
    schedule.kill(2).await;
    schedule.world.cut_off([2]);
    let keys = schedule.world.history.lock().keys.len();
    schedule
        .until("keys that the survivor lacks", |it| it.history.lock().keys.len() > keys + 3)
        .await;
    let survivor = Survivor::open(&schedule.world.dir(2)).unwrap();
    assert_eq!(survivor.others().len(), 2);
    let copy = survivor.continue_alone().await.unwrap();
    assert_eq!(Survivor::open(&copy).unwrap().others().len(), 2);

    // A restart does not end the wait for the volume servers.
    for _ in 0..2 {
        schedule.kill(2).await;
        schedule.world.start(2, 3).await;
        schedule.until("an election", |world| world.running[&2].raft.status.is_elected()).await;
        assert_eq!(schedule.world.running[&2].raft.status.confirmed_term(), None);
    }
    let survivor = schedule.world.running[&2].raft.clone();
    survivor.proposals.propose(DesiredChange::FinishContinuation).await.unwrap();
    let is_its_key = |keys: &std::ops::Range<u64>| keys.start > 1 << 32;
    schedule.until("its keys", |world| world.history.lock().keys.iter().any(is_its_key)).await;
    sleep(WRONG_LEADER_WAIT).await;

    schedule.world.cut_off([]);
    for machine in [0, 1] {
        schedule.until("a stop", |world| world.running[&machine].tasks.failure().is_some()).await;
        let failure = schedule.world.kill(machine).await.unwrap();
        assert!(failure.contains("recovered without this master"), "{failure}");
        schedule.world.wipe(machine);
        schedule.world.start(machine, 3).await;
    }
    schedule.until("three voters", |world| has_voters(world, 0..3)).await;
    let timeline = survivor.applied.desired().timeline;
    for machine in 0..3 {
        assert_eq!(schedule.world.running[&machine].raft.applied.desired().timeline, timeline);
        schedule.kill(machine).await;
    }
    let mut history = schedule.world.history.lock();
    history.keys.sort_by_key(|keys| keys.start);
    assert!(history.keys.windows(2).all(|pair| pair[0].end <= pair[1].start));
    assert_eq!(history.clusters.len(), 1);
}
