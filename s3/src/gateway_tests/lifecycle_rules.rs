//! Lifecycle rules that can match no object.

use dulse_s3_store::metadata::bucket::{buckets, lifecycle};

use super::memory_gateway::MemoryGateway;
use crate::declaration::{Declaration, DeclaredBucket};

fn configuration(selectors: &str) -> String {
    format!(
        "<LifecycleConfiguration><Rule><Expiration><Days>1</Days></Expiration>{selectors}\
         <ID>old</ID><Status>Enabled</Status></Rule></LifecycleConfiguration>"
    )
}

fn sizes(above: u64, below: u64) -> String {
    format!(
        "<Filter><And><ObjectSizeGreaterThan>{above}</ObjectSizeGreaterThan>\
         <ObjectSizeLessThan>{below}</ObjectSizeLessThan></And></Filter>"
    )
}

const BELOW_ZERO: &str = "<Filter><ObjectSizeLessThan>0</ObjectSizeLessThan></Filter>";

#[tokio::test]
async fn a_rule_that_can_match_no_object_is_refused() {
    let cluster = MemoryGateway::new().await;
    let two_prefixes = "<Prefix>a</Prefix><Filter><Prefix>b</Prefix></Filter>";
    for selectors in [BELOW_ZERO, &sizes(5, 0), &sizes(5, 6), two_prefixes] {
        let body = configuration(selectors);
        let answer = cluster.send(&cluster.root, "PUT /bucket?lifecycle", &[], &body).await;
        assert!(answer.refused(400, "InvalidRequest").text.contains("can match no object"));
    }
    for selectors in [sizes(5, 7), BELOW_ZERO.replace('0', "1")] {
        cluster.as_root("PUT /bucket?lifecycle", &configuration(&selectors)).await;
    }
}

#[tokio::test]
async fn a_stored_rule_that_can_match_no_object_stays_and_may_be_declared() {
    let cluster = MemoryGateway::new().await;
    let stored = configuration(BELOW_ZERO);
    let store = cluster.gateway.store();
    buckets::configure(store, "bucket", lifecycle::SETTING, Some(&stored)).await.unwrap();
    assert!(cluster.as_root("GET /bucket?lifecycle", "").await.text.contains(BELOW_ZERO));

    let declare = async |days: u32| {
        let rules = serde_json::json!([{
            "ID": "old",
            "Status": "Enabled",
            "Filter": {"ObjectSizeLessThan": 0},
            "Expiration": {"Days": days},
        }]);
        let bucket = DeclaredBucket {
            name: "bucket".to_owned(),
            lifecycle: Some(rules.to_string()),
            ..DeclaredBucket::default()
        };
        let declaration = Declaration { buckets: vec![bucket], ..Declaration::default() };
        cluster.admin.apply(&declaration, false, drop).await
    };
    declare(1).await.unwrap();
    assert!(declare(2).await.unwrap_err().message.contains("can match no object"));
}
