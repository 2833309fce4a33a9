//! The messages between a run and its Python caller, in the frames of the trainer protocol.
//!
//! Each call and each answer is a JSON header followed by `values` numbers of the type `f32`.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use tributary_job::{JobSpec, Plan};
use tributary_training::remote::frame;

use crate::error::SimulationError;
use crate::rounds::Setup;

/// One run's connection.
#[derive(Debug)]
pub struct Link(Mutex<UnixStream>);

/// A call. A *model* and an *update* each have one number per parameter, and an update is new minus old.
#[derive(Debug, Serialize)]
#[serde(tag = "method", rename_all = "snake_case")]
pub(super) enum Call<'a> {
    /// Describes the run. No numbers follow.
    Begin {
        run: Option<&'a str>,
        seed: u64,
        strategy: Option<&'a str>,
        /// The parts of a model.
        tensors: Vec<NamedShape<'a>>,
        /// The parts of one record's inputs.
        columns: Vec<NamedShape<'a>>,
    },
    /// The model, the inputs of all `records`, and then their labels, if any. The answer is a model.
    Train { agency: usize, records: usize },
    /// One update for each count of records. The answer is an update.
    Aggregate { counts: &'a [u64] },
    /// The model and the mean update. The answer is a model.
    ServerStep,
    /// A training round, counted from 1, has ended. No numbers follow.
    Round { round: u32, agencies: usize, epsilon: Option<f64>, metrics: BTreeMap<String, f64> },
}

/// An array within a flat vector.
#[derive(Debug, Serialize)]
pub(super) struct NamedShape<'a> {
    name: &'a str,
    shape: Vec<usize>,
}

#[derive(Serialize)]
struct Request<'a> {
    #[serde(flatten)]
    call: &'a Call<'a>,
    values: usize,
}

/// The header of an answer.
#[derive(Debug, Deserialize)]
pub(super) struct Answer {
    values: usize,
    /// Whether a callback wants the run to end.
    #[serde(default)]
    pub(super) stop: bool,
}

impl Link {
    pub(super) fn open(
        socket: &Path,
        run: Option<&str>,
        setup: &Setup<'_>,
        plan: &Plan,
    ) -> Result<Self, SimulationError> {
        let stream = UnixStream::connect(socket).map_err(SimulationError::io(socket))?;
        let (link, job) = (Self(Mutex::new(stream)), setup.job);
        let tensors = plan.layout.tensors().iter();
        let tensors = tensors.map(|own| NamedShape { name: &own.name, shape: own.shape.clone() });
        let begin = Call::Begin {
            run,
            seed: setup.seed,
            strategy: job.training.strategy.as_ref().map(|strategy| strategy.name.as_str()),
            tensors: tensors.collect(),
            columns: describe_columns(job),
        };
        link.call(&begin, &[], 0)?;
        Ok(link)
    }

    /// Sends a call with its arrays, and returns the answer, which must have `expected` numbers.
    pub(super) fn call(
        &self,
        call: &Call<'_>,
        arrays: &[&[f32]],
        expected: usize,
    ) -> Result<(Answer, Vec<f32>), SimulationError> {
        let stream = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let request = Request { call, values: arrays.iter().map(|array| array.len()).sum() };
        let bytes: Vec<&[u8]> = arrays.iter().map(|array| bytemuck::cast_slice(array)).collect();
        let mut exchange = || {
            frame::write(stream, &request, &bytes)?;
            let answer: Answer = frame::read(stream)?.ok_or(io::ErrorKind::UnexpectedEof)?;
            if answer.values != expected {
                return Err(io::Error::other(format!("{} numbers, not {expected}", answer.values)));
            }
            Ok((answer, frame::read_numbers(stream, expected)?))
        };
        exchange().map_err(|error: io::Error| {
            SimulationError::Federation(format!("the Python process did not answer: {error}"))
        })
    }
}

/// Returns the columns that a network with its own loss reads, or else one vector `x` of all encoded inputs.
fn describe_columns(job: &JobSpec) -> Vec<NamedShape<'_>> {
    let Some(network) = job.model.family().custom_network().filter(|own| own.loss.is_some()) else {
        return vec![NamedShape { name: "x", shape: vec![job.data.input_width()] }];
    };
    let columns = network.inputs.iter().map(|input| NamedShape {
        name: input.column.as_deref().unwrap_or_default(),
        // The first dimension is that of a batch of one.
        shape: input.shape.iter().skip(1).map(|size| *size as usize).collect(),
    });
    columns.collect()
}
