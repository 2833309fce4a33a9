//! The request loop of a trainer process, which executes the node's calls with a backend's trainers.
//!
//! The loop's only state is a cache of trainers, one for each neural network that the calls describe. This module is
//! independent of process management and the tensor library.

use std::io;
use std::num::NonZeroUsize;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use crate::batch::{Batch, Rows};
use crate::compute::Compute;
use crate::trainer::{Batches, ClippedSum, NetworkValues, Trainer, TrainerError};
use tributary_data::Assets;

use super::call::{Answer, Call, Method, Network, Refusal, Start, StartReply, VERSION};
use super::confinement::Confinement;
use super::descent::ReceivedBatches;
use super::frame;
use super::progress::with_reports;

/// Maximum number of cached networks. In a simulation, all agencies use the same neural network, and so need only one
/// cache entry.
const MAX_CACHED_NETWORKS: usize = 4;

/// The tensor library behind the serving loop.
pub trait Backend {
    /// Applies the compute settings and enters the sandbox. Returns descriptions of the device and of the sandbox's
    /// restrictions.
    ///
    /// # Errors
    /// Fails if something that the backend needs is unavailable. The message gives the remedy.
    fn start(
        &mut self,
        compute: &Compute,
        assets: &Assets,
        confinement: &Confinement,
    ) -> Result<(String, String), String>;

    /// Builds a trainer for a network.
    ///
    /// # Errors
    /// The network is unsupported or cannot be loaded.
    fn make_trainer(&mut self, network: &Network) -> Result<Box<dyn Trainer>, TrainerError>;

    /// Runs `work` with the given number of threads.
    fn with_threads(&self, threads: NonZeroUsize, work: &mut dyn FnMut());
}

/// Answers calls until the client closes the connection.
///
/// # Errors
/// Reading or writing the stream fails, or a frame is invalid.
pub fn serve(mut stream: UnixStream, backend: &mut dyn Backend) -> io::Result<()> {
    let Some(start) = frame::read::<Start>(&mut stream)? else { return Ok(()) };
    let started = if start.version == VERSION {
        let assets = start.assets.map_or_else(Assets::none, Assets::new);
        match backend.start(&start.compute, &assets, &start.confinement) {
            Ok((device, sandbox)) => StartReply::Ready { device, sandbox, gpus: 0 },
            Err(problem) => StartReply::Failed(problem),
        }
    } else {
        let requested = start.version;
        StartReply::Failed(format!(
            "the trainer uses protocol version {VERSION}, but version {requested} was requested"
        ))
    };
    frame::write(&mut stream, &started, &[])?;
    let reports = Arc::new(stream.try_clone()?);
    let mut cache: Vec<(Network, Box<dyn Trainer>)> = Vec::new();
    while let Some(call) = frame::read::<Call>(&mut stream)? {
        let arguments = Arguments::read(&mut stream, &call)?;
        let trainer = match cached_trainer(&mut cache, backend, &call.network) {
            Ok(trainer) => trainer,
            Err(error) => {
                frame::write(&mut stream, &Answer::Refused(error.into()), &[])?;
                continue;
            }
        };
        // This placeholder is overwritten when `work` runs.
        let mut result = Err(TrainerError::NonFinite);
        let mut work = || result = with_reports(&reports, || arguments.execute(trainer, &call));
        match call.threads {
            Some(threads) => backend.with_threads(threads, &mut work),
            None => work(),
        }
        let (answer, numbers) = result
            .unwrap_or_else(|error| (Answer::Refused(Refusal::from(error)), ResponsePayload::None));
        frame::write(&mut stream, &answer, &[numbers.bytes()])?;
    }
    Ok(())
}

/// Returns a network's trainer from the least-recently-used cache, and builds it on a miss.
fn cached_trainer<'a>(
    cache: &'a mut Vec<(Network, Box<dyn Trainer>)>,
    backend: &mut dyn Backend,
    network: &Network,
) -> Result<&'a mut (dyn Trainer + 'static), TrainerError> {
    match cache.iter().position(|(cached_network, _)| cached_network == network) {
        Some(index) => cache[..=index].rotate_right(1),
        None => {
            // Evict first, to free memory for the new network.
            cache.truncate(MAX_CACHED_NETWORKS - 1);
            cache.insert(0, (network.clone(), backend.make_trainer(network)?));
        }
    }
    // The cache is never empty here, so the error is only a placeholder.
    cache.first_mut().map(|(_, trainer)| trainer.as_mut()).ok_or(TrainerError::NonFinite)
}

/// The numeric arrays that follow a call's header. `values` holds the input rows, and `units` the number of rows of
/// each privacy unit (for `Method::Descend`, of each batch).
struct Arguments {
    parameters: Vec<f32>,
    values: Vec<f32>,
    labels: Vec<f32>,
    units: Option<Vec<u32>>,
    draws: Vec<u32>,
}

/// The numeric array that follows a response's header, in single or double precision.
enum ResponsePayload {
    None,
    Single(Vec<f32>),
    Double(Vec<f64>),
}

impl ResponsePayload {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::None => &[],
            Self::Single(values) => bytemuck::cast_slice(values),
            Self::Double(values) => bytemuck::cast_slice(values),
        }
    }
}

impl Arguments {
    fn read(stream: &mut UnixStream, call: &Call) -> io::Result<Self> {
        Ok(Self {
            parameters: frame::read_numbers(stream, call.parameters)?,
            values: frame::read_numbers(stream, call.values)?,
            labels: frame::read_numbers(stream, call.labels)?,
            units: call.units.map(|count| frame::read_numbers(stream, count)).transpose()?,
            draws: frame::read_numbers(stream, call.draws)?,
        })
    }

