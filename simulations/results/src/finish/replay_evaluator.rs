//! Evaluates the model states that are recomputed from a run's evidence, on the test table: the learning curve, the
//! released model, and its feature effects.

use tributary_data::Dataset;
use tributary_evidence::replay::Replay;
use tributary_federation::error::SimulationError;
use tributary_federation::evidence::RunDir;
use tributary_federation::tables::data::all_rows;
use tributary_federation::{python, trainers};
use tributary_job::evaluation::{Calibration, LossComparison, NetworkScoring};
use tributary_job::spec::DataSpec;
use tributary_job::{JobSpec, ModelState, Plan};
use tributary_model_assessment::effects::{self, Effects};
use tributary_model_assessment::{calibration, personal};
use tributary_model_files::card::calibration::has_constant_baseline;
use tributary_training::Evaluation;
use tributary_training::scoring::classes::Decision;
use tributary_training::scoring::network::AppliedNetwork;
use tributary_training::scoring::network_targets::{NetworkTarget, TargetScores};
use tributary_training::scoring::tasks;

use super::curve::CurveSchedule;
use super::model_evaluator::{ModelEvaluator, to_decisions};
use super::{FinishTask, accuracy, auc, explained_fraction, require_defined};
use crate::summary::CurvePoint;

/// Evaluates states as they are replayed.
pub(super) struct ReplayEvaluator<'a> {
    pub(super) model_evaluator: ModelEvaluator,
    pub(super) curve: Vec<CurvePoint>,
    /// A custom network's scores for each target, once [`Self::calibration`] has measured them.
    pub(super) targets: Vec<TargetScores>,
    /// Likewise, a classifier's decisions on the test table.
    pub(super) decisions: Vec<Decision>,
    test: &'a Dataset,
    job: &'a JobSpec,
    data: &'a DataSpec,
    schedule: CurveSchedule,
}

impl<'a> ReplayEvaluator<'a> {
    /// Creates an evaluator. `model_evaluator` must not have cached results for any table but `test`.
    pub(super) fn new(
        model_evaluator: ModelEvaluator,
        job: &'a JobSpec,
        test: &'a Dataset,
    ) -> Self {
        Self {
            model_evaluator,
            curve: Vec::new(),
            targets: Vec::new(),
            decisions: Vec::new(),
            test,
            job,
            data: &job.data,
            schedule: CurveSchedule::for_model(&job.model),
        }
    }

    /// Evaluates the state if its round is scheduled as a point of the learning curve. `on_progress` receives the
    /// number of evaluated records.
    pub(super) fn visit(
        &mut self,
        plan: &Plan,
        state: &ModelState,
        on_progress: &mut dyn FnMut(usize),
    ) -> Result<(), SimulationError> {
        if self.schedule.includes(plan, state.completed) {
            let metrics = self.measure(state, on_progress)?;
            self.add_curve_point(state.completed, &metrics)?;
        }
        Ok(())
    }

    /// Ends the learning curve of a run that a callback has stopped at its last model, which the schedule may have omitted.
    pub(super) fn end_curve(
        &mut self,
        Replay { job, state, .. }: &Replay,
    ) -> Result<(), SimulationError> {
        let is_missing = self.curve.last().is_none_or(|point| point.round < state.completed);
        if is_missing && job.plan().next(state).is_some() {
            let metrics = self.measure(state, &mut |_| {})?;
            self.add_curve_point(state.completed, &metrics)?;
        }
        Ok(())
    }

    /// Evaluates a state on the test table.
    pub(super) fn measure(
        &mut self,
        state: &ModelState,
        on_progress: &mut dyn FnMut(usize),
    ) -> Result<Evaluation, SimulationError> {
        let model = (&state.parameters[..], &state.normalisation);
        // Training has ended, so all cores are free.
        trainers::with_all_cores(|| self.model_evaluator.measure(self.test, model, on_progress))
    }

    /// Appends a point to the learning curve.
    fn add_curve_point(&mut self, round: u32, metrics: &Evaluation) -> Result<(), SimulationError> {
        self.curve.push(CurvePoint {
            round,
            test_auc: auc(self.data, metrics)?,
            test_accuracy: accuracy(self.job, metrics)?,
            test_explained: if self.data.label.is_number() {
                Some(explained_fraction(metrics)?)
            } else {
                None
            },
            test_log_loss: require_defined("loss", metrics.log_loss)?,
        });
        Ok(())
    }

    /// Returns the mean evaluation of the agencies' personalised models, and appends that mean to the learning curve.
    pub(super) fn measure_agencies(
        &mut self,
        run: &RunDir,
        replayed: &Replay,
    ) -> Result<Evaluation, SimulationError> {
        let mut evaluations = Vec::new();
        for parameters in personal::load_models(run, replayed)?.into_values() {
            evaluations.push(
                self.measure(&ModelState { parameters, ..replayed.state.clone() }, &mut |_| {})?,
            );
        }
        let records = self.test.len();
        let mean = Evaluation { records, ..personal::average_evaluations(&evaluations) };
        self.add_curve_point(replayed.state.completed, &mean)?;
        Ok(mean)
    }

