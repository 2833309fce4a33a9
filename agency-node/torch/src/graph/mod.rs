//! [`Trainer`](tributary_training::Trainer) for researchers' custom networks, which a job lists as steps over a table's
//! rows.
//!
//! A network is defined for one record, and no step can access another, so per-record gradients are independent.

mod base;
mod elementwise;
mod forms;
mod layers;
mod network;
mod numbers;
mod rows;
mod times;
mod ways;
mod windows;

use tch::Kind;
use tributary_data::Assets;
use tributary_data::language::masking::Salt;
use tributary_job::family::Family as _;
use tributary_job::family::graph::{Graph, Target};
use tributary_training::numerics::softmax;
use tributary_training::survival::follow_up::Intervals;
use tributary_training::{Batch, EventLosses, Rows, TokenLosses, TrainerError};

use crate::compute;
use crate::inputs::{IGNORED, Inputs, spread};
use crate::unit_sums::{Core, Shape};
use crate::unit_trainer::{Family, UnitTrainer};
use crate::{NAME, failed};
use network::Interpreter;
use rows::Reader;

/// Trains custom networks.
pub type GraphTrainer = UnitTrainer<Graphs>;

/// A network over rows of a table.
#[derive(Debug)]
pub struct Graphs {
    reader: Reader,
    /// Number of logits; 1 for a survival model; 0 if the network predicts values of the row itself.
    outputs: usize,
    /// Number of row values that the network predicts, if any.
    numbers: Option<usize>,
    /// The time intervals of a survival network.
    intervals: Option<Intervals>,
    has_dropout: bool,
    one_by_one: bool,
}

impl GraphTrainer {
    /// Creates a trainer for a network with `inputs` features and `outputs` logits. A survival network instead has one
    /// output per interval, and a regression network one per target value.
    ///
    /// # Errors
    /// Steps that do not fit together, to the data or to the job's layout, a base that is not among the assets, or a
    /// failure of libtorch.
    pub fn new(
        model: &Graph,
        inputs: usize,
        outputs: usize,
        assets: &Assets,
    ) -> Result<Self, TrainerError> {
        let reader = Reader::new(model, inputs);
        if reader.width() != inputs {
            return Err(TrainerError::FeatureWidth { expected: reader.width(), found: inputs });
        }
        let refused = |message| TrainerError::Backend { trainer: NAME, message };
        let intervals = match &model.intervals[..] {
            [] => None,
            ends => Some(
                Intervals::new(ends).ok_or_else(|| refused("interval ends that do not increase".into()))?,
            ),
        };
        let mut parameters = compute::parameters();
        let network = Interpreter::new(&mut parameters, model).map_err(failed)?;
        base::load(model, &network, &mut parameters, assets).map_err(failed)?;
        let numbers = model.target.map(|target| match target {
            Target::Inputs => reader.width(),
            Target::Features => reader.learned(),
        });
        let logits = intervals.as_ref().map_or(outputs, Intervals::count);
        let (found, wanted) = (network.outputs(), numbers.unwrap_or(logits));
        if found != wanted as i64 {
            return Err(refused(format!(
                "the network has {found} outputs, but the data need {wanted}"
            )));
        }
        let family = Graphs {
            reader,
            outputs,
            numbers,
            intervals,
            has_dropout: network.has_dropout(),
            one_by_one: ways::one_by_one(model),
        };
        let shape = Shape {
            name: format!("{model:?}"),
            microbatch: model.microbatch,
            // The interpreter pads each record's values itself.
            positions: 0,
        };
        let core = Core::new(network, parameters, shape, &model.layout(inputs, outputs))?;
        Ok(Self { core, family })
    }
}

impl Graphs {
    /// Converts rows and labels to inputs with targets.
    fn told(&self, rows: Rows<'_>, labels: &[f32], salt: &Salt) -> Inputs {
        let salt = self.has_dropout.then_some(salt);
        if let Some(intervals) = &self.intervals {
            let bad = labels.iter().map(|label| intervals.follow_up(*label).is_none()).collect();
            let inputs = self.reader.read(rows, bad, salt);
            let [followed, events] = times::follow_ups(labels, intervals);
            let count = intervals.count();
            return inputs.with_real(followed, count).with_real(events, count);
        }
        if self.numbers.is_some() {
            // Labels are unused, but a non-finite one still invalidates its row.
            let bad = labels.iter().map(|label| !label.is_finite()).collect();
            return self.reader.read(rows, bad, salt);
        }
        let classes = labels.iter().map(|label| softmax::class(*label, self.outputs.max(2)));
        let classes: Vec<Option<usize>> = classes.collect();
        let bad = classes.iter().map(Option::is_none).collect();
        let labels = classes.iter().map(|class| class.map_or(IGNORED, |class| class as i64));
        self.reader.read(rows, bad, salt).with_labels(labels.collect())
    }

