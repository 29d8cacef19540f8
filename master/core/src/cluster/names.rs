//! Relates masters and gateways to their machines.

use super::{Cluster, boards::GatewayView};
use crate::{
    placement::has_left,
    topology::{addresses::servers_at, host_of},
};

impl Cluster {
    /// The gateways, without the stopped ones on machines whose volume servers have all left. Do not
    /// call it inside [`Cluster::read`].
    pub(crate) fn listed_gateways(&self) -> Vec<GatewayView> {
        let mut gateways = self.gateways.views(self.clock.boot());
        self.read(|state, topology| {
            gateways.retain(|gateway| {
                let servers = servers_at(topology, host_of(&gateway.status.address));
                let is_retired =
                    !servers.is_empty() && servers.iter().all(|it| has_left(state, topology, it));
                gateway.status.is_alive || !is_retired
            });
        });
        gateways
    }

    /// Converts `name` to a form that [`servers_at`] accepts, by replacing a master's or a
    /// gateway's address with its host. Do not call it inside [`Cluster::read`].
    pub fn server_name<'a>(&self, name: &'a str) -> &'a str {
        if self.read(|_, topology| !servers_at(topology, name).is_empty()) {
            return name;
        }
        let masters = self.log.masters().into_iter().map(|master| master.address);
        let gateways =
            self.gateways.views(self.clock.boot()).into_iter().map(|it| it.status.address);
        // A master's address may end with its cluster port.
        let is_named = |address: String| {
            address.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        if masters.chain(gateways).any(is_named) { host_of(name) } else { name }
    }
}
