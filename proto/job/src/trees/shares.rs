//! Estimates how the training records are distributed over the bins of each column.
//!
//! Uses only values that a released forest already contains (its `marginals`, or else the quantiles in its `cuts`), so
//! the estimates reveal nothing new.

use crate::family::trees::Trees;
use crate::family::trees::bins;
use crate::family::trees::forest::{CUTS, Shape};

/// The fraction of all records that is spread evenly over a column's bins, so that no bin is estimated to be empty. It
/// equals the resolution of the quantiles.
const SMOOTHING: f64 = 1.0 / (CUTS + 1) as f64;

/// The estimated share of records in each [bin](super::bin) of each column. A column's shares are positive and sum to 1.
///
/// A forest without marginals has only quantiles. Quantiles do not give the number of missing values, so the bin for
/// missing values gets only its part of `SMOOTHING`. Nor do they show which category is more frequent in a column with
/// two categories. Returns `None` if `parameters` is too short.
#[must_use]
pub fn bin_shares(trees: &Trees, outputs: usize, parameters: &[f32]) -> Option<Vec<Vec<f64>>> {
    let shape = Shape::new(trees, outputs);
    let cuts = parameters.get(shape.cuts())?.chunks_exact(CUTS);
    let mut ranks = parameters.get(shape.ranks())?;
    let mut marginals = parameters.get(shape.marginals())?.iter();
    let mut columns = Vec::with_capacity(trees.columns.len());
    for (cuts, categories) in cuts.zip(&trees.columns) {
        let (column_ranks, rest) = ranks.split_at_checked(*categories as usize)?;
        ranks = rest;
        // The parameters come from a file, so a stored share may be any number.
        let sanitise =
            |share: &f32| if (0.0..=1.0).contains(share) { f64::from(*share) } else { 0.0 };
        let mut shares: Vec<f64> =
            marginals.by_ref().take(bins(*categories)).map(sanitise).collect();
        if shares.is_empty() {
            // A numeric column has 0 categories. The last bin, which is for missing values, is appended afterwards.
            shares = match categories {
                0 => number_shares(cuts, bins(0) - 1),
                _ => category_shares(cuts, column_ranks),
            };
            shares.push(0.0);
        }
        let smoothing_per_bin = SMOOTHING / shares.len() as f64;
        let total = shares.iter().sum::<f64>() + SMOOTHING;
        columns.push(shares.into_iter().map(|share| (share + smoothing_per_bin) / total).collect());
    }
    Some(columns)
}

/// Estimates a numeric column's bin shares from its cuts. Each cut is the last bin to the left of a quantile.
fn number_shares(cuts: &[f32], bins: usize) -> Vec<f64> {
    let counts = cuts_per_boundary(cuts.iter().copied(), bins - 1);
    // Whether a boundary has at least one cut or is an end of the column's range.
    let is_used = |boundary: Option<usize>| {
        boundary.and_then(|boundary| counts.get(boundary)).is_none_or(|n| *n > 0)
    };
    // Each quantile was moved to the nearest bin boundary. Where consecutive bins are empty, all quantiles at the
    // boundary before them are attributed to the bin on its left, and all at the boundary after them to the bin on its
    // right. Elsewhere a boundary's quantiles are divided evenly between its two bins.
    shares_between(&counts, |boundary| {
        match (is_used(boundary.checked_sub(1)), is_used(Some(boundary + 1))) {
            (true, false) => 1.0,
            (false, true) => 0.0,
            _ => 0.5,
        }
    })
}

/// Estimates each category's share from the column's cuts. `ranks` gives each category's position when the categories
/// are sorted by their outcome rates (see `forest.rs`). Each cut is the first rank to the right of a quantile.
fn category_shares(cuts: &[f32], ranks: &[f32]) -> Vec<f64> {
    let counts = cuts_per_boundary(cuts.iter().map(|cut| cut - 1.0), ranks.len() - 1);
    let by_rank = shares_between(&counts, |_| 0.5);
    // The ranks are parameters, which may come from any file, so an impossible one gets no share.
    ranks.iter().map(|rank| by_rank.get(*rank as usize).copied().unwrap_or(0.0)).collect()
}

fn cuts_per_boundary(cuts: impl Iterator<Item = f32>, boundaries: usize) -> Vec<usize> {
    let mut counts = vec![0; boundaries];
    for cut in cuts {
        if let Some(count) = counts.get_mut(cut as usize) {
            *count += 1;
        }
    }
    counts
}

/// Converts the number of quantiles at each bin boundary into bin shares. `left_fraction` returns the fraction of a
/// boundary's quantiles that belongs to the bin on its left.
fn shares_between(counts: &[usize], left_fraction: impl Fn(usize) -> f64) -> Vec<f64> {
    let (mut earlier_cuts, mut previous_cumulative) = (0, 0.0);
    let mut shares = Vec::with_capacity(counts.len() + 1);
    for (boundary, count) in counts.iter().enumerate() {
        let cumulative =
            (earlier_cuts as f64 + left_fraction(boundary) * *count as f64) / CUTS as f64;
        shares.push(cumulative - previous_cumulative);
        (earlier_cuts, previous_cumulative) = (earlier_cuts + count, cumulative);
    }
    shares.push(1.0 - previous_cumulative);
    shares
}

#[cfg(test)]
mod tests {
    use super::super::estimates::quantile_cuts;
    use super::*;

    #[test]
    fn shares_of_numbers_are_recovered_from_their_quantiles() {
        // Three distributions over 100 bins: a binary flag, three distinct grades and a linearly rising density.
        let mut flag = vec![0.0; 100];
        (flag[0], flag[99]) = (0.9, 0.1);
        let mut grades = vec![0.0; 100];
        (grades[10], grades[40], grades[70]) = (0.6, 0.1, 0.3);
        let slope: Vec<f64> = (0..100).map(|bin| f64::from(2 * bin + 1) / 10_000.0).collect();
        for truth in [flag, grades, slope] {
            let found = number_shares(&quantile_cuts(truth.iter().copied()), truth.len());
            let mut gap = 0.0;
            for (found, truth) in found.iter().zip(&truth) {
                gap += found - truth;
                assert!(
                    *found >= 0.0 && gap.abs() < 0.02,
                    "estimated {found}, expected {truth}, cumulative error {gap}"
                );
            }
        }
    }

    #[test]
    fn shares_of_a_category_follow_its_ranks() {
        let by_rank = [0.05, 0.05, 0.05, 0.05, 0.2, 0.2, 0.2, 0.2];
        let cuts = quantile_cuts(by_rank.into_iter()).map(|cut| cut + 1.0);
        let found = category_shares(&cuts, &[5.0, 1.0, 0.0, 2.0, 3.0, 4.0, 6.0, 7.0]);
        assert!((found[0] - 0.2).abs() < 0.02 && (found[1] - 0.05).abs() < 0.02, "{found:?}");
        assert_eq!(category_shares(&[1.0; CUTS], &[0.0]), [1.0]);
    }
}