    /// Returns the network's output for each row, or `None` for an invalid row.
    fn answers(
        &self,
        core: &Core<Interpreter>,
        rows: Rows<'_>,
    ) -> Result<Vec<Option<Vec<f32>>>, TrainerError> {
        let inputs = self.reader.read(rows, vec![false; rows.len()], None);
        let answers = core.each(&inputs, |network, tape, inputs| {
            let answer = network.answer(tape, inputs, Vec::new())?;
            let answer = match (&self.intervals, self.outputs) {
                (Some(_), _) => answer,
                (None, 1) => answer.f_sigmoid()?,
                (None, _) => answer.f_softmax(-1, Kind::Float)?,
            };
            Ok(crate::tensors::to_f32(&answer)?)
        })?;
        let answers = answers.into_iter().enumerate();
        Ok(answers.map(|(row, answer)| (!inputs.is_bad(row)).then_some(answer)).collect())
    }
}

impl Family for Graphs {
    type Network = Interpreter;

    fn width(&self) -> usize {
        self.reader.width()
    }

    fn outputs(&self) -> usize {
        self.outputs
    }

    fn hides(&self) -> bool {
        self.has_dropout
    }

    fn inputs(&self, batch: &Batch<'_>, parameters: &[f32]) -> Inputs {
        let salt = if self.has_dropout { Salt::of(parameters) } else { Salt::fixed() };
        let inputs = self.told(batch.rows(), batch.labels(), &salt);
        match (batch.units(), self.one_by_one) {
            (None, true) => inputs.one_by_one(),
            _ => inputs.in_units_of(batch),
        }
    }

    fn probe_inputs(&self) -> Result<Inputs, TrainerError> {
        const ROWS: usize = 7;
        let label = |i: usize| match &self.intervals {
            None => (i % self.outputs.max(2)) as f32,
            // Alternate between events and censored records.
            Some(intervals) => {
                let time = (spread(i) * intervals.last()) as f32;
                if i.is_multiple_of(2) { time } else { -time }
            }
        };
        let (values, labels) = (self.reader.probe(ROWS), (0..ROWS).map(label));
        let rows = Rows::new(&values, self.reader.width())?;
        Ok(self.told(rows, &labels.collect::<Vec<f32>>(), &Salt::fixed()))
    }

    fn predict(&self, core: &Core<Interpreter>, rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        if self.numbers.is_some() {
            return Err(TrainerError::Unsupported { trainer: NAME, what: "predict a label" });
        }
        let answers = self.answers(core, rows)?.into_iter();
        let probabilities = answers.flat_map(|answer| match (answer, &self.intervals) {
            (None, _) => vec![f32::NAN; self.outputs],
            (Some(answer), None) => answer,
            (Some(answer), Some(intervals)) => {
                let hazards: Vec<f64> = answer.into_iter().map(f64::from).collect();
                vec![intervals.probability(&hazards) as f32]
            }
        });
        Ok(probabilities.collect())
    }

    fn window_losses(
        &self,
        core: &Core<Interpreter>,
        rows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        let Some(numbers) = self.numbers else {
            let what = "compute regression errors";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        };
        let inputs = self.reader.read(rows, vec![false; rows.len()], None);
        let squares = core.each(&inputs, |network, tape, inputs| {
            let off = network.off_by(tape, network.split(inputs), Vec::new())?;
            let off = crate::tensors::to_f32(&off)?;
            Ok(off.into_iter().map(|off| f64::from(off).powi(2)).sum::<f64>())
        })?;
        let squares = squares.into_iter().enumerate();
        let losses = squares.map(|(row, squares)| TokenLosses {
            nats: if inputs.is_bad(row) { f64::NAN } else { squares },
            tokens: numbers as u64,
            right: 0,
        });
        Ok(losses.collect())
    }

    fn window_tokens(&self) -> usize {
        self.numbers.unwrap_or(0)
    }

    fn event_losses(
        &self,
        core: &Core<Interpreter>,
        batch: &Batch<'_>,
    ) -> Result<EventLosses, TrainerError> {
        let Some(intervals) = &self.intervals else {
            let what = "compute survival losses";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        };
        let mut total = EventLosses::default();
        for (answer, label) in self.answers(core, batch.rows())?.into_iter().zip(batch.labels()) {
            let nothing = || vec![f32::NAN; intervals.count()];
            let hazards = answer.unwrap_or_else(nothing).into_iter().map(f64::from);
            intervals.add_loss(&hazards.collect::<Vec<_>>(), *label, &mut total);
        }
        Ok(total)
    }
}

#[cfg(test)]
mod tests;