    fn execute(
        &self,
        trainer: &mut dyn Trainer,
        call: &Call,
    ) -> Result<(Answer, ResponsePayload), TrainerError> {
        let parameters = &self.parameters;
        let rows = Rows::new(&self.values, call.width)?;
        let batch = || {
            let batch = match &self.units {
                None => Batch::new(rows, &self.labels),
                Some(lengths) => Batch::with_units(rows, &self.labels, lengths),
            };
            batch.map(|batch| batch.with_centre(call.centre.as_ref()))
        };
        let f32_response = |values: Vec<f32>| {
            (Answer::Numbers { length: values.len() }, ResponsePayload::Single(values))
        };
        // Each loss is three numbers: the summed loss in nats, the count of tokens or known outcomes, and the count of
        // correct predictions.
        let losses_response = |values: Vec<f64>| {
            (Answer::Losses { length: values.len() / 3 }, ResponsePayload::Double(values))
        };
        trainer.allow_cache_writes(call.writes_cache);
        trainer.allow_batching(call.batched);
        trainer.allow_packing(call.method != Method::Open && self.draws.is_empty());
        let ignores_positions = !trainer.uses_positions();
        Ok(match call.method {
            Method::Open => {
                let (dimension, outputs) = (trainer.dimension(), trainer.outputs());
                let (window_tokens, passes) = (trainer.window_tokens(), trainer.largest_passes());
                (
                    Answer::Opened { dimension, outputs, window_tokens, ignores_positions, passes },
                    ResponsePayload::None,
                )
            }
            Method::Clipped { clip_norm } => {
                let mut batch = batch()?;
                if !ignores_positions {
                    batch = batch.with_draws(&self.draws, call.padding)?;
                } else if call.padding > 0 {
                    return Err(TrainerError::Positions);
                }
                sum_response(trainer.clipped_gradient_sum(parameters, &batch, clip_norm)?)
            }
            Method::Sum => {
                let sum = trainer.gradient_sum(parameters, &batch()?)?;
                sum_response(ClippedSum { sum, non_finite: 0, unclipped: 0, zero: 0 })
            }
            Method::Descend { learning_rate } => {
                let lengths = self.units.as_deref().unwrap_or_default();
                let mut updated = parameters.clone();
                let mut batches = ReceivedBatches::new(rows, &self.labels, lengths);
                if !trainer.try_local_sgd(&mut updated, learning_rate, &mut batches)? {
                    let mut batches = ReceivedBatches::new(rows, &self.labels, lengths);
                    descend_by_gradient_sums(trainer, &mut updated, learning_rate, &mut batches)?;
                }
                f32_response(updated)
            }
            Method::CacheStatus => (Answer::Cache(trainer.cache_status()?), ResponsePayload::None),
            Method::Usage => {
                return Err(TrainerError::Unsupported {
                    trainer: trainer.name(),
                    what: "report memory use",
                });
            }
            Method::TokenStates => f32_response(trainer.token_states(rows)?),
            Method::Predict => f32_response(trainer.predict(parameters, rows)?),
            Method::NetworkOutputs => {
                f32_response(trainer.network_values(parameters, rows, NetworkValues::Outputs)?)
            }
            Method::NetworkScores => {
                let wanted = NetworkValues::Scores(&self.labels);
                f32_response(trainer.network_values(parameters, rows, wanted)?)
            }
            Method::Generate => {
                let decoding = call.decoding.as_ref().ok_or(TrainerError::Unsupported {
                    trainer: trainer.name(),
                    what: "generate text without settings",
                })?;
                let tokens = trainer.generate(parameters, &self.values, decoding)?;
                f32_response(tokens.into_iter().map(|token| token as f32).collect())
            }
            Method::NextLogits => f32_response(trainer.next_logits(parameters, rows)?),
            Method::WindowLosses => {
                let window_losses = if call.batched {
                    trainer.batched_window_losses(parameters, rows)?
                } else {
                    trainer.window_losses(parameters, rows)?
                };
                let numbers = |loss: &crate::TokenLosses| {
                    [loss.nats, loss.tokens as f64, loss.correct as f64]
                };
                losses_response(window_losses.iter().flat_map(numbers).collect())
            }
            Method::EventLosses => {
                let loss = trainer.event_losses(parameters, &batch()?)?;
                losses_response(vec![loss.nats, loss.known_outcomes as f64, loss.correct as f64])
            }
        })
    }
}

/// Runs gradient descent from gradient sums, for a trainer without built-in descent.
fn descend_by_gradient_sums(
    trainer: &mut dyn Trainer,
    parameters: &mut [f32],
    learning_rate: f32,
    batches: &mut dyn Batches,
) -> Result<(), TrainerError> {
    while let Some(batch) = batches.next()? {
        let sum = trainer.gradient_sum(parameters, &batch)?;
        let records = batch.len() as f64;
        for (value, sum) in parameters.iter_mut().zip(&sum) {
            *value -= learning_rate * (sum / records) as f32;
        }
    }
    Ok(())
}

fn sum_response(
    ClippedSum { sum, non_finite, unclipped: within, zero }: ClippedSum,
) -> (Answer, ResponsePayload) {
    (Answer::Sum { length: sum.len(), non_finite, within, zero }, ResponsePayload::Double(sum))
}
