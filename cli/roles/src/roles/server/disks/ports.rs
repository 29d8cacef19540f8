//! The ports of each disk's roles, which are numbered upwards from the ports of the process.

use dulse_shared::{
    net::{address::ServerAddress, listening::Listening, port::Port},
    process::{Exit, one_line},
};

/// The addresses of `count` roles, whose public and cluster ports count up from those of the
/// process at `base`.
pub(super) fn following(
    base: &ServerAddress,
    count: usize,
    role: &str,
) -> Result<Vec<ServerAddress>, Exit> {
    let after =
        |port: u16, steps| port.checked_add(u16::try_from(steps).ok()?).filter(|_| port > 0);
    let address = |steps| {
        let port = after(base.port, steps)?;
        let cluster_port = after(base.cluster_port, steps)?;
        Some(ServerAddress { host: base.host.clone(), port, cluster_port })
    };
    (1..=count).map(address).collect::<Option<_>>().ok_or_else(|| {
        Exit::Usage(format!(
            "with several --dir, the {count} ports after --{role}-port and --{role}-cluster-port are \
             used too: choose ports that are not 0 and leave room for them"
        ))
    })
}

/// Binds the ports of `roles`, so that a port in use fails the start instead of looking like a
/// failed disk. `flags` name the public and cluster ports' flags in errors.
pub(super) async fn reserve(
    at: &Listening,
    roles: &[ServerAddress],
    flags: [&'static str; 2],
) -> Result<Vec<Port>, Exit> {
    let failed = |error| {
        let error = one_line(&error);
        Exit::Failed(format!(
            "{error}. With several --dir, the ports after that flag's are used too"
        ))
    };
    let mut ports = Vec::new();
    for role in roles {
        ports.push(Port::open_for_clients(at, role.port, flags[0]).await.map_err(failed)?);
        ports.push(Port::open_for_cluster(at, role.cluster_port, flags[1]).await.map_err(failed)?);
    }
    Ok(ports)
}
