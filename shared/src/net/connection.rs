//! What a port knows about the peer of a connection: its address, and on loopback its user.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, LazyLock, OnceLock},
};

use http::Extensions;
use rustix::process::geteuid;

use crate::platform::{socket_owner, unmapped_uid};

const ROOT_UID: u32 = 0;

/// The user that runs the peer of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PeerUser {
    /// The user that runs this server.
    Own,
    Root,
    /// The server's own user, or any user that the server's user namespace does not map.
    OwnOrUnmapped,
    /// Any other user, or a peer whose socket is closed or in another network namespace.
    Other,
}

/// The addresses of a listener.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) address: SocketAddr,
    /// The host that the server advertises to its clients, if this is a public port.
    pub(super) advertised: Option<String>,
}

/// An accepted connection. Its requests have it as an extension, in an `Arc`.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) listener: Arc<Listener>,
    pub(super) peer: SocketAddr,
    user: OnceLock<PeerUser>,
}

impl Connection {
    pub(super) fn new(listener: Arc<Listener>, peer: SocketAddr) -> Self {
        // A listener on `::` shows an IPv4 client as an IPv6 address.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        Self { listener, peer, user: OnceLock::new() }
    }

    /// The connection of a request. `None` for a request from this process.
    pub(super) fn of(extensions: &Extensions) -> Option<&Self> {
        extensions.get::<Arc<Self>>().map(AsRef::as_ref)
    }

    /// The peer's user. `None` unless the port listens only on loopback.
    pub(super) fn user(&self) -> Option<PeerUser> {
        if !self.listener.address.ip().is_loopback() {
            return None;
        }
        if !can_identify_users() {
            return Some(PeerUser::with_uid(Some(geteuid().as_raw())));
        }
        if let Some(user) = self.user.get() {
            return Some(*user);
        }
        Some(match socket_owner(self.peer, self.listener.address) {
            Ok(uid) => *self.user.get_or_init(|| PeerUser::with_uid(uid)),
            // The error is not kept, because a server uses one connection for hours.
            Err(error) => {
                tracing::warn!("cannot find the user of the client {}: {error}", self.peer);
                PeerUser::Other
            }
        })
    }
}

impl PeerUser {
    fn with_uid(uid: Option<u32>) -> Self {
        match uid {
            Some(uid) if uid == geteuid().as_raw() && runs_as_unmapped_user() => {
                Self::OwnOrUnmapped
            }
            Some(uid) if uid == geteuid().as_raw() => Self::Own,
            Some(ROOT_UID) => Self::Root,
            _ => Self::Other,
        }
    }
}

/// Whether the server has the uid that its user namespace shows for every user outside it.
pub(super) fn runs_as_unmapped_user() -> bool {
    static IS_UNMAPPED: LazyLock<bool> =
        LazyLock::new(|| unmapped_uid() == Some(geteuid().as_raw()));
    *IS_UNMAPPED
}

/// Whether the kernel tells who owns a socket. If not, every loopback peer counts as the server's user.
///
/// It is tried on a connection of this process, because a kernel without the `tcp_diag` module
/// reports every socket as absent. Ports call this before they accept a connection, so that no client
/// can make the test fail.
pub fn can_identify_users() -> bool {
    static IS_POSSIBLE: LazyLock<bool> =
        LazyLock::new(|| owner_of_own_socket().is_ok_and(|uid| uid == Some(geteuid().as_raw())));
    *IS_POSSIBLE
}

fn owner_of_own_socket() -> io::Result<Option<u32>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    socket_owner(client.local_addr()?, client.peer_addr()?)
}
