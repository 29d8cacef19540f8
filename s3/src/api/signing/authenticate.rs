//! Finds a request's signature, and the principal that it proves. An invalid one never means anonymous.

use std::sync::Arc;

use s3s::{S3Error, S3Result, s3_error};

use super::{
    sigv2,
    sigv4::{self, ChunkVerifier, Credential},
};
use crate::{
    api::request::{form::Form, head::Head, routes::Operation},
    auth::principals::Principal,
    gateway::Gateway,
    metadata::access_keys::Identity,
};

pub(super) enum Signature<'a> {
    V2(sigv2::Signature<'a>),
    V4(sigv4::Signature<'a>),
}

impl<'a> Signature<'a> {
    pub(super) fn of(head: &'a Head, now_secs: u64) -> S3Result<Option<Self>> {
        let is_v4_url = head.query.has("X-Amz-Signature") || head.query.has("X-Amz-Credential");
        let is_v2_url = head.query.has("Signature") || head.query.has("AWSAccessKeyId");
        let has_header = head.headers.get_all("authorization").iter().any(|it| !it.is_empty());
        let header = head.header("authorization").and_then(|text| text.split_once(' '));
        Ok(Some(match (has_header, is_v4_url, is_v2_url) {
            (false, false, false) => return Ok(None),
            (false, true, false) => Self::V4(sigv4::Signature::in_query(head, now_secs)?),
            (false, false, true) => Self::V2(sigv2::Signature::in_query(head, now_secs)?),
            (true, false, false) => match header {
                Some((sigv4::ALGORITHM, fields)) => {
                    Self::V4(sigv4::Signature::in_header(head, fields, now_secs)?)
                }
                Some(("AWS", fields)) => {
                    Self::V2(sigv2::Signature::in_header(head, fields, now_secs)?)
                }
                _ => {
                    return Err(s3_error!(
                        InvalidRequest,
                        "the Authorization header must be SigV4 or SigV2"
                    ));
                }
            },
            _ => {
                return Err(s3_error!(
                    InvalidRequest,
                    "the request has several signatures: use the Authorization header or the query, not both"
                ));
            }
        }))
    }

    fn access_key(&self) -> &'a str {
        match self {
            Self::V2(signature) => signature.access_key,
            Self::V4(signature) => signature.credential.access_key,
        }
    }

    pub(super) fn verify(
        &self,
        head: &Head,
        operation: &Operation,
        secret_key: &str,
    ) -> S3Result<Option<ChunkVerifier>> {
        match self {
            Self::V2(signature) => {
                sigv2::check_coverage(operation)?;
                signature.verify(head, secret_key)?.then_some(None).ok_or_else(|| mismatch(head))
            }
            Self::V4(signature) => {
                let chunks = signature.verify(head, secret_key).ok_or_else(|| mismatch(head))?;
                signature.check_coverage(head)?;
                Ok(Some(chunks))
            }
        }
    }
}

/// `head` must be as it was sent.
pub(crate) async fn authenticate(
    gateway: &Gateway,
    head: &Head,
    operation: &Operation,
) -> S3Result<(Principal, Option<ChunkVerifier>)> {
    let Some(signature) = Signature::of(head, gateway.store().clock.wall_secs())? else {
        return Ok((Principal::Anonymous, None));
    };
    let identity = identity_of(gateway, signature.access_key()).await?;
    let chunks = signature.verify(head, operation, &identity.secret_key)?;
    Ok((Principal::Key { access_key: signature.access_key().to_owned(), identity }, chunks))
}

/// A form's signature covers its policy, which has an expiration of its own.
pub(crate) async fn authenticate_form(gateway: &Gateway, form: &Form) -> S3Result<Principal> {
    let has_any = |names: [&str; 2]| names.iter().any(|name| form.field(name).is_some());
    let (access_key, credential) = if has_any(["x-amz-signature", "x-amz-credential"]) {
        sigv4::check_algorithm(form.required("x-amz-algorithm")?)?;
        let credential =
            Credential::parse(form.required("x-amz-credential")?, form.required("x-amz-date")?)?;
        (credential.access_key, Some(credential))
    } else if has_any(["signature", "awsaccesskeyid"]) {
        (form.required("awsaccesskeyid")?, None)
    } else {
        return Ok(Principal::Anonymous);
    };
    let (identity, policy) = (identity_of(gateway, access_key).await?, form.required("policy")?);
    let is_valid = match credential.map(|it| it.signing_key(&identity.secret_key)) {
        Some(key) => sigv4::is_signed(&key, policy, form.required("x-amz-signature")?),
        None => sigv2::is_signed(&identity.secret_key, policy, form.required("signature")?),
    };
    match is_valid {
        true => Ok(Principal::Key { access_key: access_key.to_owned(), identity }),
        false => Err(s3_error!(
            SignatureDoesNotMatch,
            "the signature does not match the POST policy: check the secret key"
        )),
    }
}

/// The message leaves the key out: people paste their secret there.
async fn identity_of(gateway: &Gateway, access_key: &str) -> S3Result<Arc<Identity>> {
    let identity = gateway.identities.find(gateway.store(), access_key).await?;
    identity.ok_or_else(|| s3_error!(InvalidAccessKeyId, "the access key does not exist"))
}

fn mismatch(head: &Head) -> S3Error {
    s3_error!(
        SignatureDoesNotMatch,
        "the signature does not match the request: check the secret key, and that no proxy changes \
         the path or a signed header (SigV2 always signs Content-Type). The server received Host {:?} and path {:?}",
        head.header("host").unwrap_or_default(),
        head.uri.path()
    )
}
