//! Scores a model on some test records and on independent parts of them, whose spread shows what chance explains.
//!
//! The scores are exact, and as confidential as the records.

use std::collections::BTreeMap;
use std::convert::Infallible;

use tributary_job::Normalisation;
use tributary_job::spec::{DataSpec, LabelValues};

use super::classes::{Decision, decide, mark_uncodable};
use super::evaluation::{CHUNK, Evaluation, evaluate, measure_windows, predict};
use super::metrics::is_unlisted;
use super::tasks;
use crate::scoring::network::AppliedNetwork;
use crate::selected_units::Source;
use crate::trainer::{TokenLosses, Trainer, TrainerError};

/// The maximum number of parts. A comparison enumerates all of their subsets.
pub const MAX_PARTS: usize = 20;
/// The minimum number of independent units in a part, because a metric of ranks is undefined on fewer.
const MIN_UNITS_PER_PART: usize = 3;

/// A model's results on some records.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Scores {
    /// The metrics on all records.
    pub whole: Evaluation,
    /// The metrics on each of the [`parts`].
    pub parts: Vec<Evaluation>,
    /// A classifier's decision on each record.
    pub decisions: Vec<Decision>,
    /// The predicted and the observed rate of a yes-or-no label.
    pub rates: Option<Rates>,
    /// The results on each task, if the model has several targets.
    pub tasks: Vec<Scores>,
}

/// How often a yes-or-no label says yes. A calibrated model predicts the observed rate.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rates {
    /// The mean probability.
    pub predicted: f64,
    /// The share of the labels that say yes.
    pub observed: f64,
}

impl Rates {
    /// Returns `None` without labels, or for classes, which have several probabilities for each label.
    fn measure(probabilities: &[f32], labels: &[f32]) -> Option<Self> {
        let pairs = probabilities.iter().zip(labels).filter(|(_, label)| !is_unlisted(**label, 1));
        let count = pairs.clone().count();
        (count > 0 && probabilities.len() == labels.len()).then(|| Self {
            predicted: pairs.clone().map(|pair| f64::from(*pair.0)).sum::<f64>() / count as f64,
            observed: pairs.map(|pair| f64::from(*pair.1)).sum::<f64>() / count as f64,
        })
    }
}

/// Returns the independent unit of each record: its person, its text, or else the record itself.
pub fn units(Source { dataset, rows }: Source<'_>) -> Vec<u32> {
    let mut unit_of_row: Vec<u32> = (0..dataset.len() as u32).collect();
    if let Some(groups) = dataset.persons().or(dataset.texts()) {
        for unit in 0..groups.len() as u32 {
            groups.all_rows_of(unit).iter().for_each(|row| unit_of_row[*row as usize] = unit);
        }
    }
    rows.iter().map(|row| unit_of_row[*row as usize]).collect()
}

/// Divides records into independent parts, and returns each part's positions in `test.rows`. The rows of a person, and the
/// windows of a text, stay together. Positive labels and events are spread evenly, so that most parts have an AUC.
pub fn parts(data: &DataSpec, test: Source<'_>) -> Vec<Vec<u32>> {
    let (Source { dataset, rows }, unit_of_position) = (test, units(test));
    let mut positions: Vec<u32> = (0..rows.len() as u32).collect();
    let unit_at = |position: &u32| unit_of_position[*position as usize];
    positions.sort_by_key(unit_at);
    let mut units: Vec<&[u32]> = positions.chunk_by(|a, b| unit_at(a) == unit_at(b)).collect();
    if let LabelValues::Binary { .. } = data.label.values {
        let is_positive = |position: &u32| {
            let label = dataset.label(rows[*position as usize]);
            if dataset.has_durations() { label.is_sign_positive() } else { label == 1.0 }
        };
        units.sort_by_cached_key(|unit| unit.iter().any(is_positive));
    }
    let count = (units.len() / MIN_UNITS_PER_PART).min(MAX_PARTS);
    (0..count)
        .map(|part| units[part..].iter().step_by(count).copied().flatten().copied().collect())
        .collect()
}

