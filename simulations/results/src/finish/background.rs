//! Evaluates the learning curve in the background during training, which gives the progress display a loss and uses idle
//! cores. Some cores are idle at the end of each round, and some are always idle if there are more cores than agencies.
//!
//! Background results need not be trusted. Each result is cached under the hash of its parameters, and is used only if
//! replaying the evidence gives the same parameters. The replay computes missing results and reports any errors.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::JoinHandle;

use tributary_data::{Assets, Dataset};
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::{JobSpec, ModelState, Normalisation, Plan};

use super::curve::CurveSchedule;
use super::model_evaluator::{ModelEvaluator, has_base};

/// The maximum number of queued model states, and the maximum total number of parameters in them. States that do not
/// fit are evaluated later, during the replay.
const QUEUE_LIMITS: (u64, u64) = (32, 1 << 25);

/// A thread that evaluates submitted states.
pub struct BackgroundEvaluator {
    schedule: CurveSchedule,
    /// Number of completed rounds in the last submitted state.
    last_round: Option<u32>,
    /// The queue of states to evaluate, each as its number of completed rounds, parameters and normalisation.
    states: SyncSender<(u32, Vec<f32>, Normalisation)>,
    /// The round under evaluation, with the number of test records evaluated so far and the total number of test
    /// records.
    progress: Receiver<(u32, usize, usize)>,
    /// The losses of the evaluated states, and the newest one that was received.
    losses: Receiver<f64>,
    loss: Option<f64>,
    thread: JoinHandle<(Dataset, Option<ModelEvaluator>)>,
}

impl BackgroundEvaluator {
    /// Starts the thread if the job has a base model, which is slow to evaluate, or if the loss is shown. Returns
    /// `None` on a GPU, whose one trainer process is busy with the rounds.
    pub fn begin(
        kind: TrainerKind,
        job: &JobSpec,
        tables: (Dataset, Assets),
        shows_loss: bool,
    ) -> Option<Self> {
        ((shows_loss || has_base(&job.model)) && !trainers::uses_gpu(kind, (&job.model, &job.data)))
            .then(|| Self::spawn(kind, job, tables))
            .flatten()
    }

    fn spawn(kind: TrainerKind, job: &JobSpec, (test, assets): (Dataset, Assets)) -> Option<Self> {
        let parameter_count =
            job.model.parameters(job.data.feature_width(), job.data.output_width())?;
        let queue_capacity = (QUEUE_LIMITS.1 / parameter_count.max(1)).min(QUEUE_LIMITS.0) as usize;
        let (states, queued_states) =
            mpsc::sync_channel::<(u32, Vec<f32>, Normalisation)>(queue_capacity);
        let ((sender, progress), owned_job) = (mpsc::channel(), job.clone());
        let (loss_sender, losses) = mpsc::channel();
        let work = move || {
            let Ok(mut model_evaluator) = ModelEvaluator::new(kind, &owned_job, &assets) else {
                return (test, None);
            };
            for (round, parameters, norm) in queued_states {
                let report = |records| sender.send((round, records, test.len())).is_ok();
                // The receiver is dropped if the run fails.
                if !report(0) {
                    break;
                }
                let model = (&parameters[..], &norm);
                let Ok(measured) = model_evaluator.measure(&test, model, &mut |n| _ = report(n))
                else {
                    break;
                };
                if let Some(loss) = measured.log_loss.filter(|loss| loss.is_finite()) {
                    _ = loss_sender.send(loss);
                }
            }
            (test, Some(model_evaluator))
        };
        let thread = std::thread::Builder::new().spawn(work).ok()?;
        Some(Self {
            schedule: CurveSchedule::for_model(&job.model),
            last_round: None,
            states,
            progress,
            losses,
            loss: None,
            thread,
        })
    }

    /// Queues a model state for evaluation if its round is a point of the learning curve. A state of the same round as
    /// the previous one is ignored.
    pub fn submit(&mut self, plan: &Plan, state: &ModelState) {
        // Discard the queued progress messages, because evaluation progress is shown only after training ends.
        self.progress.try_iter().for_each(drop);
        let round = state.completed;
        if self.last_round.replace(round) != Some(round) && self.schedule.includes(plan, round) {
            let _ = self.states.try_send((
                round,
                state.parameters.clone(),
                state.normalisation.clone(),
            ));
        }
    }

