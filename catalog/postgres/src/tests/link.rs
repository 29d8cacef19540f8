//! A proxy in front of the test database, which counts transactions and can stall its clients.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use dulse_shared::net::tasks::Tasks;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
};

use crate::{DatabaseUrl, PostgresCatalog};

pub(super) struct Link {
    pub(super) transactions: AtomicUsize,
    /// The bytes that clients may still send.
    pub(super) budget: watch::Sender<usize>,
}

impl Link {
    /// A link to the database at `url`, and a gateway that uses it.
    pub(super) async fn to(url: &str) -> (Arc<Self>, PostgresCatalog) {
        let hosts = format!("{:?}", url.parse::<DatabaseUrl>().unwrap());
        let server = hosts.split('"').nth(1).unwrap().to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let link =
            Arc::new(Self { transactions: 0.into(), budget: watch::Sender::new(usize::MAX) });
        let relaying = link.clone();
        Tasks::new().spawn_contained(async move {
            while let Ok((client, _)) = listener.accept().await {
                let link = relaying.clone();
                let server = TcpStream::connect(&server).await.unwrap();
                Tasks::new().spawn_contained(async move { drop(link.relay(client, server).await) });
            }
        });
        let url = format!("{url}&host=127.0.0.1&port={port}&sslmode=disable");
        (link, PostgresCatalog::new(url.parse().unwrap()).unwrap())
    }

    async fn relay(&self, mut client: TcpStream, mut server: TcpStream) -> io::Result<()> {
        client.set_nodelay(true).and(server.set_nodelay(true))?;
        let (mut requests, mut to_client) = client.split();
        let (mut replies, mut to_server) = server.split();
        let send = async {
            let mut buffer = vec![0; 1 << 16];
            while let length @ 1.. = requests.read(&mut buffer).await? {
                let mut rest = &buffer[..length];
                let begun = rest.windows(6).filter(|word| word == b"BEGIN;").count();
                self.transactions.fetch_add(begun, Ordering::Relaxed);
                while !rest.is_empty() {
                    let budget = *self.budget.subscribe().wait_for(|it| *it > 0).await.unwrap();
                    let sent = rest.split_off(..budget.min(rest.len())).unwrap();
                    to_server.write_all(sent).await?;
                    self.budget.send_modify(|budget| *budget = budget.saturating_sub(sent.len()));
                }
            }
            Ok(())
        };
        tokio::select! {
            sent = send => sent,
            copied = tokio::io::copy(&mut replies, &mut to_client) => copied.map(drop),
        }
    }
}