impl Scores {
    /// Scores the model that a trainer computes.
    ///
    /// # Errors
    /// As [`evaluate`].
    pub fn measure(
        trainer: &mut dyn Trainer,
        model: (&[f32], &Normalisation),
        data: &DataSpec,
        test: Source<'_>,
    ) -> Result<Self, TrainerError> {
        Self::measure_in_parts(trainer, model, data, test, &parts(data, test))
    }

    /// As [`Self::measure`], on given [`parts`], which models that read different columns must share.
    ///
    /// # Errors
    /// As [`evaluate`].
    pub fn measure_in_parts(
        trainer: &mut dyn Trainer,
        (parameters, norm): (&[f32], &Normalisation),
        data: &DataSpec,
        test: Source<'_>,
        parts: &[Vec<u32>],
    ) -> Result<Self, TrainerError> {
        if let Some(module) = trainer.module_scoring() {
            let scores = module.score((parameters, norm), test, parts)?;
            let whole = Evaluation::from_module(test.rows.len(), &scores);
            let parts = parts.iter().zip(scores.part_losses).map(|(part, log_loss)| Evaluation {
                records: part.len(),
                log_loss,
                ..Evaluation::default()
            });
            return Ok(Self { whole, parts: parts.collect(), ..Self::default() });
        }
        let Source { dataset, rows } = test;
        if data.class_count().is_some() || data.label.has_targets() {
            let probabilities = predict(trainer, parameters, dataset, rows, norm)?;
            return Ok(Self::from_probabilities_in_parts(&probabilities, data, test, parts));
        }
        if dataset.has_labels() {
            return Self::evaluate_parts(test, parts, |rows| {
                evaluate(trainer, parameters, dataset, rows, norm)
            });
        }
        // Language models are slow, so each window is computed once.
        let losses: BTreeMap<u32, TokenLosses> =
            measure_windows(trainer, parameters, (dataset, rows), norm, (CHUNK, &mut |_| {}))?
                .into_iter()
                .collect();
        let mut scores = Self::evaluate_parts(test, parts, |rows| {
            let own = rows.iter().filter_map(|row| losses.get(row));
            Ok(Evaluation::from_token_losses(dataset, own))
        })?;
        let mut network =
            AppliedNetwork { trainer, parameters, data: dataset, normalisation: norm };
        let failed = network.find_failed(losses.iter())?;
        scores.whole.own_metrics = network.own_metrics(rows, &failed)?;
        scores.whole.failed_predictions = failed.len();
        Ok(scores)
    }

    /// Scores a classifier by its probabilities for the test records, `[records, outputs]`.
    pub fn from_probabilities(probabilities: &[f32], data: &DataSpec, test: Source<'_>) -> Self {
        Self::from_probabilities_in_parts(probabilities, data, test, &parts(data, test))
    }

    /// As [`Self::from_probabilities`], on given [`parts`].
    pub fn from_probabilities_in_parts(
        probabilities: &[f32],
        data: &DataSpec,
        test: Source<'_>,
        parts: &[Vec<u32>],
    ) -> Self {
        if data.label.has_targets() {
            return Self::from_task_probabilities(probabilities, data, test, parts);
        }
        let (outputs, labels) = (data.output_width(), test.dataset.labels(test.rows));
        let evaluate_part = |positions: &Vec<u32>| {
            let positions = positions.iter().map(|position| *position as usize);
            let rows = positions.clone().flat_map(|at| &probabilities[at * outputs..][..outputs]);
            let labels: Vec<f32> = positions.map(|at| labels[at]).collect();
            Evaluation::from_probabilities(&Vec::from_iter(rows.copied()), outputs, &labels)
        };
        Self {
            whole: Evaluation::from_probabilities(probabilities, outputs, &labels),
            parts: parts.iter().map(evaluate_part).collect(),
            decisions: mark_uncodable(decide(probabilities, outputs, &labels), test),
            rates: Rates::measure(probabilities, &labels),
            tasks: Vec::new(),
        }
    }

