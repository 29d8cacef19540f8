//! The cluster port's routes for `dulse volume vacuum --erase`.

use std::{collections::BTreeSet, io};

use axum::{Json, Router, extract::State, routing::post};
use dulse_shared::{
    id::VolumeId,
    protocol::{
        erase::{EmptyTrash, Survey, SurveyRequest, SurveyedReplica},
        json_request::JsonRequest,
        verification::VerificationProgress,
    },
    wire::{Code, Problem},
};

use crate::{
    coding::CodingService,
    engine::{
        base::{base_of, is_open_member},
        deleted::{has_ended_version, newest_stamp},
        volume::needs_repair,
    },
    io::blocking::on_blocking_pool,
    maintenance::Maintenance,
    store::{
        Store,
        copy_states::copy_states,
        disposal::{refresh_set_aside, set_aside},
    },
};

#[derive(Clone)]
struct Eraser {
    store: Store,
    coding: CodingService,
    maintenance: Maintenance,
}

pub(crate) fn erase_routes(
    store: Store,
    coding: CodingService,
    maintenance: Maintenance,
) -> Router {
    Router::new()
        .route(SurveyRequest::ROUTE, post(survey))
        .route(EmptyTrash::ROUTE, post(empty_trash))
        .with_state(Eraser { store, coding, maintenance })
}

async fn survey(
    State(eraser): State<Eraser>,
    JsonRequest(request): JsonRequest<SurveyRequest>,
) -> Result<Json<Survey>, Problem> {
    on_blocking_pool(move || Ok(eraser.survey(&request))).await.map(Json).map_err(internal)
}

/// A purge that fails is logged, and the next survey still lists its entries.
async fn empty_trash(
    State(Eraser { store, .. }): State<Eraser>,
    JsonRequest(EmptyTrash { paths }): JsonRequest<EmptyTrash>,
) -> Result<Json<()>, Problem> {
    let purge = move || {
        store.data_dirs().iter().for_each(|dir| dir.space().purge_listed(&paths));
        Ok(())
    };
    on_blocking_pool(purge).await.map(Json).map_err(internal)
}

fn internal(error: io::Error) -> Problem {
    Problem::new(Code::Internal, error.to_string())
}

impl Eraser {
    /// The trash comes last, because everything else can move there meanwhile.
    fn survey(&self, request: &SurveyRequest) -> Survey {
        let mut survey = Survey { out_of_reach: self.out_of_reach(), ..Survey::default() };
        let verifications = self.maintenance.verifications().into_iter();
        let unverified = verifications.filter(|it| it.progress != VerificationProgress::Intact);
        let unverified: BTreeSet<VolumeId> = unverified.map(|it| it.volume).collect();
        for volume in self.store.volumes() {
            let id = volume.id();
            let has_garbage = volume.report().garbage_bytes > 0
                && request
                    .cutoffs
                    .get(&id)
                    .is_none_or(|cutoff| has_ended_version(&volume, *cutoff).unwrap_or(true));
            survey.replicas.push(SurveyedReplica {
                volume: id,
                newest_stamp: newest_stamp(&volume),
                has_garbage,
                is_in_service: is_open_member(&volume),
                may_need_repair: needs_repair(&volume) || unverified.contains(&id),
                base: base_of(&volume),
            });
            let config = volume.config();
            let generations = config.coding.iter().flat_map(|coding| &coding.generations);
            survey.generations.extend(generations.map(|generation| (id, generation.id)));
        }
        let shards = self.coding.held_shards();
        survey.generations.extend(shards.map(|shard| (shard.volume, shard.generation)));
        for dir in self.store.data_dirs() {
            let path = dir.path().display();
            match (dir.failure(), dir.space().trash().list()) {
                (None, Ok(entries)) => survey.trash.extend(entries),
                (Some(_), _) => survey.out_of_reach.push(format!("{path} has failed")),
                (None, Err(error)) => {
                    survey
                        .out_of_reach
                        .push(format!("the trash of {path} cannot be listed: {error}"));
                }
            }
        }
        survey
    }

    fn out_of_reach(&self) -> Vec<String> {
        let store = &self.store;
        refresh_set_aside(store);
        let aside = set_aside(store)
            .into_iter()
            .map(|it| (it.volume, format!("is set aside in {}", it.path)));
        let unserved = store.unserved().into_iter().map(|it| (it.id, "is not served".to_owned()));
        let foreign = store.foreign().all().into_iter();
        let foreign = foreign.map(|it| (it.volume.id, "is not adopted".to_owned()));
        let copies = copy_states(store).into_iter().filter(|it| it.received_bytes.is_some());
        let copies = copies.map(|it| (it.volume, "is being copied".to_owned()));
        let replicas = aside.chain(unserved).chain(foreign).chain(copies);
        replicas.map(|(id, state)| format!("a replica of volume {id} {state}")).collect()
    }
}
