//! Finds sentinels, which are numbers that are not measurements: codes for "unknown" such as 999999999 or -99, and
//! gross typing errors.
//!
//! The evidence is a gap. A heavy tail thins out gradually, whereas a sentinel lies far beyond the next value.

use tributary_value::number::format_thousands;

use crate::profile::columns::Column;

/// Minimum number of numeric cells that a column needs for a gap to be evidence of a sentinel.
const MIN_NUMBERS: u64 = 20;

/// A value that looks like a code is a sentinel if `(value - anchor) / (next - anchor)` exceeds this ratio. `next` is
/// the nearest less extreme value, and `anchor` is the quartile on the opposite side of the median.
const CODE_GAP: f64 = 3.0;

/// The largest values of integer types, which programs write for "unknown".
const INTEGER_LIMITS: [f64; 6] =
    [32_767.0, 32_768.0, 65_535.0, 2_147_483_647.0, 2_147_483_648.0, 4_294_967_295.0];

/// Thresholds for outliers that do not look like missing-value codes: the minimum ratio of an outlier's distance from
/// the bulk of the values to the next value's distance from it (`gap`), and the maximum fraction of rows that may be
/// outliers (`max_share`).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Strictness {
    gap: f64,
    max_share: f64,
}

/// The thresholds for features classify values as outliers readily, because a feature's outliers are usually only
/// clamped, which loses little accuracy if they are real measurements.
pub(crate) const FEATURE_STRICTNESS: Strictness = Strictness { gap: 10.0, max_share: 0.01 };

/// The thresholds for targets classify only very extreme values as outliers, because rows with an outlying target are
/// left out. Even for a Pareto tail with index 1, only one table in 100 has such a gap.
pub(crate) const TARGET_STRICTNESS: Strictness = Strictness { gap: 100.0, max_share: 0.001 };

/// The numbers of a column, without its sentinels.
#[derive(Debug, Clone)]
pub(crate) struct Measurements {
    /// The smallest number of the whole column that is not a sentinel.
    pub min: f64,
    /// The largest number of the whole column that is not a sentinel.
    pub max: f64,
    /// The numbers of the sampled rows, without sentinels, in ascending order.
    pub sorted: Vec<f64>,
    /// The values below `min` and above `max`, with their row counts.
    pub sentinels: Vec<(f64, u64)>,
}

impl Measurements {
    /// Separates the sentinels of a column from its other numbers. If `strictness` is `None`, every number is kept.
    pub fn new(column: &Column, strictness: Option<Strictness>) -> Self {
        let numbers = &column.numbers;
        let mut sorted: Vec<f64> = column
            .sample
            .iter()
            .map(|cell| cell.number)
            .filter(|number| !number.is_nan())
            .collect();
        sorted.sort_unstable_by(f64::total_cmp);
        let (mut low_sentinels, mut high_sentinels) = (0, 0);
        if let Some(strictness) = strictness.filter(|_| numbers.count >= MIN_NUMBERS) {
            // Use the quartiles of the distinct values, so that a sentinel counts once however many rows contain it.
            let mut distinct = sorted.clone();
            distinct
                .extend(numbers.lowest.iter().chain(&numbers.highest).map(|(number, _)| *number));
            distinct.sort_by(f64::total_cmp);
            distinct.dedup();
            let quarter = distinct.len() / 4;
            let count_sentinels = |extremes, anchor: Option<&f64>| {
                let anchor = anchor.copied().unwrap_or_default();
                beyond_gap(extremes, anchor, (distinct.len(), numbers.count), strictness)
            };
            high_sentinels = count_sentinels(&numbers.highest, distinct.get(quarter));
            low_sentinels = count_sentinels(&numbers.lowest, distinct.iter().rev().nth(quarter));
            if distinct.len() > MIN_NUMBERS as usize {
                low_sentinels = low_sentinels.max(negative_codes(&numbers.lowest));
            }
            low_sentinels = low_sentinels.max(small_negative_codes(&numbers.lowest));
        }
        let value_at = |extremes: &[(f64, u64)], at: usize| {
            extremes.get(at).map_or(0.0, |(number, _)| *number)
        };
        let (min, max) =
            (value_at(&numbers.lowest, low_sentinels), value_at(&numbers.highest, high_sentinels));
        sorted.retain(|number| (min..=max).contains(number));
        let sentinels = numbers
            .lowest
            .iter()
            .take(low_sentinels)
            .chain(numbers.highest.iter().take(high_sentinels));
        Self { min, max, sorted, sentinels: sentinels.copied().collect() }
    }

    pub fn mean(&self) -> f64 {
        self.sorted.iter().sum::<f64>() / self.sorted.len().max(1) as f64
    }

