//! Receives a raw upload, whose body is the file.
//!
//! Its bytes are stored unchanged, whatever their declared type. The needle size limit applies from
//! the first byte, also to bodies of unknown length.

use axum::http::request::Parts;
use dulse_shared::{
    form::FileInfo,
    net::{
        body_custody::BodyCustody,
        incoming::{Incoming, Pace},
    },
    wire::Problem,
};

use super::{
    budget::{Reservation, UploadBudget},
    receive::Upload,
};
use crate::{disk::DataDir, replication::SendAhead};

/// Receives an upload whose body is the file. Its name comes from `Content-Disposition`, or else
/// from `base`.
pub(super) async fn receive<'a>(
    budget: &'a UploadBudget,
    request: &Parts,
    body: &mut Incoming,
    base: &str,
    dir: &'a DataDir,
    ahead: &mut SendAhead,
) -> Result<(Upload, Reservation<'a>), Problem> {
    let info = FileInfo::of_body(&request.headers, base)?;
    let expected = body.announced_len();
    let limit = budget.limit_for(request);
    if expected.is_some_and(|len| len > limit.bytes()) {
        return Err(limit.exceeded());
    }
    let mut reservation = budget.admit(expected, limit, dir).await?;
    ahead.begin();
    let mut collector =
        reservation.collector().with_custody(request.extensions.get::<BodyCustody>());
    let mut pace = Pace::with_patience(budget.patience);
    while let Some(chunk) = reservation.wait(pace.next_chunk(body)).await? {
        reservation.grow_to(collector.len().saturating_add(chunk.len() as u64)).await?;
        ahead.push(&chunk).await;
        collector.push(chunk).await?;
    }
    let len = collector.len();
    let (data, checksums) = collector.finish().await?;
    reservation.shrink_to(len);
    Ok((Upload { data, checksums, info, part: None }, reservation))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::{body::Body, http::HeaderValue};
    use dulse_shared::wire::Code;
    use futures_util::{StreamExt, stream};

    use super::*;
    use crate::{disk::test_dir, engine::needle_data::NeedleData};

    async fn send(
        chunks: &[&'static str],
        headers: &[(&'static str, &str)],
    ) -> Result<Upload, Problem> {
        let budget = UploadBudget::new(10);
        let chunks: Vec<_> = chunks.iter().map(|chunk| Ok::<_, std::io::Error>(*chunk)).collect();
        let body = Body::from_stream(stream::iter(chunks));
        let request = headers
            .iter()
            .map(|(name, value)| {
                (name.parse().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap())
            })
            .collect();
        let (_, dir) = test_dir();
        let mut body = Incoming::new(&request, body);
        let (mut head, ()) = axum::http::Request::new(()).into_parts();
        head.headers = request;
        let received =
            receive(&budget, &head, &mut body, "3,01637037d6", &dir, &mut Default::default()).await;
        received.map(|(upload, _)| upload)
    }

    #[tokio::test]
    async fn a_trickle_is_given_up_and_its_room_given_back() {
        let patience = Duration::from_millis(100);
        let mut budget = UploadBudget::apart(1 << 20, 16 << 20, patience);
        budget.patience = patience;
        let (_, dir) = test_dir();
        let free = || budget.free_memory();
        let all = free();
        let drops = stream::repeat("x").then(|piece| async move {
            tokio::time::sleep(Duration::from_millis(30)).await;
            Ok::<_, std::io::Error>(piece)
        });
        let mut body = Incoming::new(&Default::default(), Body::from_stream(drops));
        let (none, ()) = axum::http::Request::new(()).into_parts();
        let refused = {
            let ahead = &mut SendAhead::default();
            let receiving = std::pin::pin!(receive(&budget, &none, &mut body, "x", &dir, ahead));
            let (_, refused) = tokio::join!(
                async {
                    tokio::time::sleep(patience / 2).await;
                    assert!(free() < all, "it holds room meanwhile");
                },
                receiving
            );
            refused.unwrap_err()
        };
        assert_eq!(refused.code, Code::TooSlow);
        assert_eq!(free(), all);
    }

    #[tokio::test]
    async fn a_body_of_any_type_is_stored_as_it_is() {
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let upload = send(&["a=b", "&c"], &form).await.unwrap();
        assert!(matches!(upload.data, NeedleData::Memory(data) if data == "a=b&c"));
        assert_eq!(upload.checksums.whole(), crc32c::crc32c(b"a=b&c"));
        assert_eq!(upload.info.name, "3,01637037d6");
        assert_eq!(upload.info.mime, "application/x-www-form-urlencoded");
    }

    #[tokio::test]
    async fn headers_give_the_name_type_encoding_and_md5_of_a_raw_upload() {
        let headers = [
            ("content-disposition", "attachment; filename=\"dir/a.png\""),
            ("content-encoding", "gzip"),
            ("content-md5", "xyz"),
        ];
        let upload = send(&["x"], &headers).await.unwrap();
        assert_eq!((upload.info.name, upload.info.mime), ("a.png".into(), "image/png".into()));
        assert_eq!(
            (upload.info.is_gzipped, upload.info.content_md5.as_deref()),
            (true, Some("xyz"))
        );
    }

    #[tokio::test]
    async fn the_largest_needle_is_taken_and_no_larger_one() {
        assert!(send(&["01234", "56789"], &[]).await.is_ok());
        let error = send(&["01234", "56789", "x"], &[]).await.unwrap_err();
        assert_eq!(error.code, Code::TooLarge);
    }
}
