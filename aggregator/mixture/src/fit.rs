//! Fits a distribution over all columns' bins to the noisy marginal tables.
//!
//! The model is a mixture of equally likely latent classes, within which the columns are independent, as in relaxed
//! projection (Aydore and others 2021). Adam minimises the squared distance to each table, weighted by the inverse
//! variance of that table's noise. The fit stops early on purpose: further steps would reproduce the noise.
#![allow(clippy::needless_range_loop, reason = "iterators are not inlined in builds without LTO")]

use tributary_analysis_rounds::marginals::{BinnedColumn, CellValue, CountTable, Counts};

use crate::random::Random;

/// The number of classes in the mixture.
pub(crate) const CLASSES: usize = 512;

/// The range of the number of optimiser steps. Less noisy counts allow more steps before the fit reproduces the noise.
const STEP_RANGE: (f64, f64) = (260.0, 500.0);

/// Upper limit on the product `steps * cells`, where `cells` is the total number of cells in the marginal tables. It
/// keeps the largest fit to a few seconds.
const MAX_WORK: f64 = 2e7;

const LEARNING_RATE: f32 = 0.05;

/// Adam's decay rates for the mean and the mean square of the gradient.
const ADAM_BETAS: (f32, f32) = (0.9, 0.99);

/// Each initial logit gets a uniformly random offset of at most this magnitude, so that the classes differ.
const INITIAL_SPREAD: f64 = 0.7;

/// The strength with which neighbouring numeric bins are pulled towards similar class logits, relative to the learning
/// rate.
const SMOOTHING: f32 = 0.1;

/// Columns with fewer bins than this are not smoothed: their neighbouring bins are far apart, or stand for numeric
/// codes rather than quantities.
const MIN_SMOOTHED_BINS: usize = 12;

/// One number for each class. Classes are the innermost dimension, so that all loops are vectorised.
type PerClass = [f32; CLASSES];

/// The fitted distribution.
pub struct Mixture {
    /// For each column and bin, the probability of that bin given each latent class.
    probabilities: Vec<Vec<PerClass>>,
}

impl Mixture {
    /// Fits the model. The tables must match the columns' bins.
    pub fn fit(counts: &Counts, random: &mut Random) -> Self {
        let mut logits = initial_logits(counts, random);
        let zeros: Vec<Vec<PerClass>> =
            logits.iter().map(|bins| vec![[0.0; CLASSES]; bins.len()]).collect();
        let (mut gradients, mut first_moments, mut second_moments) =
            (zeros.clone(), zeros.clone(), zeros.clone());
        let mut model = Self { probabilities: zeros };
        let min_noise = counts.tables.iter().map(|table| table.noise).fold(f64::INFINITY, f64::min);
        let rows = counts.rows.max(counts.rows_noise).max(1.0);
        let steps = step_count(counts, rows / min_noise);
        for step in 1..=steps {
            model.set_logits(&logits);
            gradients.iter_mut().for_each(|column| column.as_flattened_mut().fill(0.0));
            for table in &counts.tables {
                let weight = (min_noise / table.noise).powi(2) as f32;
                model.add_gradient(table, rows, weight, &mut gradients);
            }
            // The learning rate decays linearly to nearly zero during the second half of the steps.
            let rate = LEARNING_RATE * (2.02 - 2.0 * step as f32 / steps as f32).min(1.0);
            let bias_corrections =
                (1.0 / (1.0 - ADAM_BETAS.0.powi(step)), 1.0 / (1.0 - ADAM_BETAS.1.powi(step)));
            for (column, gradient) in gradients.iter_mut().enumerate() {
                backpropagate_softmax(&model.probabilities[column], gradient);
                let moments = first_moments[column]
                    .as_flattened_mut()
                    .iter_mut()
                    .zip(second_moments[column].as_flattened_mut());
                let parameters =
                    logits[column].as_flattened_mut().iter_mut().zip(gradient.as_flattened());
                for ((logit, gradient), (mean, square)) in parameters.zip(moments) {
                    *mean = ADAM_BETAS.0 * *mean + (1.0 - ADAM_BETAS.0) * gradient;
                    *square = ADAM_BETAS.1 * *square + (1.0 - ADAM_BETAS.1) * gradient * gradient;
                    *logit -= rate * bias_corrections.0 * *mean
                        / ((bias_corrections.1 * *square).sqrt() + 1e-12);
                }
                smooth(&counts.columns[column], &mut logits[column], SMOOTHING * rate);
            }
        }
        model.set_logits(&logits);
        model
    }

    /// Returns the probabilities of a column's bins in one class.
    pub(crate) fn bin_probabilities(
        &self,
        column: usize,
        class: usize,
    ) -> impl Iterator<Item = f64> {
        self.probabilities[column].iter().map(move |bin| f64::from(bin[class]))
    }

    /// Sets the probabilities to the softmax within each column and class. Logits stay small enough for `exp`, because
    /// they start below 1 and the optimiser takes few steps, each of which changes a logit only slightly.
    fn set_logits(&mut self, logits: &[Vec<PerClass>]) {
        for (column, logits) in self.probabilities.iter_mut().zip(logits) {
            let mut totals = [0.0; CLASSES];
            for (bin, logits) in column.iter_mut().zip(logits) {
                *bin = logits.map(f32::exp);
                add_scaled(&mut totals, 1.0, bin);
            }
            let inverses = totals.map(f32::recip);
            column.iter_mut().for_each(|bin| *bin = product(bin, &inverses));
        }
    }

