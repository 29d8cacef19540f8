//! Remote access to the embedded S3 catalog, through the masters' cluster ports.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use dulse_catalog::{
    Catalog, CommitOutcome, Export,
    protocol::{self, CommitCall, RowsCall, Salvage, may_be_applied},
    row_stream::read_export,
};
use dulse_client::{
    admin::masters_work::missed_leader, error::ClientError, files::client::Client,
    retry::repeat_read,
};
use dulse_shared::{
    id::{ClusterId, Collection, NeedleKey, VolumeId},
    net::{
        call::CallClient,
        peer::{CallError, PeerError},
        routes,
    },
    wire::{
        Code, Commit, DescribedNeedles, FeatureLevel, Page, Problem, Row, Scan,
        queries::NeedlesQuery,
    },
};
use futures_util::future::BoxFuture;
use serde::{Serialize, de::DeserializeOwned};

use crate::complete_replicas::{Replica, complete_replicas};

/// The timeout of a catalog read, for which a master reads one page of rows from disk.
const READ_LIMIT: Duration = Duration::from_secs(5);
/// The timeout of a catalog commit, which waits for earlier commits and for disk syncs.
const COMMIT_LIMIT: Duration = Duration::from_secs(10);
/// The timeout of a salvage, which rewrites the whole catalog.
const SALVAGE_LIMIT: Duration = Duration::from_secs(3_600);

/// The timeout for listing a server's volumes or a volume's needles. The server reads a file for
/// each volume, or a record for each needle.
const LIST_LIMIT: Duration = Duration::from_secs(60);

/// A volume, and the cluster addresses of the servers that hold it.
pub type VolumeHolders = (VolumeId, Vec<String>);

/// A client for the S3 catalog that the masters store.
#[derive(Clone, Debug)]
pub struct S3Catalog {
    client: Client,
    reads: Arc<CallClient<RowsCall<'static>, Vec<Option<Row>>>>,
    scans: Arc<CallClient<Scan, Page>>,
    commits: Arc<CallClient<CommitCall<'static>, bool>>,
    /// Whether reads are repeated after a transient error. A gateway leaves that to its clients.
    is_for_command: bool,
    /// Whether a read has succeeded. Until then, a wrong address fails at once.
    has_read: Arc<AtomicBool>,
}

impl From<Client> for S3Catalog {
    fn from(client: Client) -> Self {
        let peers = || client.peers().clone();
        Self {
            reads: Arc::new(CallClient::new(peers(), protocol::ROWS_CALLS)),
            scans: Arc::new(CallClient::new(peers(), protocol::SCAN_CALLS)),
            commits: Arc::new(CallClient::new(peers(), protocol::COMMIT_CALLS)),
            client,
            is_for_command: false,
            has_read: Arc::default(),
        }
    }
}

impl S3Catalog {
    /// Creates the catalog of a command, which a pause of the masters must not end.
    pub fn for_command(client: Client) -> Self {
        Self { is_for_command: true, ..client.into() }
    }

    async fn repeated<A, F: Future<Output = Result<A, ClientError>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<A, ClientError> {
        if !self.is_for_command {
            read().await
        } else if self.has_read.load(Ordering::Relaxed) {
            repeat_read(read).await
        } else {
            read().await.inspect(|_| self.has_read.store(true, Ordering::Relaxed))
        }
    }

    /// Reads the rows with these keys from one snapshot, in the order of `keys`.
    pub async fn rows(&self, keys: &[String]) -> Result<Vec<Option<Row>>, ClientError> {
        self.read(&self.reads, &keys.into()).await
    }

    /// Reads one page of rows in key order.
    pub async fn scan(&self, scan: &Scan) -> Result<Page, ClientError> {
        self.read(&self.scans, scan).await
    }

    /// Sends a read to the leader. It is repeated if its connection breaks, which a commit is not.
    async fn read<Q: Serialize, A: DeserializeOwned>(
        &self,
        calls: &CallClient<Q, A>,
        request: &Q,
    ) -> Result<A, ClientError> {
        let call = |address: String| async move { calls.call(&address, request, READ_LIMIT).await };
        let is_retryable = |error: &PeerError| {
            missed_leader(error)
                || matches!(error, PeerError::Unreachable { source: CallError::Broken(_), .. })
        };
        self.repeated(|| self.client.call_leader(call, is_retryable)).await
    }

