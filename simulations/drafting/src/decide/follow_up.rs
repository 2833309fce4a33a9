//! The columns that say how long a row was observed: the duration of an event, and the exposure of a count.

use tributary_job::draft::{Decision, Topic, split_words};

use super::label::usable_numbers;
use crate::detect::sentinels::Measurements;
use crate::detect::words::parse_limit;
use crate::plan::{Plan, is_one_of, reference};
use crate::profile::columns::Column;

/// Parts of a column name that suggest an exposure.
const EXPOSURE_NAMES: [&str; 5] = ["exposure", "population", "personyears", "persondays", "atrisk"];

/// The role of the follow-up column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FollowUp {
    /// May be 0.
    Duration,
    /// Must be above 0.
    Exposure,
}

impl FollowUp {
    /// Leaves out the rows in which `column` is not usable, and returns the numbers of the others.
    ///
    /// # Errors
    /// If the column has no number above 0.
    pub fn prepare(
        self,
        column: &mut Column,
        keeps_sentinels: bool,
        plan: &mut Plan<'_>,
    ) -> Result<Measurements, String> {
        let name = column.name.clone();
        let (flag, comparison, problem) = match self {
            Self::Duration => ("--duration", ">=", "is negative in some rows"),
            Self::Exposure => ("--exposure", ">", "is 0 or negative in some rows"),
        };
        if column.numbers.max() <= 0.0 {
            return Err(format!("column {name:?} has no numbers above 0, which {flag} needs"));
        }
        let numbers = usable_numbers(column, keeps_sentinels, (flag, "COLUMN"), plan);
        if numbers.min < 0.0 || (numbers.min == 0.0 && self == Self::Exposure) {
            let in_range = format!("{} {comparison} 0", reference(&name));
            let is_limit = |text: &str| parse_limit(text).is_some_and(|number| number > 0.0);
            let limits: Vec<_> = column.values().filter(|value| is_limit(&value.text)).collect();
            plan.conditions.push(if limits.is_empty() {
                in_range
            } else {
                format!("({in_range} or {})", is_one_of(&name, limits))
            });
            plan.report_rows(&name, problem);
        }
        Ok(numbers)
    }
}

/// A hint if `column` may be the exposure of a count. It is never taken for one unasked: `smoke_exposure` is a risk factor.
pub(crate) fn exposure_hint(column: &Column) -> Option<Decision> {
    let (name, letters) = (&column.name, split_words(&column.name).concat());
    let is_named = letters == "pop" || EXPOSURE_NAMES.iter().any(|word| letters.contains(word));
    let is_amount =
        column.is_numeric() && column.numbers.min() >= 0.0 && column.values().count() > 2;
    (is_named && is_amount).then(|| {
        let text = format!(
            "Column {name:?} is not used as the exposure. Name it if the counts are proportional to it, as to a time at risk."
        );
        Decision::new(Topic::Exposure, name, text).with_option("--exposure", name).warn_if(true)
    })
}
