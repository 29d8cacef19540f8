//! Authenticates administrators on the public port, by the admin token or by a signature.
//!
//! Neither is a credential that a browser adds by itself, and no CORS preflight succeeds here. So a page of
//! another origin cannot send one, whatever a proxy does to `Host`. Without either, only the master's
//! own pages in the browser of its own user are accepted.

use std::time::Duration;

use axum::http::{HeaderMap, header, request::Parts};
use dulse_master_core::http::state::HandlerContext;
use dulse_shared::{
    net::{admin_key::AdminKey, token::bearer_in},
    wire::{Code, Problem, SignatureCheck},
};
use percent_encoding::percent_decode_str;

/// The header that carries `TIME:SIGNATURE:ACCESS_KEY`. The access key is empty if the admin token
/// signed. A separate header leaves `Authorization` free for a proxy's own login.
const SIGNATURE: &str = "x-dulse-signature";
const MAX_SIGNATURE_BYTES: usize = 1_024;
/// The header that carries the session token when temporary credentials signed the request.
const SESSION_TOKEN: &str = "x-dulse-session-token";
const MAX_SESSION_TOKEN_BYTES: usize = 8 << 10;
/// The maximum difference between a signature's time and the master's clock, as in S3.
const MAX_SKEW_SECS: u64 = 15 * 60;
/// The maximum wait for a gateway to verify a signature, which spans several of its reports.
const VERIFICATION_LIMIT: Duration = Duration::from_secs(10);

/// The credential that a request's headers present. A signature still has to be verified against
/// the body.
pub(super) enum AdminCredential {
    /// The admin token, sent as a bearer token and already verified.
    Token,
    /// None, in a request from one of this master's pages in the browser of the trusted `owner`.
    Owner,
    Signed {
        at_secs: u64,
        signature: String,
        access_key: String,
        session_token: Option<String>,
    },
}

impl AdminCredential {
    pub(super) fn of(state: &HandlerContext, request: &Parts) -> Result<Self, Problem> {
        let headers = &request.headers;
        if headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin") {
            return Err(forbidden("actions from a page of another origin are forbidden"));
        }
        let Some(value) = headers.get(SIGNATURE) else {
            if state.cluster.access.trusted_clients().is_owners_page(request) {
                return Ok(Self::Owner);
            }
            if headers.contains_key(header::ORIGIN) {
                return Err(unsigned());
            }
            return check_token(state, headers).map(|()| Self::Token);
        };
        let text = value.to_str().ok().filter(|text| text.len() <= MAX_SIGNATURE_BYTES);
        let session_token = headers.get(SESSION_TOKEN).map(|value| {
            let token = value.to_str().ok().filter(|token| token.len() <= MAX_SESSION_TOKEN_BYTES);
            token
                .map(str::to_owned)
                .ok_or_else(|| forbidden("invalid X-Dulse-Session-Token: at most 8 KiB"))
        });
        let session_token = session_token.transpose()?;
        text.and_then(|text| Self::parse(text, session_token)).ok_or_else(|| {
            forbidden(
                "invalid X-Dulse-Signature: expected TIME:SIGNATURE:ACCESS_KEY, at most 1 KiB",
            )
        })
    }

    fn parse(text: &str, session_token: Option<String>) -> Option<Self> {
        let mut parts = text.splitn(3, ':');
        Some(Self::Signed {
            at_secs: parts.next()?.parse().ok()?,
            signature: parts.next()?.to_owned(),
            access_key: percent_decode_str(parts.next()?).decode_utf8().ok()?.into_owned(),
            session_token,
        })
    }

    /// Verifies the credential against the request body, and returns the credential's name for the
    /// log.
    pub(super) async fn verify(
        self,
        state: &HandlerContext,
        body: &[u8],
    ) -> Result<String, Problem> {
        if let Self::Owner = self {
            return Ok("the browser of the server's own user".to_owned());
        }
        if let Self::Signed { at_secs, signature, access_key, session_token } = self {
            if state.cluster.clock.wall_secs().abs_diff(at_secs) > MAX_SKEW_SECS {
                return Err(forbidden(
                    "your clock differs from the master's by more than 15 minutes",
                ));
            }
            let text = AdminKey::string_to_sign(at_secs, body);
            if !access_key.is_empty() {
                let name = format!("access key {access_key:?}");
                let mut check = SignatureCheck::new(access_key, text, signature);
                check.session_token = session_token;
                ask_gateways(state, check).await?;
                return Ok(name);
            }
            check_admin_key(state, |key| key.verifies(&text, &signature))?;
        }
        Ok("the admin token".to_owned())
    }
}

/// Requires `Authorization: Bearer` with the admin token.
pub(super) fn check_token(state: &HandlerContext, headers: &HeaderMap) -> Result<(), Problem> {
    let token = bearer_in(headers).ok_or_else(|| {
        let message = "this request needs the admin token: send `Authorization: Bearer TOKEN`";
        Problem::new(Code::Unauthorized, message)
    })?;
    check_admin_key(state, |key| key.is_derived_from(token))
}

fn check_admin_key(
    state: &HandlerContext,
    matches: impl Fn(&AdminKey) -> bool,
) -> Result<(), Problem> {
    match &state.admin_key {
        Some(key) if matches(key) => Ok(()),
        Some(_) => Err(forbidden("wrong admin token")),
        None => Err(forbidden(
            "this master has no admin token: use an administrator's access key, or start it with \
             --admin-token-file",
        )),
    }
}

async fn ask_gateways(state: &HandlerContext, check: SignatureCheck) -> Result<(), Problem> {
    let refusal = match check.session_token {
        Some(_) => "the session has ended, or lacks the permission",
        None => "wrong access key or secret key, or not an administrator's",
    };
    let verdict = state.cluster.gateways.submit(check, state.cluster.clock.boot())?;
    match tokio::time::timeout(VERIFICATION_LIMIT, verdict).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Ok(false)) => Err(forbidden(refusal)),
        _ => {
            let message = "no S3 gateway has verified the access key in time: try again, or use the admin token";
            Err(Problem::new(Code::NotReady, message))
        }
    }
}

pub(super) fn unsigned() -> Problem {
    forbidden("an action from a web page must be signed")
}

fn forbidden(message: &str) -> Problem {
    Problem::new(Code::Forbidden, message)
}
