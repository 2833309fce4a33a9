//! An estimate with its standard error, as cells of a table, JSON and CSV. It is a coefficient of a regression, or a
//! linear combination of coefficients.

use serde_json::{Map, Value, json};
use tributary_analysis_rounds::distributions::{Z_95, normal_p_value};
use tributary_analysis_rounds::regression::Withheld;

use crate::descriptive::display::{decimals_for, format_fixed, into_fields};

/// The fields of [`Estimate::to_json`] that CSV has, after the estimate's name.
pub(crate) const CSV_FIELDS: [&str; 9] = [
    "estimate",
    "std_error",
    "low",
    "high",
    "p_value",
    "ratio",
    "ratio_low",
    "ratio_high",
    "withheld",
];

/// One row of a result, on the scale of the linear predictor.
#[derive(Debug, Clone)]
pub(crate) struct Estimate {
    pub name: String,
    /// The estimate and its standard error, or why they are withheld.
    pub result: Result<(f64, f64), String>,
    /// The code of a possible bias.
    pub bias: Option<String>,
}

impl Estimate {
    /// Returns the estimate and the ends of its 95 % confidence interval, exponentiated to odds, rate or hazard ratios
    /// if `is_ratio`.
    pub fn interval(&self, is_ratio: bool) -> Option<[f64; 3]> {
        let (estimate, std_error) = *self.result.as_ref().ok()?;
        let interval = [estimate, estimate - Z_95 * std_error, estimate + Z_95 * std_error];
        Some(if is_ratio { interval.map(f64::exp) } else { interval })
    }

    fn p_value(&self) -> Option<f64> {
        let (estimate, std_error) = self.result.as_ref().ok()?;
        Some(normal_p_value(estimate / std_error)).filter(|value| value.is_finite())
    }

    /// Returns the fields of a JSON object, with the name in the field `key`.
    pub fn to_json(&self, key: &str, has_ratio: bool) -> Map<String, Value> {
        let coefficient = |index: usize| self.interval(false).map(|interval| interval[index]);
        let ratio = |index: usize| {
            self.interval(true).filter(|_| has_ratio).map(|interval| interval[index])
        };
        into_fields(json!({
            key: self.name,
            "estimate": coefficient(0),
            "std_error": self.result.as_ref().ok().map(|(_, std_error)| std_error),
            "low": coefficient(1),
            "high": coefficient(2),
            "p_value": self.p_value(),
            "ratio": ratio(0),
            "ratio_low": ratio(1),
            "ratio_high": ratio(2),
            "withheld": self.result.as_ref().err(),
            "bias": self.bias,
        }))
    }

    /// Returns the name, the estimate, its interval and its p-value.
    pub fn cells(&self, is_ratio: bool) -> [String; 4] {
        let Some([estimate, low, high]) = self.interval(is_ratio) else {
            return [self.name.clone(), "withheld".to_owned(), String::new(), String::new()];
        };
        // `width` determines the number of decimals. For a ratio it is capped at the estimate, so that a wide interval
        // does not cause a small ratio to be rounded to zero.
        let width = if high > low {
            (high - low).min(if is_ratio { estimate } else { f64::MAX })
        } else {
            estimate.abs()
        };
        let [estimate, low, high] = [estimate, low, high].map(|value| format_number(value, width));
        let p_value = self.p_value().map(format_p_value).unwrap_or_default();
        [self.name.clone(), estimate, format!("{low} to {high}"), p_value]
    }
}

/// Returns why an estimate is withheld. The reasons are values in the JSON and CSV output, so their wording is fixed.
pub(crate) fn describe_withheld(reason: Withheld) -> String {
    match reason {
        Withheld::NoiseDominates => {
            "noise dominates it: too few records or events, collinear terms, or separation"
        }
        Withheld::NotConverged => {
            "its estimate did not converge: separation, or bounds far wider than the data"
        }
    }
    .to_owned()
}

pub(crate) fn format_p_value(value: f64) -> String {
    if value < 0.001 { "< 0.001".to_owned() } else { format!("{value:.3}") }
}

/// Formats a number with enough decimals to show three significant digits of `width`.
pub(crate) fn format_number(value: f64, width: f64) -> String {
    if value != 0.0 && !(1e-6..1e12).contains(&value.abs()) {
        format!("{value:.3e}")
    } else {
        format_fixed(value, decimals_for(width, 3))
    }
}

/// Returns CSV rows: the header `columns`, then one row per object with the fields that `columns` names.
pub(crate) fn to_csv(columns: &[&str], objects: &[Value]) -> Vec<Vec<String>> {
    let cell = |value: &Value| match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        number => number.to_string(),
    };
    let rows =
        objects.iter().map(|object| columns.iter().map(|column| cell(&object[*column])).collect());
    std::iter::once(columns.iter().map(|column| (*column).to_owned()).collect())
        .chain(rows)
        .collect()
}
