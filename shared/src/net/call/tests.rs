//! Calls on a real port, and the framing under arbitrary input.

use std::{sync::Arc, time::Duration};

use crate::{
    clock::Clock,
    net::{
        metrics::{Metrics, RequestMetrics},
        peer::{CallError, PeerClient, PeerError},
        port::Port,
        tasks::Tasks,
    },
    wire::{Code, Problem, Row},
};
use axum::{Router, routing::get};
use bytes::{Bytes, BytesMut};
use futures_util::{
    FutureExt,
    future::{BoxFuture, join, join_all},
};
use parking_lot::Mutex;
use proptest::{collection::vec, prelude::*, sample::Index};
use tokio::sync::Notify;
use tokio_util::codec::{Decoder, Encoder};

use super::{
    client::FrameClient,
    frame::{Frame, FrameCodec, Head, decode, encode},
    serve_calls,
};

const MAX_BYTES: usize = 200;
const LIMIT: Duration = Duration::from_secs(20);

/// Returns each body. It refuses "fail", and holds "wait" until it is released.
#[derive(Default)]
struct Echo {
    executed: Mutex<Vec<Bytes>>,
    connections: Mutex<usize>,
    waiting: Notify,
    release: Notify,
}

impl Echo {
    async fn execute(self: Arc<Self>, body: Bytes) -> Result<Bytes, Problem> {
        self.executed.lock().push(body.clone());
        if body == "wait" {
            self.waiting.notify_one();
            self.release.notified().await;
        }
        if body == "fail" { Err(Problem::new(Code::NoLeader, "none")) } else { Ok(body) }
    }
}

struct Pair {
    echo: Arc<Echo>,
    address: String,
    tasks: Tasks,
    client: FrameClient,
}

impl Pair {
    async fn start(called_path: &'static str) -> Self {
        let echo = Arc::<Echo>::default();
        let tasks = Tasks::new();
        let served = echo.clone();
        let inner = tasks.clone();
        let upgrade = move |request| async move {
            *served.connections.lock() += 1;
            let handler = Arc::new(move |body| served.clone().execute(body).boxed());
            serve_calls(request, MAX_BYTES, &inner, handler)
        };
        let port = Port::open("127.0.0.1", 0, "--port").await.unwrap();
        let address = port.address.to_string();
        let requests = RequestMetrics::register(&Metrics::default(), "test");
        let routes = Router::new().route("/echo", get(upgrade));
        port.serve_cluster(routes, requests, Clock::System, &tasks);
        Self { echo, address, tasks, client: FrameClient::new(PeerClient::new(None), called_path) }
    }

    async fn call(&self, body: impl Into<Bytes>) -> Result<Bytes, PeerError> {
        self.client.call_until(&self.address, body.into(), LIMIT, std::future::pending()).await
    }
}

#[tokio::test]
async fn calls_share_a_connection_and_overtake_a_slow_one() {
    let pair = Pair::start("/echo").await;
    let others = async {
        let responses = join_all((0..3_000).map(|number| pair.call(number.to_string()))).await;
        for (number, response) in responses.into_iter().enumerate() {
            assert_eq!(response.unwrap(), number.to_string());
        }
        let error = pair.call("fail").await.unwrap_err();
        assert!(matches!(
            error,
            PeerError::Refused { code: Some(Code::NoLeader), status: 503, .. }
        ));
        pair.echo.release.notify_one();
    };
    assert_eq!(join(pair.call("wait"), others).await.0.unwrap(), "wait");
    assert_eq!((*pair.echo.connections.lock(), pair.echo.executed.lock().len()), (1, 3_002));
}

#[tokio::test]
async fn a_call_to_a_missing_route_is_refused() {
    let error = Pair::start("/absent").await.call("one").await.unwrap_err();
    assert!(matches!(error, PeerError::Refused { status: 404, .. }), "{error}");
}

#[tokio::test]
async fn a_stopping_server_finishes_its_calls_and_a_later_one_is_known_to_have_no_effect() {
    let pair = Pair::start("/echo").await;
    let late = async {
        pair.echo.waiting.notified().await;
        pair.tasks.stop();
        join(pair.call("late"), async { pair.echo.release.notify_one() }).await.0
    };
    let (running, late) = join(pair.call("wait"), late).await;
    assert_eq!(running.unwrap(), "wait");
    assert!(matches!(late, Err(PeerError::Unreachable { source, .. }) if source.is_connect()));
    assert_eq!(*pair.echo.executed.lock(), ["wait"]);
    assert!(pair.tasks.drain(LIMIT).await);
}

