//! The messages between a simulation and its Python caller, in the frames of the trainer protocol.
//!
//! Each call and each answer is a JSON header followed by `values` numbers of four bytes. They are `f32`, except that positions
//! and row numbers are `u32`. A connection serves either one run's strategy and callbacks, or one trainer's module.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_job::{Normalisation, ParameterLayout};
use tributary_training::local::Source;
use tributary_training::remote::frame;

use crate::error::SimulationError;

/// One connection.
#[derive(Debug)]
pub struct Link(Mutex<UnixStream>);

/// A call. A *model* has one number per parameter. An *update* is new minus old, and ends with a strategy's shared values.
/// [`Records`] defines the numbers of some *records*.
#[derive(Debug, Serialize)]
#[serde(tag = "method", rename_all = "snake_case")]
pub enum Call<'a> {
    /// Describes a run. No numbers follow.
    Begin {
        run: Option<&'a str>,
        seed: u64,
        strategy: Option<&'a str>,
        agencies: &'a [String],
        #[serde(flatten)]
        model: ModelDescription<'a>,
        /// The tensors that the server has, which are all but the personalised ones.
        server_tensors: Vec<&'a str>,
    },
    /// The agency's whole model and its records. The answer is such a model, and the changes of the shared values.
    Train { round: u32, agency: usize, records: RecordCounts },
    /// One update for each count of records. The answer is an update.
    Aggregate { round: u32, counts: &'a [u64] },
    /// The server's model and the mean update. The answer is a model.
    ServerStep { round: u32 },
    /// The mean changes of the shared values, for a strategy without a server step.
    Share,
    /// The agency's final model and its test records. The answer has `scores`.
    Evaluate { round: u32, agency: usize, records: RecordCounts },
    /// A training round, counted from 1, has ended. No numbers follow.
    Round { round: u32, agencies: usize, epsilon: Option<f64>, metrics: BTreeMap<String, f64> },
    /// Describes a module. No numbers follow.
    Open {
        #[serde(flatten)]
        model: ModelDescription<'a>,
        metrics: &'a [String],
    },
    /// The model, the records, the size of each batch, the positions of their records, and any shift of the gradients. The answer
    /// is a model.
    Descend {
        records: RecordCounts,
        steps: usize,
        is_adam: bool,
        learning_rate: f32,
        momentum: f32,
        proximal: f32,
        seed: u64,
    },
    /// The model and the records. The answer has the gradient of each parameter, and the old minus the new value of each buffer.
    Gradient { records: RecordCounts },
    /// The model, the records, and the positions of each part's records. The answer is the loss, each named metric, and each part's loss.
    Score { records: RecordCounts, part_sizes: Vec<usize> },
}

/// The arrays within a model and within a record.
#[derive(Debug, Serialize)]
pub struct ModelDescription<'a> {
    /// Tells the modules of a sweep's seeds apart.
    start: [Option<&'a str>; 2],
    tensors: Vec<NamedShape<'a>>,
    /// The tensors whose numbers are the changes from the module's pretrained weights.
    changes: Vec<&'a str>,
    /// The columns that a network with its own loss reads, or else one vector `x` of all encoded inputs.
    columns: Vec<NamedShape<'a>>,
}

/// An array within a flat vector.
#[derive(Debug, Serialize)]
struct NamedShape<'a> {
    name: &'a str,
    shape: Vec<usize>,
}

/// Some records as numbers: their rows in the caller's own dataset, or else all their inputs and then any labels.
pub struct Records {
    pub counts: RecordCounts,
    pub numbers: Vec<f32>,
}

/// What the header says about [`Records`].
#[derive(Debug, Clone, Copy, Serialize)]
pub struct RecordCounts {
    count: usize,
    values: usize,
    are_rows: bool,
}

#[derive(Serialize)]
struct Request<'a> {
    #[serde(flatten)]
    call: &'a Call<'a>,
    values: usize,
}

/// The header of an answer.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Answer {
    values: usize,
    /// Whether a callback wants the run to end.
    pub stop: bool,
    /// The number of records that the module has left out, or for which it has no usable output.
    pub skipped: usize,
    /// A strategy's scores.
    pub scores: BTreeMap<String, f64>,
}

impl<'a> ModelDescription<'a> {
    pub fn new((model, data): (&'a ModelSpec, &DataSpec), layout: &'a ParameterLayout) -> Self {
        let network = model.family().custom_network();
        let tensors = layout.tensors().iter();
        let tensors = tensors.map(|own| NamedShape { name: &own.name, shape: own.shape.clone() });
        let changes = network.iter().flat_map(|own| &own.tensors).filter(|own| own.base.is_some());
        let columns = match network.filter(|own| own.loss.is_some()) {
            None => vec![NamedShape { name: "x", shape: vec![data.input_width()] }],
            Some(network) => Vec::from_iter(network.inputs.iter().map(|input| NamedShape {
                name: input.column.as_deref().unwrap_or_default(),
                // The first dimension is that of a batch of one.
                shape: input.shape.iter().skip(1).map(|size| *size as usize).collect(),
            })),
        };
        Self {
            start: model.start_hashes(),
            tensors: tensors.collect(),
            changes: changes.map(|own| own.name.as_str()).collect(),
            columns,
        }
    }
}

impl Records {
    pub fn new(sources: &[Source<'_>], normalisation: &Normalisation) -> Self {
        let are_rows = sources.iter().all(|source| source.dataset.source_rows.is_some());
        let (mut numbers, mut labels) = (Vec::new(), Vec::new());
        for Source { dataset, rows } in sources {
            if let Some(source_rows) = dataset.source_rows.as_ref().filter(|_| are_rows) {
                numbers.extend(rows.iter().map(|row| f32::from_bits(source_rows[*row as usize])));
                continue;
            }
            dataset.add_features(rows, normalisation, &mut numbers);
            if dataset.has_labels() {
                dataset.append_training_targets(rows, normalisation, &mut labels);
            }
        }
        numbers.extend(labels);
        let count = sources.iter().map(|source| source.rows.len()).sum();
        Self { counts: RecordCounts { count, values: numbers.len(), are_rows }, numbers }
    }
}

impl Link {
    /// Connects, and sends the call that describes a run or a module.
    pub fn open(socket: &Path, first: &Call<'_>) -> Result<Self, SimulationError> {
        let stream = UnixStream::connect(socket).map_err(SimulationError::io(socket))?;
        let link = Self(Mutex::new(stream));
        link.call(first, &[], 0)?;
        Ok(link)
    }

    /// Sends a call with its arrays, and returns the answer, which must have `expected` numbers.
    pub fn call(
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
