//! Detects target leakage: columns that are derived from the target or were filled in after the outcome.

use super::bounds::Moments;
use crate::counts::Column;

/// A column leaks the target if it eliminates at least this fraction of the errors made by always predicting the
/// majority class.
const EXPLAINED_SHARE: f64 = 0.98;

/// Minimum number of rows in a class, or outside the majority class, for evidence of leakage.
const MIN_ROWS: usize = 10;

/// A column with at least this many distinct values is possibly a person identifier.
pub(super) const MANY_VALUES: usize = 30;

/// If every gap between the values of adjacent classes exceeds this fraction of a column's range, the classes count as
/// natural clusters rather than the result of thresholding that column.
const WIDE_GAP: f64 = 0.15;

/// The target in the sampled rows.
#[derive(Debug)]
pub(super) struct Outcomes {
    /// Each row's numeric target or class index, or NaN if the row is not used.
    pub values: Vec<f64>,
    pub is_numeric: bool,
}

/// How a column determines the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leak {
    /// The column is the target in another form.
    Derived,
    /// The column has many distinct values, and rows with the same value have the same target. This is typical of an
    /// identifier of persons who have several rows.
    ConstantPerValue,
    /// The classes form separate clusters in the column, which can also happen with a legitimate feature.
    SeparatesClasses,
}

impl Outcomes {
    /// Pairs of `x` and the target, for the sampled rows that have both.
    pub fn paired_with(&self, x: impl Iterator<Item = f64>) -> Vec<(f64, f64)> {
        x.zip(self.values.iter().copied()).filter(|(x, y)| !x.is_nan() && !y.is_nan()).collect()
    }

    /// How `column` determines the target, if it does.
    pub fn leak(&self, column: &Column) -> Option<Leak> {
        let cells = || column.sample.iter().copied();
        if column.missing > 0 {
            let presence = cells().map(|cell| f64::from(u8::from(column.is_present(cell))));
            if predicts_target(self.paired_with(presence)) {
                return Some(Leak::Derived);
            }
        }
        if column.is_nearly_numeric() {
            let pairs = self.paired_with(cells().map(|cell| cell.number));
            let numeric_leak = if self.is_numeric {
                is_function(pairs).then_some(Leak::Derived)
            } else {
                separation(&pairs, column.values().count())
            };
            if numeric_leak.is_some() {
                return numeric_leak;
            }
        }
        let codes = cells().map(|cell| f64::from(cell.code));
        if !column.has_all_values || !predicts_target(self.paired_with(codes)) {
            return None;
        }
        let classes = if self.is_numeric { 0 } else { sorted_runs(self.values.clone()).len() };
        let has_many = column.values().count() >= MANY_VALUES.max(2 * classes);
        Some(if has_many { Leak::ConstantPerValue } else { Leak::Derived })
    }
}

/// The distinct numbers with their counts, in rising order. NaN is skipped.
pub(super) fn sorted_runs(mut numbers: Vec<f64>) -> Vec<(f64, usize)> {
    numbers.retain(|number| !number.is_nan());
    numbers.sort_unstable_by(f64::total_cmp);
    numbers.chunk_by(|a, b| a == b).map(|run| (run[0], run.len())).collect()
}

/// Sorts pairs by their first number, then by their second.
pub(super) fn sort_pairs(pairs: &mut [(f64, f64)]) {
    pairs.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.total_cmp(&b.1)));
}

/// The number of rows that do not have the most common value.
fn uncommon_rows(numbers: Vec<f64>) -> usize {
    numbers.len() - sorted_runs(numbers).iter().map(|(_, rows)| *rows).max().unwrap_or(0)
}

/// Whether the group (first number) predicts the target (second) in nearly all rows. A row that is alone in its group
/// counts as mispredicted.
fn predicts_target(mut pairs: Vec<(f64, f64)>) -> bool {
    sort_pairs(&mut pairs);
    let groups = pairs.chunk_by(|a, b| a.0 == b.0).filter(|group| group.len() > 1);
    let majority = |group: &[(f64, f64)]| group.chunk_by(|a, b| a == b).map(<[_]>::len).max();
    let misclassified = pairs.len() - groups.filter_map(majority).sum::<usize>();
    let max_errors = |rows: usize| (1.0 - EXPLAINED_SHARE) * rows as f64;
    if misclassified as f64 > max_errors(pairs.len()) {
        return false;
    }
    let minority_rows = uncommon_rows(pairs.iter().map(|(_, target)| *target).collect());
    minority_rows >= MIN_ROWS && misclassified as f64 <= max_errors(minority_rows)
}

/// Returns the kind of leak if thresholds on a column separate the classes. `pairs` are (column value, class index)
/// pairs.
fn separation(pairs: &[(f64, f64)], distinct_values: usize) -> Option<Leak> {
    // Each class's minimum, maximum and row count.
    let mut spans: Vec<(f64, f64, usize)> = Vec::new();
    for (number, class) in pairs {
        let class = *class as usize;
        if spans.len() <= class {
            spans.resize(class + 1, (f64::INFINITY, f64::NEG_INFINITY, 0));
        }
        let (low, high, rows) = &mut spans[class];
        (*low, *high, *rows) = (low.min(*number), high.max(*number), *rows + 1);
    }
    spans.retain(|(.., rows)| *rows >= MIN_ROWS);
    spans.sort_by(|a, b| a.0.total_cmp(&b.0));
    let gap = spans.windows(2).map(|pair| pair[1].0 - pair[0].1).reduce(f64::min)?;
    let range = spans.last()?.1 - spans.first()?.0;
    let are_clusters = distinct_values > MIN_ROWS
        && gap > WIDE_GAP * range
        && spans.iter().all(|(low, high, _)| low < high);
    (gap > 0.0).then_some(if are_clusters { Leak::SeparatesClasses } else { Leak::Derived })
}

/// Whether a numeric target is a linear function of a column, up to rounding, or a monotonic one such as its logarithm.
/// `pairs` are (column value, target) pairs.
fn is_function(mut pairs: Vec<(f64, f64)>) -> bool {
    // `xy² / (xx * yy)` is the squared correlation between the column and the target.
    let Moments { xx, yy, xy } = Moments::new(pairs.iter().copied());
    // A monotonic function is correlated with its argument, so a nearly uncorrelated column is ruled out without
    // sorting its values.
    if xy * xy < 0.01 * xx * yy {
        return false;
    }
    let (xs, ys) = pairs.iter().copied().unzip();
    if uncommon_rows(xs).min(uncommon_rows(ys)) < MIN_ROWS {
        return false;
    }
    // Negate the target if the correlation is negative, so that only an increasing function has to be tested.
    pairs.iter_mut().for_each(|(_, y)| *y *= xy.signum());
    sort_pairs(&mut pairs);
    xy * xy > 0.9999 * xx * yy || pairs.windows(2).all(|pair| pair[0].1 <= pair[1].1)
}
