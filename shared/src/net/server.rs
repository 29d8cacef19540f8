//! The HTTP server of a port: connection limit, request dispatch and graceful shutdown.
//!
//! Every response passes through `finish`, which adds the request id, renders errors and logs
//! server errors. Handlers only return [`Problem`]s.

use std::{
    convert::Infallible, future::Future, io, net::SocketAddr, panic::AssertUnwindSafe, sync::Arc,
    time::Duration,
};

use axum::{
    Router,
    body::Body,
    extract::Request,
    response::{IntoResponse, Response},
};
use futures_util::{FutureExt, future::BoxFuture};
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use rustix::process::{Resource, getrlimit};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tower::ServiceExt;

use super::{
    connection::{Connection, Listener},
    connection_threads::note_request,
    head_timer::HeadTimer,
    idle_connections::{Activity, Connections},
    metrics::RequestMetrics,
    paced_body::PacedBody,
    secure_transport::SecureTransport,
    tasks::Tasks,
    write_limit::WriteLimited,
};
use crate::{
    clock::Clock,
    wire::{Code, Problem, ProblemBody},
};

/// The limit on concurrent connections per listener. A further one replaces an idle one, or waits.
const MAX_CONNECTIONS: u64 = 20_000;
/// The divisor that limits one listener's connections to a quarter of the process's file
/// descriptors, so that some are left for the other ports and for files.
const DESCRIPTORS_DIVISOR: u64 = 4;
/// The default size limit of a request's line and headers. Larger requests are rejected with 431.
const MAX_HEAD_BYTES: usize = 32 << 10;
/// The cap on a connection's read buffer, and on the response data that it buffers for writing.
const MAX_BUFFER_BYTES: usize = 128 << 10;
/// The timeout for receiving complete request headers. It also closes idle connections.
const HEAD_LIMIT: Duration = Duration::from_secs(75);
/// The write timeout. [`WriteLimited`] extends it for a peer that has been reading.
const WRITE_LIMIT: Duration = Duration::from_secs(60);
/// The backoff after a failed accept, which usually means that file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long a new connection waits for the place of an idle one, before it asks for another.
const PLACE_WAIT: Duration = Duration::from_millis(20);

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const AMZ_REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const SERVER: HeaderValue = HeaderValue::from_static(concat!("dulse/", env!("CARGO_PKG_VERSION")));
const NOSNIFF: HeaderValue = HeaderValue::from_static("nosniff");

/// The id of a request, in its log lines, its error body and its `X-Request-Id`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestId(u64);

impl std::fmt::Display for RequestId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016X}", self.0)
    }
}

impl RequestId {
    /// Formats the id as [`Display`](std::fmt::Display) does, without the cost of a formatter.
    fn header_value(self) -> Option<HeaderValue> {
        let digit = |place: usize| b"0123456789ABCDEF"[(self.0 >> (60 - 4 * place)) as usize & 15];
        HeaderValue::from_bytes(&std::array::from_fn::<u8, 16, _>(digit)).ok()
    }
}

/// A request extension for access logs: see [`Answer::NEEDS_REQUEST_INFO`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct RequestInfo {
    /// The id that the response will carry.
    pub id: RequestId,
    /// The address of the other end of the connection.
    pub peer: Option<SocketAddr>,
}

/// The request handler of a listener: a router, or a single handler where routing overhead matters.
pub trait Answer: Send + Sync + 'static {
    /// Whether to send header names in title case. Some clients match them case-sensitively.
    const HAS_TITLES: bool = true;
    /// The maximum number of headers in a request; `None` for hyper's default of 100. Setting it
    /// costs an allocation per request.
    const MAX_HEADERS: Option<usize> = None;
    /// The size limit for the request line and headers.
    const MAX_HEAD_BYTES: usize = MAX_HEAD_BYTES;
    /// Whether to add a [`RequestInfo`] to each request, which costs allocations.
    const NEEDS_REQUEST_INFO: bool = false;
    /// Whether a GET or HEAD may need a trusted client. If not, such a request saves the allocations
    /// that identify its connection, and counts as untrusted.
    const CHECKS_READERS: bool = true;

    /// Handles one request, and returns its response.
    ///
    /// An `async fn` is compiled again in each crate that awaits it. A large handler therefore
    /// returns a boxed future, which is compiled once.
    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send;
}

impl Answer for Router {
    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        async move {
            let Ok(response) = self.clone().oneshot(request).await;
            response
        }
        .boxed()
    }
}

