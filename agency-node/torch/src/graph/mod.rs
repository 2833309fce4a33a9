//! [`Trainer`](tributary_training::Trainer) for researchers' custom networks, which a job defines as a list of
//! operations (steps) over a table's rows.
//!
//! A network is defined for one record, and no step can access another record, so a record's gradient does not depend
//! on the other records of its batch.

mod base;
mod elementwise;
mod gradient_strategy;
mod layers;
mod network;
mod regression;
mod rows;
mod shape_ops;
mod spatial;
mod survival;

use std::sync::OnceLock;

use tch::Kind;
use tributary_data::Assets;
use tributary_data::language::masking::Salt;
use tributary_job::family::Family as _;
use tributary_job::family::graph::Graph;
use tributary_training::numerics::softmax;
use tributary_training::survival::follow_up::Intervals;
use tributary_training::trainer::NetworkValues;
use tributary_training::{Batch, EventLosses, Rows, TokenLosses, TrainerError};

use crate::compute;
use crate::inputs::{IGNORED, Inputs};
use crate::unit_sums::TrainerCore;
use crate::unit_trainer::{Family, UnitTrainer};
use crate::{NAME, backend_error};
use elementwise::Padding;
use network::{Interpreter, Mode};
use rows::RowReader;

/// A job with a smaller microbatch than this, which is the default, has asked to save memory.
const MIN_WIDENED_MICROBATCH: u32 = 32;

/// Trains custom networks.
pub type GraphTrainer = UnitTrainer<GraphFamily>;

/// The model family of custom networks: converts table rows to network inputs and interprets the outputs.
#[derive(Debug)]
pub struct GraphFamily {
    reader: RowReader,
    /// Number of predicted probabilities per row: one per logit for a classifier, 1 for a survival model, and 0 for a
    /// regression network or autoencoder.
    outputs: usize,
    /// Number of target values per row of a regression network or autoencoder.
    target_width: Option<usize>,
    /// The time intervals of a survival network.
    intervals: Option<Intervals>,
    /// The index of the value that is the network's own loss.
    loss: Option<usize>,
    needs_seeds: bool,
    /// Whether each record gets its own backward pass; see `gradient_strategy.rs`.
    separate_passes: bool,
}

impl GraphTrainer {
    /// Creates a trainer for a network with `inputs` features and `outputs` logits. A survival network instead has one
    /// output per interval, and a regression network one per target value.
    ///
    /// # Errors
    /// Fails if the steps' shapes are incompatible with each other, the data or the job's parameter layout, if the base
    /// model is not in `assets`, or if libtorch fails.
    pub fn new(
        model: &Graph,
        inputs: usize,
        outputs: usize,
        assets: &Assets,
    ) -> Result<Self, TrainerError> {
        let reader = RowReader::new(model, inputs);
        if reader.width() != inputs {
            return Err(TrainerError::FeatureWidth { expected: reader.width(), found: inputs });
        }
        let model_error = |message| TrainerError::Backend { trainer: NAME, message };
        let intervals = match &model.intervals[..] {
            [] => None,
            ends => Some(
                Intervals::new(ends)
                    .ok_or_else(|| model_error("the interval ends must be increasing".into()))?,
            ),
        };
        let mut parameters = compute::empty_parameters();
        let network = Interpreter::new(&mut parameters, model).map_err(backend_error)?;
        base::load(model, &network, &mut parameters, assets).map_err(backend_error)?;
        let target_width = reader.target_width();
        let logits = intervals.as_ref().map_or(outputs, Intervals::count);
        let (found, expected) = (network.outputs(), target_width.unwrap_or(logits));
        if model.loss.is_none() && found != expected as i64 {
            return Err(model_error(format!(
                "the network has {found} outputs, but the data need {expected}"
            )));
        }
        let family = GraphFamily {
            reader,
            outputs,
            target_width,
            intervals,
            loss: model.loss.as_ref().map(|loss| loss.value as usize),
            needs_seeds: network.needs_seeds(),
            separate_passes: gradient_strategy::needs_separate_passes(model),
        };
        let row_activations = Some(network.row_activations());
        let mut core = TrainerCore::new(
            network,
            parameters,
            model.microbatch,
            &model.layout(inputs, outputs),
        )?;
        core.row_activations = row_activations;
        // The activations omit a base's cached values, which may be large.
        core.may_widen = model.microbatch >= MIN_WIDENED_MICROBATCH
            && model.base.is_none()
            && compute::settings().microbatch.is_none();
        if core.may_widen && !family.separate_passes {
            core.row_factors = OnceLock::new();
        }
        Ok(Self { core, family })
    }
}

