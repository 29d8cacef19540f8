//! Asks Linux which user owns a TCP socket. `sock_diag(7)` describes the messages.

use std::{
    fs,
    io::{self, Read},
    net::{IpAddr, SocketAddr},
};

use parking_lot::Mutex;
use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, Type};

const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;
const DEFAULT_OVERFLOW_UID: u32 = 65_534;

/// The length of an `nlmsghdr` and an `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// The length of an `nlmsghdr` and an `inet_diag_msg`. The attributes that follow are not read.
const RESPONSE_BYTES: usize = 88;
const TYPE_OFFSET: usize = 4;
const ERROR_OFFSET: usize = 16;
const STATE_OFFSET: usize = 17;
const UID_OFFSET: usize = 80;
const INODE_OFFSET: usize = 84;

/// The netlink socket stays open, so that a lookup also works while file descriptors are exhausted.
static NETLINK: Mutex<Option<Socket>> = Mutex::new(None);

/// The uid that this process sees for all users that its user namespace does not map. `None` if it maps
/// them all, as the initial namespace does. See `user_namespaces(7)`.
pub(crate) fn unmapped_uid() -> Option<u32> {
    let map = fs::read_to_string("/proc/self/uid_map").ok()?;
    let lengths =
        map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
    if lengths.sum::<u64>() >= u32::MAX.into() {
        return None;
    }
    // systemd's `ProcSubset=pid` hides this file.
    let configured = fs::read_to_string("/proc/sys/kernel/overflowuid").ok();
    Some(configured.and_then(|text| text.trim().parse().ok()).unwrap_or(DEFAULT_OVERFLOW_UID))
}

/// The uid that owns the TCP socket which is bound to `bound`, and connected to `peer`. `None` if no
/// process of this network namespace has such a socket open.
pub(crate) fn socket_owner(bound: SocketAddr, peer: SocketAddr) -> io::Result<Option<u32>> {
    let mut netlink = NETLINK.lock();
    // After an error the socket is closed, so that no lookup can read the response to another.
    let mut socket = netlink.take().map_or_else(open, Ok)?;
    socket.send(&request(bound, peer))?;
    // The kernel has queued its response by the time that `send` returns.
    let mut response = [0; RESPONSE_BYTES];
    let len = socket.read(&mut response)?;
    *netlink = Some(socket);
    parse(&response[..len])
}

fn open() -> io::Result<Socket> {
    let protocol = Protocol::from(NETLINK_SOCK_DIAG);
    Socket::new(Domain::from(AF_NETLINK), Type::DGRAM.nonblocking(), Some(protocol))
}

fn request(bound: SocketAddr, peer: SocketAddr) -> Vec<u8> {
    let family = if bound.is_ipv4() { AF_INET } else { AF_INET6 };
    let sequence_and_port_id = [0; 8];
    let all_states = [u8::MAX; 4];
    let any_interface = [0; 4];
    let no_cookie = [u8::MAX; 8];
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_port_id,
        &[family, IPPROTO_TCP, 0, 0],
        &all_states,
        &bound.port().to_be_bytes(),
        &peer.port().to_be_bytes(),
        &padded(bound.ip()),
        &padded(peer.ip()),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

fn parse(response: &[u8]) -> io::Result<Option<u32>> {
    if u16::from_ne_bytes(field(response, TYPE_OFFSET)?) != SOCK_DIAG_BY_FAMILY {
        let code = i32::from_ne_bytes(field(response, ERROR_OFFSET)?).saturating_neg();
        let is_absent = code == Errno::NOENT.raw_os_error();
        return if is_absent { Ok(None) } else { Err(io::Error::from_raw_os_error(code)) };
    }
    let [state] = field(response, STATE_OFFSET)?;
    let uid = u32::from_ne_bytes(field(response, UID_OFFSET)?);
    let inode = u32::from_ne_bytes(field(response, INODE_OFFSET)?);
    // Without a connected socket, the kernel returns a listener on that port. A socket that its
    // process has closed has no inode, and shows uid 0.
    Ok((state != TCP_LISTEN && inode != 0).then_some(uid))
}

fn field<const LEN: usize>(response: &[u8], offset: usize) -> io::Result<[u8; LEN]> {
    let bytes = response.get(offset..).and_then(<[u8]>::first_chunk);
    bytes.copied().ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    use rustix::process::geteuid;

    use super::*;
    use crate::net::wildcard::is_dual_stack;

    #[test]
    fn only_an_open_and_connected_socket_has_an_owner() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        assert_eq!(socket_owner(peer, server).unwrap(), Some(geteuid().as_raw()));

        let unconnected = SocketAddr::from(([127, 0, 0, 9], 9));
        assert_eq!(socket_owner(server, unconnected).unwrap(), None, "a listener");
        // A child process that another test is starting may hold the descriptor for a moment.
        drop(client);
        let is_closed = |_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            socket_owner(peer, server).unwrap().is_none()
        };
        assert!((0..1_000).any(is_closed), "a closed socket has an owner");
    }

    /// Java connects to IPv4 addresses in this way.
    #[test]
    fn an_ipv6_socket_with_an_ipv4_connection_is_found() {
        if !is_dual_stack() {
            return;
        }
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let mapped = (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), server.port());
        let _client = TcpStream::connect(mapped).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        assert_eq!(socket_owner(peer, server).unwrap(), Some(geteuid().as_raw()));
    }
}