    /// Returns the test loss of the newest state that has been evaluated.
    pub fn loss(&mut self) -> Option<f64> {
        self.loss = self.losses.try_iter().last().or(self.loss);
        self.loss
    }

    /// Finishes the queued evaluations on all cores. Returns the test table, and the evaluator with its cached results
    /// and base model outputs.
    pub(super) fn finish(
        self,
        progress: &mut dyn FnMut(&str),
    ) -> Option<(Dataset, Option<ModelEvaluator>)> {
        drop(self.states);
        trainers::with_all_cores(|| {
            for (round, done, total) in self.progress {
                progress(&format!(
                    "evaluating the model after round {round}: {done} of {total} test records"
                ));
            }
        });
        self.thread.join().ok()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tributary_federation::conditions::Protocol;
    use tributary_federation::rounds::{SavedRounds, Setup, run_resumable};
    use tributary_scenario_loader::scenario::Scenario;

    use super::*;
    use crate::finish::{FinishTask, finish_simulated};

    #[test]
    fn cached_evaluations_are_used_only_if_parameters_match_the_replay() {
        let dir = tempfile::tempdir().unwrap();
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios/toy.toml");
        let mut scenario = Scenario::load(&path).unwrap();
        scenario.written.choose_rounds(4);
        scenario.conditions.faults.clear();
        let data = scenario.data(dir.path()).unwrap();
        let declared = data.load(&scenario.job.agencies, &scenario.job.data).unwrap().sizes();
        scenario.choose_hyperparameters(&declared);
        let (job, trainer) = (&scenario.job, TrainerKind::Reference);
        for protocol in [Protocol::Sums, Protocol::Full] {
            let conditions =
                &tributary_federation::conditions::Conditions { protocol, ..Default::default() };
            let setup =
                Setup { job, data: &data, declared: &declared, trainer, seed: 1, conditions };
            let tables = || (data.load(&[], &job.data).unwrap().test, data.assets());
            assert!(
                BackgroundEvaluator::begin(trainer, job, tables(), false).is_none(),
                "a job without a base model needs no background evaluation"
            );
            let [mut evaluator, mut mismatched_evaluator] =
                [(); 2].map(|()| BackgroundEvaluator::spawn(trainer, job, tables()).unwrap());
            let mut on_state = |plan: &Plan, state: &ModelState| {
                evaluator.submit(plan, state);
                let parameters = state.parameters.iter().map(|value| value + 0.5).collect();
                mismatched_evaluator.submit(plan, &ModelState { parameters, ..state.clone() });
            };
            let saved_rounds = (&mut SavedRounds::default(), &Default::default());
            let outcome =
                run_resumable(&setup, saved_rounds, &mut |_| (), &mut |_| (), &mut on_state)
                    .unwrap();
            let run = outcome.evidence.write(&dir.path().join(format!("{protocol:?}"))).unwrap();
            let task = FinishTask {
                run: &run,
                job,
                job_path: &path,
                data: &data,
                out: &dir.path().join("out"),
                trainer,
                timings: Default::default(),
                round_millis: None,
                with_baselines: false,
                with_trees: false,
                scenario: None,
            };
            let finished = |evaluator| {
                let mut replay_evaluations = 0;
                let mut count =
                    |step: &str| replay_evaluations += usize::from(step.contains(", evaluated on"));
                let summary =
                    finish_simulated(&task, evaluator, Default::default(), &mut count).unwrap();
                (summary.learning_curve, summary.test_log_loss, replay_evaluations)
            };
            let (curve, loss, replay_evaluations) = finished(None);
            assert_eq!(
                (curve.len(), replay_evaluations),
                (5, 5),
                "the released model is the last point"
            );
            assert_eq!(finished(Some(evaluator)), (curve.clone(), loss, 0));
            assert_eq!(finished(Some(mismatched_evaluator)), (curve, loss, 5));
        }
    }
}
