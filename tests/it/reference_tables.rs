//! The tables of flags and of metrics in `docs/reference`, which are generated from the program.

mod flags;
mod metrics;
mod page;

#[test]
fn the_tables_of_flags_are_current() {
    flags::page().assert_current();
}

#[test]
fn the_tables_of_metrics_are_current() {
    metrics::page().assert_current();
}

#[test]
#[ignore = "writes to docs/reference"]
fn rewrite_reference_tables() {
    flags::page().write();
    metrics::page().write();
}
