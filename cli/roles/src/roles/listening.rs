//! Derives a server's bind address, advertised address, cluster port and default directory from
//! its flags.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket},
    path::PathBuf,
};

use dulse_shared::{
    net::{
        address::{ServerAddress, bare, default_cluster_port, is_loopback},
        listening::Listening,
        public_url::HOST_PLACEHOLDER,
        wildcard::is_this_machine,
    },
    process::Exit,
};

use super::ready::reachable_host;
use crate::flags::{FidApiArgs, ListenArgs};

/// Derives the bind and advertised addresses from the flags alone, for a server without `--peers`.
pub(crate) fn from_args(args: &ListenArgs) -> Result<Listening, Exit> {
    let bind = args.bind.as_ref().or(args.ip.as_ref());
    let bind = bind.map_or("127.0.0.1", String::as_str);
    let advertise = args.advertise.as_ref().or(args.ip.as_ref());
    build(bind, advertise.map_or(bind, String::as_str), args)
}

/// Derives a master's bind and advertised addresses. Without an explicit address, it uses the entry
/// of `peers` that has its port and whose host is this machine, so the same command works on every
/// machine.
pub(crate) fn for_master(
    peers: &[ServerAddress],
    port: u16,
    args: &ListenArgs,
) -> Result<Listening, Exit> {
    let is_explicit = explicit_host(args).is_some();
    let candidates = peers.iter().filter(|peer| !is_explicit && peer.port == port);
    let mut here = candidates.filter(|peer| is_this_machine(&peer.host));
    let listening = match (here.next(), here.next()) {
        (Some(peer), None) => {
            build(args.bind.as_deref().unwrap_or(bare(&peer.host)), &peer.host, args)?
        }
        _ => from_args(args)?,
    };
    require_secret(peers, args)?;
    Ok(listening)
}

/// Derives the addresses of a volume server that is not one of `peers`. Without an explicit
/// address, it uses the one from which this machine reaches them.
pub(super) fn for_non_master(
    peers: &[ServerAddress],
    args: &ListenArgs,
) -> Result<Listening, Exit> {
    if peers.is_empty() {
        return from_args(args);
    }
    require_secret(peers, args)?;
    if explicit_host(args).is_some() {
        return from_args(args);
    }
    let own = address_towards(peers).ok_or_else(|| {
        Exit::Failed(
            "cannot find this machine's address, because it has no route to any of --peers: check \
             the network and the names, or pass --ip"
                .to_owned(),
        )
    })?;
    let own = own.to_string();
    build(args.bind.as_deref().unwrap_or(&own), &own, args)
}

/// Fails if `peers` has a master on another machine, and there is no cluster secret.
pub(super) fn require_secret(peers: &[ServerAddress], args: &ListenArgs) -> Result<(), Exit> {
    if args.secret.cluster_secret_file.is_some() {
        return Ok(());
    }
    match peers.iter().find(|peer| !resolves_to_loopback(&peer.host)) {
        Some(peer) => Err(Exit::Usage(format!(
            "--peers includes the remote master {peer}, which requires a cluster secret: generate \
             one with `dulse cluster new-secret FILE`, copy it to each machine, and pass \
             --cluster-secret-file FILE"
        ))),
        None => Ok(()),
    }
}

/// The host that the flags tell a server to advertise, if they name one.
pub(super) fn explicit_host(args: &ListenArgs) -> Option<&str> {
    let bind = args.bind.as_deref().filter(|bind| !is_unspecified(bind));
    args.advertise.as_deref().or(args.ip.as_deref()).or(bind)
}