    /// Applies a commit if its conditions hold, and returns whether they did. The request is never
    /// resent once it may have arrived. Use [`Catalog::commit`] to learn whether a commit that
    /// returned an error may still be applied.
    pub async fn commit(&self, commit: &Commit) -> Result<bool, ClientError> {
        let message = &CommitCall::from(commit);
        let call = |address: String| async move {
            self.commits.call(&address, message, COMMIT_LIMIT).await
        };
        self.client.call_leader(call, |error| missed_leader(error) && !may_be_applied(error)).await
    }

    /// Puts a corrupt catalog back into service with the rows that pass verification, if no master
    /// has a healthy copy. Returns `None` if the catalog is healthy.
    pub async fn salvage(&self) -> Result<Option<Salvage>, ClientError> {
        self.client.post_to_the_leader(protocol::SALVAGE, &(), SALVAGE_LIMIT).await
    }

    /// Lists the volumes of a collection, each with the running servers that have a complete
    /// replica.
    pub async fn held_volumes(
        &self,
        collection: &Collection,
    ) -> Result<Vec<VolumeHolders>, ClientError> {
        let mut held: BTreeMap<VolumeId, Vec<Replica>> = BTreeMap::new();
        for server in self.client.health().await?.servers {
            if !server.is_alive() {
                continue;
            }
            let address = server.cluster_url;
            let volumes =
                self.client.peers().fetch(&address, routes::VOLUMES, LIST_LIMIT).await?.message;
            for config in volumes.volumes.into_iter().filter(|c| c.collection == *collection) {
                let replica = Replica { address: address.clone(), server: volumes.server, config };
                held.entry(replica.config.id).or_default().push(replica);
            }
        }
        let complete = held.iter().map(|(id, replicas)| (*id, complete_replicas(replicas)));
        Ok(complete.filter(|(_, addresses)| !addresses.is_empty()).collect())
    }

    /// Fetches one page of a volume's needles with their metadata, starting at the key `first`.
    /// Tries the volume's servers in turn.
    pub async fn described_needles(
        &self,
        (volume, servers): &VolumeHolders,
        first: Option<NeedleKey>,
    ) -> Result<DescribedNeedles, ClientError> {
        let route = routes::DESCRIBED_NEEDLES.with(&NeedlesQuery { volume: *volume, first });
        let mut last = ClientError::NoMasters;
        for address in servers {
            match self.client.peers().fetch(address, route.clone(), LIST_LIMIT).await {
                Ok(needles) => return Ok(needles),
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    }
}

impl Catalog for S3Catalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(async { self.rows(keys).await.map_err(problem) })
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(async { Self::scan(self, scan).await.map_err(problem) })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async {
            protocol::commit_outcome(Self::commit(self, commit).await.map_err(
                |error| match error {
                    ClientError::Peer(error) if may_be_applied(&error) => {
                        protocol::unknown_outcome(error)
                    }
                    error => problem(error),
                },
            ))
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.export_changes(None)
    }

    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(true) })
    }

    fn export_changes(&self, since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async move {
            let peers = self.client.peers();
            let route = &since.map_or(protocol::EXPORT, |segment| protocol::CHANGES.join(segment));
            let download =
                |address: String| async move { peers.download(&address, route.clone()).await };
            let body = self.client.call_leader(download, missed_leader).await.map_err(problem)?;
            read_export(body.into_data_stream()).await
        })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async {
            let read = || self.client.post_to_the_leader(protocol::LEVEL, &(), READ_LIMIT);
            self.repeated(read).await.map_err(problem)
        })
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        Box::pin(async {
            let read = || self.client.post_to_the_leader(protocol::CLUSTER, &(), READ_LIMIT);
            self.repeated(read).await.map_err(problem)
        })
    }
}

fn problem(error: ClientError) -> Problem {
    Problem::new(error.code().unwrap_or(Code::NoLeader), error.to_string())
}
