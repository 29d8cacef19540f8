//! The habits of MinIO and AWS, imitated by a proxy.

use super::Stores;
use crate::s3_client::element;

fn document(xml: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{xml}", xml.len())
}

#[test]
#[ignore = "scenario"]
fn scenario_what_a_source_hides_or_dulse_lacks_is_named() {
    let mut stores = Stores::start();
    stores.put("reports", "text");
    stores.source.ok("POST /bucket/open?uploads", &[], "");
    stores.rewrite(|request, response| match request {
        _ if request.contains("encryption=") => document(
            "<ServerSideEncryptionConfiguration><Rule><BucketKeyEnabled>true</BucketKeyEnabled>\
             <BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>\
             </Rule></ServerSideEncryptionConfiguration>",
        ),
        _ if request.contains("requestPayment=") => {
            document("<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>")
        }
        _ if request.contains("versions=") => {
            let response = response.replace("STANDARD", "GLACIER_");
            response.replacen("\r\n", "\r\nserver: MinIO\r\n", 1)
        }
        _ => response,
    });
    let warnings = [
        "Keys that MinIO hides",
        "BlockedEncryptionTypes is not copied",
        "requestPayment setting is not copied",
        "storage classes are not copied",
        "unfinished multipart uploads are not copied",
        "5 warnings",
    ];
    stores.expect(&["--verify"], 0, &warnings);
    stores.assert_equal();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_changed_creation_date_has_to_be_accepted_once() {
    let mut stores = Stores::start();
    stores.put("old", "text");
    stores.import(&[]);
    let created = element(&stores.source.text("/"), "CreationDate");
    for year in ["2001", "2002"] {
        let created = created.clone();
        stores.rewrite(move |request, response| {
            if request.starts_with("GET / ") {
                response.replace(&created, &[year, &created[4..]].concat())
            } else {
                response
            }
        });
        stores.expect(&[], 1, &["another creation date"]);
        stores.import(&["bucket", "--same-source"]);
        stores.put(year, "text");
        assert_eq!(stores.import(&[])["copied"], 1);
    }
}

#[test]
fn a_source_without_buckets_is_an_error_only_if_no_users_are_copied() {
    const EXPORT: &[u8] = include_bytes!("one_user.zip");
    let respond = async |uri: axum::http::Uri| match uri.path() {
        "/" => &b"<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>"[..],
        _ => EXPORT,
    };
    let mut stores = Stores::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    stores.url = format!("http://{}", listener.local_addr().unwrap());
    runtime.spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
    stores.expect(&[], 1, &["lists no bucket"]);
    stores.expect(&["--users"], 0, &["user app: created"]);
}
