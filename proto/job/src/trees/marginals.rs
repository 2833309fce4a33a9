//! The estimates that tree method `centred` takes from the statistics round: the fraction of records in every bin (the
//! marginals), and from these the quantile cuts and category ranks.
//!
//! On a small table, the noise of a count exceeds the number of records in a fine bin. Numeric columns are therefore
//! counted in fewer, wider bins (`model.histogram_bins`), and category counts are shrunk towards their mean. Only
//! correctly rounded f64 operations (`+ - * /` and `sqrt`) are used, in a fixed order, so all parties compute
//! bit-identical results.

use super::estimates::{Outcomes, order_by_principal_component, quantile_cuts};
use crate::arithmetic::ln_ratio;
use crate::data::count_unit::balanced_unit;
use crate::family::trees::Method;
use crate::family::trees::Trees;
use crate::family::trees::bins;
use crate::family::trees::forest::{CUTS, Shape};

/// Fraction of the statistics round's squared sensitivity that goes to the label's totals and moments. All later
/// training rounds depend on these statistics. If each column had the same weight as the label, the label's fraction
/// would be almost 0 in a table with many columns.
const LABEL_SHARE: f64 = 0.3;

impl Outcomes {
    /// Returns the amount that a record adds to its bin's count in each column. For comparison, the record adds 1 to
    /// the total count of its label outcome.
    #[must_use]
    pub fn column_weight(self, trees: &Trees) -> f64 {
        if trees.method != Method::Centred {
            return 1.0;
        }
        let label_squared_norm = (1 + self.moments_squared_norm()) as f64;
        let columns_squared_norm = label_squared_norm * (1.0 - LABEL_SHARE) / LABEL_SHARE;
        (columns_squared_norm / trees.columns.len().max(1) as f64).min(1.0).sqrt()
    }
}

/// Writes the estimates from the statistics round into the model's parameter vector. `noise` is the standard deviation
/// of the noise in each count.
pub(super) fn store_estimates(
    (trees, shape): (&Trees, Shape),
    kind: Outcomes,
    parameters: &mut [f32],
    counts: &[f64],
    noise: f64,
) {
    let (outcomes, weight) = (kind.count(), kind.column_weight(trees));
    let (totals, mut counts) = counts.split_at(outcomes);
    let totals: Vec<f64> = totals.iter().map(|total| total.max(noise / 2.0).max(0.5)).collect();
    let records: f64 = totals.iter().sum();
    let shares: Vec<f64> = totals.iter().map(|total| total / records).collect();
    let mut curvature = 1.0;
    if let Outcomes::Classes(_) = kind {
        // A binary model's single intercept is the log-odds of class 1 against class 0. With one output per class, each
        // intercept is the logarithm of the fraction of records in its class.
        let reference = if shape.outputs() == 1 { totals[0] } else { records };
        let intercepts = parameters[shape.intercepts()].iter_mut().rev().zip(totals.iter().rev());
        intercepts.for_each(|(intercept, total)| *intercept = ln_ratio(*total, reference) as f32);
        // For a class with the share `p`, the curvature (second derivative) of the loss is `p (1 - p)`. Divide it by
        // `max(p, 1 - p)`, as the agencies do with binary gradients (`Target::normalised_gradient`). This gives
        // `min(p, 1 - p)`; use the largest value over the classes.
        curvature = shares.iter().map(|share| share.min(1.0 - share)).fold(0.0, f64::max);
    }
    parameters[shape.curvature()] = curvature as f32;
    let noise = noise / weight;
    let (mut rank_offset, mut marginal_offset) = (shape.ranks().start, shape.marginals().start);
    for (column, categories) in trees.columns.iter().enumerate() {
        // A column with 0 categories is numeric.
        let length = if *categories == 0 {
            trees.numeric_column_counts()
        } else {
            bins(*categories) * outcomes
        };
        let column_counts: Vec<f64> = counts[..length].iter().map(|count| count / weight).collect();
        counts = &counts[length..];
        let (sizes, cuts) = if *categories == 0 {
            let sizes = fine_bins(&column_counts, trees.bins_per_count(), noise);
            let cuts = quantile_cuts(sizes[..sizes.len() - 1].iter().copied());
            (sizes, cuts)
        } else {
            let order =
                order_by_principal_component(&column_counts[..length - outcomes], &shares, noise);
            order
                .iter()
                .enumerate()
                .for_each(|(at, value)| parameters[rank_offset + value] = at as f32);
            let sizes = category_sizes(&column_counts, outcomes, records, noise);
            let cuts = quantile_cuts(order.iter().map(|value| sizes[*value])).map(|cut| cut + 1.0);
            (sizes, cuts)
        };
        parameters[shape.cuts().start + column * CUTS..][..CUTS].copy_from_slice(&cuts);
        let (total, slots) = (sizes.iter().sum::<f64>(), &mut parameters[marginal_offset..]);
        slots.iter_mut().zip(&sizes).for_each(|(share, size)| *share = (size / total) as f32);
        (rank_offset, marginal_offset) =
            (rank_offset + *categories as usize, marginal_offset + sizes.len());
    }
}

