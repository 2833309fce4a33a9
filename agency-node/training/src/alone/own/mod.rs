//! An agency's own regression for each task of a classifier. It serves both as "alone" and, on top of a shared model's
//! scores, as the adapted model, so the two have the same local aids.
//!
//! A task's logits are the shared scores times one weight, the titles' scores times the rest, and a ridge regression. That
//! regression reads the agency's own features. For a task with few labels it also reads the scores of the well-labelled
//! tasks, and for a task that the shared model lacks, all shared scores. Where the agency has few cases, the result moves back
//! towards the shared scores. The model has no privacy, and must stay at the agency.

mod evidence;
mod features;
mod records;
mod task;
mod tensors;
#[cfg(test)]
mod tests;
mod weight;
mod words;

use std::ops::Range;

use tributary_job::spec::{DataSpec, LabelSpec};

use self::features::Features;
use self::task::{MIN_CROSS_VALIDATED, SHARED, Settings, TITLES, Table, TaskModel, WELL_LABELLED};
use crate::local::Source;
use crate::numerics::softmax::softmax;
use crate::numerics::target::sigmoid;
use crate::scoring::classes::{Decision, decide};
use crate::scoring::evaluation::Evaluation;
use crate::scoring::parts::{Scores, parts};
use crate::trainer::{Trainer, TrainerError};

pub use self::evidence::ENOUGH_CASES;
pub use self::records::{Examples, Records, shared_scores, widen};
pub use self::tensors::Tensors;
pub use self::weight::{FIXED_WEIGHT, MIN_UNSEEN_RECORDS};

/// The standard deviations of all scores of the shared model at its full weight, of the titles and of the well-labelled
/// tasks as inputs, if that of a text is 1.
const SCORE_NORMS: [f32; 3] = [1.0, 0.2, 0.4];

/// Maximum number of the records' inputs and scores, which then take about two gigabytes.
const MAX_VALUES: usize = 1 << 28;

/// Number of records that are predicted at a time.
const PREDICTED_ROWS: usize = 1024;

/// The regressions would not fit into the memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "has too many records, inputs and classes for a regression in memory: use a sample of the table"
)]
pub struct TooLarge;

/// The records differ in their inputs or shared scores from those that a model has learned from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("its regression does not fit its shared model: adapt that model again")]
pub struct Mismatch;

/// The regressions of all tasks.
#[derive(Debug, Clone)]
pub struct OwnModel {
    features: Features,
    /// The weight of the shared model.
    weight: f32,
    /// As [`Table::factors`].
    factors: [Vec<f32>; 3],
    tasks: Vec<TaskModel>,
}

/// The shared model that a regression adapts.
#[derive(Debug, Clone, Copy)]
pub struct Shared<'a> {
    /// Its data. The regression's own label begins with the same targets, and each of those that it predicts with the same outputs.
    pub data: &'a DataSpec,
    /// Its weight, unless the unseen records are to choose it. A given 0 also removes it from the tasks without labels.
    pub weight: Option<f32>,
}

/// A model, with the weights of the shared model that were compared and their mean log losses on the unseen records.
pub type Fitted = (OwnModel, Vec<(f32, f64)>);

/// Whether a job's model alone is this regression: it classifies words, or has several targets.
#[must_use]
pub fn serves_as_alone(data: &DataSpec) -> bool {
    data.label.has_targets() || (data.has_words() && data.class_count().is_some())
}

