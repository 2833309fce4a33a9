//! The regression of one task, which corrects the scores that the shared model and the titles give.

use std::collections::BTreeSet;

use tributary_data::sparse::SparseRows;
use tributary_job::spec::Task;

use super::records::Examples;
use super::{TooLarge, evidence};
use crate::alone::regression::{Example, Layer, Offsets, Outcome, Regression};

/// The penalties without a cross-validation, for a yes-or-no task and for classes.
const YES_PENALTY: f32 = 1.0;
const CLASS_PENALTY: f32 = 0.1;
/// The shared model leaves less to learn, so at its full weight these penalties grow by this multiple.
const PENALTY_GROWTH: f32 = 3.0;
/// The penalty of a class's intercept. The classes that the agency has not used yet must remain possible.
const CLASS_INTERCEPT_PENALTY: f32 = 0.1;
/// The fewest labels for which a cross-validation chooses the penalty.
pub(super) const MIN_CROSS_VALIDATED: usize = 50;
/// The factor of the title's score as an input, which lets a yes-or-no task learn how much its title says.
const TITLE_INPUT: f32 = 0.3;
/// The count that naive Bayes adds to each word, and the least squared factor that it gives a word.
const BAYES_SMOOTHING: f32 = 0.5;
const BAYES_FLOOR: f32 = 0.01;
/// The most weights of a task. The solver keeps about 15 copies of them.
const MAX_WEIGHTS: usize = 1 << 25;

/// What the regressions read of some records.
pub(super) struct Table<'a> {
    /// The records' own inputs.
    pub inputs: SparseRows,
    /// For each input, whether it marks a word or a category.
    pub is_marker: &'a [bool],
    /// For each input, whether it marks a word.
    pub is_word: &'a [bool],
    /// The scores `[records, columns]` of the shared model, of the titles, and of the well-labelled tasks.
    pub scores: [Vec<f32>; 3],
    /// For each of these, the factor with which each column becomes an input, or 0.
    pub factors: [Vec<f32>; 3],
}

/// The positions in [`Table::scores`].
pub(super) const SHARED: usize = 0;
pub(super) const TITLES: usize = 1;
pub(super) const WELL_LABELLED: usize = 2;

/// One task and its regression.
#[derive(Debug, Clone)]
pub(super) struct TaskModel {
    pub task: Task,
    /// The shared model's outputs for this task, which may lack the last classes. It is empty for a new task.
    pub shared: std::ops::Range<usize>,
    /// Whether it has so few labels that it also reads the scores of the other tasks.
    pub is_poorly_labelled: bool,
    /// The classes that have their own outputs in the layer, ascending. The other classes share one further output.
    pub classes: Vec<u32>,
    /// The [evidence] about each shared output. It is empty if the regression alone decides.
    pub evidence: Vec<f32>,
    /// The regression, unless the task has no labels, or is a shared yes-or-no task with only one of the answers.
    pub layer: Option<Layer>,
}

/// How a task is fitted.
#[derive(Clone, Copy)]
pub(super) struct Settings<'a> {
    /// The weight of the shared model.
    pub weight: f32,
    /// Whether the fit only serves to compare weights, and may be rough.
    pub is_trial: bool,
    /// Whether the inputs have a text.
    pub has_text: bool,
    /// The [factor of the words](super::words).
    pub word_scale: f32,
    /// The weight of each class's records.
    pub class_weights: &'a [f64],
}

impl Table<'_> {
    fn row(&self, part: usize, row: usize) -> &[f32] {
        let width = self.factors[part].len();
        &self.scores[part][row * width..][..width]
    }
}