/// An [`Answer`] as a trait object, so that the HTTP server is compiled once for all ports.
pub(super) trait Handler: Send + Sync {
    fn settings(&self) -> HttpSettings;

    fn handle(&self, request: Request) -> BoxFuture<'_, Response>;
}

/// The values of the associated constants of an [`Answer`].
#[derive(Clone, Copy)]
pub(super) struct HttpSettings {
    has_titles: bool,
    max_headers: Option<usize>,
    max_head_bytes: usize,
    needs_request_info: bool,
    checks_readers: bool,
}

impl<A: Answer> Handler for A {
    fn settings(&self) -> HttpSettings {
        HttpSettings {
            has_titles: A::HAS_TITLES,
            max_headers: A::MAX_HEADERS,
            max_head_bytes: A::MAX_HEAD_BYTES,
            needs_request_info: A::NEEDS_REQUEST_INFO,
            checks_readers: A::CHECKS_READERS,
        }
    }

    fn handle(&self, request: Request) -> BoxFuture<'_, Response> {
        self.answer(request).boxed()
    }
}

/// The state that all connections of a listener share.
struct Shared {
    addresses: Arc<Listener>,
    secure: Option<SecureTransport>,
    handler: Box<dyn Handler>,
    settings: HttpSettings,
    metrics: RequestMetrics,
    clock: Clock,
    write_limit: Duration,
}

/// Serves `listener` until `tasks` stop, then lets in-flight requests finish.
pub(super) fn spawn_server(
    (listener, addresses): (TcpListener, Listener),
    secure: Option<SecureTransport>,
    handler: Box<dyn Handler>,
    metrics: RequestMetrics,
    clock: Clock,
    tasks: &Tasks,
) {
    let settings = handler.settings();
    let write_limit = WRITE_LIMIT;
    let addresses = Arc::new(addresses);
    let shared =
        Arc::new(Shared { addresses, secure, handler, settings, metrics, clock, write_limit });
    tasks.spawn("port", accept_loop(listener, shared, max_connections(), tasks.clone()));
}