impl GraphFamily {
    /// Converts rows and labels to inputs with targets. `salt` seeds the dropout masks and random numbers.
    fn inputs_with_targets(&self, rows: Rows<'_>, labels: &[f32], salt: &Salt) -> Inputs {
        let salt = self.needs_seeds.then_some(salt);
        if let Some(intervals) = &self.intervals {
            let is_invalid_by_row =
                labels.iter().map(|label| intervals.follow_up(*label).is_none()).collect();
            let inputs = self.reader.read(rows, is_invalid_by_row, salt);
            let [exposures, events] = survival::exposures_and_events(labels, intervals);
            let interval_count = intervals.count();
            return inputs
                .with_floats(exposures, interval_count)
                .with_floats(events, interval_count);
        }
        if self.target_width.is_some() || self.loss.is_some() {
            // Labels are unused, but a non-finite one still invalidates its row.
            let is_invalid_by_row = labels.iter().map(|label| !label.is_finite()).collect();
            return self.reader.read(rows, is_invalid_by_row, salt);
        }
        let classes = labels.iter().map(|label| softmax::class(*label, self.outputs.max(2)));
        let classes: Vec<Option<usize>> = classes.collect();
        let is_invalid_by_row = classes.iter().map(Option::is_none).collect();
        let labels = classes.iter().map(|class| class.map_or(IGNORED, |class| class as i64));
        self.reader.read(rows, is_invalid_by_row, salt).with_labels(labels.collect())
    }

    /// Converts rows to inputs for an evaluation or a prediction, whose random numbers depend on the row alone.
    fn evaluation_inputs(&self, rows: Rows<'_>) -> Inputs {
        let salt = self.needs_seeds.then(Salt::fixed);
        self.reader.read(rows, vec![false; rows.len()], salt.as_ref())
    }

    /// Returns the network's output for each row, or `None` for an invalid row.
    fn row_outputs(
        &self,
        core: &TrainerCore<Interpreter>,
        rows: Rows<'_>,
    ) -> Result<Vec<Option<Vec<f32>>>, TrainerError> {
        let inputs = self.evaluation_inputs(rows);
        let row_results = core.infer_values(&inputs, |network, tape, inputs| {
            let output = network.forward(tape, inputs, Mode::Evaluation)?;
            Ok(match (&self.intervals, self.outputs) {
                (Some(_), _) => output,
                (None, 1) => output.f_sigmoid()?,
                (None, _) => output.f_softmax(-1, Kind::Float)?,
            })
        })?;
        let row_results = row_results.into_iter().enumerate();
        Ok(row_results.map(|(row, output)| (!inputs.is_bad(row)).then_some(output)).collect())
    }
}

impl Family for GraphFamily {
    type Network = Interpreter;

    fn width(&self) -> usize {
        self.reader.width()
    }

    fn outputs(&self) -> usize {
        self.outputs
    }

    fn inputs_use_parameters(&self) -> bool {
        self.needs_seeds
    }

    fn inputs(&self, batch: &Batch<'_>, parameters: &[f32]) -> Inputs {
        let salt = if self.needs_seeds { Salt::from_parameters(parameters) } else { Salt::fixed() };
        let inputs = self.inputs_with_targets(batch.rows(), batch.labels(), &salt);
        match (batch.units(), self.separate_passes) {
            (None, true) => inputs.with_separate_passes(),
            _ => inputs.with_units_of(batch),
        }
    }

    fn allow_batching(network: &mut Interpreter, allowed: bool) {
        network.padding = if allowed { Padding::Omitted } else { Padding::PerRecord };
    }

