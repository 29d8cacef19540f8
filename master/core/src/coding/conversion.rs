//! The leader's side of `dulse volume encode` and `decode`. It commits the first step, and the
//! coordinator does the rest.

use std::time::Duration;

use dulse_master_raft::cluster_state::{Command, Outcome, Recoding, desired::DesiredChange};
use dulse_shared::{
    id::VolumeId,
    wire::{
        ChangeCoding, Code, Coding, CodingStage, ErasureCode, ErasurePolicy, Problem, VolumeConfig,
    },
};

use crate::{cluster::Cluster, coding::ClusterView, topology::addresses::no_such_volume};

/// How many times a change of coding is attempted, because the leader may begin other epochs of the
/// volume meanwhile.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);

pub async fn change_coding(cluster: &Cluster, change: ChangeCoding) -> Result<(), Problem> {
    let (id, verb) = match change {
        ChangeCoding::Encode { volume, .. } => (volume, "encode"),
        ChangeCoding::Decode { volume } => (volume, "decode"),
    };
    let mut obstacle = String::new();
    for _ in 0..ATTEMPTS {
        match plan(cluster, id, change)? {
            Ok(recoding) => {
                cluster.coding.failures.lock().remove(&id);
                // The operator's choice replaces the code that the volume was to return to.
                if cluster.log.desired().wanted_codes.contains_key(&id) {
                    cluster
                        .log
                        .propose_desired(DesiredChange::WantCode { volume: id, code: None })
                        .await?;
                }
                let outcome = cluster.log.propose(Command::RecodeVolume(recoding)).await?;
                if outcome == (Outcome::Changed { ids: vec![id] }) {
                    cluster.refresh();
                    cluster.coding.wake.notify_one();
                    return Ok(());
                }
                "its configuration is being changed: try again".clone_into(&mut obstacle);
            }
            // The last step of an earlier command may still be under way.
            Err(reason) => obstacle = reason,
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(Problem::new(Code::Conflict, format!("cannot {verb} volume {id}: {obstacle}")))
}

pub fn plan(
    cluster: &Cluster,
    id: VolumeId,
    change: ChangeCoding,
) -> Result<Result<Recoding, String>, Problem> {
    cluster.read(|state, topology| {
        let config = state.volume(id).ok_or_else(|| no_such_volume(id))?;
        let cluster_view = ClusterView { state, topology };
        let policy = cluster.coding.settings().policy(state);
        let planned = match (change, config.coding.as_deref()) {
            (ChangeCoding::Encode { code, .. }, _) => encode(cluster_view, config, code, policy),
            (ChangeCoding::Decode { .. }, Some(coding)) => cluster_view.decode(config, coding),
            (ChangeCoding::Decode { .. }, None) => Ok(cluster_view.recoding(config, None)),
        };
        let stays_replicated = Some(matches!(change, ChangeCoding::Decode { .. }));
        Ok(planned.map(|recoding| Recoding { stays_replicated, ..recoding }))
    })
}

fn encode(
    cluster_view: ClusterView<'_>,
    config: &VolumeConfig,
    code: Option<ErasureCode>,
    policy: ErasurePolicy,
) -> Result<Recoding, String> {
    let Some(coding) = config.coding.as_deref() else {
        let of_policy = if let ErasurePolicy::Code(code) = policy { Some(code) } else { None };
        return cluster_view.encode(config, code.or(of_policy));
    };
    let present = coding.generations.last().map(|generation| generation.code);
    match (coding.stage, code.is_none() || code == present) {
        // Decoding is cancelled: the shards still exist, so the volume can switch back to them.
        (CodingStage::Decoding, true) => {
            let coding = Coding { stage: CodingStage::Switching, ..coding.clone() };
            Ok(cluster_view.recoding(config, Some(coding)))
        }
        (_, true) => Ok(cluster_view.recoding(config, Some(coding.clone()))),
        (CodingStage::Coded, false) => cluster_view.encode(config, code),
        (stage, false) => Err(format!("it is {}: wait until that has finished", stage.words())),
    }
}
