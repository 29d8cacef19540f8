//! Joins the fids of the command line with those of `--fids-file`.

use std::{collections::HashSet, path::Path};

use dulse_client::fid_list::read_fids;
use dulse_shared::{id::Fid, process::Exit};

/// The `named` fids, and then those of the `list` that repeat none.
pub(crate) async fn with_listed_fids(named: &[Fid], list: Option<&Path>) -> Result<Vec<Fid>, Exit> {
    let mut fids = named.to_vec();
    if let Some(path) = list {
        let listed = read_fids(path).await.map_err(|error| Exit::Usage(error.to_string()))?;
        let mut seen: HashSet<Fid> = named.iter().copied().collect();
        fids.extend(listed.into_iter().filter(|fid| seen.insert(*fid)));
    }
    Ok(fids)
}
