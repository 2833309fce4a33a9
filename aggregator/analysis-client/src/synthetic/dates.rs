//! Keeps synthetic dates valid where a column does not simply hold a range of days.

use tributary_analysis_rounds::marginals::{BinnedColumn, CellValue};
use tributary_catalogue::ColumnCard;
use tributary_value::calendar::{CivilDate, Moment};

use super::measurement::Column;

/// The range within which whole numbers are taken for dates in the form YYYYMMDD.
const COMPACT_DATES: std::ops::RangeInclusive<f64> = 18_000_000.0..=22_001_231.0;

/// How a column's numbers are written.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Notation {
    /// As they are.
    Number,
    /// As `YYYY-MM-DD`, from a number of days.
    Date,
    /// As `YYYYMMDD`, from a number of days.
    CompactDate,
    /// As the nearest of the dates that the card lists, from a number of days.
    ListedDate(Vec<Moment>),
}

impl Notation {
    /// Chooses a column's notation. The ranges of a column of dates in the form YYYYMMDD are converted to days, so that
    /// only valid dates are drawn.
    pub(super) fn prepare(column: &Column, binned: &mut BinnedColumn) -> Self {
        let card = column.card.as_ref();
        if column.is_date {
            let listed =
                card.iter().flat_map(|card| &card.category).flat_map(|category| &category.values);
            let listed: Vec<Moment> = listed.filter_map(|value| Moment::parse(value)).collect();
            return if listed.is_empty() { Self::Date } else { Self::ListedDate(listed) };
        }
        let Some((first, last)) = card
            .and_then(find_compact_dates)
            .filter(|_| binned.decimals.is_none_or(|places| places == 0))
        else {
            return Self::Number;
        };
        for cell in binned.bins.iter_mut().flatten() {
            if let CellValue::Range(low, high) = cell.value {
                let high = last_day_until(high).clamp(first, last);
                let low = (last_day_until(low.ceil() - 1.0) + 1).clamp(first, high);
                cell.value = CellValue::Range(low as f64, high as f64);
            }
        }
        binned.decimals = Some(0);
        Self::CompactDate
    }

    pub(super) fn format(&self, number: f64) -> String {
        let day = Moment { days: number.floor() as i64, seconds: None };
        match self {
            Self::Number => number.to_string(),
            Self::Date => day.to_string(),
            Self::CompactDate => day.to_string().replace('-', ""),
            Self::ListedDate(listed) => listed
                .iter()
                .min_by_key(|date| date.days.abs_diff(day.days))
                .unwrap_or(&day)
                .to_string(),
        }
    }
}

/// Returns the first and the last day of a numeric column whose bounds and listed values suggest dates in the form
/// YYYYMMDD.
fn find_compact_dates(card: &ColumnCard) -> Option<(i64, i64)> {
    let number = card.number.as_ref()?;
    let is_in_range = |bound: f64| COMPACT_DATES.contains(&bound) && bound.fract() == 0.0;
    // Bounds may be rounded, as 20100000 is, but have no month beyond 12.
    let is_like_date = |bound: f64| is_in_range(bound) && bound % 10_000.0 <= 1231.0;
    let is_date = |value: &f64| last_day_until(*value) > last_day_until(value - 1.0);
    let (first, last) = (last_day_until(number.min - 1.0) + 1, last_day_until(number.max));
    let holds_dates =
        is_like_date(number.min) && is_like_date(number.max) && number.values.iter().all(is_date);
    (holds_dates && first <= last).then_some((first, last))
}

/// Returns the last day whose form YYYYMMDD is at most `number`.
fn last_day_until(number: f64) -> i64 {
    let number = number.clamp(COMPACT_DATES.start() - 1.0, *COMPACT_DATES.end()) as u32;
    let (year, month, day) = (i64::from(number / 10_000), number / 100 % 100, number % 100);
    let start_of = |year, month| CivilDate { year, month, day: 1 }.days().unwrap_or_default();
    let next_month = if month >= 12 { start_of(year + 1, 1) } else { start_of(year, month + 1) };
    if (1..=12).contains(&month) {
        (start_of(year, month) + i64::from(day)).min(next_month) - 1
    } else {
        next_month - 1
    }
}
