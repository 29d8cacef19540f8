//! The cluster port's routes for `dulse volume vacuum --erase`.

use std::{collections::BTreeSet, io};

use axum::{Json, Router, extract::State};
use dulse_shared::{
    id::VolumeId,
    net::{json_request::JsonRequest, route::TypedRouter, routes},
    plural::counted,
    wire::{
        Code, Problem,
        clock_report::ClockReport,
        erase::{DeleteVersions, EmptyTrash, Survey, SurveyRequest, SurveyedReplica},
        verification::VerificationProgress,
    },
};

use super::saved_copies::SavedFileCopier;
use crate::{
    coding::CodingService,
    engine::{
        base::{base_of, is_open_member},
        deleted::{delete_versions, has_ended_version, newest_stamp},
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
    copier: SavedFileCopier,
}

pub(crate) fn erase_routes(
    store: Store,
    coding: CodingService,
    maintenance: Maintenance,
    copier: SavedFileCopier,
) -> Router {
    Router::new()
        .post(routes::SURVEY, survey)
        .post(routes::EMPTY_TRASH, empty_trash)
        .post(routes::DELETE_VERSIONS, delete)
        .get(routes::CLOCK, clock)
        .with_state(Eraser { store, coding, maintenance, copier })
}

async fn clock(State(Eraser { store, .. }): State<Eraser>) -> Json<ClockReport> {
    Json(store.shared().clock_trust.report())
}

async fn delete(
    State(Eraser { store, .. }): State<Eraser>,
    JsonRequest(request): JsonRequest<DeleteVersions>,
) -> Result<Json<()>, Problem> {
    let DeleteVersions { volume: id, versions, are_expired } = request;
    let volume = store.volume(id).filter(|volume| store.neighbours().primary(volume).is_none());
    let volume = volume.ok_or_else(|| {
        Problem::new(Code::VolumeNotFound, format!("this server is not the primary of volume {id}"))
    })?;
    let now_secs = store.shared().clock_trust.secs_to_delete_by().filter(|_| are_expired);
    if are_expired && now_secs.is_none() {
        let cause = match store.shared().clock_trust.remaining_wait().as_secs().div_ceil(60) {
            0 => "while a master's clock differs".to_owned(),
            minutes => {
                format!("for another {}, because it has just started", counted(minutes, "minute"))
            }
        };
        let message = format!("the server does not trust its clock {cause}");
        return Err(Problem::new(Code::NotReady, message));
    }
    let delete = move || delete_versions(&volume, &versions, now_secs);
    on_blocking_pool(delete).await.map(Json).map_err(internal)
}

async fn survey(
    State(eraser): State<Eraser>,
    JsonRequest(request): JsonRequest<SurveyRequest>,
) -> Result<Json<Survey>, Problem> {
    on_blocking_pool(move || Ok(eraser.survey(&request))).await.map(Json).map_err(internal)
}

/// A purge that fails is logged, and the next survey still lists its entries.
async fn empty_trash(
    State(Eraser { store, copier, .. }): State<Eraser>,
    JsonRequest(EmptyTrash { paths }): JsonRequest<EmptyTrash>,
) -> Result<Json<()>, Problem> {
    let purge = move || {
        store.data_dirs().iter().for_each(|dir| dir.space().purge_listed(&paths));
        Ok(())
    };
    on_blocking_pool(purge).await.map_err(internal)?;
    // The next survey must find a copy that was on its way.
    copier.settle().await;
    Ok(Json(()))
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