/// Returns the mean curvature of the Poisson loss, which is the mean label divided by the `unit` of
/// [`crate::LabelScale`]. `moments` starts with the number of records, the sum of their labels, and the sum of their
/// squared labels. `balanced_max` is the label's upper bound if each record has its own unit.
pub(super) fn curvature_of_count(moments: &[f64], noise: f64, balanced_max: Option<f64>) -> f32 {
    let [count, sum, squares, ..] = moments else { return 1.0 };
    let (count, mean) = (count.max(1.0), sum.max(noise).max(1e-9) / count.max(1.0));
    if let Some(max) = balanced_max {
        return (mean * max / balanced_unit(mean * max)).max(0.05) as f32;
    }
    let deviation = (squares / count - mean * mean).max(0.0).sqrt();
    (mean / (4.0 * mean.max(deviation))).max(0.05) as f32
}

/// Estimates the record count of each fine bin of a numeric column, followed by the count of missing values. Only the
/// count of missing values can be 0.
fn fine_bins(counts: &[f64], bins_per_count: usize, noise: f64) -> Vec<f64> {
    // Half of the noise's standard deviation is subtracted from each count, and a small floor keeps every bin positive.
    // `bins(0)` is the number of bins of a numeric column, including the bin for missing values.
    let fine_bin_count = bins(0) - 1;
    let size = |bin: usize| {
        let group = bin / bins_per_count;
        let width = bins_per_count.min(fine_bin_count - group * bins_per_count);
        ((counts[group] - 0.5 * noise).max(0.0) + 0.1 * noise + 1e-6) / width as f64
    };
    let missing = (counts[counts.len() - 1] - 2.0 * noise).max(0.0);
    (0..fine_bin_count).map(size).chain([missing]).collect()
}

/// Estimates the record count of each category, followed by the count of missing values. The counts, indexed as
/// `[category][outcome]`, are shrunk towards a uniform distribution by the fraction of their variance that is noise
/// (James-Stein).
fn category_sizes(counts: &[f64], outcomes: usize, records: f64, noise: f64) -> Vec<f64> {
    let noise = noise * (outcomes as f64).sqrt();
    let mut sizes: Vec<f64> = counts.chunks_exact(outcomes).map(|bin| bin.iter().sum()).collect();
    let missing = sizes.pop().map_or(0.0, |count| (count - 2.0 * noise).max(0.0));
    let categories = sizes.len().max(1) as f64;
    let (mean, uniform_count) =
        (sizes.iter().sum::<f64>() / categories, (records - missing).max(1.0) / categories);
    let variance = sizes.iter().map(|size| (size - mean) * (size - mean)).sum::<f64>() / categories;
    let shrinkage_factor =
        if variance > noise * noise { 1.0 - noise * noise / variance } else { 0.0 };
    let shrunk = |size: f64| {
        (uniform_count + shrinkage_factor * (size - mean)).max(0.0)
            + 0.001 * uniform_count
            + 0.05 * noise
    };
    sizes.into_iter().map(shrunk).chain([missing]).collect()
}
