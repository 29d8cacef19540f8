//! Finds and verifies a request's signature, and returns its principal. An invalid signature is an
//! error, never an anonymous request.

use std::sync::Arc;

use dulse_s3_store::auth::{
    principals::{Credential, Principal},
    sessions,
};

use super::{
    sigv2,
    sigv4::{self, ChunkVerifier},
};
use crate::{
    api::{
        errors::{S3Error, S3Result, s3_error},
        request::{
            form::Form,
            head::Head,
            operation::Operation,
            origin::{PRESIGNED, Signing, format_time},
        },
    },
    gateway::Gateway,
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
        operation: Option<&Operation>,
        secret_key: &str,
    ) -> S3Result<Option<ChunkVerifier>> {
        match self {
            Self::V2(signature) => {
                let unsigned = || s3_error!(InvalidRequest, "IAM and STS requests require SigV4");
                sigv2::check_coverage(operation.ok_or_else(unsigned)?)?;
                signature.verify(head, secret_key)?.then_some(None).ok_or_else(|| mismatch(head))
            }
            Self::V4(signature) => {
                let chunks = signature.verify(head, secret_key).ok_or_else(|| mismatch(head))?;
                signature.check_coverage(head)?;
                Ok(Some(chunks))
            }
        }
    }

    /// Whether this is a valid presigned URL of an object, with image parameters appended, which
    /// SDKs cannot sign. It must have none of its own, so that none can be added to signed ones.
    fn has_appended_image_parameters(
        &self,
        head: &Head,
        operation: Option<&Operation>,
        secret_key: &str,
    ) -> bool {
        let Self::V4(signature) = self else { return false };
        head.is_presigned()
            && operation.is_some_and(|it| matches!(it.name, "GetObject" | "HeadObject"))
            && head.query.pairs().any(|(name, _)| dulse_image::is_parameter(name))
            && signature.verify_without(head, secret_key, dulse_image::is_parameter).is_some()
            && signature.check_coverage(head).is_ok()
    }
}

pub struct Authenticated {
    pub principal: Principal,
    pub signing: Option<Signing>,
    pub(crate) chunks: Option<ChunkVerifier>,
}

const ANONYMOUS: Authenticated =
    Authenticated { principal: Principal::Anonymous, signing: None, chunks: None };
const TOKEN: &str = "x-amz-security-token";

/// Verifies a request's signature, and returns its caller. `head` must not be normalized yet.
/// `operation` is `None` for IAM and STS requests.
pub async fn authenticate(
    gateway: &Gateway,
    head: &Head,
    operation: Option<&Operation>,
) -> S3Result<Authenticated> {
    let Some(signature) = Signature::of(head, gateway.store().clock.wall_secs())? else {
        if gateway.serves_backup {
            return Err(S3Error::denied(
                "sign the request with the key that `dulse backup serve` printed",
            ));
        }
        return Ok(ANONYMOUS);
    };
    let token = || {
        let in_query = head.query.pairs().find(|(name, _)| name.eq_ignore_ascii_case(TOKEN));
        head.header(TOKEN).or(in_query.map(|(_, token)| token))
    };
    let credential = credential_of(gateway, signature.access_key(), token).await?;
    let verified = signature.verify(head, operation, &credential.secret_key);
    let omits_image_parameters = verified.is_err()
        && signature.has_appended_image_parameters(head, operation, &credential.secret_key);
    let chunks = if omits_image_parameters { None } else { verified? };
    let place = if head.is_presigned() { PRESIGNED } else { "REST-HEADER" };
    let is_v4 = matches!(signature, Signature::V4(_));
    let signing = Some(Signing { place, is_v4, omits_image_parameters });
    Ok(Authenticated { principal: unexpired(gateway, credential)?, signing, chunks })
}

/// Whether the request has a signature that covers its `Host` header. It does not verify that
/// signature.
pub(crate) fn signs_host(head: &Head, now_secs: u64) -> bool {
    matches!(Signature::of(head, now_secs), Ok(Some(Signature::V4(it))) if it.covers_host())
}

