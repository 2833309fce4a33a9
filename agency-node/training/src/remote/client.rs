//! A trainer that delegates to another process.
//!
//! It validates arguments before sending them and responses before returning them. For example, the norm of a clipped
//! sum cannot exceed the number of privacy units times the clip norm. Process management is in `program`.

use std::io::{self, ErrorKind, Read};
use std::num::NonZeroUsize;
use std::sync::Arc;

use tributary_job::family::transformers;
use tributary_job::spec::ModelSpec;
use tributary_job::{Centre, ParameterLayout};

use crate::batch::{Batch, Rows};
use crate::cache::CacheStatus;
use crate::decoding::Decoding;
use crate::numerics::clipping::ClipNorm;
use crate::positions::draws_of;
use crate::trainer::{
    Batches, ClippedSum, EventLosses, NetworkValues, PassShape, TokenLosses, Trainer, TrainerError,
    Trial, check_call, check_parameters,
};

use super::call::{Answer, Call, Method, Network, Refusal, Usage};
use super::descent::PackedBatches;
use super::program::ProcessPool;
use super::{NAME, frame};

/// Relative tolerance for the check that the norm of a clipped sum is at most the number of privacy units times the
/// clip norm. Rounding errors stay below this tolerance.
const NORM_TOLERANCE: f64 = 1e-3;

/// Number of response frames, including the final answer, allowed per call in addition to one progress report per row.
const MAX_LOADING_REPORTS: usize = 16;

/// An upper bound on the scores of one row of a custom network.
const MAX_SCORES: usize = 64;

/// The client for one neural network in a trainer program.
#[derive(Debug)]
pub struct RemoteTrainer {
    process: Arc<ProcessPool>,
    network: Network,
    /// The number of model parameters.
    dimension: usize,
    outputs: usize,
    window_tokens: usize,
    /// Whether calls add records to the trainer's cache of frozen-layer outputs.
    writes_cache: bool,
    /// See [`Trainer::allow_batching`].
    may_batch: bool,
    /// See [`Trainer::allow_packing`].
    may_pack: bool,
    /// See [`Answer::Opened`].
    ignores_positions: bool,
    /// The maximum number of values that a response has for each row.
    max_row_len: usize,
    passes: Vec<PassShape>,
    /// See [`Trainer::require_trial`].
    trial: Option<Arc<dyn Trial>>,
    /// Whether the process has failed or died since it last passed the trial.
    has_failed: bool,
}

/// The arguments of a call. `batched` lets the program compute several text windows in one forward pass.
#[derive(Clone, Copy)]
struct Arguments<'a> {
    method: Method,
    parameters: &'a [f32],
    rows: Rows<'a>,
    labels: &'a [f32],
    /// The number of rows of each privacy unit or, for `Method::Descend`, of each batch.
    units: Option<&'a [u32]>,
    draws: &'a [u32],
    padding: usize,
    centre: Option<&'a Centre>,
    decoding: Option<&'a Decoding>,
    batched: bool,
}

/// A decoded response. `Losses` holds three numbers per entry: the loss in nats, the number of targets, and the number
/// of correct predictions.
enum Response {
    Opened {
        dimension: usize,
        outputs: usize,
        window_tokens: usize,
        ignores_positions: bool,
        passes: Vec<PassShape>,
    },
    Sum(ClippedSum),
    Numbers(Vec<f32>),
    Losses(Vec<f64>),
    Cache(Option<CacheStatus>),
    Usage(Usage),
}

impl RemoteTrainer {
    /// Builds a neural network in the trainer program, and starts the process if necessary.
    ///
    /// # Errors
    /// The network cannot be built, or the process fails.
    pub fn open(
        process: Arc<ProcessPool>,
        model: &ModelSpec,
        inputs: usize,
        outputs: usize,
    ) -> Result<Self, TrainerError> {
        Self::open_network(
            process,
            Network { model: model.clone(), inputs, outputs, adapters: None },
        )
    }

    /// Like [`Self::open`], but takes a complete `Network`, so it also works with the transformers trainer.
    ///
    /// # Errors
    /// The network cannot be built, or the process fails.
    pub fn open_network(process: Arc<ProcessPool>, network: Network) -> Result<Self, TrainerError> {
        let (inputs, outputs) = (network.inputs, network.outputs);
        let expected_dimension =
            ParameterLayout::from_model(&network.model, inputs, outputs).total();
        let shape =
            network.model.family().custom_network().and_then(|graph| graph.prediction_shape());
        let max_row_len = shape.map_or(0, |shape| MAX_SCORES.max(shape.iter().product()));
        let states_len = network
            .model
            .state_shape()
            .map_or(0, |shape| inputs.saturating_mul(shape.width as usize));
        let mut trainer = Self {
            process,
            network,
            dimension: 0,
            outputs,
            window_tokens: 0,
            writes_cache: true,
            may_batch: false,
            may_pack: false,
            ignores_positions: false,
            max_row_len: max_row_len.max(outputs).max(states_len),
            passes: Vec::new(),
            trial: None,
            has_failed: false,
        };
        let rows = Rows::new(&[], inputs.max(1))?;
        match trainer.call(Arguments::from_rows(Method::Open, &[], rows))? {
            Response::Opened {
                dimension,
                outputs: logits,
                window_tokens,
                ignores_positions,
                passes,
            } if dimension == expected_dimension && logits == outputs => {
                Ok(Self { dimension, window_tokens, ignores_positions, passes, ..trainer })
            }
            _ => Err(unexpected_response()),
        }
    }

