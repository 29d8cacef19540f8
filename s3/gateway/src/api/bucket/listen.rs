//! MinIO's operation ListenBucketNotification: an endless response with one line of JSON for each
//! event.
//!
//! A connection receives every matching change while it is open. A connection that would miss an
//! event is aborted.

use std::time::Duration;

use axum::{
    BoxError,
    body::Body,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use dulse_s3_store::{
    auth::{
        policy::{action::Action, work::Work},
        principals::Principal,
    },
    metadata::events::{
        kind::Dialect,
        listeners,
        queue::{self, Counts, PAGE_ENTRIES, Page, Queued},
        rules::Rule,
    },
};
use dulse_shared::{clock::BootTime, net::tasks::Tasks};
use futures_util::stream;
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

use crate::{
    api::{
        authorization::access,
        context::Context,
        error_codes::ErrorCode,
        errors::{S3Result, s3_error},
        response::observation::Stopping,
        signing::authenticate::reauthenticate,
    },
    gateway::Gateway,
    workers::events::{
        delivery::poll_interval,
        message::{Event, Recipient},
    },
};

/// How often the caller is authorized again and the listener's registration is renewed.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// How long a write may wait for a client that does not read. Well below the lifetime of a
/// listener's registration.
const STALL_LIMIT: Duration = Duration::from_secs(20);
/// The timeout for removing a listener, so that a gateway can stop. After it, the removal is left
/// to the holder of the GC lease.
const REMOVAL_LIMIT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const DEFAULT_PING_SECS: u64 = 10;
const MAX_PING_SECS: u64 = 3_600;
const PING: Bytes = Bytes::from_static(b"{\"Records\":[]}\n");

struct Connection {
    cx: Context,
    rule: Rule,
    cluster: String,
    lines: mpsc::Sender<Bytes>,
    ping_interval: Duration,
    renewed_at: BootTime,
    written_at: BootTime,
    last_entry_at: BootTime,
    unacknowledged: Vec<Queued>,
}

/// Registers a listener and streams its events. Unlike `cx.gateway`, `gateway` is not confined to
/// the bucket, so it can remove the listener after the bucket is deleted.
pub(in crate::api) async fn listen(
    cx: Context,
    gateway: Gateway,
    tasks: &Tasks,
) -> S3Result<Response> {
    // A public `s3:List*` policy must not let anonymous callers use up the bucket's few listener
    // slots.
    if matches!(cx.principal, Principal::Anonymous) {
        return Err(s3_error!(AccessDenied, "listening requires credentials"));
    }
    let (rule, ping_interval) = read_request(&cx)?;
    let cluster = cx.store().cluster_name().await;
    listeners::register(cx.store(), &cx.head.bucket, &rule).await?;
    let (lines, receiver) = mpsc::channel(1);
    let (fail, failure) = oneshot::channel();
    let now = cx.store().clock.boot();
    let inner = tasks.clone();
    let bucket = cx.head.bucket.clone();
    let queue = rule.queue.clone();
    let connection = Connection {
        cx,
        rule,
        cluster,
        lines: lines.clone(),
        ping_interval,
        renewed_at: now,
        written_at: now,
        last_entry_at: now,
        unacknowledged: Vec::new(),
    };
    tasks.spawn_contained(async move {
        tokio::select! {
            // End with an error: after a clean end, `mc mirror` reconnects without listing what it
            // missed.
            () = inner.stopped() => drop(fail.send(Stopping.into())),
            () = lines.closed() => {}
            cause = connection.serve() => drop(fail.send(cause.into())),
        }
        let removal = listeners::remove(gateway.store(), &bucket, &queue);
        if timeout(REMOVAL_LIMIT, removal).await != Ok(Ok(())) {
            tracing::info!("S3: cannot remove a listener of bucket {bucket}, so it will expire");
        }
    });
    // Without the last header, nginx buffers the lines.
    let headers = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-cache"),
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, body_of(receiver, failure)).into_response())
}

fn body_of(lines: mpsc::Receiver<Bytes>, failure: oneshot::Receiver<BoxError>) -> Body {
    Body::from_stream(stream::try_unfold((lines, failure), |(mut lines, failure)| async {
        match lines.recv().await {
            Some(bytes) => Ok(Some((bytes, (lines, failure)))),
            None => failure.await.map_or(Ok(None), Err),
        }
    }))
}