    /// Adds the gradient of one table's weighted squared error with respect to the probabilities.
    fn add_gradient(
        &self,
        table: &CountTable,
        rows: f64,
        weight: f32,
        gradients: &mut [Vec<PerClass>],
    ) {
        let Some((&last_column, leading_columns)) = table.columns.split_last() else { return };
        let last_bins = &self.probabilities[last_column];
        for (mut index, counts) in table.counts.chunks(last_bins.len()).enumerate() {
            // Each chunk of counts fixes one bin in each of up to two leading columns. Look up the probabilities of
            // those bins.
            let mut bins = [0; 2];
            let mut factors = [&[1.0; CLASSES]; 2];
            for (position, &column) in leading_columns.iter().enumerate().rev() {
                let column = &self.probabilities[column];
                (bins[position], index) = (index % column.len(), index / column.len());
                factors[position] = &column[bins[position]];
            }
            let joint = product(factors[0], factors[1]);
            let mut joint_gradient = [0.0; CLASSES];
            for ((count, bin), gradient) in
                counts.iter().zip(last_bins).zip(&mut gradients[last_column])
            {
                let error = weight * (dot(&joint, bin) / CLASSES as f32 - (count / rows) as f32);
                add_scaled(gradient, error, &joint);
                add_scaled(&mut joint_gradient, error, bin);
            }
            for (position, &column) in leading_columns.iter().enumerate() {
                add_scaled(
                    &mut gradients[column][bins[position]],
                    1.0,
                    &product(&joint_gradient, factors[1 - position]),
                );
            }
        }
    }
}

/// Returns the number of optimiser steps, which grows with the square root of the signal-to-noise ratio, within
/// `STEP_RANGE` and `MAX_WORK`.
fn step_count(counts: &Counts, signal_to_noise: f64) -> i32 {
    let cells: usize = counts.tables.iter().map(|table| table.counts.len()).sum();
    let steps = (3.5 * signal_to_noise.sqrt())
        .clamp(STEP_RANGE.0, STEP_RANGE.1)
        .min(MAX_WORK / cells as f64);
    if cells == 0 { 0 } else { steps as i32 }
}

/// Moves the logits of neighbouring numeric bins towards each other, without changing their means over the classes.
fn smooth(column: &BinnedColumn, logits: &mut [PerClass], strength: f32) {
    if logits.len() < MIN_SMOOTHED_BINS {
        return;
    }
    let is_range =
        |bin: usize| column.bins[bin].iter().all(|cell| matches!(cell.value, CellValue::Range(..)));
    for bin in (1..logits.len()).filter(|&bin| is_range(bin - 1) && is_range(bin)) {
        let mut difference = logits[bin];
        add_scaled(&mut difference, -1.0, &logits[bin - 1]);
        let mean = dot(&difference, &[1.0; CLASSES]) / CLASSES as f32;
        let difference = difference.map(|difference| difference - mean);
        add_scaled(&mut logits[bin - 1], strength, &difference);
        add_scaled(&mut logits[bin], -strength, &difference);
    }
}

/// Initialises every class near the columns' one-way marginal distributions.
fn initial_logits(counts: &Counts, random: &mut Random) -> Vec<Vec<PerClass>> {
    let spread = if counts.tables.is_empty() { 0.0 } else { INITIAL_SPREAD };
    let mut logits = Vec::new();
    for column in &counts.columns {
        let weights: Vec<f64> =
            column.bins.iter().map(|cells| cells.iter().map(|cell| cell.weight).sum()).collect();
        let total: f64 = weights.iter().sum();
        let bins = weights.iter().map(|weight| {
            let logit = (weight / total).max(1e-6).ln();
            std::array::from_fn(|_| (logit + spread * (2.0 * random.uniform() - 1.0)) as f32)
        });
        logits.push(bins.collect());
    }
    logits
}

/// Turns one column's gradient with respect to its probabilities into that with respect to its logits.
fn backpropagate_softmax(probabilities: &[PerClass], gradients: &mut [PerClass]) {
    let mut means = [0.0; CLASSES];
    for (bin, gradient) in probabilities.iter().zip(gradients.iter()) {
        add_scaled(&mut means, 1.0, &product(bin, gradient));
    }
    for (bin, gradient) in probabilities.iter().zip(gradients) {
        add_scaled(gradient, -1.0, &means);
        *gradient = product(bin, gradient);
    }
}

fn product(a: &PerClass, b: &PerClass) -> PerClass {
    let mut result = *a;
    for class in 0..CLASSES {
        result[class] *= b[class];
    }
    result
}

fn add_scaled(sums: &mut PerClass, factor: f32, values: &PerClass) {
    for class in 0..CLASSES {
        sums[class] += factor * values[class];
    }
}

/// Returns the dot product. It uses 16 partial sums, which lets the compiler vectorise the loop.
fn dot(a: &PerClass, b: &PerClass) -> f32 {
    let mut sums = [0.0; 16];
    for chunk in 0..CLASSES / 16 {
        for lane in 0..16 {
            sums[lane] += a[16 * chunk + lane] * b[16 * chunk + lane];
        }
    }
    sums.iter().sum()
}