/// The local address of this machine's route to `peers`. Loopback is the last choice, because a
/// machine's own name often resolves to it.
fn address_towards(peers: &[ServerAddress]) -> Option<IpAddr> {
    let source = |to: SocketAddr| {
        let any: IpAddr =
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        // Connecting a UDP socket only selects the route, and sends nothing.
        socket.connect(to).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    let targets = peers.iter().flat_map(|peer| {
        resolve(&peer.host).into_iter().map(|ip| SocketAddr::new(ip, peer.cluster_port))
    });
    targets.filter_map(source).min_by_key(IpAddr::is_loopback)
}

fn build(bind: &str, advertise: &str, args: &ListenArgs) -> Result<Listening, Exit> {
    if is_unspecified(advertise) {
        return Err(Exit::Usage(format!(
            "cannot advertise the wildcard address {advertise}: pass --advertise with the host \
             name or IP address of this machine"
        )));
    }
    let identity = args.secret.server_identity(bind)?;
    let tokens = args.tokens.keys()?;
    let tls = args.tls.read(advertise)?;
    Ok(Listening { bind: bind.to_owned(), advertise: bracketed(advertise), identity, tokens, tls })
}

/// Warns if anyone on other machines can store files through a role's fid API.
pub(super) fn warn_of_open_writes(at: &Listening, fid_api: FidApiArgs) {
    if !fid_api.s3_only && at.tokens.write.is_none() && !is_loopback(&at.bind) {
        tracing::warn!(
            "anyone who reaches {} can store new files: pass --s3-only, \
             --jwt-signing-key-file or the masters' --trusted-uploads-only, or restrict network access",
            at.bind
        );
    }
}

/// The default of `--public-url`: `{host}:PORT` for a server that listens on all addresses but
/// advertises loopback, as in a container, and so has no address for outside clients. None means
/// the advertised address.
pub(super) fn default_public_url(at: &Listening, port: u16) -> Option<String> {
    let has_other_clients = is_unspecified(&at.bind) && is_loopback(&at.advertise);
    (has_other_clients && port != 0).then(|| format!("{HOST_PLACEHOLDER}:{port}"))
}

/// The URL of a public port, for use on this machine. With TLS it uses the advertised name, which
/// is the one in the certificate.
pub fn url(at: &Listening, public: SocketAddr) -> String {
    match &at.tls {
        Some(_) => format!("https://{}:{}", at.advertise, public.port()),
        None => format!("http://{}:{}", reachable_host(public), public.port()),
    }
}

/// The addresses of `host`. There are none if it does not resolve.
pub(super) fn resolve(host: &str) -> Vec<IpAddr> {
    let addresses = (bare(host), 0).to_socket_addrs();
    addresses.into_iter().flatten().map(|address| address.ip()).collect()
}

/// Whether `host` is a wildcard address, such as `0.0.0.0`.
pub fn is_unspecified(host: &str) -> bool {
    bare(host).parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

pub(super) fn resolves_to_loopback(host: &str) -> bool {
    let addresses = resolve(host);
    !addresses.is_empty() && addresses.iter().all(IpAddr::is_loopback)
}

/// Encloses an IPv6 address in brackets, so that `:port` can follow.
fn bracketed(host: &str) -> String {
    match host.parse::<Ipv6Addr>() {
        Ok(ip) => format!("[{ip}]"),
        Err(_) => host.to_owned(),
    }
}

/// The given cluster port, or else the default for the public `port`. `role` names the flags in the error.
pub fn cluster_port(given: Option<u16>, port: u16, role: &str) -> Result<u16, Exit> {
    given.or_else(|| default_cluster_port(port)).ok_or_else(|| {
        Exit::Usage(format!(
            "--{role}-port {port}: the cluster port is the port plus 10000 and would be above \
                 65535: pass --{role}-cluster-port"
        ))
    })
}

/// The default data directory, which is persistent and specific to the user.
pub(crate) fn default_dir() -> Result<PathBuf, Exit> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    // The XDG specification requires relative paths to be ignored.
    let data_home = variable("XDG_DATA_HOME").map(PathBuf::from);
    let data_home = data_home.filter(|path| path.is_absolute());
    let home = || variable("HOME").map(|home| PathBuf::from(home).join(".local/share"));
    let base = data_home.or_else(home).ok_or_else(|| {
        Exit::Usage("neither XDG_DATA_HOME nor HOME is set: pass --dir".to_owned())
    })?;
    Ok(base.join("dulse"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listening(
        ip: Option<&str>,
        bind: Option<&str>,
        advertise: Option<&str>,
    ) -> Option<(String, String)> {
        let owned = |text: Option<&str>| text.map(str::to_owned);
        let args = ListenArgs {
            ip: owned(ip),
            bind: owned(bind),
            advertise: owned(advertise),
            ..ListenArgs::default()
        };
        let listening = from_args(&args).ok()?;
        Some((listening.bind, listening.advertise))
    }

    #[test]
    fn ip_sets_the_bind_and_advertised_addresses_unless_their_own_flags_do() {
        let pair = |a: &str, b: &str| Some((a.to_owned(), b.to_owned()));
        assert_eq!(listening(None, None, None), pair("127.0.0.1", "127.0.0.1"));
        assert_eq!(listening(Some("10.0.0.1"), None, None), pair("10.0.0.1", "10.0.0.1"));
        assert_eq!(listening(Some("10.0.0.1"), Some("0.0.0.0"), None), pair("0.0.0.0", "10.0.0.1"));
        assert_eq!(listening(None, Some("::1"), None), pair("::1", "[::1]"));
        assert_eq!(listening(None, Some("0.0.0.0"), Some("a")), pair("0.0.0.0", "a"));
    }

    #[test]
    #[cfg_attr(target_os = "macos", ignore = "needs 127.0.0.2")]
    fn a_master_finds_itself_among_its_peers_unless_it_is_told() {
        let peers: Vec<ServerAddress> =
            ["127.0.0.1:9334", "[::1]:9333", "127.0.0.2:9335"].map(|a| a.parse().unwrap()).into();
        let for_master = |port, ip: Option<&str>| {
            let args = ListenArgs { ip: ip.map(str::to_owned), ..ListenArgs::default() };
            super::for_master(&peers, port, &args).unwrap().advertise
        };
        assert_eq!(for_master(9334, None), "127.0.0.1");
        assert_eq!(for_master(9335, None), "127.0.0.2");
        assert_eq!(for_master(9334, Some("127.0.0.3")), "127.0.0.3");
        assert_eq!(for_master(1, None), "127.0.0.1", "as if there were no peers");
        let twice: Vec<ServerAddress> =
            ["127.0.0.3:9333", "127.0.0.2:9333"].map(|a| a.parse().unwrap()).into();
        assert_eq!(
            super::for_master(&twice, 9333, &ListenArgs::default()).unwrap().advertise,
            "127.0.0.1"
        );
    }

    #[test]
    fn masters_of_several_machines_need_a_secret() {
        let peers: Vec<ServerAddress> = vec!["192.0.2.1:9333".parse().unwrap()];
        let Err(Exit::Usage(error)) = super::for_master(&peers, 9333, &ListenArgs::default())
        else {
            panic!("accepted");
        };
        assert!(error.contains("192.0.2.1:9333") && error.contains("--cluster-secret-file"));
    }

    #[test]
    fn a_wildcard_bind_address_is_never_advertised() {
        for bind in ["0.0.0.0", "::", "[::]"] {
            assert_eq!(listening(None, Some(bind), None), None, "{bind}");
        }
    }

    #[test]
    fn a_derived_cluster_port_above_65535_is_an_error_that_names_the_flag() {
        assert_eq!(cluster_port(None, 9333, "master").unwrap(), 19333);
        assert_eq!(cluster_port(Some(7), 60000, "master").unwrap(), 7);
        let Err(Exit::Usage(error)) = cluster_port(None, 60000, "master") else {
            panic!("accepted");
        };
        assert!(error.contains("--master-cluster-port"), "{error}");
    }
}