impl TaskModel {
    /// Fits the regression to the `labelled` rows, each of which is given with its label.
    pub fn fit(
        &mut self,
        table: &Table<'_>,
        (examples, labelled): (&Examples, &[(usize, u32)]),
        settings: Settings<'_>,
    ) -> Result<(), TooLarge> {
        self.layer = None;
        let outputs = self.shared.clone();
        let with_shared =
            |&(row, label): &(usize, u32)| (&table.row(SHARED, row)[outputs.clone()], label);
        self.evidence = evidence::measure(outputs.len(), labelled.iter().map(with_shared));
        if labelled.is_empty() || self.evidence == [0.0] {
            return Ok(());
        }
        let is_binary = self.task.is_yes_or_no();
        let labels = labelled.iter().map(|(_, label)| *label).filter(|_| !is_binary);
        self.classes = BTreeSet::from_iter(labels).into_iter().collect();
        let (width, outputs) = (self.width(table.is_marker.len(), &table.factors), self.outputs());
        if width * outputs > MAX_WEIGHTS {
            return Err(TooLarge);
        }
        // Naive Bayes reads the labels, so a cross-validation would overrate weak penalties.
        let uses_bayes = is_binary && settings.has_text;
        let mut factors = if uses_bayes { bayes_factors(table, labelled) } else { Vec::new() };
        factors.resize(width, 1.0);
        let words = factors.iter_mut().zip(table.is_word).filter(|(_, is_word)| **is_word);
        words.for_each(|(factor, _)| *factor *= settings.word_scale);
        let (mut inputs, mut offsets, mut prior) = (SparseRows::default(), Vec::new(), Vec::new());
        let (mut entries, mut outcomes) = (Vec::new(), Vec::new());
        for (row, label) in labelled.iter().copied() {
            self.write_inputs(table, row, &mut entries);
            inputs.push_entries(
                entries.iter().map(|(at, value)| (*at, value * factors[*at as usize])),
            );
            self.write_prior(table, row, settings.weight, &mut prior);
            self.append_offsets(&mut prior, &mut offsets);
            let class = self.classes.binary_search(&label).unwrap_or(usize::from(label == 1));
            let weight = settings.class_weights.get(label as usize).copied().unwrap_or(1.0) as f32;
            outcomes.push(Example {
                outcome: Outcome::Class(class),
                weight,
                fold: examples.folds[row],
            });
        }
        let intercept_penalty = (!is_binary).then_some(CLASS_INTERCEPT_PENALTY);
        let regression = Regression::new(inputs, outcomes, width, outputs)
            .with_offsets(Offsets { values: offsets, intercept_penalty });
        let mut layer = if uses_bayes || settings.is_trial || labelled.len() < MIN_CROSS_VALIDATED {
            let trusted = if self.shared.is_empty() { 0.0 } else { settings.weight };
            let penalty = if is_binary { YES_PENALTY } else { CLASS_PENALTY };
            regression.fit_with(penalty * (1.0 + PENALTY_GROWTH * trusted), settings.is_trial)
        } else {
            let [_, complete] = regression.fit();
            complete
        };
        layer.weights.iter_mut().zip(factors.iter().cycle()).for_each(|(weight, by)| *weight *= by);
        self.layer = Some(layer);
        Ok(())
    }

    /// Returns the number of the layer's inputs, given the number of the records' own ones and [`Table::factors`].
    pub fn width(&self, own: usize, factors: &[Vec<f32>; 3]) -> usize {
        own + 1 + self.read_scores().map(|part| factors[part].len()).sum::<usize>()
    }

    /// Returns the number of the layer's outputs.
    pub fn outputs(&self) -> usize {
        let listed = self.classes.len() - self.unlisted().len();
        self.classes.len() + usize::from(listed < self.task.outputs.len())
    }

    /// Returns the learned labels that are none of the task's classes.
    pub fn unlisted(&self) -> &[u32] {
        let listed =
            self.classes.partition_point(|class| (*class as usize) < self.task.outputs.len());
        &self.classes[listed..]
    }

    /// Replaces `out` with a record's logits: those of the task's outputs, and then those of the [`Self::unlisted`] labels.
    pub fn write_logits(&self, table: &Table<'_>, row: usize, weight: f32, out: &mut Vec<f32>) {
        let Some(Layer { weights, biases }) = &self.layer else {
            // Without evidence, there is nothing to correct the shared model with.
            return self.write_prior(table, row, 1.0, out);
        };
        self.write_prior(table, row, weight, out);
        let mut entries = Vec::new();
        self.write_inputs(table, row, &mut entries);
        let correct = |(weights, bias): (&[f32], &f32)| {
            bias + entries.iter().map(|(at, value)| weights[*at as usize] * value).sum::<f32>()
        };
        let rows = weights.chunks_exact(weights.len() / biases.len()).zip(biases);
        let corrections: Vec<f32> = rows.map(correct).collect();
        let common = corrections.get(self.classes.len()).copied().unwrap_or(0.0);
        out.iter_mut().for_each(|logit| *logit += common);
        for (class, correction) in self.classes.iter().zip(corrections) {
            if (*class as usize) < self.task.outputs.len() {
                out[*class as usize] += correction - common;
            } else {
                out.push(correction);
            }
        }
        evidence::restore_shared(&self.evidence, &table.row(SHARED, row)[self.shared.clone()], out);
    }

