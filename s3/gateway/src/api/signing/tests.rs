//! Verification against requests that AWS's own library has signed.

use std::time::{Duration, UNIX_EPOCH};

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{
        PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
        SigningSettings, UriPathNormalizationMode, sign,
    },
    sign::v4,
};
use http::{HeaderValue, Request};
use percent_encoding::utf8_percent_encode;
use proptest::{collection::vec, prelude::*, sample::Index};

use super::{authenticate::Signature, sigv4::ChunkVerifier};
use crate::api::{
    errors::S3Result,
    request::{
        chunked::tests::decode,
        head::Head,
        members,
        query::{PATH, canonical},
    },
};

const NOW: u64 = 1_800_000_000;

fn with_params<S, T>(
    region: &str,
    settings: S,
    sign: impl FnOnce(v4::SigningParams<'_, S>) -> T,
) -> T
where
    S: Default,
{
    let identity = Credentials::new("key", "secret", None, None, "test").into();
    let params = v4::SigningParams::builder().identity(&identity).region(region).name("s3");
    sign(params.time(UNIX_EPOCH + Duration::from_secs(NOW)).settings(settings).build().unwrap())
}

/// A PUT, and its signature.
fn signed(
    target: &str,
    metadata: &[String],
    region: &str,
    is_presigned: bool,
) -> (Request<()>, String) {
    let mut settings = SigningSettings::default();
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    if is_presigned {
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(Duration::from_secs(3_600));
    }
    let url = format!("http://bucket.localhost{target}");
    let headers = metadata
        .iter()
        .map(|value| ("x-amz-meta-a", &**value))
        .chain([("host", "bucket.localhost")]);
    let signable =
        SignableRequest::new("PUT", &url, headers.clone(), SignableBody::UnsignedPayload).unwrap();
    let (instructions, signature) =
        with_params(region, settings, |params| sign(signable, &params.into()))
            .unwrap()
            .into_parts();
    let mut request = headers
        .fold(Request::put(&url), |request, (name, value)| request.header(name, value.as_bytes()))
        .body(())
        .unwrap();
    instructions.apply_to_request_http1x(&mut request);
    (request, signature)
}

/// The normalized head, with a verifier if SigV4 has authenticated it.
fn admit(request: &Request<()>, secret: &str, now: u64) -> S3Result<(Head, Option<ChunkVerifier>)> {
    let mut head = Head::parse(request.clone().into_parts().0, &["localhost".to_owned()])?;
    let operation = &crate::api::routes::find(&head)?.operation;
    let verifier = Signature::of(&head, now)?
        .map(|it| it.verify(&head, Some(operation), secret))
        .transpose()?;
    head.normalize()?;
    members::check_query(&head, operation)?;
    members::check_headers(&head, operation)?;
    Ok((head, verifier.flatten()))
}

fn refusal(request: &Request<()>, secret: &str, now: u64) -> Option<String> {
    admit(request, secret, now).err().map(|error| error.code().as_str().to_owned())
}

#[test]
fn a_signature_holds_only_for_its_secret_time_and_headers() {
    for (is_presigned, lifetime, late) in
        [(false, 900, "RequestTimeTooSkewed"), (true, 3_599, "AccessDenied")]
    {
        let (request, _) = signed("/a", &[], "US", is_presigned);
        assert_eq!(refusal(&request, "secret", NOW + lifetime), None);
        assert_eq!(refusal(&request, "secret", NOW + lifetime + 1).unwrap(), late);
        assert_eq!(refusal(&request, "secret", NOW - 901).unwrap(), "RequestTimeTooSkewed");
        assert_eq!(refusal(&request, "other", NOW).unwrap(), "SignatureDoesNotMatch");
        for (name, value, code) in [
            ("x-amz-copy-source", "private/a", "AccessDenied"),
            ("host", "private.localhost", "SignatureDoesNotMatch"),
            ("host", "bucket.localhost:8080", "SignatureDoesNotMatch"),
            ("authorization", "SignedHeaders=x-amz-copy-source", "InvalidRequest"),
        ] {
            let mut changed = request.clone();
            changed.headers_mut().insert(name, HeaderValue::from_static(value));
            assert_eq!(refusal(&changed, "secret", NOW).unwrap(), code);
        }
    }
}

#[test]
fn a_default_port_in_the_host_does_not_change_a_signature() {
    for is_presigned in [false, true] {
        let (mut request, _) = signed("/a", &[], "US", is_presigned);
        for host in ["bucket.localhost:443", "bucket.localhost:80"] {
            request.headers_mut().insert("host", HeaderValue::from_static(host));
            assert_eq!(refusal(&request, "secret", NOW), None, "{host}");
        }
    }
}

#[test]
fn signed_chunks_cannot_be_changed_or_dropped() {
    let (request, mut previous) = signed("/a", &[], "US", false);
    let chunks = ["one", "two", ""].map(|data| {
        let signed = with_params("US", SigningSettings::default(), |params| {
            v4::sign_chunk(&data.into(), &previous, &params)
        });
        previous = signed.unwrap().into_parts().1;
        format!("{:x};chunk-signature={previous}\r\n{data}\r\n", data.len())
    });
    let data = |body: String| {
        Some(decode(body.as_bytes(), 7, admit(&request, "secret", NOW).unwrap().1)?.0)
    };
    assert_eq!(data(chunks.concat()).unwrap(), b"onetwo");
    assert_eq!(data(chunks.concat().replace("two", "six")), None);
    assert_eq!(data(chunks[0].clone() + &chunks[2]), None);
    assert_eq!(data(chunks.concat() + "x-amz-checksum-crc32:AAAAAA==\r\n"), None);
}

/// Replaces a few bytes of the URL or of one header. None if that is no longer HTTP.
fn mutated(
    request: &Request<()>,
    (which, at, len, junk): &(Index, Index, usize, String),
) -> Option<Request<()>> {
    let edit = |text: &[u8]| {
        let at = at.index(text.len() + 1);
        [&text[..at], junk.as_bytes(), &text[text.len().min(at + len)..]].concat()
    };
    let mut request = request.clone();
    let which = which.index(request.headers().len() + 3);
    match request.headers_mut().values_mut().nth(which) {
        Some(value) => *value = edit(value.as_bytes()).try_into().ok()?,
        None => *request.uri_mut() = edit(request.uri().to_string().as_bytes()).try_into().ok()?,
    }
    Some(request)
}

proptest! {
    #[test]
    fn fuzz_request_heads(
        key in "[ -~é\r\u{1f600}/.]{1,12}",
        query in vec(("x-[a-z -.é]{0,2}", "[ -~é]{0,6}"), 0..3),
        metadata in vec("[!-~é][ a,]{0,4}[!-~]", 0..3),
        region in "[A-Za-z0-9_-]{0,6}",
        is_presigned: bool,
        edits in vec((any::<Index>(), any::<Index>(), 0..9_usize, "[ -~é]{0,3}|[%&=/;,0-9TZ]{0,9}"), 8),
    ) {
        let query = canonical(query.iter().map(|(name, value)| (&**name, &**value)));
        let target = format!("/{}?{query}", utf8_percent_encode(&key, PATH));
        let (request, _) = signed(&target, &metadata, &region, is_presigned);
        let (head, verifier) = admit(&request, "secret", NOW).unwrap();
        prop_assert!(verifier.is_some() && head.bucket == "bucket" && head.key == key);
        let meaning = |head: &Head| {
            let metadata = head.header("x-amz-meta-a").map(|text| text.replace(' ', ""));
            (head.bucket.clone(), head.key.clone(), canonical(head.query.pairs()), metadata)
        };
        let v2 = if is_presigned {
            Request::put(format!("/bucket{target}&AWSAccessKeyId=k&Signature=AAAA&Expires={}", NOW + 1))
        } else {
            Request::put(format!("/bucket{target}")).header("authorization", "AWS k:AAAA")
        };
        let v2 = v2.header("date", "Fri, 15 Jan 2027 08:00:00 GMT").body(()).unwrap();
        prop_assert_eq!(refusal(&v2, "secret", NOW).unwrap(), "SignatureDoesNotMatch");
        for changed in edits.iter().flat_map(|edit| [mutated(&request, edit), mutated(&v2, edit)]).flatten() {
            match admit(&changed, "secret", NOW) {
                Ok((changed, Some(_))) => prop_assert_eq!(meaning(&changed), meaning(&head)),
                Ok((_, None)) => {}
                Err(error) => prop_assert!(matches!(error.status().as_u16(), 400 | 403 | 501)),
            }
        }
    }
}
