//! Detects numbers that are codes, such as ZIP codes or department numbers, whose order and size mean nothing.

use tributary_value::matching::is_coded;

use super::columns::Column;
use super::leaks::{Outcomes, sort_pairs, sorted_runs};

/// Trees can isolate each of fewer values by thresholds, so reading them as numbers loses little.
const MIN_VALUES: usize = 12;

/// Standard deviations by which neighbouring values must differ in their targets more than chance allows.
const MIN_Z_SCORE: f64 = 5.0;

/// Neighbouring values must differ at least this much, relative to arbitrary values. It is 1 for codes in random order and
/// near 0 for a smooth effect.
const MIN_ROUGHNESS: f64 = 0.5;

/// Classes that are tested, the most common first.
const TESTED_CLASSES: usize = 3;

/// Whether some values are written with leading zeros, as `007` or `02139`.
pub(super) fn is_zero_padded(column: &Column) -> bool {
    column.numbers.whole
        && column.values().any(|value| value.text.starts_with('0') && is_coded(&value.text))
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
    if outcomes.is_numeric {
        // Ranks, because a few large targets would make any column look rough.
        let mut targets: Vec<f64> = pairs.iter().map(|(_, target)| *target).collect();
        targets.sort_unstable_by(f64::total_cmp);
        return is_rough(&pairs, |target| targets.partition_point(|other| *other < target) as f64);
    }
    let mut classes = sorted_runs(outcomes.values.clone());
    classes.sort_by_key(|(_, rows)| std::cmp::Reverse(*rows));
    classes.truncate(TESTED_CLASSES.min(classes.len().saturating_sub(1)));
    let rough = classes
        .iter()
        .filter(|(class, _)| is_rough(&pairs, |target| f64::from(u8::from(target == *class))));
    2 * rough.count() > classes.len()
}

/// Compares the mean scores of neighbouring values (von Neumann's successive differences) with those of values that are far
/// apart in the order. Both are in units of what chance alone would give.
fn is_rough(sorted_pairs: &[(f64, f64)], score: impl Fn(f64) -> f64) -> bool {
    let (mut groups, mut sum, mut squares) = (Vec::new(), 0.0, 0.0);
    for group in sorted_pairs.chunk_by(|a, b| a.0 == b.0) {
        let scores = group.iter().map(|(_, target)| score(*target));
        let (own, own_squares) =
            scores.fold((0.0, 0.0), |(s, q), score| (s + score, q + score * score));
        groups.push((own / group.len() as f64, group.len() as f64));
        (sum, squares) = (sum + own, squares + own_squares);
    }
    let rows = sorted_pairs.len() as f64;
    let variance = squares / rows - (sum / rows).powi(2);
    if groups.len() < MIN_VALUES || variance <= 0.0 {
        return false;
    }
    // The mean excess of the squared differences over chance, and its standard error.
    let excess = |distance: usize| {
        let pairs = groups.iter().zip(groups.iter().skip(distance));
        let terms: Vec<f64> =
            pairs.map(|(a, b)| (a.0 - b.0).powi(2) / (1.0 / a.1 + 1.0 / b.1) / variance).collect();
        let count = terms.len() as f64;
        let mean = terms.iter().sum::<f64>() / count;
        // A few large steps, or a rare outcome, widen the spread beyond the 2 of a chi-squared term.
        let spread = terms.iter().map(|term| (term - mean).powi(2)).sum::<f64>() / count;
        (mean - 1.0, (spread.max(2.0) / count).sqrt())
    };
    let (near, error) = excess(1);
    let far = excess(groups.len() / 2).0.max(excess(groups.len() / 4).0);
    // With few values the z-score is limited to about the square root of half their number.
    let needed = MIN_Z_SCORE.min(0.45 * (groups.len() as f64).sqrt());
    near > needed * error
        && near > MIN_Z_SCORE * (3.0 / groups.len() as f64).sqrt()
        && near > MIN_ROUGHNESS * far
}

/// Whether a numeric target may hold codes such as 401.9 or 5812: a few irregular values, nearly all of them common.
///
/// Measurements fill their grid, have rare values in their tails, or are round numbers.
pub(super) fn may_be_codes(column: &Column) -> bool {
    let numbers: Vec<(f64, u64)> =
        column.values().filter_map(|value| Some((value.number()?, value.rows))).collect();
    let has_decimals = |scale: &f64| {
        numbers.iter().all(|(number, _)| (number * scale - (number * scale).round()).abs() < 1e-6)
    };
    let Some(scale) = [1.0, 10.0, 100.0].into_iter().find(has_decimals) else { return false };
    let mut steps: Vec<f64> = numbers.iter().map(|(number, _)| (number * scale).round()).collect();
    steps.sort_unstable_by(f64::total_cmp);
    let mut gaps: Vec<f64> = steps.windows(2).map(|pair| pair[1] - pair[0]).collect();
    let is_round = 2 * gaps.iter().filter(|gap| *gap % 5.0 == 0.0).count() > gaps.len();
    gaps.sort_unstable_by(f64::total_cmp);
    let (Some(smallest), Some(median)) = (gaps.first(), gaps.get(gaps.len() / 2)) else {
        return false;
    };
    let is_irregular = *median >= 5.0 && *median > 2.0 * smallest;
    let common = numbers.iter().filter(|(_, rows)| *rows >= 3).count();
    column.numbers.min() >= 1.0 && is_irregular && !is_round && common * 10 >= numbers.len() * 9
}