impl OwnModel {
    /// Fits the tasks of `data`, with which the examples were read. Without `shared`, their shared scores are ignored.
    ///
    /// # Errors
    /// If the memory would not suffice.
    pub fn fit(
        data: &DataSpec,
        examples: &Examples,
        shared: Option<Shared<'_>>,
    ) -> Result<Fitted, TooLarge> {
        let (records, outputs) = (&examples.records, data.output_width());
        let shared = shared.filter(|shared| shared.weight != Some(0.0));
        let values =
            records.inputs.nonzero_count() + records.shared.len() + records.len() * outputs;
        if values > MAX_VALUES {
            return Err(TooLarge);
        }
        let mut tasks = list_tasks(data, shared.map(|shared| shared.data));
        let labelled: Vec<Vec<(usize, u32)>> = (0..tasks.len())
            .map(|task| find_labelled(&examples.labels, task, tasks.len()))
            .collect();
        let most = labelled.iter().map(Vec::len).max().unwrap_or(0);
        for (task, labelled) in tasks.iter_mut().zip(&labelled) {
            task.is_poorly_labelled = !labelled.is_empty() && 2 * labelled.len() < most;
        }
        let features = Features::fit(data, records);
        let shared_width = shared.map_or(0, |_| records.shared.len() / records.len().max(1));
        let factors = [shared_width, outputs, outputs].map(|width| vec![0.0; width]);
        let mut table = make_table(&features, factors, records, 0..records.len());
        let mut settings = Settings {
            weight: shared.map_or(0.0, |shared| shared.weight.unwrap_or(FIXED_WEIGHT)),
            is_trial: false,
            has_text: data.has_words(),
            word_scale: 1.0,
            class_weights: &data.label.weights(),
        };
        let mut candidates = Vec::new();
        if shared.is_some_and(|shared| shared.weight.is_none()) {
            candidates = weight::compare(&tasks, &table, (examples, &labelled), settings)?;
            // The weights tie if no task has a case, and the new tasks should then still read the shared scores.
            let best = candidates.iter().rev().min_by(|a, b| a.1.total_cmp(&b.1));
            settings.weight = best.map_or(settings.weight, |best| best.0);
        }
        scale_scores(&mut table, SHARED, settings.weight * SCORE_NORMS[SHARED]);
        let mixes_words = data.has_words() && data.words().count() < data.features.len();
        for is_second_stage in [false, true] {
            if is_second_stage && score_well_labelled(&tasks, settings.weight, &mut table) {
                scale_scores(&mut table, TITLES, SCORE_NORMS[TITLES]);
                scale_scores(&mut table, WELL_LABELLED, SCORE_NORMS[WELL_LABELLED]);
            }
            for (task, labelled) in tasks.iter_mut().zip(&labelled) {
                if task.is_poorly_labelled == is_second_stage {
                    let mut settings = settings;
                    if mixes_words
                        && task.task.is_yes_or_no()
                        && labelled.len() >= MIN_CROSS_VALIDATED
                    {
                        settings.word_scale =
                            words::choose_scale(task, &table, (examples, labelled), settings)?;
                    }
                    task.fit(&table, (examples, labelled), settings)?;
                }
            }
        }
        let Table { factors, .. } = table;
        Ok((Self { features, weight: settings.weight, factors, tasks }, candidates))
    }