    /// As [`Self::from_probabilities`], for several targets.
    fn from_task_probabilities(
        probabilities: &[f32],
        data: &DataSpec,
        test: Source<'_>,
        parts: &[Vec<u32>],
    ) -> Self {
        let (outputs, Source { dataset, rows }) = (data.output_width(), test);
        let labels = dataset.task_labels(rows);
        let whole = tasks::evaluate(dataset.tasks(), probabilities, &labels);
        let to_scores = |(index, whole)| {
            let (probabilities, labels) =
                tasks::select(dataset.tasks(), index, probabilities, &labels);
            Self { whole, rates: Rates::measure(&probabilities, &labels), ..Self::default() }
        };
        let mut scores = Self::default();
        scores.whole.records = rows.len();
        scores.tasks = whole.into_iter().enumerate().map(to_scores).collect();
        for positions in parts {
            let positions = positions.iter().map(|position| *position as usize);
            let own = positions.clone().flat_map(|at| &probabilities[at * outputs..][..outputs]);
            let labels = dataset.task_labels(&Vec::from_iter(positions.clone().map(|at| rows[at])));
            let part = tasks::evaluate(dataset.tasks(), &Vec::from_iter(own.copied()), &labels);
            scores.tasks.iter_mut().zip(part).for_each(|(task, part)| task.parts.push(part));
            scores.parts.push(Evaluation { records: positions.len(), ..Evaluation::default() });
        }
        let means = scores.mean_of_tasks(|_| true);
        Self { tasks: scores.tasks, ..means }
    }

    /// Returns the means over the tasks whose index is selected.
    pub fn mean_of_tasks(&self, is_selected: impl Fn(usize) -> bool) -> Self {
        let selected = self.tasks.iter().enumerate().filter(|(index, _)| is_selected(*index));
        let selected: Vec<&Self> = selected.map(|(_, task)| task).collect();
        let mean_of_part = |(at, part): (usize, &Evaluation)| {
            tasks::mean(selected.iter().map(|task| &task.parts[at]), part.records)
        };
        Self {
            whole: tasks::mean(selected.iter().map(|task| &task.whole), self.whole.records),
            parts: self.parts.iter().enumerate().map(mean_of_part).collect(),
            ..Self::default()
        }
    }

    /// Scores a model that is no classifier, with a function that evaluates it on any of the test rows.
    pub fn from_rows(
        data: &DataSpec,
        test: Source<'_>,
        evaluate: impl Fn(&[u32]) -> Evaluation,
    ) -> Self {
        let Ok(scores) = Self::try_from_rows::<Infallible>(data, test, |rows| Ok(evaluate(rows)));
        scores
    }

    /// As [`Self::from_rows`], with a function that may fail.
    pub(crate) fn try_from_rows<E>(
        data: &DataSpec,
        test: Source<'_>,
        evaluate: impl FnMut(&[u32]) -> Result<Evaluation, E>,
    ) -> Result<Self, E> {
        Self::evaluate_parts(test, &parts(data, test), evaluate)
    }

    fn evaluate_parts<E>(
        test: Source<'_>,
        parts: &[Vec<u32>],
        mut evaluate: impl FnMut(&[u32]) -> Result<Evaluation, E>,
    ) -> Result<Self, E> {
        let whole = evaluate(test.rows)?;
        let parts = parts.iter().map(|positions| {
            evaluate(&Vec::from_iter(positions.iter().map(|at| test.rows[*at as usize])))
        });
        Ok(Self { whole, parts: parts.collect::<Result<_, _>>()?, ..Self::default() })
    }

