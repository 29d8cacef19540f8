//! Who may subscribe a bucket to a target.

use super::memory_gateway::MemoryGateway;

const RULE: &str = "<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::hook:webhook</Queue>\
    <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>";

#[tokio::test]
async fn an_administrator_by_policy_may_use_any_target() {
    let cluster = MemoryGateway::new().await;
    cluster.set_target("hook", |_| {}).await;
    let user = cluster.user("bob", &["Allow s3:* *"]).await;
    cluster
        .send(&user, "PUT /bucket?notification", &[], RULE)
        .await
        .refused(400, "InvalidArgument");
    let policy = ("PolicyArn", "arn:aws:iam::aws:policy/AdministratorAccess");
    cluster.iam("AttachUserPolicy", &[("UserName", "bob"), policy]).await;
    cluster.send(&user, "PUT /bucket?notification", &[], RULE).await.ok();
}

#[tokio::test]
async fn a_target_is_not_for_the_successor_of_its_user() {
    let cluster = MemoryGateway::new().await;
    cluster.user("bob", &[]).await;
    cluster.set_target("hook", |it| it.users = vec!["bob".to_owned()]).await;
    let second = cluster.replace_user("bob", &["Allow s3:* *"]).await;
    cluster.plain(&second, "PUT /own").await.ok();
    cluster.send(&second, "PUT /own?notification", &[], RULE).await.refused(400, "InvalidArgument");
}
