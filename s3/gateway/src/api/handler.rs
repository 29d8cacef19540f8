//! Pairs an operation with its handler, whose signature depends on the kind of request body.

use axum::response::Response;
use dulse_s3_store::data::ingest::Payload;
use futures_util::future::BoxFuture;

use super::{
    context::Context,
    errors::S3Result,
    request::operation::{BodyKind, Operation},
};

type Reply<'a> = BoxFuture<'a, S3Result<Response>>;
pub type Plain = for<'a> fn(&'a Context) -> Reply<'a>;
type WithBody<B> = for<'a> fn(&'a Context, B) -> Reply<'a>;

pub struct Route {
    pub operation: Operation,
    pub handler: Handler,
}

#[derive(Clone, Copy)]
pub enum Handler {
    /// A handler for a request without a body.
    Plain(Plain),
    /// A handler for a request with an XML body, which it finds in `Context::document`.
    Xml(Plain),
    Upload(WithBody<Payload>),
    Policy(WithBody<Vec<u8>>),
    /// The handler of ListenBucketNotification, whose response keeps streaming after the handler
    /// returns. See `listen`.
    Listener,
}

impl Operation {
    pub const fn plain(self, handler: Plain) -> Route {
        self.route(BodyKind::None, Handler::Plain(handler))
    }

    /// A route that matches only requests with a copy source (`x-amz-copy-source`).
    pub(super) const fn copy(self, handler: Plain) -> Route {
        self.route(BodyKind::Copied, Handler::Plain(handler))
    }

    pub(super) const fn xml(self, handler: Plain) -> Route {
        self.route(BodyKind::Xml, Handler::Xml(handler))
    }

    pub(super) const fn upload(self, handler: WithBody<Payload>) -> Route {
        self.route(BodyKind::Data, Handler::Upload(handler))
    }

    pub const fn policy(self, handler: WithBody<Vec<u8>>) -> Route {
        self.route(BodyKind::Policy, Handler::Policy(handler))
    }

    pub(super) const fn listener(self) -> Route {
        self.route(BodyKind::None, Handler::Listener)
    }

    const fn route(self, body: BodyKind, handler: Handler) -> Route {
        Route { operation: self.body(body), handler }
    }
}