    /// Replaces a classifier's decisions on the test records, and the accuracies with them.
    pub(crate) fn with_decisions(
        mut self,
        decisions: Vec<Decision>,
        data: &DataSpec,
        test: Source<'_>,
    ) -> Self {
        let accuracy = |positions: Vec<u32>| {
            let correct = positions.iter().filter(|at| decisions[**at as usize].is_correct());
            (!positions.is_empty()).then(|| correct.count() as f64 / positions.len() as f64)
        };
        self.whole.accuracy = accuracy((0..decisions.len() as u32).collect());
        for (part, positions) in self.parts.iter_mut().zip(parts(data, test)) {
            part.accuracy = accuracy(positions);
        }
        Self { decisions: mark_uncodable(decisions, test), ..self }
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::{RngCore as _, SeedableRng as _};
    use tributary_data::Dataset;
    use tributary_job::spec::LabelSpec;

    use super::*;
    use crate::scoring::gain::Gain;

    /// Each of a person's five rows has the same risk and outcome, so an interval that counted rows would be less than half as
    /// wide. One model states the risk, which is uniform, and the other is right for only half of the persons.
    #[test]
    fn intervals_cover_the_true_differences_of_persons_with_several_rows() {
        const PERSONS: usize = 300;
        const ROWS: usize = 5;
        let data = DataSpec {
            person_column: Some("who".into()),
            row_account: true,
            ..DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new())
        };
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let mut uniform = || (f64::from(rng.next_u32()) / 4_294_967_296.0) as f32;
        // The models' losses are 1/2 and 1/4 + ln(2)/2. Their AUCs are 5/6 and 17/24.
        let (truths, mut misses) = ([2_f64.ln() / 2.0 - 0.25, 0.125], [0, 0]);
        for _ in 0..100 {
            let (mut table, mut predicted) = ("who,y\n".to_owned(), [Vec::new(), Vec::new()]);
            for person in 0..PERSONS {
                let risk = uniform();
                table += &format!("{person},{}\n", u8::from(uniform() < risk)).repeat(ROWS);
                predicted[0].extend([risk; ROWS]);
                predicted[1].extend([if uniform() < 0.5 { risk } else { 0.5 }; ROWS]);
            }
            let dataset = Dataset::read_csv(table.as_bytes(), &data).unwrap();
            let rows = Vec::from_iter(0..dataset.len() as u32);
            let test = Source { dataset: &dataset, rows: &rows };
            let [one, other] = predicted.map(|all| Scores::from_probabilities(&all, &data, test));
            let gains = [Gain::in_loss(&one, &other), Gain::in_primary_metric(&data, &one, &other)];
            for ((gain, truth), misses) in gains.iter().zip(truths).zip(&mut misses) {
                let [low, high] = gain.unwrap().interval.unwrap();
                assert!(high - low < 0.25, "{low} to {high}");
                *misses += u32::from(!(low..=high).contains(&truth));
            }
        }
        // Five misses are expected, and more than ten have a probability of 1 %.
        assert!(misses.iter().all(|count| *count <= 10), "{misses:?}");
    }

    #[test]
    fn parts_keep_persons_together_and_share_the_positive_labels() {
        let data = DataSpec {
            person_column: Some("who".into()),
            ..DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new())
        };
        // Dealing the persons in their order would put all positive labels into one part.
        let row = |at: u32| format!("{},{}\n", at / 2, u8::from(at.is_multiple_of(40)));
        let table = "who,y\n".to_owned() + &(0..800).map(row).collect::<String>();
        let dataset = Dataset::read_csv(table.as_bytes(), &data).unwrap();
        let found = parts(&data, Source { dataset: &dataset, rows: &Vec::from_iter(0..800) });
        assert_eq!(found.len(), MAX_PARTS);
        for rows in found {
            assert_eq!((rows.len(), dataset.labels(&rows).iter().sum::<f32>()), (40, 1.0));
            assert!(rows.iter().all(|row| rows.contains(&(row ^ 1))));
        }
    }
}