    /// Fits the model without a shared one. Returns `None` if the memory would not suffice.
    pub(super) fn fit_alone(
        (trainer, uses_encoder): (&mut dyn Trainer, bool),
        data: &DataSpec,
        sources: &[Source<'_>],
    ) -> Result<Option<Self>, TrainerError> {
        let rows: usize = sources.iter().map(|source| source.rows.len()).sum();
        if rows.saturating_mul(data.array_elements()) > MAX_VALUES {
            return Ok(None);
        }
        let mut examples = Examples::default();
        examples.records.has_large_arrays = true;
        for source in sources {
            examples.append((&mut *trainer, uses_encoder), data, *source, false)?;
        }
        Ok(Self::fit(data, &examples, None).ok().map(|fitted| fitted.0))
    }

    /// Scores the result of [`Self::fit_alone`].
    pub(super) fn score_alone(
        &self,
        trainer: &mut dyn Trainer,
        data: &DataSpec,
        test: Source<'_>,
    ) -> Result<Scores, TrainerError> {
        let mut records = Records { has_large_arrays: true, ..Records::default() };
        records.append((trainer, self.uses_encoder(data)), data, test)?;
        let (expected, found) = (self.features.factors.len(), records.width);
        self.score(data, &records, test).map_err(|_| TrainerError::FeatureWidth { expected, found })
    }

    /// Returns the weight of the shared model.
    #[must_use]
    pub fn weight(&self) -> f32 {
        self.weight
    }

    /// Whether it reads the features of a frozen encoder.
    #[must_use]
    pub fn uses_encoder(&self, data: &DataSpec) -> bool {
        self.features.factors.len() > features::min_width(data)
    }

    /// Returns the probabilities `[records, outputs]`, on the condition that each label is one of its task's classes.
    ///
    /// # Errors
    /// If the records were not read as those of the training.
    pub fn predict(&self, records: &Records) -> Result<Vec<f32>, Mismatch> {
        let mut probabilities = Vec::new();
        self.visit_logits(records, |index, logits| {
            let listed = &mut logits[..self.tasks[index].task.outputs.len()];
            convert_to_probabilities(listed);
            probabilities.extend_from_slice(listed);
        })?;
        Ok(probabilities)
    }

    /// Scores the model on the `records` of `test`. An accuracy also covers the learned labels that `data` does not list.
    ///
    /// # Errors
    /// As [`Self::predict`].
    pub fn score(
        &self,
        data: &DataSpec,
        records: &Records,
        test: Source<'_>,
    ) -> Result<Scores, Mismatch> {
        let mut scores = Scores::from_probabilities(&self.predict(records)?, data, test);
        if self.tasks.iter().all(|task| task.unlisted().is_empty()) {
            return Ok(scores);
        }
        let (labels, count) = (test.dataset.task_labels(test.rows), self.tasks.len());
        let mut decisions = Vec::new();
        self.visit_logits(records, |index, logits| {
            convert_to_probabilities(logits);
            let label = &labels[decisions.len()..][..1];
            decisions.extend(decide(logits, logits.len(), label).into_iter().map(|decision| {
                let task = &self.tasks[index];
                let own = |class: u32| {
                    task.unlisted().get((class as usize).checked_sub(task.task.outputs.len())?)
                };
                let predicted =
                    decision.predicted.map(|class| own(class).map_or(class, |own| *own));
                Decision { predicted, ..decision }
            }));
        })?;
        if !data.label.has_targets() {
            return Ok(scores.with_decisions(decisions, data, test));
        }
        let (parts, all) = (parts(data, test), Vec::from_iter(0..test.rows.len() as u32));
        for (index, task) in scores.tasks.iter_mut().enumerate() {
            let correct = |result: &mut Evaluation, positions: &[u32]| {
                let cells = positions.iter().map(|position| *position as usize * count + index);
                let right = cells.filter(|at| !labels[*at].is_nan() && decisions[*at].is_correct());
                result.accuracy =
                    result.accuracy.map(|_| right.count() as f64 / result.records as f64);
            };
            correct(&mut task.whole, &all);
            task.parts
                .iter_mut()
                .zip(&parts)
                .for_each(|(part, positions)| correct(part, positions));
        }
        let means = scores.mean_of_tasks(|_| true);
        Ok(Scores { tasks: scores.tasks, ..means })
    }

    /// Calls `visit` with the index and the logits of each task, record by record.
    fn visit_logits(
        &self,
        records: &Records,
        mut visit: impl FnMut(usize, &mut [f32]),
    ) -> Result<(), Mismatch> {
        let shared = records.len() * self.factors[SHARED].len();
        if records.width != self.features.factors.len()
            || ![0, records.shared.len()].contains(&shared)
        {
            return Err(Mismatch);
        }
        let mut logits = Vec::new();
        for start in (0..records.len()).step_by(PREDICTED_ROWS) {
            let rows = start..records.len().min(start + PREDICTED_ROWS);
            let mut table = make_table(&self.features, self.factors.clone(), records, rows);
            score_well_labelled(&self.tasks, self.weight, &mut table);
            for row in 0..table.inputs.len() {
                for (index, task) in self.tasks.iter().enumerate() {
                    task.write_logits(&table, row, self.weight, &mut logits);
                    visit(index, &mut logits);
                }
            }
        }
        Ok(())
    }
}

/// Returns, for each task of `own`, its outputs among those of a shared model. A task that this model does not predict has none.
#[must_use]
pub fn shared_outputs(own: &LabelSpec, shared: &DataSpec) -> Vec<Range<usize>> {
    let (is_predicted, shared) = (shared.predicted_tasks(), &shared.label);
    let (known, first_tasks) = (shared.tasks(), (own.first_tasks(), shared.first_tasks()));
    let find = |(index, task): (usize, &tributary_job::spec::Task)| {
        let position = first_tasks.1.get(task.target)? + index - first_tasks.0[task.target];
        let found = known
            .get(position)
            .filter(|found| found.target == task.target && is_predicted[position])?;
        Some(found.outputs.clone()).filter(|outputs| outputs.len() <= task.outputs.len())
    };
    own.tasks().iter().enumerate().map(|task| find(task).unwrap_or(0..0)).collect()
}

/// Returns the tasks without their regressions.
fn list_tasks(data: &DataSpec, shared: Option<&DataSpec>) -> Vec<TaskModel> {
    let outputs = shared_outputs(&data.label, shared.unwrap_or(&DataSpec::default()));
    let unfitted = |(task, shared)| TaskModel {
        task,
        shared,
        is_poorly_labelled: false,
        classes: Vec::new(),
        evidence: Vec::new(),
        layer: None,
    };
    data.label.tasks().into_iter().zip(outputs).map(unfitted).collect()
}

/// Returns the rows that have a label for one of so many `tasks`, each with that label.
fn find_labelled(labels: &[f32], task: usize, tasks: usize) -> Vec<(usize, u32)> {
    let labels = labels.iter().skip(task).step_by(tasks).enumerate();
    labels.filter(|(_, label)| !label.is_nan()).map(|(row, label)| (row, *label as u32)).collect()
}

/// Returns the table of some records, still without the scores of the well-labelled tasks.
fn make_table<'a>(
    features: &'a Features,
    factors: [Vec<f32>; 3],
    records: &Records,
    rows: Range<usize>,
) -> Table<'a> {
    let width = factors[SHARED].len();
    let shared = records.shared[rows.start * width..rows.end * width].to_vec();
    let (inputs, mut titles) = (features.convert(records, rows), Vec::new());
    inputs.rows().for_each(|row| features.append_title_scores(row, &mut titles));
    let (is_marker, is_word) = (&features.is_marker, &features.is_word);
    Table { inputs, is_marker, is_word, scores: [shared, titles, Vec::new()], factors }
}

