//! A trainer that leaves training, test scores or both to the researcher's module, and everything else to the job's network.

use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_job::vectors::are_finite;
use tributary_job::{Normalisation, ParameterLayout};
use tributary_training::local::{Optimiser, Source, Trained};
use tributary_training::trainer::module::{
    BatchGradient, Descent, ModuleScores, ModuleScoring, ModuleTraining,
};
use tributary_training::trainer::{NetworkValues, TokenLosses};
use tributary_training::{Batch, ClippedSum, Evaluation, Rows, Trainer, TrainerError, evaluate};

use super::ModuleOffer;
use super::link::{Answer, Call, Link, ModelDescription, Records};
use crate::error::SimulationError;

const NAME: &str = "python";

/// A connection to the module. No call depends on an earlier one.
pub struct ModuleTrainer {
    link: Link,
    offer: &'static ModuleOffer,
    /// The trainer of the job's network, unless the module could not be exported.
    network: Option<Box<dyn Trainer>>,
    dimension: usize,
    /// The number of metrics that only the module computes.
    metric_count: usize,
}

impl ModuleTrainer {
    pub fn open(
        offer: &'static ModuleOffer,
        (model, data): (&ModelSpec, &DataSpec),
        network: Option<Box<dyn Trainer>>,
    ) -> Result<Self, SimulationError> {
        let layout = ParameterLayout::from_model(model, data.feature_width(), data.output_width());
        let metrics = model.whole_metrics();
        let metric_count = metrics.len();
        let call = Call::Open { model: ModelDescription::new((model, data), &layout), metrics };
        let link = Link::open(&offer.socket, &call)?;
        Ok(Self { link, offer, network, dimension: layout.total(), metric_count })
    }

    fn call(
        &self,
        call: &Call<'_>,
        arrays: &[&[f32]],
        expected: usize,
    ) -> Result<(Answer, Vec<f32>), TrainerError> {
        let answer = self.link.call(call, arrays, expected);
        answer.map_err(|error| TrainerError::Backend { trainer: NAME, message: error.to_string() })
    }

    fn network(&mut self) -> Result<&mut Box<dyn Trainer>, TrainerError> {
        let what = "compute single records of a module that cannot be exported";
        self.network.as_mut().ok_or(TrainerError::Unsupported { trainer: NAME, what })
    }
}

impl ModuleTraining for ModuleTrainer {
    fn descend(&mut self, initial: &[f32], descent: &Descent<'_>) -> Result<Trained, TrainerError> {
        let Descent { sources, normalisation, batches, optimiser, proximal, seed, shift } = descent;
        let (is_adam, learning_rate, momentum) = match *optimiser {
            Optimiser::Sgd { learning_rate, momentum } => (false, learning_rate, momentum),
            Optimiser::Adam { learning_rate } => (true, learning_rate, 0.0),
        };
        let Records { counts, numbers } = Records::new(sources, normalisation);
        let call = Call::Descend {
            records: counts,
            steps: batches.len(),
            is_adam,
            learning_rate,
            momentum,
            proximal: *proximal,
            seed: *seed,
        };
        let sizes = batches.iter().map(|batch| batch.len() as u32);
        let order = Vec::from_iter(sizes.chain(batches.iter().flatten().copied()));
        let shift = Vec::from_iter(shift.iter().map(|value| *value as f32));
        let arrays = [initial, &numbers, bytemuck::cast_slice(&order), &shift];
        let (Answer { skipped, .. }, parameters) = self.call(&call, &arrays, self.dimension)?;
        if are_finite(&parameters) {
            Ok(Trained { parameters, skipped })
        } else {
            Err(TrainerError::NonFinite)
        }
    }

    fn gradient(
        &mut self,
        (parameters, normalisation): (&[f32], &Normalisation),
        batch: Source<'_>,
    ) -> Result<BatchGradient, TrainerError> {
        let Records { counts, numbers } = Records::new(&[batch], normalisation);
        let call = Call::Gradient { records: counts };
        let (answer, values) = self.call(&call, &[parameters, &numbers], self.dimension)?;
        Ok(BatchGradient { values, skipped: answer.skipped })
    }
}

impl ModuleScoring for ModuleTrainer {
    fn score(
        &mut self,
        (parameters, normalisation): (&[f32], &Normalisation),
        test: Source<'_>,
        parts: &[Vec<u32>],
    ) -> Result<ModuleScores, TrainerError> {
        let Records { counts, numbers } = Records::new(&[test], normalisation);
        let call =
            Call::Score { records: counts, part_sizes: parts.iter().map(Vec::len).collect() };
        let positions = parts.concat();
        let arrays = [parameters, &numbers, bytemuck::cast_slice(&positions)];
        let (answer, scores) = self.call(&call, &arrays, 1 + self.metric_count + parts.len())?;
        let (whole, part_losses) = scores.split_at(1 + self.metric_count);
        // The network's own metrics come first. They are means over records, which skip missing and ignored targets.
        let (mut own_metrics, first) = (Evaluation::default().own_metrics, self.own_metric_count());
        if let Some(network) = self.network.as_mut().filter(|_| first > 0) {
            let scored =
                evaluate(network.as_mut(), parameters, test.dataset, test.rows, normalisation);
            own_metrics = scored?.own_metrics;
        }
        for (metric, value) in own_metrics.iter_mut().skip(first).zip(&whole[1..]) {
            *metric = Some(f64::from(*value));
        }
        let to_loss = |loss: &f32| (!loss.is_nan()).then_some(f64::from(*loss));
        Ok(ModuleScores {
            loss: to_loss(&whole[0]),
            metrics: own_metrics,
            failed_predictions: answer.skipped,
            part_losses: part_losses.iter().map(to_loss).collect(),
        })
    }
}

impl Trainer for ModuleTrainer {
    fn name(&self) -> &'static str {
        NAME
    }

    fn dimension(&self) -> usize {
        self.dimension
    }

    fn outputs(&self) -> usize {
        self.network.as_ref().map_or(0, |network| network.outputs())
    }

    fn own_metric_count(&self) -> usize {
        self.network.as_ref().map_or(0, |network| network.own_metric_count())
    }

    fn module_training(&mut self) -> Option<&mut dyn ModuleTraining> {
        if self.offer.training_reason.is_some() { Some(self) } else { None }
    }

    fn module_scoring(&mut self) -> Option<&mut dyn ModuleScoring> {
        if self.offer.scores { Some(self) } else { None }
    }

    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.network()?.clipped_gradient_sum(parameters, batch, clip_norm)
    }

    fn gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
    ) -> Result<Vec<f64>, TrainerError> {
        self.network()?.gradient_sum(parameters, batch)
    }

    fn predict(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.network()?.predict(parameters, rows)
    }

    fn window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.network()?.window_losses(parameters, windows)
    }

    fn batched_window_losses(
        &mut self,
        parameters: &[f32],
        windows: Rows<'_>,
    ) -> Result<Vec<TokenLosses>, TrainerError> {
        self.network()?.batched_window_losses(parameters, windows)
    }

    fn network_values(
        &mut self,
        parameters: &[f32],
        rows: Rows<'_>,
        wanted: NetworkValues<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.network()?.network_values(parameters, rows, wanted)
    }
}