    /// Returns the parts of [`Table::scores`] that are inputs.
    fn read_scores(&self) -> impl Iterator<Item = usize> {
        let is_read = [self.shared.is_empty(), self.is_poorly_labelled, self.is_poorly_labelled];
        [SHARED, TITLES, WELL_LABELLED].into_iter().filter(move |part| is_read[*part])
    }

    fn write_inputs(&self, table: &Table<'_>, row: usize, out: &mut Vec<(u32, f32)>) {
        let (columns, values) = table.inputs.row(row);
        out.clear();
        out.extend(columns.iter().copied().zip(values.iter().copied()));
        let mut next = table.is_marker.len() as u32;
        if let [title] = table.row(TITLES, row)[self.task.outputs.clone()] {
            out.push((next, TITLE_INPUT * title));
        }
        next += 1;
        for part in self.read_scores() {
            let scores = table.row(part, row).iter().zip(&table.factors[part]);
            let entries = (next..).zip(scores.map(|(score, factor)| score * factor));
            out.extend(entries.filter(|entry| entry.1 != 0.0));
            next += table.factors[part].len() as u32;
        }
    }

    /// Replaces `out` with the logits before the regression. The shared model has started from the titles, so its weight
    /// replaces theirs.
    fn write_prior(&self, table: &Table<'_>, row: usize, weight: f32, out: &mut Vec<f32>) {
        out.clear();
        out.extend_from_slice(&table.row(TITLES, row)[self.task.outputs.clone()]);
        for (logit, shared) in out.iter_mut().zip(&table.row(SHARED, row)[self.shared.clone()]) {
            *logit += weight * (shared - *logit);
        }
    }

    /// Appends the offsets of the layer's outputs, and overwrites `prior`. The classes without records are joined into one,
    /// so the time of a fit follows the classes that an agency uses, and not the length of the public list.
    fn append_offsets(&self, prior: &mut [f32], out: &mut Vec<f32>) {
        for class in &self.classes {
            let listed = prior.get_mut(*class as usize);
            out.push(listed.map_or(0.0, |logit| std::mem::replace(logit, f32::NEG_INFINITY)));
        }
        if self.outputs() > self.classes.len() {
            let largest = prior.iter().copied().fold(f32::MIN, f32::max);
            out.push(largest + prior.iter().map(|logit| (logit - largest).exp()).sum::<f32>().ln());
        }
    }
}

/// Returns a factor for each input, which is larger the more a word separates yes from no (Wang and Manning 2012, "Baselines
/// and bigrams: simple, good sentiment and topic classification"). A larger input has in effect a weaker penalty.
fn bayes_factors(table: &Table<'_>, labelled: &[(usize, u32)]) -> Vec<f32> {
    let mut counts = vec![[0.0_f32; 2]; table.is_marker.len()];
    for (row, label) in labelled {
        let columns = table.inputs.row(*row).0.iter().map(|at| *at as usize);
        for at in columns.filter(|at| table.is_marker[*at]) {
            counts[at][usize::from(*label == 1)] += 1.0;
        }
    }
    let is_used = |count: &[f32; 2]| count[0] + count[1] > 0.0;
    let totals = [0, 1].map(|side| {
        let used = counts.iter().filter(|count| is_used(count));
        used.map(|count| count[side] + BAYES_SMOOTHING).sum::<f32>()
    });
    let factor = |count: &[f32; 2]| {
        let [no, yes] = [0, 1].map(|side| (count[side] + BAYES_SMOOTHING) / totals[side]);
        if is_used(count) { ((yes / no).ln().powi(2) + BAYES_FLOOR).sqrt() } else { 1.0 }
    };
    counts.iter().map(factor).collect()
}