/// Reloads the caller of a long-running request, with the caller's current permissions. `head` is
/// already normalized.
pub(crate) async fn reauthenticate(
    gateway: &Gateway,
    head: &Head,
    caller: &Principal,
) -> S3Result<Principal> {
    let Some(earlier) = caller.credential() else { return Ok(Principal::Anonymous) };
    let credential = credential_of(gateway, &earlier.access_key, || head.header(TOKEN)).await?;
    if credential.secret_key != earlier.secret_key {
        return Err(mismatch(head));
    }
    unexpired(gateway, credential)
}

/// Verifies the signature of a POST upload. The signature covers the POST policy, whose expiration
/// is checked separately.
pub(crate) async fn authenticate_form(gateway: &Gateway, form: &Form) -> S3Result<Authenticated> {
    let has_any = |names: [&str; 2]| names.iter().any(|name| form.field(name).is_some());
    let (access_key, scope) = if has_any(["x-amz-signature", "x-amz-credential"]) {
        sigv4::check_algorithm(form.required("x-amz-algorithm")?)?;
        let scope = sigv4::Credential::parse(
            form.required("x-amz-credential")?,
            form.required("x-amz-date")?,
        )?;
        (scope.access_key, Some(scope))
    } else if has_any(["signature", "awsaccesskeyid"]) {
        (form.required("awsaccesskeyid")?, None)
    } else {
        return Ok(ANONYMOUS);
    };
    let credential = credential_of(gateway, access_key, || form.field(TOKEN)).await?;
    let policy = form.required("policy")?;
    let secret_key = &credential.secret_key;
    let signing =
        Some(Signing { place: "POST", is_v4: scope.is_some(), omits_image_parameters: false });
    let is_valid = match scope.map(|it| it.signing_key(secret_key)) {
        Some(key) => sigv4::is_signed(&key, policy, form.required("x-amz-signature")?),
        None => sigv2::is_signed(secret_key, policy, form.required("signature")?),
    };
    if is_valid {
        Ok(Authenticated { principal: unexpired(gateway, credential)?, signing, chunks: None })
    } else {
        Err(s3_error!(
            SignatureDoesNotMatch,
            "the signature does not match the POST policy: check the secret key"
        ))
    }
}

/// Looks up the credential of an access key or a session token. Error messages omit the access key,
/// because people paste their secret key in its place.
async fn credential_of<'a>(
    gateway: &Gateway,
    access_key: &str,
    token: impl Fn() -> Option<&'a str>,
) -> S3Result<Arc<Credential>> {
    let identities = &gateway.identities;
    let store = gateway.store();
    let Some(token) = sessions::is_temporary(access_key).then(token).flatten() else {
        return identities.find(store, access_key).await?.ok_or_else(|| {
            if gateway.serves_backup {
                return s3_error!(
                    InvalidAccessKeyId,
                    "a backup is served only to the key that `dulse backup serve` printed"
                );
            }
            s3_error!(
                InvalidAccessKeyId,
                "the access key does not exist, is inactive, or is temporary and lacks its session token; or it is a \
                 service account of a root key that this gateway lacks"
            )
        });
    };
    let session = Box::pin(identities.find_session(store, token)).await?;
    session.filter(|session| session.access_key == access_key).ok_or_else(|| {
        s3_error!(
            InvalidAccessKeyId,
            "the session token is invalid, or its access key, user, role or provider is deleted or inactive"
        )
    })
}

/// Returns the credential's principal, or an error if it has expired. Call it only after the
/// signature is verified, so that other callers learn nothing about the key.
fn unexpired(gateway: &Gateway, credential: Arc<Credential>) -> S3Result<Principal> {
    match credential.expires_ms {
        Some(expires_ms) if expires_ms <= gateway.store().clock.wall_ns() / 1_000_000 => {
            let time = format_time(expires_ms);
            Err(match credential.session {
                Some(_) => s3_error!(ExpiredToken, "the session token expired at {time}"),
                None => s3_error!(InvalidAccessKeyId, "the access key expired at {time}"),
            })
        }
        _ => Ok(Principal::Signed(credential)),
    }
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
