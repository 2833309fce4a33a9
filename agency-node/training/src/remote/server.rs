//! The serving loop of a trainer program, which answers calls with a backend's trainers.
//!
//! Its only state is a cache of the networks that calls describe. It is independent of process management and the
//! tensor library.

use std::io;
use std::num::NonZeroUsize;
use std::os::unix::net::UnixStream;

use crate::batch::{Batch, Rows};
use crate::compute::Compute;
use crate::trainer::{Batches, ClippedSum, Trainer, TrainerError};
use tributary_data::Assets;

use super::call::{Answer, Call, Method, Network, Refusal, Start, Started, VERSION};
use super::descent::ReceivedBatches;
use super::frame;

/// Maximum number of cached networks. A simulation uses one for all agencies.
const MAX_CACHED_NETWORKS: usize = 4;

/// The tensor library behind the serving loop.
pub trait Backend {
    /// Applies the compute settings and enters the sandbox. Returns descriptions of the device and of the restrictions.
    ///
    /// # Errors
    /// A requirement is missing. The message gives the remedy.
    fn start(&mut self, compute: &Compute, assets: &Assets) -> Result<(String, String), String>;

    /// Builds a trainer for a network.
    ///
    /// # Errors
    /// The network is unsupported or cannot be loaded.
    fn make_trainer(&mut self, network: &Network) -> Result<Box<dyn Trainer>, TrainerError>;

    /// Runs `work` with the given number of threads.
    fn with_threads(&self, threads: NonZeroUsize, work: &mut dyn FnMut());
}

/// Answers calls until the other side ends.
///
/// # Errors
/// From the stream, and for invalid frames.
pub fn serve(mut stream: UnixStream, backend: &mut dyn Backend) -> io::Result<()> {
    let Some(start) = frame::read::<Start>(&mut stream)? else { return Ok(()) };
    let started = if start.version == VERSION {
        let assets = start.assets.map_or_else(Assets::none, Assets::new);
        match backend.start(&start.compute, &assets) {
            Ok((device, sandbox)) => Started::Ready { device, sandbox, gpus: 0 },
            Err(problem) => Started::Failed(problem),
        }
    } else {
        let requested = start.version;
        Started::Failed(format!(
            "it speaks version {VERSION}, and version {requested} was asked for"
        ))
    };
    frame::write(&mut stream, &started, &[])?;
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
        let mut result = Err(TrainerError::NonFinite);
        let mut work = || result = arguments.answer(trainer, &call);
        match call.threads {
            Some(threads) => backend.with_threads(threads, &mut work),
            None => work(),
        }
        let (answer, numbers) =
            result.unwrap_or_else(|error| (Answer::Refused(Refusal::from(error)), Numbers::None));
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
    match cache.iter().position(|(known, _)| known == network) {
        Some(place) => cache[..=place].rotate_right(1),
        None => {
            // Evict first, to free memory for the new network.
            cache.truncate(MAX_CACHED_NETWORKS - 1);
            cache.insert(0, (network.clone(), backend.make_trainer(network)?));
        }
    }
    cache.first_mut().map(|(_, trainer)| trainer.as_mut()).ok_or(TrainerError::NonFinite)
}

/// The numbers of a call.
struct Arguments {
    parameters: Vec<f32>,
    values: Vec<f32>,
    labels: Vec<f32>,
    units: Option<Vec<u32>>,
}

/// The numbers of an answer.
enum Numbers {
    None,
    Single(Vec<f32>),
    Double(Vec<f64>),
}

impl Numbers {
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
        })
    }

    fn answer(
        &self,
        trainer: &mut dyn Trainer,
        call: &Call,
    ) -> Result<(Answer, Numbers), TrainerError> {
        let parameters = &self.parameters;
        let rows = Rows::new(&self.values, call.width)?;
        let batch = || match &self.units {
            None => Batch::new(rows, &self.labels),
            Some(lengths) => Batch::with_units(rows, &self.labels, lengths),
        };
        let single =
            |values: Vec<f32>| (Answer::Numbers { length: values.len() }, Numbers::Single(values));
        let losses = |values: Vec<f64>| {
            (Answer::Losses { length: values.len() / 3 }, Numbers::Double(values))
        };
        trainer.allow_cache_writes(call.writes_cache);
        Ok(match call.method {
            Method::Open => {
                let (dimension, outputs) = (trainer.dimension(), trainer.outputs());
                let window_tokens = trainer.window_tokens();
                (Answer::Opened { dimension, outputs, window_tokens }, Numbers::None)
            }
            Method::Clipped { clip_norm } => {
                sum_response(trainer.clipped_gradient_sum(parameters, &batch()?, clip_norm)?)
            }
            Method::Sum => {
                let sum = trainer.gradient_sum(parameters, &batch()?)?;
                sum_response(ClippedSum { sum, non_finite: 0, unclipped: 0 })
            }
            Method::Descend { learning_rate } => {
                let lengths = self.units.as_deref().unwrap_or_default();
                let mut updated = parameters.clone();
                let mut batches = ReceivedBatches::new(rows, &self.labels, lengths);
                if !trainer.try_local_sgd(&mut updated, learning_rate, &mut batches)? {
                    let mut batches = ReceivedBatches::new(rows, &self.labels, lengths);
                    descend_by_gradient_sums(trainer, &mut updated, learning_rate, &mut batches)?;
                }
                single(updated)
            }
            Method::CacheStatus => (Answer::Cache(trainer.cache_status()?), Numbers::None),
            Method::Usage => {
                return Err(TrainerError::Unsupported {
                    trainer: trainer.name(),
                    what: "report memory",
                });
            }
            Method::Predict => single(trainer.predict(parameters, rows)?),
            Method::NextLogits => single(trainer.next_logits(parameters, rows)?),
            Method::WindowLosses => {
                let all = if call.batched {
                    trainer.batched_window_losses(parameters, rows)?
                } else {
                    trainer.window_losses(parameters, rows)?
                };
                let numbers = |loss: &crate::TokenLosses| {
                    [loss.nats, loss.tokens as f64, loss.correct as f64]
                };
                losses(all.iter().flat_map(numbers).collect())
            }
            Method::EventLosses => {
                let loss = trainer.event_losses(parameters, &batch()?)?;
                losses(vec![loss.nats, loss.known_outcomes as f64, loss.correct as f64])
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
    ClippedSum { sum, non_finite, unclipped: within }: ClippedSum,
) -> (Answer, Numbers) {
    (Answer::Sum { length: sum.len(), non_finite, within }, Numbers::Double(sum))
}
