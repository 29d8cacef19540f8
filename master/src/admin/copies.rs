//! `dulse cluster accept-copy`: lets an old copy of a directory replace an original that is lost.

use dulse_shared::wire::{Code, CopiesChanged, Problem};

use super::response::{completed, unconfirmed};
use crate::{
    cluster::Cluster,
    control::enrollment::{Enrollment, irreplaceable},
    finding::named,
};

pub(super) async fn accept_copy(
    cluster: &Cluster,
    address: &str,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    let (enrollment, original, at_stake) = cluster.read(|state, topology| {
        let copy = topology.copies.iter().find(|copy| copy.entry.url == address);
        let copy = copy.ok_or_else(|| {
            let message = format!(
                "no refused copy runs at {address}: start it, and name it as `dulse status` does"
            );
            Problem::new(Code::BadRequest, message)
        })?;
        let original = topology.name_of(copy.server);
        if topology.server(copy.server).is_some_and(|server| server.is_alive) {
            let message = format!("cannot accept {address}: its original is running at {original}");
            return Err(Problem::new(Code::Conflict, message));
        }
        let at_stake = irreplaceable(state, topology, copy.server);
        Ok((Enrollment::of_copy(topology, copy), original, at_stake))
    })?;
    let loss = match at_stake.is_empty() {
        true => "nothing is lost, because other servers have its volumes".to_owned(),
        false => format!(
            "what was written to {} since the copy was made is lost, and what was deleted returns, \
             unless another replica comes back first",
            named(at_stake.clone())
        ),
    };
    if !is_sure && !at_stake.is_empty() {
        return Ok(unconfirmed(format!(
            "{address} would replace the directory that last ran at {original}: {loss}"
        )));
    }
    enrollment.commit(cluster).await?;
    tracing::warn!("accepted the copy at {address} at an operator's request: {loss}");
    Ok(completed(format!(
        "{address} is accepted, and other copies of its directory are refused from now on: {loss}"
    )))
}
