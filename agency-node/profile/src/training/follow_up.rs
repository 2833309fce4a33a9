//! Handles the columns that give a row's observation time: the duration for a time-to-event target, and the exposure
//! for a count target.

use tributary_decisions::{Decision, Topic, split_words};

use super::label::usable_numbers;
use super::plan::{Plan, is_one_of, reference};
use crate::counts::{Column, Measurements};
use crate::rules::words::parse_limit;

/// Parts of a column name that suggest an exposure.
const EXPOSURE_NAMES: [&str; 5] = ["exposure", "population", "personyears", "persondays", "atrisk"];

/// The role of the follow-up column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FollowUp {
    /// The time until the event or censoring, which may be 0.
    Duration,
    /// The exposure of a count, such as time at risk, which must be above 0.
    Exposure,
}

impl FollowUp {
    /// Adds conditions to `plan` that leave out the rows in which `column` is not usable, and returns the range and a
    /// sample of the column's numbers. With `keeps_sentinels`, numbers that look like missing-value codes, such as 999,
    /// count as real values. Returns `None` if the column has no number above 0.
    pub fn prepare(
        self,
        column: &mut Column,
        keeps_sentinels: bool,
        plan: &mut Plan<'_>,
    ) -> Option<Measurements> {
        let name = column.name.clone();
        let (flag, comparison, problem) = match self {
            Self::Duration => ("--duration", ">=", "is negative in some rows"),
            Self::Exposure => ("--exposure", ">", "is 0 or negative in some rows"),
        };
        if column.numbers.max() <= 0.0 {
            return None;
        }
        let numbers = usable_numbers(column, keeps_sentinels, (flag, "COLUMN"), plan);
        if numbers.min < 0.0 || (numbers.min == 0.0 && self == Self::Exposure) {
            let in_range = format!("{} {comparison} 0", reference(&name));
            // A cell that states a limit above 0, such as `<6` or `89+`, is usable too.
            let is_detection_limit =
                |text: &str| parse_limit(text).is_some_and(|number| number > 0.0);
            let detection_limits: Vec<_> =
                column.values().filter(|value| is_detection_limit(&value.text)).collect();
            plan.conditions.push(if detection_limits.is_empty() {
                in_range
            } else {
                format!("({in_range} or {})", is_one_of(&name, detection_limits))
            });
            plan.report_rows(&name, problem);
        }
        Some(numbers)
    }
}

/// Returns a hint if the name of `column` suggests the exposure of a count. The column is never used as the exposure
/// automatically, because a name such as `smoke_exposure` denotes a risk factor.
pub(super) fn exposure_hint(column: &Column) -> Option<Decision> {
    let (name, letters) = (&column.name, split_words(&column.name).concat());
    let has_exposure_name =
        letters == "pop" || EXPOSURE_NAMES.iter().any(|word| letters.contains(word));
    let is_non_negative_quantity =
        column.is_numeric() && column.numbers.min() >= 0.0 && column.values().count() > 2;
    (has_exposure_name && is_non_negative_quantity).then(|| {
        let text = format!(
            "Column {name:?} is not used as the exposure. Use it if the counts are proportional to it, as they are \
             to a time at risk."
        );
        Decision::new(Topic::Exposure, name, text).with_option("--exposure", name).warn_if(true)
    })
}
