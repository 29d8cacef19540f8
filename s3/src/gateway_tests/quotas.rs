//! Usage as clients see it, and quotas. The simulation compares the counter with a scan under faults.

use std::sync::Arc;

use futures_util::FutureExt;

use super::{
    interposed::{Call, Interposed},
    memory_gateway::{Answer, FIRST_PART, MemoryGateway},
};

async fn usage(cluster: &MemoryGateway) -> [String; 3] {
    let answer = cluster.as_root("GET /bucket?usage", "").await;
    ["Objects", "Versions", "Bytes"].map(|name| answer.element(name).to_owned())
}

#[tokio::test]
async fn a_quota_refuses_growth_by_any_operation_and_never_a_delete() {
    let cluster = MemoryGateway::new().await;
    let root = &cluster.root;
    let quota = "<Quota><MaxBytes>10</MaxBytes><MaxVersions>3</MaxVersions></Quota>";
    let upload = cluster.begin_upload(root, "/bucket/parts", &[]).await;
    cluster.as_root("PUT /bucket?quota", quota).await;
    cluster.as_root(&format!("PUT {upload}&partNumber=1"), "123").await;
    cluster.as_root("PUT /bucket/a", "12345678").await;
    for (request, headers, body) in [
        ("PUT /bucket/b", &[][..], "123"),
        ("PUT /bucket/b", &[("x-amz-copy-source", "bucket/a")], ""),
        (&format!("PUT {upload}&partNumber=2"), &[], "123"),
        (&format!("POST {upload}"), &[], FIRST_PART),
    ] {
        cluster.send(root, request, headers, body).await.refused(403, "QuotaExceeded");
    }
    cluster.as_root("PUT /bucket/a", "1234567").await;
    cluster.as_root(&format!("POST {upload}"), FIRST_PART).await;
    assert_eq!(usage(&cluster).await, ["2", "2", "10"]);

    cluster.enable_versioning().await;
    cluster.as_root("PUT /bucket/a", "").await;
    cluster.plain(root, "PUT /bucket/a").await.refused(403, "QuotaExceeded");
    cluster.as_root("DELETE /bucket/a", "").await;
    assert_eq!(usage(&cluster).await, ["1", "3", "10"]);
    cluster.as_root("DELETE /bucket/a?versionId=null", "").await;
    assert_eq!(usage(&cluster).await, ["1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_uploads_fill_a_quota_exactly() {
    let cluster = Arc::new(MemoryGateway::new().await);
    cluster.as_root("PUT /bucket?quota", "<Quota><MaxBytes>200</MaxBytes></Quota>").await;
    let uploads = (0..64).map(|index| {
        let cluster = cluster.clone();
        async move {
            cluster.send(&cluster.root, &format!("PUT /bucket/{index}"), &[], "0123456789").await
        }
    });
    let answers = tokio::task::JoinSet::from_iter(uploads).join_all().await;
    assert_eq!(answers.iter().filter(|answer| answer.status == 200).count(), 20);
    assert_eq!(usage(&cluster).await, ["20", "20", "200"]);
}

/// Uploads 60 % of the bucket's quota, while another gateway stores `rival_bytes` just before each commit.
async fn upload_against(cluster: &Arc<MemoryGateway>, rival_bytes: usize) -> Answer {
    cluster.as_root("PUT /bucket?quota", "<Quota><MaxBytes>100000</MaxBytes></Quota>").await;
    let other = cluster.clone();
    let route = Interposed::new(&cluster.catalog, move |call| {
        let is_upload = matches!(call, Call::Commit(commit)
            if commit.rows.iter().any(|(key, _)| key == "obucket\0large"));
        let other = other.clone();
        async move {
            if is_upload {
                let request = format!("PUT /bucket/{}", other.gateway.store().random());
                other.as_root(&request, &"x".repeat(rival_bytes)).await;
            }
        }
        .boxed()
    });
    let gateway = cluster.gateway_through(route);
    gateway.send(&cluster.root, "PUT /bucket/large", &[], &"x".repeat(60_000)).await
}

#[tokio::test]
async fn small_uploads_do_not_starve_a_large_one() {
    let cluster = Arc::new(MemoryGateway::new().await);
    upload_against(&cluster, 1).await.ok();
    assert_eq!(usage(&cluster).await, ["2", "2", "60001"]);
    assert_eq!(&*cluster.catalog.snapshot()["+bucket/large"].value, "1");
}

#[tokio::test]
async fn large_uploads_on_two_gateways_do_not_exceed_a_quota_together() {
    let cluster = Arc::new(MemoryGateway::new().await);
    upload_against(&cluster, 50_000).await.refused(403, "QuotaExceeded");
    assert_eq!(usage(&cluster).await, ["1", "1", "50000"]);
}

#[tokio::test]
async fn neither_an_owner_nor_its_policy_can_change_a_quota() {
    let cluster = MemoryGateway::empty();
    let owner = cluster.own_key(&[]).await;
    cluster.plain(&owner, "PUT /bucket").await.ok();
    cluster.set_policy(&["Allow to * * *"]).await;
    cluster.plain(&owner, "DELETE /bucket?quota").await.denied();
    for xml in
        ["<Quota/>", "<Quota><MaxBytes>-1</MaxBytes></Quota>", "<Quota><Size>1</Size></Quota>"]
    {
        cluster
            .send(&cluster.root, "PUT /bucket?quota", &[], xml)
            .await
            .refused(400, "MalformedXML");
    }
}
