//! Derives metrics from the JSON output lines of any benchmark, and formats them for the terminal.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// A metric's value for each size, model or parameter.
pub type ByKey = BTreeMap<String, f64>;

/// Returns the lines that contain every field of the JSON object `fields`, with the same value.
pub fn matching_lines<'a>(
    lines: &'a [Value],
    fields: &Value,
) -> impl Iterator<Item = &'a Value> + use<'a> {
    let fields = fields.as_object().cloned().unwrap_or_default();
    lines.iter().filter(move |line| fields.iter().all(|(name, value)| line[name] == *value))
}

/// Returns the time in `field`, or its median if the field holds statistics. Returns `None` unless the time is
/// positive.
pub fn time(line: &Value, field: &str) -> Option<f64> {
    line[field].get("median").unwrap_or(&line[field]).as_f64().filter(|time| *time > 0.0)
}

/// Divides the compared system's values by Tributary's, for the keys that both maps have.
pub fn ratios_by_key(peer: &ByKey, tributary: &ByKey) -> ByKey {
    let entry =
        |(key, peer): (&String, &f64)| Some((key.clone(), ratio(*peer, *tributary.get(key)?)?));
    peer.iter().filter_map(entry).collect()
}

/// Returns the quotient rounded to three decimals, or `None` if it is not finite.
pub fn ratio(numerator: f64, denominator: f64) -> Option<f64> {
    let quotient = numerator / denominator;
    quotient.is_finite().then(|| (quotient * 1000.0).round() / 1000.0)
}

/// Formats one line for each top-level field of a results file that holds a number or a map of numbers, except
/// `version`.
pub fn table(file: &Map<String, Value>) -> Vec<String> {
    let figures = file.iter().filter(|(name, _)| *name != "version");
    let line = |(name, value): (&String, &Value)| {
        Some(format!("{}: {}", name.replace('_', " "), format_value(value)?))
    };
    let mut lines: Vec<_> = figures.filter_map(line).collect();
    lines.sort_unstable();
    lines
}

fn format_value(value: &Value) -> Option<String> {
    let Some(map) = value.as_object() else {
        return value
            .as_f64()
            .map(|x| if x < 100.0 { format!("{x:.3}") } else { format!("{x:.0}") });
    };
    let mut entries: Vec<_> = map.iter().collect();
    // Sort by each key's leading number, so that 50 precedes 100.
    entries.sort_by_key(|(key, _)| (key.bytes().take_while(u8::is_ascii_digit).count(), *key));
    let entries =
        entries.into_iter().map(|(key, value)| Some(format!("{key}: {}", format_value(value)?)));
    Some(entries.collect::<Option<Vec<_>>>()?.join(", ")).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn times_are_positive_and_ratios_are_finite() {
        assert_eq!(time(&json!({"t": 0.5}), "t"), Some(0.5));
        assert_eq!(time(&json!({"t": {"median": 0.4, "min": 0.3}}), "t"), Some(0.4));
        for wrong in [json!(0), json!(-1), json!(null), json!("1"), json!({"min": 1})] {
            assert_eq!(time(&json!({"t": wrong}), "t"), None, "{wrong}");
        }
        assert_eq!([ratio(1.0, 3.0), ratio(1.0, 0.0), ratio(0.0, 0.0)], [Some(0.333), None, None]);
    }

    #[test]
    fn table_sorts_map_keys_numerically() {
        let file = json!({
            "version": 1,
            "machine": {"cores": 2, "cpu_model": "c"},
            "round_seconds": {"100x1": 7200.0, "50x1e7": 2.0, "10x1e6": 0.25},
            "flower_node_ratio": 12.0,
            "empty_ns": {},
            "lines": [1],
        });
        assert_eq!(
            table(file.as_object().unwrap()),
            [
                "flower node ratio: 12.000",
                "round seconds: 10x1e6: 0.250, 50x1e7: 2.000, 100x1: 7200"
            ]
        );
    }
}