async fn accept_loop(listener: TcpListener, shared: Arc<Shared>, limit: usize, tasks: Tasks) {
    let permits = Arc::new(Semaphore::new(limit));
    let mut connections = Connections::default();
    loop {
        let accepted = tokio::select! {
            accepted = accept(&listener, &permits, &mut connections) => accepted,
            () = tasks.stopped() => return,
        };
        match accepted {
            Ok((stream, peer, permit)) => {
                // A child token, because polling the shared one would contend on its lock.
                let activity = connections.add(tasks.stopping());
                let connection = serve_connection(stream, peer, permit, shared.clone(), activity);
                tasks.spawn_connection(connection);
            }
            Err(error) => {
                tracing::warn!("cannot accept a connection: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

fn max_connections() -> usize {
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let most = (descriptors / DESCRIPTORS_DIVISOR).clamp(1, MAX_CONNECTIONS);
    usize::try_from(most).unwrap_or(usize::MAX)
}

/// Accepts a connection, and makes room for it. Further connections meanwhile wait in the listen
/// backlog. The returned stream is not registered with a runtime, because another thread may serve
/// it.
async fn accept(
    listener: &TcpListener,
    permits: &Arc<Semaphore>,
    connections: &mut Connections,
) -> io::Result<(std::net::TcpStream, SocketAddr, OwnedSemaphorePermit)> {
    let (stream, peer) = listener.accept().await?;
    let permit = loop {
        if permits.available_permits() == 0 {
            connections.close_longest_idle();
        }
        if let Ok(permit) = tokio::time::timeout(PLACE_WAIT, permits.clone().acquire_owned()).await
        {
            break permit.map_err(io::Error::other)?;
        }
    };
    // macOS refuses this once the peer has reset the connection, which must not pause the listener.
    let _ = stream.set_nodelay(true);
    Ok((stream.into_std()?, peer, permit))
}

async fn serve_connection(
    stream: std::net::TcpStream,
    peer: SocketAddr,
    permit: OwnedSemaphorePermit,
    shared: Arc<Shared>,
    activity: Arc<Activity>,
) {
    let stream = match TcpStream::from_std(stream) {
        Ok(stream) => stream,
        Err(error) => {
            return tracing::warn!("cannot set up the socket of an accepted connection: {error}");
        }
    };
    let peer = Arc::new(Connection::new(shared.addresses.clone(), peer));
    match &shared.secure {
        None => {
            serve_http(WriteLimited::tcp(stream, shared.write_limit), peer, &shared, &activity)
                .await
        }
        // Boxed, so that the TLS state does not enlarge the futures of plaintext connections.
        Some(secure) => {
            Box::pin(async {
                let opening = secure.open(stream, shared.write_limit);
                if let Some(Some(stream)) = activity.closing.run_until_cancelled(opening).await {
                    serve_http(stream, peer, &shared, &activity).await;
                }
            })
            .await;
        }
    }
    drop(permit);
}

/// Serves requests until the peer disconnects or the connection is to be closed.
async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: Arc<Connection>,
    shared: &Arc<Shared>,
    activity: &Arc<Activity>,
) {
    let id = rand::random();
    let service = service_fn(move |request| {
        note_request(id);
        activity.note_request();
        answer(request, peer.clone(), shared.clone())
    });
    let mut builder = http1::Builder::new();
    if let Some(most) = shared.settings.max_headers {
        builder.max_headers(most);
    }
    let connection = builder
        .timer(HeadTimer::new(HEAD_LIMIT, activity.clone()))
        .header_read_timeout(HEAD_LIMIT)
        .title_case_headers(shared.settings.has_titles)
        .max_header_size(shared.settings.max_head_bytes)
        .max_buf_size(MAX_BUFFER_BYTES.max(shared.settings.max_head_bytes))
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    // Box the connection, because each move of it would enlarge this future by another copy, for
    // every connection.
    let mut connection = Box::pin(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = activity.closing.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!("connection ended: {error}");
    }
}

async fn answer(
    mut request: hyper::Request<Incoming>,
    peer: Arc<Connection>,
    shared: Arc<Shared>,
) -> Result<Response<PacedBody>, Infallible> {
    let start = shared.clock.boot();
    let id = RequestId(rand::random());
    if shared.settings.needs_request_info {
        request.extensions_mut().insert(RequestInfo { id, peer: Some(peer.peer) });
    } else if shared.settings.checks_readers || !request.method().is_safe() {
        request.extensions_mut().insert(peer);
    }
    let verb = request.method().clone();
    // Called within the future, so that a panic in the call itself is caught too.
    let answer = async { shared.handler.handle(request.map(Body::new)).await };
    let response = match AssertUnwindSafe(answer).catch_unwind().await {
        Ok(response) => response,
        Err(_) => Problem::new(Code::Internal, "internal server error: see the server log")
            .into_response(),
    };
    let response = finish(response, id, &verb);
    let seconds = shared.clock.since(start).as_secs_f64();
    shared.metrics.observe(&verb, response.status(), seconds);
    Ok(response.map(PacedBody::new))
}

/// Renders a [`Problem`] and adds the headers that every response has.
fn finish(mut response: Response, id: RequestId, verb: &Method) -> Response {
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        // Startup and shutdown are logged once elsewhere, not for each rejected request.
        if response.status().is_server_error() && problem.code != Code::NotReady {
            tracing::warn!(request_id = %id, %verb, code = ?problem.code, "{}", problem.message);
        }
        let body = ProblemBody {
            error: problem.message,
            code: problem.code,
            request_id: Some(id.to_string()),
        };
        // The body has only strings: it always serializes.
        *response.body_mut() = Body::from(serde_json::to_vec(&body).unwrap_or_default());
        // The router set `Content-Length` for the empty placeholder body.
        response.headers_mut().remove(header::CONTENT_LENGTH);
    }
    let headers = response.headers_mut();
    if let Some(id) = id.header_value() {
        headers.insert(AMZ_REQUEST_ID, id.clone());
        headers.insert(REQUEST_ID, id);
    }
    headers.insert(header::SERVER, SERVER);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, NOSNIFF);
    response
}

/// The `Retry-After` of 503 responses, in seconds.
const RETRY_AFTER: HeaderValue = HeaderValue::from_static("1");

impl IntoResponse for Problem {
    /// Returns a response without a body. The server's `finish` writes the body, because it knows
    /// the request's id.
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = Response::new(Body::empty());
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, RETRY_AFTER);
        }
        response.extensions_mut().insert(self);
        response
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::net::metrics::Metrics;

    /// Shortened for tests. A connection must close within [`DEADLINE`] after it expires.
    const WRITE_LIMIT: Duration = Duration::from_millis(300);
    const DEADLINE: Duration = Duration::from_secs(20);

    /// A connection to `router`, and a semaphore whose only permit is released when the server closes it.
    async fn connect(router: Router) -> (TcpStream, Arc<Semaphore>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let permits = Arc::new(Semaphore::new(1));
        let mut connections = Connections::default();
        let (stream, peer, permit) = accept(&listener, &permits, &mut connections).await.unwrap();
        let tasks = Tasks::new();
        let shared = shared(&listener, router);
        let activity = connections.add(tasks.stopping());
        tasks.spawn_contained(serve_connection(stream, peer, permit, shared, activity));
        (client, permits)
    }

    fn shared(listener: &TcpListener, router: Router) -> Arc<Shared> {
        Arc::new(Shared {
            addresses: Arc::new(Listener {
                address: listener.local_addr().unwrap(),
                advertised: None,
            }),
            secure: None,
            settings: router.settings(),
            handler: Box::new(router),
            metrics: RequestMetrics::register(&Metrics::default(), "test"),
            clock: Clock::System,
            write_limit: WRITE_LIMIT,
        })
    }

    #[tokio::test]
    async fn a_full_port_closes_its_longest_idle_connection_and_no_busy_one() {
        static RELEASED: Semaphore = Semaphore::const_new(0);
        let held = || async { RELEASED.acquire().await.map(|_| "done").unwrap() };
        let router = Router::new().route("/held", get(held)).route("/", get(|| async { "done" }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let shared = shared(&listener, router);
        let tasks = Tasks::new();
        tasks.spawn_contained(accept_loop(listener, shared, 3, tasks.clone()));
        let connect = async || TcpStream::connect(address).await.unwrap();
        let send = async |client: &mut TcpStream, path: &str| {
            let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n");
            client.write_all(request.as_bytes()).await.unwrap();
        };
        let is_served = async |client: &mut TcpStream| {
            let mut response = Vec::new();
            while !response.ends_with(b"done") {
                let read = tokio::time::timeout(DEADLINE, client.read_buf(&mut response)).await;
                if read.unwrap().unwrap_or(0) == 0 {
                    return false;
                }
            }
            true
        };

        let mut busy = connect().await;
        let mut newer = connect().await;
        let mut older = connect().await;
        send(&mut busy, "/held").await;
        for client in [&mut older, &mut newer] {
            send(client, "/").await;
            assert!(is_served(client).await);
        }
        let mut new = connect().await;
        send(&mut new, "/").await;
        assert!(is_served(&mut new).await);
        assert!(!is_served(&mut older).await);
        send(&mut newer, "/").await;
        RELEASED.add_permits(1);
        assert!(is_served(&mut newer).await && is_served(&mut busy).await);
    }

    #[tokio::test]
    async fn a_client_that_reads_nothing_loses_its_connection() {
        let body = || async { vec![7_u8; 64 << 20] };
        let (mut client, permits) = connect(Router::new().route("/", get(body))).await;
        client.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
        let let_go = tokio::time::timeout(DEADLINE, permits.acquire()).await;
        assert!(let_go.is_ok(), "the connection is still served");
        let mut buffered = Vec::new();
        client.read_to_end(&mut buffered).await.unwrap();
        assert!(buffered.len() < 2 << 20, "the kernel held {} bytes", buffered.len());
    }

    #[tokio::test]
    async fn a_slow_handler_does_not_trigger_the_write_timeout() {
        let slow = || async {
            tokio::time::sleep(WRITE_LIMIT * 3).await;
            "at last"
        };
        let (mut client, _) = connect(Router::new().route("/", get(slow))).await;
        let request = b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
        client.write_all(request).await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.ends_with("at last"), "{answer}");
    }

    #[tokio::test]
    async fn a_problem_is_rendered_at_its_own_length() {
        let problem = || async { Problem::new(Code::NotFound, "no such needle") };
        let router = Router::new().route("/", get(problem));
        let request = Request::builder().body(Body::empty());
        let response = router.oneshot(request.unwrap()).await.unwrap();
        assert_eq!(response.headers()[header::CONTENT_LENGTH], "0");
        let response = finish(response, RequestId(1), &Method::GET);
        assert_eq!(response.headers().get(header::CONTENT_LENGTH), None);
        let body = axum::body::to_bytes(response.into_body(), 1 << 10).await;
        let body: ProblemBody = serde_json::from_slice(&body.unwrap()).unwrap();
        assert_eq!(body.error, "no such needle");
    }
}
