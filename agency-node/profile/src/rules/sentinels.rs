//! Finds sentinels, which are numbers that are not measurements: codes for "unknown" such as 999999999 or -99, and
//! gross typing errors.
//!
//! The evidence is a gap. A heavy tail thins out gradually, whereas a sentinel lies far beyond the next value.

use tributary_value::calendar::Moment;

use crate::numbers::Numbers;
use crate::wording::{count_of_rows, format_number};

/// Minimum number of numeric cells that a column needs for a gap to be evidence of a sentinel.
const MIN_NUMBERS: u64 = 20;

/// A value that looks like a code is a sentinel if `(value - anchor) / (next - anchor)` exceeds this ratio. `next` is
/// the nearest less extreme value, and `anchor` is the quartile on the opposite side of the median.
const CODE_GAP: f64 = 3.0;

/// The largest values of integer types, which programs write for "unknown".
const INTEGER_LIMITS: [f64; 6] =
    [32_767.0, 32_768.0, 65_535.0, 2_147_483_647.0, 2_147_483_648.0, 4_294_967_295.0];

/// The dates that spreadsheets and databases write for an empty date.
const EMPTY_DATES: [&str; 5] =
    ["0001-01-01", "1753-01-01", "1899-12-30", "1899-12-31", "1900-01-01"];

/// One of `EMPTY_DATES` is a placeholder if the next date is at least this many days later.
const DATE_GAP_DAYS: i64 = 5 * 365;

/// A date in this year or later is a placeholder for "never" or "unknown".
const FIRST_PLACEHOLDER_YEAR: i64 = 2999;

/// Thresholds for outliers that do not look like missing-value codes.
#[derive(Debug, Clone, Copy)]
pub struct Strictness {
    /// The minimum ratio of an outlier's distance from the bulk of the values to the next value's distance from it.
    pub(crate) gap: f64,
    /// The maximum fraction of rows that may be outliers.
    max_share: f64,
    /// Whether 7, 8 and 9 can be sentinels. They are too often real for any use other than a warning.
    suspects_digits: bool,
}

/// The thresholds for features classify values as outliers readily, because a feature's outliers are usually only
/// clamped, which loses little accuracy if they are real measurements.
pub const FEATURE_STRICTNESS: Strictness =
    Strictness { gap: 10.0, max_share: 0.01, suspects_digits: false };

/// The thresholds for targets classify only very extreme values as outliers, because rows with an outlying target are
/// left out. Even for a Pareto tail with index 1, only one table in 100 has such a gap.
pub const TARGET_STRICTNESS: Strictness =
    Strictness { gap: 100.0, max_share: 0.001, suspects_digits: false };

/// The thresholds for warnings accept only numbers that are written like codes.
pub const CODES_ONLY: Strictness =
    Strictness { gap: f64::INFINITY, max_share: 0.0, suspects_digits: true };

/// The sentinels of a column, and the range of its other numbers.
#[derive(Debug, Clone, PartialEq)]
pub struct Sentinels {
    /// The smallest number that is not a sentinel.
    pub min: f64,
    /// The largest number that is not a sentinel.
    pub max: f64,
    /// The values below `min` and above `max`, with their row counts.
    pub values: Vec<(f64, u64)>,
}

impl Sentinels {
    /// Finds the sentinels among a column's `numbers`, of which `sample` has some or all. If `strictness` is `None`, no
    /// number is a sentinel.
    pub fn find(numbers: &Numbers, sample: &[f64], strictness: Option<Strictness>) -> Self {
        let (mut low_sentinels, mut high_sentinels) = (0, 0);
        if let Some(strictness) = strictness.filter(|_| numbers.count >= MIN_NUMBERS) {
            // Use the quartiles of the distinct values, so that a sentinel counts once however many rows contain it.
            let mut distinct = sample.to_vec();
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
            if strictness.suspects_digits {
                high_sentinels = high_sentinels.max(high_survey_codes(&numbers.highest));
            }
        }
        let value_at = |extremes: &[(f64, u64)], at: usize| {
            extremes.get(at).map_or(0.0, |(number, _)| *number)
        };
        let (min, max) =
            (value_at(&numbers.lowest, low_sentinels), value_at(&numbers.highest, high_sentinels));
        let values = numbers
            .lowest
            .iter()
            .take(low_sentinels)
            .chain(numbers.highest.iter().take(high_sentinels));
        Self { min, max, values: values.copied().collect() }
    }

    /// The sentinels as they are written in options and mapping rules.
    pub fn texts(&self) -> Vec<String> {
        self.values.iter().map(|(number, _)| format_number(*number)).collect()
    }

    /// Describes the sentinels, in words that follow the column's name.
    pub fn describe(&self) -> String {
        format!(
            "has {} in {}, far from its other values ({} to {}), probably a code for \"unknown\" or an error",
            self.texts().join(", "),
            count_of_rows(self.values.iter().map(|(_, rows)| rows).sum()),
            format_number(self.min),
            format_number(self.max),
        )
    }
}

/// Returns those ends of a column's range of dates that stand for "unknown", such as 9999-12-31. `sorted` has the
/// distinct dates, unless there are too many.
pub(crate) fn find_placeholder_dates(
    (first, last): (Moment, Moment),
    sorted: Option<&[Moment]>,
) -> Vec<Moment> {
    let is_isolated = sorted.is_none_or(|dates| {
        dates.get(1).is_some_and(|next| next.days - first.days >= DATE_GAP_DAYS)
    });
    let is_empty_date = is_isolated && EMPTY_DATES.contains(&first.to_string().as_str());
    let is_never = last.civil().year >= FIRST_PLACEHOLDER_YEAR;
    [is_empty_date.then_some(first), is_never.then_some(last)].into_iter().flatten().collect()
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

/// How many of the highest values are the survey codes 7, 8 and 9 beside a short scale such as 1 and 2, or 1 to 5.
fn high_survey_codes(highest: &[(f64, u64)]) -> usize {
    let count = highest.iter().take_while(|(number, _)| [9.0, 8.0, 7.0].contains(number)).count();
    let (codes, scale) = highest.split_at(count);
    let is_scale = scale.len() >= 2
        && scale.is_sorted_by(|a, b| a.0 - b.0 == 1.0)
        && scale.last().is_some_and(|(least, _)| [0.0, 1.0].contains(least));
    let has_gap = codes.last().zip(scale.first()).is_some_and(|(code, top)| code.0 - top.0 >= 4.0);
    let has_nines = codes.first().is_some_and(|(code, rows)| *code == 9.0 && *rows > 1);
    if is_scale && has_gap && has_nines { count } else { 0 }
}

/// Whether a number is written like a missing-value code: 99, 9998, 999.9, 7777 or the limit of an integer type.
/// A single digit is not, because a study day or a score can be -7.
fn looks_like_code(number: f64) -> bool {
    let digits: Vec<u8> = number.abs().to_string().bytes().filter(u8::is_ascii_digit).collect();
    match digits.as_slice() {
        [] | [_] => false,
        [leading @ .., last] => {
            let is_nines = leading.iter().all(|digit| *digit == b'9') && *last >= b'5';
            let is_repeated = *last >= b'6' && leading.iter().all(|digit| digit == last);
            is_nines || is_repeated || INTEGER_LIMITS.contains(&number.abs())
        }
    }
}
