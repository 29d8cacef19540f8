//! Lets an operator name a machine by the address of its master or its gateway.

use super::Cluster;
use crate::topology::{addresses::servers_at, host_of};

impl Cluster {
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