    fn predict(
        &self,
        core: &TrainerCore<Interpreter>,
        rows: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        if self.target_width.is_some() || self.loss.is_some() {
            return Err(TrainerError::Unsupported { trainer: NAME, what: "predict a label" });
        }
        let row_results = self.row_outputs(core, rows)?.into_iter();
        let probabilities = row_results.flat_map(|output| match (output, &self.intervals) {
            (None, _) => vec![f32::NAN; self.outputs],
            (Some(output), None) => output,
            (Some(output), Some(intervals)) => {
                let log_hazards: Vec<f64> = output.into_iter().map(f64::from).collect();
                vec![intervals.probability(&log_hazards) as f32]
            }
        });
        Ok(probabilities.collect())
    }

    fn window_losses(
        &self,
        core: &TrainerCore<Interpreter>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let tokens = self.window_tokens() as u64;
        if tokens == 0 {
            let what = "compute regression errors";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        }
        let (inputs, loss) = (self.evaluation_inputs(rows), self.loss);
        let values = core.infer_values(&inputs, |network, tape, inputs| match loss {
            Some(loss) => {
                let values = network.evaluate(tape, inputs, Mode::Evaluation, &[loss], None)?;
                Ok(tch::Tensor::f_cat(&values, 1)?)
            }
            None => network.residuals(tape, inputs, Mode::Evaluation),
        })?;
        let power = if loss.is_some() { 1 } else { 2 };
        let total = |row: Vec<f32>| row.into_iter().map(|v| f64::from(v).powi(power)).sum::<f64>();
        let losses =
            values.into_iter().map(total).zip(rows.values().chunks_exact(rows.width())).enumerate();
        let losses = losses.map(|(row, (loss, values))| {
            // This reuses the language models' loss type. `nats` is the network's own loss, which counts as one token, or
            // the sum of the squared errors of `tokens` targets.
            let nats = if inputs.is_bad(row) { f64::NAN } else { loss };
            // A mean over no targets, as when `ignore_index` marks them all, is NaN. Evaluation rounds skip it too.
            let is_undefined = self.loss.is_some() && loss.is_nan();
            if (is_undefined || self.reader.has_no_target(values)) && !inputs.is_bad(row) {
                return TokenLosses::default();
            }
            TokenLosses { nats, tokens, correct: 0 }
        });
        Ok(losses.collect())
    }

    fn network_values(
        &self,
        core: &TrainerCore<Interpreter>,
        rows: Rows<'_>,
        wanted: NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let inputs = self.evaluation_inputs(rows);
        let mut results = core.infer_values(&inputs, |network, tape, inputs| match wanted {
            NetworkValues::Outputs => network.forward(tape, inputs, Mode::Evaluation),
            NetworkValues::Scores(constants) => network.scores(tape, inputs, constants),
        })?;
        let needs_target = matches!(wanted, NetworkValues::Scores(_));
        let records = rows.values().chunks_exact(rows.width());
        for (row, (result, record)) in results.iter_mut().zip(records).enumerate() {
            if inputs.is_bad(row) || (needs_target && self.reader.has_no_target(record)) {
                result.fill(f32::NAN);
            }
        }
        Ok(results.concat())
    }

    fn window_tokens(&self) -> usize {
        self.target_width.unwrap_or(usize::from(self.loss.is_some()))
    }

    fn event_losses(
        &self,
        core: &TrainerCore<Interpreter>,
        batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        let Some(intervals) = &self.intervals else {
            let what = "compute survival losses";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        };
        let mut total = EventLosses::default();
        for (output, label) in self.row_outputs(core, batch.rows())?.into_iter().zip(batch.labels())
        {
            let nan_hazards = || vec![f32::NAN; intervals.count()];
            let log_hazards = output.unwrap_or_else(nan_hazards).into_iter().map(f64::from);
            intervals.add_loss(&log_hazards.collect::<Vec<_>>(), *label, &mut total);
        }
        Ok(total)
    }
}

#[cfg(test)]
mod tests;