#[tokio::test]
async fn an_oversized_request_breaks_the_connection_and_no_call_is_sent_twice() {
    let pair = Pair::start("/echo").await;
    let oversized = async {
        pair.echo.waiting.notified().await;
        pair.call(vec![0; 2 * MAX_BYTES]).await
    };
    let (running, oversized) = join(pair.call("wait"), oversized).await;
    for result in [running, oversized] {
        assert!(matches!(result, Err(PeerError::Unreachable { source: CallError::Broken(_), .. })));
    }
    assert_eq!(*pair.echo.executed.lock(), ["wait"]);
    assert_eq!(pair.call(vec![0; MAX_BYTES]).await.unwrap().len(), MAX_BYTES);
}

#[tokio::test]
async fn an_abandoned_call_replaces_its_connection_unless_it_had_to_open_it() {
    let pair = Pair::start("/echo").await;
    for connections in [1, 2] {
        tokio::select! {
            _ = pair.call("wait") => panic!("it was not released"),
            () = pair.echo.waiting.notified() => {}
        }
        assert_eq!(pair.call("next").await.unwrap(), "next");
        assert_eq!(*pair.echo.connections.lock(), connections);
    }
}

#[tokio::test]
async fn an_interrupted_call_is_known_to_have_no_effect_only_while_its_connection_opens() {
    let pair = Pair::start("/echo").await;
    let interrupt = async |body: &'static str, interruption: BoxFuture<'_, ()>| {
        let interruption = interruption.map(|()| "interrupted");
        match pair.client.call_until(&pair.address, body.into(), LIMIT, interruption).await {
            Err(PeerError::Unreachable { source, .. }) => source,
            other => panic!("{other:?}"),
        }
    };
    assert!(interrupt("early", async {}.boxed()).await.is_connect());
    assert!(!interrupt("wait", pair.echo.waiting.notified().boxed()).await.is_connect());
    assert_eq!(*pair.echo.connections.lock(), 1);
    assert_eq!(*pair.echo.executed.lock(), ["wait"]);
}

fn frames() -> impl Strategy<Value = Vec<Frame>> {
    let frame = (0..4, any::<u64>(), vec(any::<u8>(), 0..20)).prop_map(|(kind, id, bytes)| {
        let message = String::from_utf8_lossy(&bytes).into_owned();
        let row = Row { revision: id, value: message.as_str().into() };
        let head = match kind {
            0 => Head::Request { id },
            1 => Head::Response { id },
            2 => Head::Error { id, code: Code::Overloaded, message },
            _ => Head::Closing,
        };
        Frame { head, body: encode(&vec![Some(row), None]).unwrap() }
    });
    vec(frame, 1..6)
}

/// The frames before the first error. The buffer stays small, whatever length a frame announces.
fn receive(wire: &[u8], read_bytes: usize) -> Vec<Frame> {
    let mut codec = FrameCodec::new(MAX_BYTES);
    let mut received = BytesMut::new();
    let mut frames = vec![];
    for chunk in wire.chunks(read_bytes) {
        received.extend_from_slice(chunk);
        while let Some(frame) = codec.decode(&mut received).transpose() {
            let Ok(frame) = frame else { return frames };
            drop(decode::<Vec<Option<Row>>>(&frame.body));
            frames.push(frame);
        }
        assert!(received.capacity() <= 16 * MAX_BYTES);
    }
    frames
}

proptest! {
    #[test]
    fn fuzz_frames(
        frames in frames(),
        read_bytes in 1..100_usize,
        damage in vec(any::<(Index, u8)>(), 1..8),
    ) {
        let mut wire = BytesMut::new();
        for frame in &frames {
            FrameCodec::new(MAX_BYTES).encode(frame.clone(), &mut wire).unwrap();
        }
        prop_assert_eq!(&receive(&wire, read_bytes), &frames);
        let truncated = receive(&wire[..damage[0].0.index(wire.len())], read_bytes);
        prop_assert!(truncated.len() < frames.len() && frames.starts_with(&truncated));
        for (position, byte) in damage {
            *position.get_mut(&mut wire) = byte;
        }
        prop_assert_eq!(receive(&wire, read_bytes), receive(&wire, 1));
    }
}
