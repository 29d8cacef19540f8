//! The target of a request, tagged with the types of its route.

use std::{borrow::Cow, fmt, marker::PhantomData};

use serde::Serialize;

/// A `GET` with the query `P`, whose response is `A`.
pub type Get<A, P = ()> = Route<NoBody, A, P>;
/// A `POST` of `Q` with the query `P`, whose response is `A`.
pub type Post<Q, A, P = ()> = Route<WithBody<Q>, A, P>;

/// Stands for a body that is not one JSON value. All other bodies are.
pub enum Stream {}

/// The request of a [`Get`].
pub enum NoBody {}

/// The request of a [`Post`].
pub struct WithBody<Q>(PhantomData<Q>);

/// A [`Get`] or a [`Post`]. One that has a query can be called only through [`Route::with`].
pub struct Route<R, A, P> {
    target: Cow<'static, str>,
    types: PhantomData<fn(R, P) -> A>,
}

impl<R, A, P> Route<R, A, P> {
    pub const fn new(path: &'static str) -> Self {
        Self { target: Cow::Borrowed(path), types: PhantomData }
    }

    /// The path, and the query if one has been added.
    pub fn target(&self) -> &str {
        &self.target
    }

    /// The route with `query` added.
    pub fn with(self, query: &P) -> Route<R, A, ()>
    where
        P: Serialize,
    {
        // Queries are flat structs of numbers, flags and texts, so they always serialize.
        let query = serde_urlencoded::to_string(query).unwrap_or_default();
        let target = if query.is_empty() { self.target } else { format!("{self}?{query}").into() };
        Route { target, types: PhantomData }
    }

    /// The route with a further segment at the end of its path.
    pub fn join(self, segment: impl fmt::Display) -> Self {
        Self { target: format!("{self}/{segment}").into(), ..self }
    }
}

impl<R, A, P> Clone for Route<R, A, P> {
    fn clone(&self) -> Self {
        Self { target: self.target.clone(), types: PhantomData }
    }
}

impl<R, A, P> fmt::Display for Route<R, A, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.target)
    }
}
