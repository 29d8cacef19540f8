//! Chunk manifests: what an upload must get right, and those that were stored unchecked.

use reqwest::Method;

use crate::harness::{Server, gzip};

const FID: &str = "/3,01637037d6";
const CHUNKS: [(&str, &str); 2] = [("3,02637037d6", "hello "), ("3,03637037d6", "world")];

/// Stores the chunks, and fills their fids in for `$A` and `$B`.
async fn with_chunks(server: &Server, json: &str) -> Vec<u8> {
    for (fid, data) in CHUNKS {
        assert!(server.put(&format!("/{fid}"), data.as_bytes()).await.status.is_success());
    }
    let [a, b] = CHUNKS.map(|(fid, _)| format!("{fid:?}"));
    json.replace("$A", &a).replace("$B", &b).into()
}

async fn chunks_left(server: &Server) -> usize {
    let mut left = 0;
    for (fid, _) in CHUNKS {
        left += usize::from(!server.get(&format!("/{fid}")).await.is_absent());
    }
    left
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_manifest_is_refused_with_the_field_at_fault() {
    let server = Server::start().await;
    let long_name = format!(r#"{{"name":"{}"}}"#, "x".repeat(256));
    let long = format!("{{{}}}", " ".repeat(1 << 20));
    for (json, named) in [
        ("hello", "JSON object"),
        (r#"{"chunks":[],}"#, "invalid JSON"),
        (r#"{"parts":[{"fid":$A,"size":6}]}"#, "\"parts\""),
        (r#"{"size":6}"#, "size is 6"),
        (r#"{"size":7,"chunks":[{"fid":$A,"size":6}]}"#, "size is 7"),
        (r#"{"chunks":{"fid":$A,"size":6}}"#, "chunks must be a list"),
        (r#"{"chunks":[],"Chunks":[{"fid":$A,"size":6}]}"#, "chunks is repeated"),
        (r#"{"chunks":[{"fid":$A,"size":6},{"fid":"3","size":6}]}"#, "chunks[1]: fid"),
        (r#"{"chunks":[{"fid":$A}]}"#, "size is missing"),
        (r#"{"chunks":[{"fid":$A,"size":6.5}]}"#, "size must be"),
        (r#"{"chunks":[{"fid":$A,"size":6,"offset":1}]}"#, "offset 1"),
        (r#"{"chunks":[{"fid":$A,"size":5}]}"#, "3,02637037d6 is 6, not 5"),
        (r#"{"chunks":[{"fid":"3,09637037d6","size":5}]}"#, "3,09637037d6 does not exist"),
        (r#"{"chunks":[{"fid":"3,01637037d6","size":5}]}"#, "its own fid"),
        (r#"{"name":5}"#, "name must be"),
        (r#"{"mime":"a\nb"}"#, "mime"),
        (&long_name, "name is longer"),
        (&long, "1 MiB"),
    ] {
        let json = with_chunks(&server, json).await;
        for (coding, body) in [("gzip", gzip(&json)), ("identity", json)] {
            let request = server.request(Method::PUT, &format!("{FID}?cm=true")).body(body);
            let answer = server.send(request.header("content-encoding", coding)).await;
            assert!(
                answer.status == 400 && answer.text().replace('\\', "").contains(named),
                "{}",
                answer.text()
            );
        }
    }
    assert!(server.get(FID).await.is_absent());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manifest_stored_unchecked_is_read_wherever_its_meaning_is_clear() {
    let server = Server::start().await;
    let both = r#""chunks":[{"fid":$A,"size":6},{"fid":$B,"size":5,"offset":6}]"#;
    for json in [
        r#"{"Size":11,"Chunks":[{"Fid":$B,"Offset":6,"Size":5},{"Fid":$A,"Offset":0,"Size":6}]}"#,
        r#"{"chunks":[{"fid":$B,"size":5,"offset":1},{"fid":$A,"size":6,"offset":0}]}"#,
        &format!(r#"{{"size":"unknown","Name":5,{both},"Chunks":[]}}"#),
        &format!(r#"{{"size":12,{both}{}}}"#, " ".repeat(2 << 20)),
    ] {
        server.put_unchecked_manifest(FID, &with_chunks(&server, json).await).await;
        assert_eq!(server.get(FID).await.text(), "hello world");
        assert_eq!(server.delete(FID).await.status, 202);
        assert_eq!(chunks_left(&server).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_manifest_is_never_read_as_a_file_but_can_be_deleted() {
    let server = Server::start().await;
    for (json, left) in [
        ("hello", 2),
        (r#"{"size":11,"parts":[{"fid":$A,"size":6}]}"#, 2),
        (r#"{"size":11,"chunks":[{"fid":$B,"size":5,"offset":6}]}"#, 1),
        (r#"{"chunks":[{"fid":$B,"size":5,"offset":6}]}"#, 1),
        (r#"{"chunks":[{"fid":$A,"size":6},{"fid":$B,"size":5,"offset":12}]}"#, 0),
        (r#"{"chunks":[{"fid":$A},null,{"fid":"x"},{"fid":$B,"size":-1}]}"#, 0),
        (r#"{"chunks":[{"fid":"3,02637037d7","size":6},{"fid":$B,"size":5}]}"#, 1),
    ] {
        let json = with_chunks(&server, json).await;
        server.put_unchecked_manifest(FID, &json).await;
        assert!(!server.get(FID).await.status.is_success());
        assert_eq!(server.get(&format!("{FID}?cm=false")).await.body, json);
        assert_eq!(server.delete(FID).await.status, 202);
        assert_eq!(chunks_left(&server).await, left);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_spelling_of_cm_false_keeps_the_chunks() {
    let server = Server::start().await;
    let json = with_chunks(&server, r#"{"chunks":[{"fid":$A,"size":6}]}"#).await;
    for (yes, no) in [("True", "False"), ("1", "0"), ("yes", "no")] {
        assert_eq!(server.put(&format!("{FID}?cm={yes}"), &json).await.status, 201);
        assert_eq!(server.get(FID).await.text(), "hello ");
        assert_eq!(server.delete(&format!("{FID}?cm=flase")).await.status, 400);
        assert_eq!(server.delete(&format!("{FID}?cm={no}")).await.status, 202);
        assert_eq!(chunks_left(&server).await, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_whose_chunk_is_gone_is_not_found() {
    let server = Server::start().await;
    let manifest = with_chunks(&server, r#"{"chunks":[{"fid":$A,"size":6}]}"#).await;
    assert_eq!(server.put(&format!("{FID}?cm=true"), &manifest).await.status, 201);
    assert_eq!(server.head(FID).await.header("content-length"), "6");
    server.delete(&format!("/{}", CHUNKS[0].0)).await;
    for answer in [server.get(FID).await, server.head(FID).await] {
        assert_eq!((answer.status.as_u16(), answer.header("retry-after")), (404, ""));
    }
}
