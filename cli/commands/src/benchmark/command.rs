//! Starts the benchmark's threads, and connects to its target.

use dulse_shared::{
    net::peer::PeerClient,
    process::{Exit, raise_open_files},
};
use tokio::runtime::Builder;

use super::args::BenchmarkArgs;
use crate::{
    load::{
        fid_target::FidTarget,
        measurement::{measure_fids, measure_s3},
        s3_target::{Endpoint, S3Target},
    },
    s3::{await_first_key, find_endpoint, find_full_access_key},
};

impl BenchmarkArgs {
    pub(crate) fn run(&self) -> Result<(), Exit> {
        let plan = self.plan()?;
        raise_open_files();
        // One thread would limit the measured throughput.
        let runtime = Builder::new_multi_thread().enable_all().build().map_err(|error| {
            Exit::Failed(format!("cannot start the async I/O runtime: {error}"))
        })?;
        let run_name = format!("dulse-benchmark-{:016x}", rand::random::<u64>());
        if self.s3 {
            let target = runtime.block_on(s3_target(self, run_name))?;
            measure_s3(runtime, target, plan, self.output.json)
        } else {
            let target = FidTarget::new(self.admin.connect()?, self.assign_options()?, &run_name);
            measure_fids(runtime, target, plan, self.output.json)
        }
    }
}

/// Connects the benchmark to S3. The endpoint and the credentials come from the flags, or else from
/// the cluster.
async fn s3_target(args: &BenchmarkArgs, bucket: String) -> Result<S3Target, Exit> {
    let keys = args.keys()?;
    let http = args.admin.http()?;
    let http = match &args.endpoint {
        Some(endpoint) if !endpoint.is_https => PeerClient::for_public_ports(None),
        Some(_) if !http.url("", "").starts_with("https:") => {
            let reason = "an https endpoint requires --tls-ca-file, with the CA certificates \
                          that verify it";
            return Err(Exit::Usage(reason.to_owned()));
        }
        _ => http,
    };
    let catalog = args.catalog.connect(&args.admin)?;
    if keys.is_none() {
        await_first_key(&*catalog).await;
    }
    let keys = match keys {
        Some(keys) => keys,
        None => find_full_access_key(catalog.clone(), &args.key_file).await?,
    };
    let endpoint = match args.endpoint.clone() {
        Some(endpoint) => endpoint,
        None => {
            let url = find_endpoint(&*catalog, &args.admin).await?;
            let invalid = |_| format!("invalid gateway address {url}: pass --endpoint");
            url.parse::<Endpoint>().map_err(invalid).map_err(Exit::Failed)?
        }
    };
    Ok(S3Target::new(http, endpoint, keys, bucket))
}
