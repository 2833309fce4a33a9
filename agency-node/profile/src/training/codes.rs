//! Detects numbers that are codes, such as ZIP codes or department numbers, whose order and magnitude mean nothing.

use super::bounds::Moments;
use super::identifiers::is_dense;
use super::leaks::{Outcomes, sort_pairs, sorted_runs};
use crate::counts::Column;

/// Minimum number of distinct values that a column needs to be tested for codes. With fewer, trees can isolate each
/// value by thresholds, so reading codes as numbers loses little.
const MIN_VALUES: usize = 12;

/// Minimum z-score of the mean squared difference between the mean targets of adjacent values, for a column to count as
/// codes.
const MIN_Z_SCORE: f64 = 5.0;

/// For codes, a few contiguous ranges explain at most this fraction of the target variance that the individual values
/// explain. For a measurement, the fraction is near 1.
const MAX_ORDERED_SHARE: f64 = 0.5;

/// Value frequencies count as smooth if those of distant values differ more than this many times as much as those of
/// adjacent values. The ratio is about 3 for bank balances, 1 for shuffled codes, and up to 1.6 for codes numbered by
/// first appearance.
const SMOOTH_FREQUENCIES: f64 = 1.7;

/// Codes that are numbered in order of frequency have smooth frequencies, as a column of counts does. Smooth
/// frequencies therefore do not rule out codes in a non-negative column with at least this many distinct integers that
/// fill at least half of their range.
const MIN_RANKED_VALUES: usize = 100;

/// A numeric target may hold codes, such as diagnoses, only if the median gap between adjacent values is at least this
/// large, in units of the last decimal place.
const MIN_CODE_SPACING: f64 = 20.0;

/// The largest absolute value on a rating scale.
const MAX_SCALE_POINT: f64 = 10.0;

/// Maximum number of target classes against which a column is tested. The most frequent are chosen.
const TESTED_CLASSES: usize = 3;

/// Whether a column may be a rating scale, such as 1 to 7 or -3 to 3, on which the target depends smoothly or not at
/// all. A name such as `party_id` is then no evidence of codes.
pub(super) fn may_be_scale(column: &Column, outcomes: &Outcomes) -> bool {
    let numbers = &column.numbers;
    if numbers.min().abs().max(numbers.max().abs()) > MAX_SCALE_POINT {
        return false;
    }
    let mut pairs = outcomes.paired_with(column.sample.iter().map(|cell| cell.number));
    if !outcomes.is_numeric {
        let commonest = sorted_runs(outcomes.values.clone()).into_iter().max_by_key(|run| run.1);
        let class = commonest.map_or(0.0, |(class, _)| class);
        pairs.iter_mut().for_each(|(_, target)| *target = f64::from(u8::from(*target == class)));
    }
    sort_pairs(&mut pairs);
    let (total, rows) = (Moments::new(pairs.iter().copied()), pairs.len() as f64);
    let groups: Vec<&[(f64, f64)]> = pairs.chunk_by(|a, b| a.0 == b.0).collect();
    // The sums of squares that the individual values explain, and that a straight line explains.
    let within: f64 = groups.iter().map(|group| Moments::new(group.iter().copied()).yy).sum();
    let (between, linear) = (total.yy - within, total.xy * total.xy / total.xx);
    // If the target is linear in the column, the lack of fit is chi-squared with this many degrees of freedom.
    let freedom = groups.len().saturating_sub(2) as f64;
    let lack_of_fit = (between - linear) / (total.yy / rows);
    let is_unordered = lack_of_fit > freedom + MIN_Z_SCORE * (2.0 * freedom).sqrt()
        && linear < MAX_ORDERED_SHARE * between;
    groups.len() > 2 && !is_unordered
}

/// Whether the target depends on the value of a numeric column but not on the order of the values.
pub(super) fn is_unordered(column: &Column, outcomes: &Outcomes) -> bool {
    if !column.has_all_values
        || column.values().count() < MIN_VALUES
        || column.rows_per_value() < 3.0
    {
        return false;
    }
    let mut pairs = outcomes.paired_with(column.sample.iter().map(|cell| cell.number));
    sort_pairs(&mut pairs);
    let may_be_ranks = column.numbers.min() >= 0.0
        && is_dense(column)
        && column.values().count() >= MIN_RANKED_VALUES;
    // Values below -1, or smooth frequencies, indicate a measurement rather than codes.
    if column.numbers.min() < -1.0 || (!may_be_ranks && has_smooth_frequencies(&pairs)) {
        return false;
    }
    if outcomes.is_numeric {
        // Use the targets' ranks, because a few outliers would make the target look erratic in any column.
        let mut targets: Vec<f64> = pairs.iter().map(|(_, target)| *target).collect();
        targets.sort_unstable_by(f64::total_cmp);
        return varies_erratically(&pairs, |target| {
            targets.partition_point(|other| *other < target) as f64
        });
    }
    let mut classes = sorted_runs(outcomes.values.clone());
    classes.sort_by_key(|(_, rows)| std::cmp::Reverse(*rows));
    classes.truncate(TESTED_CLASSES.min(classes.len().saturating_sub(1)));
    let erratic_classes = classes.iter().filter(|(class, _)| {
        varies_erratically(&pairs, |target| f64::from(u8::from(target == *class)))
    });
    2 * erratic_classes.count() > classes.len()
}