/// Adds the scores of the well-labelled tasks to a table if another task reads them, and returns whether one does.
fn score_well_labelled(tasks: &[TaskModel], weight: f32, table: &mut Table<'_>) -> bool {
    if !tasks.iter().any(|task| task.is_poorly_labelled) {
        return false;
    }
    let (mut scores, mut logits) = (vec![0.0; table.scores[TITLES].len()], Vec::new());
    for (row, out) in scores.chunks_exact_mut(table.factors[TITLES].len()).enumerate() {
        for task in tasks.iter().filter(|task| !task.is_poorly_labelled && task.layer.is_some()) {
            task.write_logits(table, row, weight, &mut logits);
            out[task.task.outputs.clone()].copy_from_slice(&logits[..task.task.outputs.len()]);
        }
    }
    table.scores[WELL_LABELLED] = scores;
    true
}

/// Sets the factors that give one part of a table's scores the joint standard deviation `norm`.
fn scale_scores(table: &mut Table<'_>, part: usize, norm: f32) {
    let (scores, width) = (&table.scores[part], table.factors[part].len());
    let mut moments = vec![(0.0_f64, 0.0_f64); width];
    for row in scores.chunks_exact(width.max(1)) {
        for ((sum, squares), (score, first)) in moments.iter_mut().zip(row.iter().zip(scores)) {
            // A constant column gets exactly the variance 0.
            let difference = f64::from(score - first);
            (*sum, *squares) = (*sum + difference, *squares + difference * difference);
        }
    }
    let count = table.inputs.len().max(1) as f64;
    let variance = |(sum, squares): &(f64, f64)| squares / count - (sum / count).powi(2);
    let factor = norm / moments.iter().map(variance).sum::<f64>().sqrt() as f32;
    let factors = moments.iter().map(|column| if variance(column) > 0.0 { factor } else { 0.0 });
    table.factors[part] = factors.collect();
}

fn convert_to_probabilities(logits: &mut [f32]) {
    match logits {
        [logit] => *logit = sigmoid(*logit),
        _ => softmax(logits),
    }
}
