//! Checks that the requests on one needle or one S3 key are linearizable, with `porcupine-rs`.
//!
//! They are if some order of them gives every response in the model, and has each request take effect
//! between its start and its end. A request with an unknown outcome takes effect at most once, at any
//! time after its start.

use std::{fmt::Debug, hash::Hash, marker::PhantomData};

use porcupine_rs::{Model, Operation, check_operations};

use crate::history::Moment;

/// A request with its response, and the model of its object.
pub trait Request: Clone + Debug + Send + Sync {
    /// The state of the object. The default is its state before the first request.
    type State: Clone + Debug + Default + Eq + Hash + Send + Sync;

    fn start(&self) -> Moment;

    /// When the response arrived. `None` if the outcome is unknown.
    fn end(&self) -> Option<Moment>;

    /// The state after the request. `None` if its response is impossible in the state `before`.
    fn apply(&self, before: &Self::State) -> Option<Self::State>;
}

/// The earliest response that no order of the requests explains. `None` if they are linearizable.
pub fn first_impossible<R: Request>(requests: &[R]) -> Option<&R> {
    let mut ends: Vec<End> = (0..requests.len()).filter_map(|n| end_of(requests, n)).collect();
    ends.sort();
    if is_linearizable(requests, *ends.last()?) {
        return None;
    }
    let (_, index) = ends[ends.partition_point(|end| is_linearizable(requests, *end))];
    Some(&requests[index])
}

/// The time of a response, and its request's index, which orders equal times.
type End = (Moment, usize);

fn end_of<R: Request>(requests: &[R], index: usize) -> Option<End> {
    Some((requests[index].end()?, index))
}

/// Checks the history as it was known at `until`, when later responses were still unknown.
fn is_linearizable<R: Request>(requests: &[R], until: End) -> bool {
    let nanoseconds = |moment: Moment| i64::try_from(moment.0.as_nanos()).unwrap();
    let started = requests.iter().enumerate().filter(|(_, request)| request.start() <= until.0);
    let operation = |(index, request): (usize, &R)| {
        let end = end_of(requests, index).filter(|end| *end <= until);
        Operation::<ModelOf<R>> {
            client_id: None,
            call_time: nanoseconds(request.start()),
            return_time: end.map_or(i64::MAX, |(end, _)| nanoseconds(end)),
            op: Step { request: request.clone(), is_answered: end.is_some() },
            metadata: None,
        }
    };
    check_operations(&started.map(operation).collect::<Vec<_>>())
}

#[derive(Clone, Debug)]
struct Step<R> {
    request: R,
    is_answered: bool,
}

#[derive(Clone)]
struct ModelOf<R>(PhantomData<R>);

impl<R: Request> Model for ModelOf<R> {
    type State = R::State;
    type Op = Step<R>;
    type Metadata = ();

    fn init() -> R::State {
        R::State::default()
    }

    /// An unanswered request that never took effect is ordered last, where no read sees it.
    fn step(before: &R::State, step: &Step<R>) -> (bool, R::State) {
        match step.request.apply(before) {
            Some(after) => (true, after),
            None => (!step.is_answered, before.clone()),
        }
    }
}