/// Whether neighbouring values have similar frequencies while distant values do not, as is typical of a measurement.
fn has_smooth_frequencies(sorted_pairs: &[(f64, f64)]) -> bool {
    // The square root stabilises the variance of the counts.
    let roots: Vec<f64> =
        sorted_pairs.chunk_by(|a, b| a.0 == b.0).map(|group| (group.len() as f64).sqrt()).collect();
    let difference = |distance: usize| {
        let pairs = roots.iter().zip(roots.iter().skip(distance));
        pairs.map(|(a, b)| (a - b).abs()).sum::<f64>()
            / roots.len().saturating_sub(distance).max(1) as f64
    };
    difference(roots.len() / 2) > SMOOTH_FREQUENCIES * difference(1)
}

/// Whether the mean scores of neighbouring values differ more than by chance (von Neumann's successive differences),
/// and a few ranges of values do not explain these differences. `sorted_pairs` are (column value, target) pairs, and
/// `score` converts a target to the number that is averaged.
fn varies_erratically(sorted_pairs: &[(f64, f64)], score: impl Fn(f64) -> f64) -> bool {
    // For each distinct value, collect the sum of its scores and its row count.
    let (mut groups, mut squares): (Vec<(f64, f64)>, f64) = (Vec::new(), 0.0);
    for group in sorted_pairs.chunk_by(|a, b| a.0 == b.0) {
        let scores = group.iter().map(|(_, target)| score(*target));
        groups.push((scores.inspect(|score| squares += score * score).sum(), group.len() as f64));
    }
    let rows = sorted_pairs.len() as f64;
    let mean = groups.iter().map(|(sum, _)| sum).sum::<f64>() / rows;
    let variance = squares / rows - mean * mean;
    if groups.len() < MIN_VALUES || variance <= 0.0 {
        return false;
    }
    // Each term is the squared, standardised difference between the mean scores of two adjacent values. If the target
    // does not depend on the value, the term is chi-squared with mean 1 and variance 2.
    let term = |a: (f64, f64), b: (f64, f64)| {
        (a.0 / a.1 - b.0 / b.1).powi(2) / (1.0 / a.1 + 1.0 / b.1) / variance
    };
    let terms: Vec<f64> = groups.windows(2).map(|pair| term(pair[0], pair[1])).collect();
    let count = terms.len() as f64;
    // The amount by which the mean term exceeds 1, its expected value under chance alone.
    let excess = terms.iter().sum::<f64>() / count - 1.0;
    // Test `excess` twice: against the terms' theoretical variance (3 per term, including the covariance of adjacent
    // terms), and against their empirical variance, which a few large jumps or a rare outcome inflate. With few values
    // the second test cannot reach `MIN_Z_SCORE`, so it requires a lower z-score.
    let term_variance = terms.iter().map(|term| (term - 1.0 - excess).powi(2)).sum::<f64>() / count;
    let is_significant = excess > MIN_Z_SCORE * (3.0 / count).sqrt()
        && excess > MIN_Z_SCORE.min(0.45 * count.sqrt()) * (term_variance / count).sqrt();
    // The sum of squares between groups, minus its expected value under chance alone.
    let explained = |groups: &[(f64, f64)]| {
        groups.iter().map(|(sum, rows)| (sum - mean * rows).powi(2) / rows - variance).sum::<f64>()
    };
    is_significant && explained(&ranges(&groups, rows)) < MAX_ORDERED_SHARE * explained(&groups)
}

/// Merges neighbouring groups (each a sum of scores and a row count) into a few ranges with about equally many rows.
fn ranges(groups: &[(f64, f64)], rows: f64) -> Vec<(f64, f64)> {
    // Exclude the most frequent value when sizing the ranges. Otherwise a value that fills most rows, such as 0, would
    // leave all other values in a single range.
    let largest = groups.iter().map(|(_, rows)| *rows).fold(0.0, f64::max);
    let size = (rows - largest) / (groups.len() / 5).clamp(3, 16) as f64;
    let mut ranges: Vec<(f64, f64)> = Vec::new();
    for group in groups {
        match ranges.last_mut().filter(|range| range.1 < size) {
            Some(range) => *range = (range.0 + group.0, range.1 + group.1),
            None => ranges.push(*group),
        }
    }
    ranges
}

/// Whether a numeric target may hold codes such as 401.9 or 5812: a few irregularly spaced values, of which at least 90
/// % occur in three or more rows.
///
/// By contrast, measurements take most of the values that their decimal places allow within their range, have rare
/// values in their tails, or are round numbers.
pub(super) fn may_be_codes(column: &Column) -> bool {
    let numbers: Vec<(f64, u64)> =
        column.values().filter_map(|value| Some((value.number()?, value.rows))).collect();
    // Whether multiplying by `scale` makes every number an integer.
    let gives_integers = |scale: &f64| {
        numbers.iter().all(|(number, _)| (number * scale - (number * scale).round()).abs() < 1e-6)
    };
    let Some(scale) = [1.0, 10.0, 100.0].into_iter().find(gives_integers) else { return false };
    let mut scaled_values: Vec<f64> =
        numbers.iter().map(|(number, _)| (number * scale).round()).collect();
    scaled_values.sort_unstable_by(f64::total_cmp);
    let mut gaps: Vec<f64> = scaled_values.windows(2).map(|pair| pair[1] - pair[0]).collect();
    let is_round = 2 * gaps.iter().filter(|gap| *gap % 5.0 == 0.0).count() > gaps.len();
    gaps.sort_unstable_by(f64::total_cmp);
    let (Some(smallest), Some(median)) = (gaps.first(), gaps.get(gaps.len() / 2)) else {
        return false;
    };
    let is_irregular = *median >= MIN_CODE_SPACING && *median > 2.0 * smallest;
    let common = numbers.iter().filter(|(_, rows)| *rows >= 3).count();
    column.numbers.min() >= 1.0 && is_irregular && !is_round && common * 10 >= numbers.len() * 9
}
