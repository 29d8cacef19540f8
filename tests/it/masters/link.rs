//! A TCP proxy in front of a master's cluster port, which adds latency, limits bandwidth and loses
//! messages.
//!
//! The master listens on 127.0.0.1 and advertises [`HOST`], where the proxy takes the same port.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

pub const HOST: &str = "127.0.0.2";

#[derive(Clone, Copy, Default)]
pub struct Faults {
    /// The latency that is added in each direction.
    pub delay: Duration,
    /// The bandwidth limit per connection and direction.
    pub bytes_per_second: Option<u32>,
    /// A request with this text breaks its connection before it arrives.
    pub lose_request: Option<&'static str>,
    /// The next request with this text arrives, but its connection breaks before the response.
    pub lose_response: Option<&'static str>,
}

pub type Link = Arc<Mutex<Faults>>;

pub fn start(runtime: &Runtime, port: u16) -> Link {
    let listener = runtime.block_on(TcpListener::bind((HOST, port))).unwrap();
    let link = Link::default();
    let handle = runtime.handle().clone();
    let faults = link.clone();
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            handle.spawn(relay(client, port, faults.clone()));
        }
    });
    link
}

async fn relay(mut client: TcpStream, port: u16, link: Link) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let loses_response = Mutex::new(false);
    let passes = |request: &[u8]| {
        let request = String::from_utf8_lossy(request);
        let mut faults = link.lock();
        *loses_response.lock() |=
            faults.lose_response.take_if(|text| request.contains(*text)).is_some();
        faults.lose_request.is_none_or(|text| !request.contains(text))
    };
    tokio::select! {
        ended = pump(from_client, to_server, &link, passes) => ended,
        ended = pump(from_server, to_client, &link, |_| !*loses_response.lock()) => ended,
    }
}

async fn pump(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    link: &Link,
    passes: impl Fn(&[u8]) -> bool,
) -> io::Result<()> {
    let (sender, mut in_flight) = mpsc::channel(64);
    let reading = async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let data = buffer[..length].to_vec();
            let due = Instant::now() + link.lock().delay;
            if !passes(&data) || sender.send((data, due)).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    let writing = async {
        while let Some((data, due)) = in_flight.recv().await {
            sleep_until(due).await;
            let rate = link.lock().bytes_per_second;
            if let Some(rate) = rate {
                sleep(Duration::from_secs(data.len() as u64) / rate).await;
            }
            to.write_all(&data).await?;
        }
        Ok(())
    };
    tokio::try_join!(reading, writing).map(drop)
}
