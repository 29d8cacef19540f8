//! All decisions of a request share one limit on their work. `auth::policy` tests how much each takes.

use super::memory_gateway::{Answer, MemoryGateway, policy};

#[track_caller]
fn assert_over_the_limit(answer: &Answer) {
    assert!(answer.text.contains("AccessDenied"), "{}", answer.status);
    assert!(answer.text.contains("work limit"), "{}", answer.status);
}

/// Patterns that nearly match at every position of a text of `a`.
fn near_misses(start: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{start}*a?a?a?a?a?a?a?{number}*")).collect()
}

fn deletion(keys: impl Iterator<Item = String>) -> String {
    let objects: String = keys.map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
    format!("<Delete>{objects}</Delete>")
}

#[tokio::test]
async fn a_costly_header_denies_a_listing_with_metadata_and_hides_nothing_silently() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "").await;
    let condition = serde_json::json!({"StringLike": {"aws:Referer": near_misses("", 800)}});
    cluster.set_policy(&[&format!("Deny to * s3:GetObject bucket/* {condition}")]).await;
    let listing = "GET /bucket?list-type=2&metadata=true";
    let answer = cluster.send(&cluster.root, listing, &[("referer", &"a".repeat(4_000))], "").await;
    assert_over_the_limit(&answer.denied());
    let answer = cluster.send(&cluster.root, listing, &[("referer", "https://a.test/")], "").await;
    assert!(answer.ok().text.contains("UserMetadata"));
}

#[tokio::test]
async fn the_keys_of_a_request_share_its_limit_and_the_rest_is_not_deleted() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/last", "").await;
    let resources = near_misses("bucket/", 10).join(",");
    cluster.set_policy(&[&format!("Deny to * s3:DeleteObject {resources}")]).await;
    let keys = |count| std::iter::repeat_n("a".repeat(1_000), count).chain(["last".to_owned()]);
    let answer = cluster.send(&cluster.root, "POST /bucket?delete", &[], &deletion(keys(50))).await;
    assert_over_the_limit(&answer);
    cluster.as_root("GET /bucket/last", "").await;
    cluster.as_root("POST /bucket?delete", &deletion(keys(1))).await;
}

#[tokio::test]
async fn a_session_cannot_multiply_its_work_with_a_variable() {
    let cluster = MemoryGateway::new().await;
    let resources = vec![format!("*{}x*", "${s3:RequestObjectTag/a}"); 20];
    let resources = format!("arn:aws:s3:::{}", resources.join(",arn:aws:s3:::"));
    let text = policy(&[&format!("Allow s3:PutObject {resources}")]);
    let session = cluster.session(&cluster.user("nobody", &[]).await, &[("Policy", &text)]).await;
    let put = format!("PUT /bucket/{}", "a".repeat(1_000));
    let tags = "a=a".to_owned();
    let tags = tags + &"&b".repeat(10_000);
    let answer = cluster.send(&session, &put, &[("x-amz-tagging", &tags)], "").await.denied();
    assert!(answer.text.contains("session policy") || answer.text.contains("work limit"));
}

#[tokio::test]
async fn a_thousand_keys_are_deleted_under_a_policy_of_the_largest_size() {
    let cluster = MemoryGateway::new().await;
    let teams: Vec<_> = (0..570).map(|team| format!("bucket/team{team}/*")).collect();
    let allow = format!("Allow s3:DeleteObject {}", teams.join(","));
    let app = cluster.user("app", &[&allow]).await;
    let keys = (0..1_000).map(|number| format!("team{}/2026/12/report-{number}.pdf", number % 570));
    cluster.send(&app, "POST /bucket?delete", &[], &deletion(keys)).await.ok();
}
