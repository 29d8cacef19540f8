//! Runs the conformance suite against a database, in a temporary schema.

use std::{any::Any, panic::AssertUnwindSafe};

use dulse_catalog::{Catalog, Problem, conformance};
use dulse_shared::wire::Code;
use futures_util::FutureExt;

use super::{
    catalog::{Database, PostgresCatalog},
    url::DatabaseUrl,
};

/// Runs the conformance checks in a temporary schema, and passes each check's name and result to
/// `report`. Stops early if `stop` resolves. A failed assertion also reaches the panic hook.
///
/// An error means that the database cannot be tested, or that gateways would refuse its tables.
pub async fn test_database(
    url: DatabaseUrl,
    report: &mut dyn FnMut(&str, Result<(), String>),
    stop: impl Future<Output = ()>,
) -> Result<(), Problem> {
    let open =
        |url| PostgresCatalog::new(url).map_err(|error| Problem::new(Code::BadRequest, error));
    let schema = format!("dulse_test_{:016x}", rand::random::<u64>());
    let temporary =
        DatabaseUrl { settings: format!("SET LOCAL search_path = {schema}; "), ..url.clone() };
    let admin = open(url)?;
    let clients = [open(temporary.clone())?, open(temporary)?];
    match admin.get(&[]).await {
        // Check that gateways will be allowed to create their tables in the URL's own schema.
        Err(problem) if problem.code == Code::NotFound => {
            admin.execute(&format!("CREATE TABLE {schema} (id int8); DROP TABLE {schema}")).await?
        }
        result => drop(result?),
    }
    admin.execute(&format!("CREATE SCHEMA {schema}")).await?;
    let tested = tokio::select! {
        tested = run_checks(clients, report) => tested,
        () = stop => Ok(()),
    };
    let removal = format!("DROP SCHEMA {schema} CASCADE");
    let removed = admin.execute(&removal).await.map_err(|failure| {
        let Problem { code, message } = failure.into();
        Problem::new(code, format!("{message}; run `{removal}` to remove the test's tables"))
    });
    removed.and(tested)
}

async fn run_checks(
    [one, other]: [PostgresCatalog; 2],
    report: &mut dyn FnMut(&str, Result<(), String>),
) -> Result<(), Problem> {
    one.create_schema().await?;
    one.upgrade_schema().await;
    let mut checks = vec![("reads and commits of one client", conformance::check(&one).boxed())];
    checks.extend(conformance::two_client_checks([&one, &other]));
    for (name, check) in checks {
        match AssertUnwindSafe(check).catch_unwind().await {
            Ok(Err(refusal)) if refusal.code == Code::Conflict => return Err(refusal),
            Ok(result) => report(name, result.map_err(|problem| problem.message)),
            Err(panic) => report(name, Err(violation(panic))),
        }
    }
    Ok(())
}

fn violation(panic: Box<dyn Any + Send>) -> String {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("a wrong result").to_owned()
}