    /// Returns the peak memory use of the transformers trainer.
    ///
    /// # Errors
    /// The program fails, or is the libtorch trainer, which does not report memory use.
    pub fn usage(&mut self) -> Result<Usage, TrainerError> {
        let rows = Rows::new(&[], self.network.inputs.max(1))?;
        match self.call(Arguments::from_rows(Method::Usage, &[], rows))? {
            Response::Usage(usage) => Ok(usage),
            _ => Err(unexpected_response()),
        }
    }

    /// Performs a call, and repeats it once if the process dies. The memory that the process held may have gone to
    /// another program by then, and only the trial may find that out, because it depends on no record.
    fn call(&mut self, arguments: Arguments<'_>) -> Result<Response, TrainerError> {
        let mut may_retry = true;
        loop {
            if self.has_failed {
                self.run_trial()?;
            }
            let response = self.send(arguments, may_retry);
            self.has_failed = matches!(response, Ok(None) | Err(TrainerError::Backend { .. }));
            if let Some(response) = response? {
                return Ok(response);
            }
            may_retry = false;
        }
    }

    fn run_trial(&mut self) -> Result<Option<f64>, TrainerError> {
        // The trial's own calls must not start another.
        let Some(trial) = self.trial.take() else { return Ok(None) };
        let writes_cache = self.writes_cache;
        let speed = trial.run(self);
        (self.trial, self.writes_cache, self.has_failed) =
            (Some(trial), writes_cache, speed.is_err());
        speed.map(Some)
    }

    /// Returns `None` if the process has died and the caller `may_retry`.
    fn send(
        &self,
        arguments: Arguments<'_>,
        may_retry: bool,
    ) -> Result<Option<Response>, TrainerError> {
        let Arguments {
            method, parameters, rows, labels, units, centre, decoding, batched, ..
        } = arguments;
        // Each generated token is a forward pass, so it counts as a row for the limits of the response.
        let passes = rows.len() + decoding.map_or(0, |decoding| decoding.draws.len());
        let call = |threads: Option<NonZeroUsize>| Call {
            network: self.network.clone(),
            method,
            batched: batched || self.may_batch,
            writes_cache: self.writes_cache,
            centre: centre.cloned(),
            decoding: decoding.cloned(),
            threads,
            parameters: parameters.len(),
            values: rows.values().len(),
            width: rows.width(),
            labels: labels.len(),
            units: units.map(<[u32]>::len),
            draws: arguments.draws.len(),
            padding: arguments.padding,
        };
        let arrays: [&[u8]; 5] = [
            bytemuck::cast_slice(parameters),
            bytemuck::cast_slice(rows.values()),
            bytemuck::cast_slice(labels),
            bytemuck::cast_slice(units.unwrap_or_default()),
            bytemuck::cast_slice(arguments.draws),
        ];
        let response = self.process.call(may_retry, |stream, threads| {
            frame::write(stream, &call(threads), &arrays)?;
            self.read_response(stream, passes)
        });
        let trainer = self.name();
        let response = response.map_err(|message| TrainerError::Backend { trainer, message })?;
        response.transpose().map_err(|refusal| refusal.into_error(trainer))
    }