/// Parses the query into the listener's event filter and its ping interval.
fn read_request(cx: &Context) -> S3Result<(Rule, Duration)> {
    let query = &cx.head.query;
    let ping_secs = query.get("ping").map_or(Some(DEFAULT_PING_SECS), |text| text.parse().ok());
    let ping_secs = ping_secs.filter(|secs| (1..=MAX_PING_SECS).contains(secs));
    let ping_secs = ping_secs
        .ok_or_else(|| s3_error!(InvalidArgument, "ping must be 1 to {MAX_PING_SECS} seconds"))?;
    let events = query.pairs().filter(|(name, _)| *name == "events");
    let rule = Rule {
        id: String::new(),
        queue: listeners::new_queue_name(cx.store()),
        arn: String::new(),
        dialect: Dialect::Minio,
        events: events.map(|(_, value)| value.to_owned()).collect(),
        prefix: query.get("prefix").unwrap_or_default().to_owned(),
        suffix: query.get("suffix").unwrap_or_default().to_owned(),
    };
    Ok((rule, Duration::from_secs(ping_secs)))
}

impl Connection {
    /// Streams events until the connection must end, and returns the reason. Transient errors are
    /// retried, so a connection survives a failover of the catalog.
    async fn serve(mut self) -> String {
        let clock = self.cx.store().clock.clone();
        loop {
            let Err(error) = self.step().await else { continue };
            let is_transient =
                matches!(error.code(), ErrorCode::ServiceUnavailable | ErrorCode::SlowDown);
            if !is_transient || clock.since(self.renewed_at) > listeners::LIFETIME {
                return format!("a listener was disconnected: {}", error.message());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn step(&mut self) -> S3Result<()> {
        let clock = self.cx.store().clock.clone();
        if clock.since(self.written_at) >= self.ping_interval {
            self.write(PING).await?;
        }
        if clock.since(self.renewed_at) >= RENEW_INTERVAL {
            self.renew().await?;
        }
        let store = self.cx.store();
        let name = &self.rule.queue;
        queue::acknowledge(store, name, &self.unacknowledged).await?;
        self.unacknowledged.clear();
        // Check the count first, because even a scan of an empty queue must step over its recently
        // deleted rows.
        let page = match Counts::read(store, name).await?.queued {
            0 => Page::default(),
            _ => queue::page(store, name, None, PAGE_ENTRIES).await?,
        };
        if !page.entries.is_empty() && queue::confirm(store, &page.entries).await {
            let mut lines = Vec::new();
            for entry in &page.entries {
                lines.extend(self.visible(entry)?.to_json(Recipient::Listener, &self.cluster)?);
                lines.push(b'\n');
            }
            self.write(lines.into()).await?;
            (self.unacknowledged, self.last_entry_at) = (page.entries, clock.boot());
        }
        if page.next.is_none() || self.unacknowledged.is_empty() {
            sleep(poll_interval(clock.since(self.last_entry_at))).await;
        }
        Ok(())
    }

    async fn renew(&mut self) -> S3Result<()> {
        let cx = &mut self.cx;
        cx.principal = reauthenticate(&cx.gateway, &cx.head, &cx.principal).await?;
        cx.origin.now_secs = cx.store().clock.wall_secs();
        cx.auth_state.work = Work::default();
        access::check(cx).await?;
        let store = cx.store();
        let name = &self.rule.queue;
        let is_complete = cx.auth_state.rules.bucket.listeners.contains(&self.rule)
            && Counts::read(store, name).await?.dropped == 0
            && listeners::renew(store, name).await?;
        if !is_complete {
            return Err(s3_error!(OperationAborted, "it fell behind, and has missed events"));
        }
        self.renewed_at = store.clock.boot();
        Ok(())
    }

    /// Decodes a queued event, and removes the object's metadata unless the caller may read that
    /// object.
    fn visible(&mut self, entry: &Queued) -> S3Result<Event> {
        let mut event = Event::decode(entry)?;
        self.cx.auth_state.work = Work::default();
        if let Some(metadata) = &event.entry.metadata {
            let resource = self.cx.resource().with_key(&event.entry.key).with_object(metadata);
            if access::require(&self.cx, Action::GetObject, resource).is_err() {
                event.entry.metadata = None;
            }
        }
        Ok(event)
    }

    async fn write(&mut self, lines: Bytes) -> S3Result<()> {
        let sent = self.lines.send_timeout(lines, STALL_LIMIT).await;
        self.written_at = self.cx.store().clock.boot();
        sent.map_err(|_| s3_error!(RequestTimeout, "its client does not read"))
    }
}
