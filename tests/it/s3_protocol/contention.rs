//! Unconditional writers of one key all succeed.

use super::store::Store;

#[test]
#[ignore = "scenario"]
fn scenario_sixty_four_writers_of_one_key_all_succeed() {
    let store = Store::start();
    std::thread::scope(|scope| {
        for _ in 0..64 {
            scope.spawn(|| {
                (0..8).for_each(|round| drop(store.caller.put("/bucket/a", vec![round])))
            });
        }
    });
    assert_eq!(store.caller.get("/bucket/a").body, [7]);
}
