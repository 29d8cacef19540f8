//! The cost of applying a declaration, which gateways do at every start.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use dulse_s3_store::metadata::access::access_keys::Keys;
use futures_util::FutureExt;

use super::{
    interposed::{Call, Interposed},
    memory_gateway::MemoryGateway,
};
use crate::{
    access_admin::AccessAdmin,
    declaration::{Declaration, DeclaredUser},
};

async fn scans_of_unchanged_apply(users: usize) -> usize {
    let user = |number| DeclaredUser {
        name: format!("user{number}"),
        key: Some(Keys { access_key: format!("key{number}"), secret_key: "s".repeat(40) }),
        ..DeclaredUser::default()
    };
    let declaration = Declaration { users: (0..users).map(user).collect(), ..Default::default() };
    let cluster = MemoryGateway::new().await;
    cluster.admin.apply(&declaration, false, drop).await.unwrap();

    let scans = Arc::new(AtomicUsize::new(0));
    let counter = scans.clone();
    let catalog = Interposed::new(&cluster.catalog, move |call| {
        counter.fetch_add(matches!(call, Call::Scan).into(), Ordering::Relaxed);
        async {}.boxed()
    });
    AccessAdmin::new(catalog).apply(&declaration, false, drop).await.unwrap();
    scans.load(Ordering::Relaxed)
}

#[tokio::test]
async fn an_unchanged_declaration_scans_no_table_once_for_each_user() {
    assert_eq!(scans_of_unchanged_apply(40).await, scans_of_unchanged_apply(2).await);
}