    /// Whether there are sentinels and each lies below `min` or far above `max`, so that they cannot be top-coded
    /// values, such as an income of "99999 or more".
    pub fn has_remote_sentinels(&self) -> bool {
        let margin = FEATURE_STRICTNESS.gap * (self.max - self.min);
        let is_remote =
            |(number, _): &(f64, u64)| *number < self.min || *number > self.max + margin;
        !self.sentinels.is_empty() && self.sentinels.iter().all(is_remote)
    }

    /// The sentinels as they are written in options and mapping rules.
    pub fn sentinel_texts(&self) -> Vec<String> {
        self.sentinels.iter().map(|(number, _)| format_number(*number)).collect()
    }

    /// Describes the sentinels of `column` in one sentence, without a final full stop.
    pub fn describe_sentinels(&self, column: &str) -> String {
        let rows: u64 = self.sentinels.iter().map(|(_, rows)| rows).sum();
        format!(
            "Column {column:?} has {} in {}, far from its other values ({} to {}), probably a code for \"unknown\" or an error",
            self.sentinel_texts().join(", "),
            count_of_rows(rows),
            format_number(self.min),
            format_number(self.max),
        )
    }
}

/// Formats a row count, as in "1 row" or "1,200 rows".
pub(crate) fn count_of_rows(rows: u64) -> String {
    format!("{} {}", format_thousands(rows), if rows == 1 { "row" } else { "rows" })
}

/// Formats a number in decimal notation, or in scientific notation if the decimal form would be too long.
fn format_number(number: f64) -> String {
    let plain = number.to_string();
    if plain.len() > 24 { format!("{number:e}") } else { plain }
}

/// How many of the `extremes` lie beyond a gap. Distances are measured from `anchor`, a quartile on the opposite side.
/// `extremes` are the column's lowest or highest values with their row counts, outermost first. `distinct` is the
/// number of distinct values, of which fewer than half may be sentinels.
fn beyond_gap(
    extremes: &[(f64, u64)],
    anchor: f64,
    (distinct, rows): (usize, u64),
    strictness: Strictness,
) -> usize {
    let is_gap_after = |count: &usize| {
        let (outer, inner) = extremes.split_at(*count);
        let (Some((last, _)), Some((next, _))) = (outer.last(), inner.first()) else {
            return false;
        };
        let ratio = (last - anchor) / (next - anchor);
        let outer_rows: u64 = outer.iter().map(|(_, rows)| rows).sum();
        let is_rare = outer_rows as f64 <= (strictness.max_share * rows as f64).max(2.0);
        let is_outlier = ratio > strictness.gap && (is_rare || *count == 1);
        let are_codes =
            ratio > CODE_GAP && outer.iter().all(|(number, _)| looks_like_code(*number));
        ratio.is_finite() && (is_outlier || are_codes)
    };
    (1..extremes.len().min(distinct.div_ceil(2))).rev().find(is_gap_after).unwrap_or(0)
}

/// How many of the lowest values are codes such as -999. The result is 0 if the column has any other negative numbers.
fn negative_codes(lowest: &[(f64, u64)]) -> usize {
    let negative = lowest.iter().take_while(|(number, _)| *number < 0.0).count();
    let is_code =
        |(number, rows): &(f64, u64)| *number <= -77.0 && *rows > 1 && looks_like_code(*number);
    if negative < lowest.len() && lowest.iter().take(negative).all(is_code) { negative } else { 0 }
}

/// How many of the lowest values are the survey codes -7, -8 and -9, in a column whose other numbers are not negative.
/// A measurement that reaches -7 would also have values between -7 and 0.
fn small_negative_codes(lowest: &[(f64, u64)]) -> usize {
    let is_code = |(number, rows): &&(f64, u64)| [-9.0, -8.0, -7.0].contains(number) && *rows > 1;
    let codes = lowest.iter().take_while(is_code).count();
    let others = lowest.get(codes..).unwrap_or_default();
    if others.len() >= 2 && others.iter().all(|(number, _)| *number >= 0.0) { codes } else { 0 }
}

/// Whether a number is written like a missing-value code: 99, 9998, 999.9, 7777, -9 or the limit of an integer type.
fn looks_like_code(number: f64) -> bool {
    let digits: Vec<u8> = number.abs().to_string().bytes().filter(u8::is_ascii_digit).collect();
    match digits.as_slice() {
        [digit] => number < 0.0 && *digit >= b'7',
        [leading @ .., last] => {
            let is_nines = leading.iter().all(|digit| *digit == b'9') && *last >= b'5';
            let is_repeated = *last >= b'6' && leading.iter().all(|digit| digit == last);
            is_nines || is_repeated || INTEGER_LIMITS.contains(&number.abs())
        }
        [] => false,
    }
}
