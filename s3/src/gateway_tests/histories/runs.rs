//! Runs ranges of seeds, and reports the violations by property.

use std::{collections::BTreeMap, ops::Range, panic::AssertUnwindSafe};

use dulse_s3_gateway::api::routes;
use futures_util::FutureExt;

use super::{
    history::History,
    properties::{Outcome, PROPERTIES},
    website,
};
use crate::accounts::OPERATIONS;

const DEFAULT_SEEDS: Range<u64> = 0..8;
const EXHAUSTIVE_SEEDS: Range<u64> = 0..2_000;
const VARIABLE: &str = "DULSE_ACCESS_SEEDS";

#[tokio::test]
async fn access_is_what_a_history_has_granted() {
    let seeds = seeds_or(DEFAULT_SEEDS);
    let total = run(seeds.clone()).await;
    assert!(seeds != DEFAULT_SEEDS || total.checks.len() == PROPERTIES.len(), "{:?}", total.checks);
    for is_served in [true, false] {
        assert!(seeds != DEFAULT_SEEDS || total.answers.contains(&(website::OPERATION, is_served)));
    }
}

#[tokio::test]
#[ignore = "exhaustive"]
async fn exhaustive_access_is_what_a_history_has_granted() {
    let seeds = seeds_or(EXHAUSTIVE_SEEDS);
    let total = run(seeds.clone()).await;
    for property in PROPERTIES {
        let checks = total.checks.get(&property).copied().unwrap_or_default();
        assert!(checks >= seeds.clone().count(), "{property:?} was checked only {checks} times");
    }
    let names = routes::operations().map(|it| it.name).chain(OPERATIONS.iter().map(|it| it.0));
    for name in names.chain(["AssumeRoleWithWebIdentity", website::OPERATION]) {
        assert!(total.answers.contains(&(name, true)), "{name} was never allowed");
        assert!(total.answers.contains(&(name, false)), "{name} was never denied");
    }
}

fn seeds_or(default: Range<u64>) -> Range<u64> {
    std::env::var(VARIABLE).map_or(default, |seeds| {
        let (first, end) = seeds.split_once("..").expect("the seeds are FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    })
}

/// Returns what the seeds have covered, unless one violates a property.
async fn run(seeds: Range<u64>) -> Outcome {
    let mut total = Outcome::default();
    let mut violations = BTreeMap::<_, Vec<_>>::new();
    for seed in seeds.clone() {
        let mut history = History::new(seed).await;
        let ended = AssertUnwindSafe(Box::pin(history.run())).catch_unwind().await;
        let outcome = history.outcome;
        assert!(ended.is_ok(), "seed {seed} panicked after:\n{}", outcome.log.join("\n"));
        if !outcome.violations.is_empty() {
            println!("The history of seed {seed}:\n{}\n", outcome.log.join("\n"));
        }
        for (property, text) in outcome.violations {
            violations.entry(property).or_default().push(format!("  seed {seed}, {text}"));
        }
        for (property, count) in outcome.checks {
            *total.checks.entry(property).or_default() += count;
        }
        total.answers.extend(outcome.answers);
        total.probes += outcome.probes;
    }
    println!("seeds {seeds:?}: {} probes; checks: {:?}", total.probes, total.checks);
    for (property, lines) in &violations {
        println!("{property:?} is violated in {} histories:\n{}", lines.len(), lines.join("\n"));
    }
    assert!(
        violations.is_empty(),
        "violated: {:?}; repeat with {VARIABLE}=FIRST..END",
        violations.keys()
    );
    total
}