    /// Reads the response to a call with `rows` rows. Lengths are validated before memory is allocated.
    fn read_response(
        &self,
        stream: &mut impl Read,
        rows: usize,
    ) -> io::Result<Result<Response, Refusal>> {
        let mut answer = Answer::Progress;
        // Allow one progress report per row and a few for loading the model, so that a trainer cannot extend a call
        // indefinitely.
        for _ in 0..rows + MAX_LOADING_REPORTS {
            answer = frame::read::<Answer>(stream)?.ok_or(ErrorKind::UnexpectedEof)?;
            if answer != Answer::Progress {
                break;
            }
        }
        let check_length = |length: usize, limit: usize| {
            if length <= limit {
                Ok(length)
            } else {
                Err(io::Error::new(ErrorKind::InvalidData, "the response is too long"))
            }
        };
        Ok(Ok(match answer {
            Answer::Refused(refusal) => return Ok(Err(refusal)),
            Answer::Opened { dimension, outputs, window_tokens, ignores_positions, passes } => {
                Response::Opened { dimension, outputs, window_tokens, ignores_positions, passes }
            }
            Answer::Progress => {
                return Err(io::Error::new(ErrorKind::InvalidData, "too many progress reports"));
            }
            Answer::Usage(usage) => Response::Usage(usage),
            Answer::Cache(status) => Response::Cache(status),
            Answer::Sum { length, non_finite, within: unclipped, zero } => {
                let sum = frame::read_numbers(stream, check_length(length, self.dimension)?)?;
                Response::Sum(ClippedSum { sum, non_finite, unclipped, zero })
            }
            Answer::Numbers { length } => {
                let limit = rows.saturating_mul(self.max_row_len).max(self.dimension);
                Response::Numbers(frame::read_numbers(stream, check_length(length, limit)?)?)
            }
            Answer::Losses { length } => {
                let length = check_length(length, rows.max(1))?;
                Response::Losses(frame::read_numbers(stream, 3 * length)?)
            }
        }))
    }

    fn request_outputs(
        &mut self,
        method: Method,
        parameters: &[f32],
        rows: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        match self.call(Arguments::from_rows(method, parameters, rows))? {
            Response::Numbers(values) if values.len() == rows.len() * self.outputs => Ok(values),
            _ => Err(unexpected_response()),
        }
    }

    fn request_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
        batched: bool,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.check(parameters, windows)?;
        match self.call(Arguments {
            batched,
            ..Arguments::from_rows(Method::WindowLosses, parameters, windows)
        })? {
            Response::Losses(losses) if losses.len() == 3 * windows.len() => {
                let to_losses = |v: &[f64]| TokenLosses {
                    nats: v[0],
                    tokens: v[1] as u64,
                    correct: v[2] as u64,
                };
                Ok(losses.chunks_exact(3).map(to_losses).collect())
            }
            _ => Err(unexpected_response()),
        }
    }

    fn check(&self, parameters: &[f32], rows: Rows<'_>) -> Result<(), TrainerError> {
        check_call(self.dimension, self.network.inputs, parameters, rows)
    }
}

impl<'a> Arguments<'a> {
    fn from_rows(method: Method, parameters: &'a [f32], rows: Rows<'a>) -> Self {
        Self {
            method,
            parameters,
            rows,
            labels: &[],
            units: None,
            draws: &[],
            padding: 0,
            centre: None,
            decoding: None,
            batched: false,
        }
    }

    fn from_batch(method: Method, parameters: &'a [f32], batch: &Batch<'a>) -> Self {
        let (rows, labels, units) = (batch.rows(), batch.labels(), batch.units());
        Self { labels, units, centre: batch.centre(), ..Self::from_rows(method, parameters, rows) }
    }
}

fn unexpected_response() -> TrainerError {
    let message = "the trainer program sent a response of the wrong type or length".to_owned();
    TrainerError::Backend { trainer: NAME, message }
}

