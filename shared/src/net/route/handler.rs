//! Compares the signature of an axum handler with the types of its route.

use std::sync::Arc;

use axum::{
    Json, Router,
    body::Body,
    extract::{
        Query, State,
        rejection::{JsonRejection, QueryRejection},
    },
    handler::Handler,
    response::Response,
    routing,
};
use bytes::Bytes;
use http::{HeaderMap, Uri};

use super::target::{Get, Post, Stream};
use crate::{net::json_request::JsonRequest, wire::Problem};

/// Adds handlers to a router, if they have their routes' types.
pub trait TypedRouter<S> {
    fn get<A, P, H, T: 'static>(self, route: Get<A, P>, handler: H) -> Self
    where
        H: Handler<T, S> + Signature<T, Query = P, Request = (), Output: Responds<A>>;

    fn post<Q, A, P, H, T: 'static>(self, route: Post<Q, A, P>, handler: H) -> Self
    where
        H: Handler<T, S> + Signature<T, Query = P, Request = Q, Output: Responds<A>>;
}

impl<S: Clone + Send + Sync + 'static> TypedRouter<S> for Router<S> {
    fn get<A, P, H, T: 'static>(self, route: Get<A, P>, handler: H) -> Self
    where
        H: Handler<T, S> + Signature<T, Query = P, Request = (), Output: Responds<A>>,
    {
        self.route(route.target(), routing::get(handler))
    }

    fn post<Q, A, P, H, T: 'static>(self, route: Post<Q, A, P>, handler: H) -> Self
    where
        H: Handler<T, S> + Signature<T, Query = P, Request = Q, Output: Responds<A>>,
    {
        self.route(route.target(), routing::post(handler))
    }
}

/// What a handler reads and returns. Its arguments are the state, then the query or the headers, and
/// then the body. `T` is axum's list of them.
pub trait Signature<T> {
    type Query;
    type Request;
    type Output;
}

impl<H: FnOnce(State<S>) -> F, F: Future, M, S> Signature<(M, State<S>)> for H {
    type Query = ();
    type Request = ();
    type Output = F::Output;
}

impl<H, F: Future, M, S, X: Extractor> Signature<(M, State<S>, X)> for H
where
    H: FnOnce(State<S>, X) -> F,
{
    type Query = X::Query;
    type Request = X::Request;
    type Output = F::Output;
}

impl<H, F: Future, M, S, X: Extractor, Y: Extractor> Signature<(M, State<S>, X, Y)> for H
where
    H: FnOnce(State<S>, X, Y) -> F,
{
    type Query = X::Query;
    type Request = Y::Request;
    type Output = F::Output;
}

/// The types that a handler's argument parses. `()` stands for none.
pub trait Extractor {
    type Query;
    type Request;
}

impl<P> Extractor for Query<P> {
    type Query = P;
    type Request = ();
}

impl<P> Extractor for Result<Query<P>, QueryRejection> {
    type Query = P;
    type Request = ();
}

impl<Q> Extractor for JsonRequest<Q> {
    type Query = ();
    type Request = Q;
}

impl<Q> Extractor for Result<Json<Q>, JsonRejection> {
    type Query = ();
    type Request = Q;
}

impl Extractor for Body {
    type Query = ();
    type Request = Stream;
}

impl Extractor for HeaderMap {
    type Query = ();
    type Request = ();
}

impl Extractor for Uri {
    type Query = ();
    type Request = ();
}

/// A handler's output that a caller can read as `A`.
pub trait Responds<A> {}

impl<A> Responds<A> for Json<A> {}
impl<A> Responds<A> for Json<Arc<A>> {}
impl<A, R: Responds<A>> Responds<A> for Result<R, Problem> {}
impl Responds<Stream> for Body {}
impl Responds<Stream> for Bytes {}
impl Responds<Stream> for Response {}
impl Responds<Stream> for () {}