    /// Returns the fraction of the records with the backdoor's trigger that are predicted as the backdoor's target
    /// class, averaged over personalised models if there are any.
    pub(super) fn backdoor_success(
        &mut self,
        run: &RunDir,
        replayed: &Replay,
        triggered: &Dataset,
    ) -> Result<f64, SimulationError> {
        let models = released_parameters(run, replayed)?;
        let count = models.len() as f64;
        let success_rates = models.into_iter().map(|parameters| {
            let model = (&parameters[..], &replayed.state.normalisation);
            let metrics = trainers::with_all_cores(|| {
                self.model_evaluator.measure_on(triggered, model, &mut |_| {})
            });
            // Every record of `triggered` is labelled with the backdoor's target, so accuracy is the success rate.
            require_defined("accuracy", metrics?.accuracy)
        });
        Ok(success_rates.sum::<Result<f64, _>>()? / count)
    }

    /// Measures the calibration of the released model, whose test metrics are `evaluation`. Returns `None` for a language
    /// model, or if the models are personalised and so fitted to each agency's distribution instead of the test
    /// table's.
    pub(super) fn calibration(
        &mut self,
        replayed: &Replay,
        evaluation: &Evaluation,
    ) -> Result<Option<Calibration>, SimulationError> {
        if replayed.job.plan().personal.is_some() {
            return Ok(None);
        }
        let (parameters, normalisation) =
            (replayed.state.released_parameters(), &replayed.state.normalisation);
        if let Some(scoring) = NetworkScoring::new(replayed.job.spec()) {
            let (trainer, data) = (self.model_evaluator.trainer.as_mut(), self.test);
            let mut network = AppliedNetwork { trainer, parameters, data, normalisation };
            let means = trainers::with_all_cores(|| network.mean_scores(&scoring))?;
            let targets = NetworkTarget::list(replayed.job.spec());
            self.targets = trainers::with_all_cores(|| network.score_targets(&targets))?;
            // The constant's loss is a mean over records, which the module's loss on a whole test set need not be.
            let model = if python::scores(&self.job.model) {
                means.first().copied()
            } else {
                evaluation.log_loss
            };
            let constant = Some(scoring.constant_loss(&means))
                .filter(|loss| loss.is_finite() && has_constant_baseline(replayed.job.spec()));
            let means = trainers::with_all_cores(|| {
                calibration::network::measure_means(replayed.job.spec(), &scoring, &mut network)
            })?;
            return Ok(model.zip(constant).map(|(model, constant)| {
                let loss = LossComparison { model, constant, margin: 0.0 };
                Calibration { means, ..Calibration::from_network(&replayed.job.spec().model, loss) }
            }));
        }
        if !self.data.has_single_label() {
            return Ok(None);
        }
        let predictions = trainers::with_all_cores(|| {
            self.model_evaluator.predict(self.test, (parameters, normalisation))
        })?;
        self.decisions = to_decisions(self.data, self.test, &predictions);
        Ok(calibration::measure(
            replayed.job.spec(),
            (self.test, normalisation),
            &predictions,
            evaluation,
        )
        .map(Calibration::with_gain_test))
    }

    /// Scores the released model on each of several tasks, or averages over the personalised models.
    pub(super) fn score_tasks(
        &mut self,
        run: &RunDir,
        replayed: &Replay,
    ) -> Result<Vec<Evaluation>, SimulationError> {
        let (all, labels) = (self.test.tasks(), self.test.task_labels(&all_rows(self.test)));
        let mut by_model = Vec::new();
        for parameters in released_parameters(run, replayed)? {
            let model = (&parameters[..], &replayed.state.normalisation);
            let predictions =
                trainers::with_all_cores(|| self.model_evaluator.predict(self.test, model))?;
            by_model.push(tasks::evaluate(all, &predictions, &labels));
        }
        let mean = |(task, records): (usize, u64)| {
            tasks::mean(by_model.iter().map(|scores| &scores[task]), records as usize)
        };
        Ok(tasks::count_labels(all.len(), &labels).into_iter().enumerate().map(mean).collect())
    }

    /// Measures the feature effects of the released model, or their average over personalised models.
    pub(super) fn effects(
        &mut self,
        task: &FinishTask<'_>,
        replayed: &Replay,
    ) -> Result<Option<Effects>, SimulationError> {
        let (models, normalisation) =
            (released_parameters(task.run, replayed)?, &replayed.state.normalisation);
        let (trainer, model) = (self.model_evaluator.trainer.as_mut(), &replayed.job.spec().model);
        Ok(effects::measure(trainer, (model, self.data), &models, self.test, normalisation)?)
    }
}

/// Returns the parameters of the released model, or of each agency's personalised model.
fn released_parameters(run: &RunDir, replayed: &Replay) -> Result<Vec<Vec<f32>>, SimulationError> {
    Ok(match &replayed.job.plan().personal {
        Some(_) => personal::load_models(run, replayed)?.into_values().collect(),
        None => vec![replayed.state.released_parameters().to_vec()],
    })
}