impl Trainer for RemoteTrainer {
    fn name(&self) -> &'static str {
        if self.network.adapters.is_some() { transformers::NAME } else { NAME }
    }

    fn dimension(&self) -> usize {
        self.dimension
    }

    fn outputs(&self) -> usize {
        self.outputs
    }

    fn cache_status(&mut self) -> Result<Option<CacheStatus>, TrainerError> {
        let rows = Rows::new(&[], self.network.inputs.max(1))?;
        match self.call(Arguments::from_rows(Method::CacheStatus, &[], rows))? {
            Response::Cache(status) => Ok(status),
            _ => Err(unexpected_response()),
        }
    }

    fn token_states(&mut self, texts: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        match self.call(Arguments::from_rows(Method::TokenStates, &[], texts))? {
            Response::Numbers(states) => Ok(states),
            _ => Err(unexpected_response()),
        }
    }

    fn allow_cache_writes(&mut self, allowed: bool) {
        self.writes_cache = allowed;
    }

    fn allow_batching(&mut self, allowed: bool) {
        self.may_batch = allowed;
    }

    fn largest_passes(&self) -> Vec<PassShape> {
        self.passes.clone()
    }

    fn require_trial(&mut self, trial: &Arc<dyn Trial>) -> Result<Option<f64>, TrainerError> {
        self.trial = Some(trial.clone());
        self.run_trial()
    }

    fn allow_packing(&mut self, allowed: bool) {
        self.may_pack = allowed;
    }

    fn uses_positions(&self) -> bool {
        !(self.may_pack || self.may_batch || self.ignores_positions)
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        ClipNorm::new(clip_norm)?;
        self.check(parameters, batch.rows())?;
        let method = Method::Clipped { clip_norm };
        let draws = self.uses_positions().then(|| draws_of(batch));
        let (draws, padding) = (draws.as_deref().unwrap_or_default(), batch.padding());
        let arguments =
            Arguments { draws, padding, ..Arguments::from_batch(method, parameters, batch) };
        let Response::Sum(sum) = self.call(arguments)? else {
            return Err(unexpected_response());
        };
        let units = batch.unit_count() - padding;
        let limit = units as f64 * clip_norm * (1.0 + NORM_TOLERANCE);
        let norm = sum.sum.iter().map(|v| v * v).sum::<f64>().sqrt();
        // The check `norm <= limit` below also rejects a NaN norm.
        let counts_are_valid =
            sum.unclipped.saturating_add(sum.non_finite) <= units && sum.zero <= sum.unclipped;
        if counts_are_valid && sum.sum.len() == self.dimension && norm <= limit {
            return Ok(sum);
        }
        let message =
            "the trainer program returned a clipped sum with an impossible norm, length or count of privacy units"
                .into();
        Err(TrainerError::Backend { trainer: NAME, message })
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        self.check(parameters, batch.rows())?;
        match self.call(Arguments::from_batch(Method::Sum, parameters, batch))? {
            Response::Sum(sum) if sum.sum.len() == self.dimension => Ok(sum.sum),
            _ => Err(unexpected_response()),
        }
    }

    fn try_local_sgd(
        &mut self,
        parameters: &mut [f32],
        learning_rate: f32,
        batches: &mut dyn Batches,
    ) -> Result<bool, TrainerError> {
        check_parameters(self.dimension, parameters)?;
        if self.network.adapters.is_some() {
            return Ok(false);
        }
        loop {
            let PackedBatches { values, labels, lengths, may_have_more } =
                PackedBatches::pack_next(batches, self.network.inputs)?;
            if !lengths.is_empty() {
                let rows = Rows::new(&values, self.network.inputs)?;
                let method = Method::Descend { learning_rate };
                let (labels, units) = (&labels[..], Some(&lengths[..]));
                let arguments =
                    Arguments { labels, units, ..Arguments::from_rows(method, parameters, rows) };
                match self.call(arguments)? {
                    Response::Numbers(updated) if updated.len() == parameters.len() => {
                        parameters.copy_from_slice(&updated);
                    }
                    _ => return Err(unexpected_response()),
                }
            }
            if !may_have_more {
                return Ok(true);
            }
        }
    }

    fn predict(
        &mut self,
        parameters: &[f32],
        features: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.check(parameters, features)?;
        self.request_outputs(Method::Predict, parameters, features)
    }

    fn own_metric_count(&self) -> usize {
        let model = &self.network.model;
        model.own_metric_names().count() - model.whole_metrics().len()
    }

    fn network_values(
        &mut self,
        parameters: &[f32],
        rows: Rows<'_>,
        wanted: NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.check(parameters, rows)?;
        let (method, labels) = match wanted {
            NetworkValues::Outputs => (Method::NetworkOutputs, &[][..]),
            NetworkValues::Scores(constants) => (Method::NetworkScores, constants),
        };
        match self.call(Arguments { labels, ..Arguments::from_rows(method, parameters, rows) })? {
            Response::Numbers(values) if values.len().is_multiple_of(rows.len()) => Ok(values),
            _ => Err(unexpected_response()),
        }
    }

    fn generate(
        &mut self,
        parameters: &[f32],
        text: &[f32],
        decoding: &Decoding,
    ) -> Result<Vec<u32>, TrainerError> {
        check_parameters(self.dimension, parameters)?;
        let arguments =
            Arguments::from_rows(Method::Generate, parameters, Rows::new(text, text.len())?);
        match self.call(Arguments { decoding: Some(decoding), ..arguments })? {
            Response::Numbers(tokens) if (1..=decoding.draws.len()).contains(&tokens.len()) => {
                Ok(tokens.into_iter().map(|token| token as u32).collect())
            }
            _ => Err(unexpected_response()),
        }
    }

    fn next_logits(
        &mut self,
        parameters: &[f32],
        texts: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        check_parameters(self.dimension, parameters)?;
        self.request_outputs(Method::NextLogits, parameters, texts)
    }

    fn window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.request_losses(parameters, windows, false)
    }

    fn batched_window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.request_losses(parameters, windows, true)
    }

    fn window_tokens(&self) -> usize {
        self.window_tokens
    }

    fn event_losses(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        self.check(parameters, batch.rows())?;
        match self.call(Arguments::from_batch(Method::EventLosses, parameters, batch))? {
            Response::Losses(losses) if losses.len() == 3 => Ok(EventLosses {
                nats: losses[0],
                known_outcomes: losses[1] as u64,
                correct: losses[2] as u64,
            }),
            _ => Err(unexpected_response()),
        }
    }
}
