//! Finds the first difference between two JSON documents that should be equal.

use serde_json::Value;

/// Relative tolerance for numbers, because the maths libraries of different machines differ in the last digits.
const TOLERANCE: f64 = 1e-9;

/// Returns the path, prefixed by `at`, of the first difference. Numbers are compared within the tolerance.
#[must_use]
pub fn first_difference(a: &Value, b: &Value, at: &str) -> Option<String> {
    match (a, b) {
        (Value::Object(x), Value::Object(y)) => {
            let missing =
                x.keys().chain(y.keys()).find(|k| !x.contains_key(*k) || !y.contains_key(*k));
            missing.map(|key| format!("{at}.{key}")).or_else(|| {
                x.iter()
                    .find_map(|(key, v)| first_difference(v, y.get(key)?, &format!("{at}.{key}")))
            })
        }
        (Value::Array(x), Value::Array(y)) if x.len() == y.len() => {
            let mut pairs = x.iter().zip(y).enumerate();
            pairs.find_map(|(i, (v, w))| first_difference(v, w, &format!("{at}[{i}]")))
        }
        (Value::Number(x), Value::Number(y)) => {
            let close = x
                .as_f64()
                .zip(y.as_f64())
                .is_some_and(|(x, y)| (x - y).abs() <= TOLERANCE * x.abs().max(y.abs()));
            (!close).then(|| at.to_owned())
        }
        (a, b) => (a != b).then(|| at.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn returns_the_path_of_the_first_difference() {
        let card = json!({"a": {"b": [1.0, 2.0]}, "c": null});
        let diff = |other: Value| first_difference(&card, &other, "");
        assert_eq!(diff(json!({"a": {"b": [1.0, 2.0 + 1e-12]}, "c": null})), None);
        for (other, place) in [
            (json!({"a": {"b": [1.0, 2.1]}, "c": null}), ".a.b[1]"),
            (json!({"a": {"b": [1.0]}, "c": null}), ".a.b"),
            (json!({"a": {"b": [1.0, 2.0]}, "c": 0}), ".c"),
            (json!({"a": {"b": [1.0, 2.0]}}), ".c"),
            (json!({"a": {"b": [1.0, 2.0]}, "c": null, "d": 1}), ".d"),
        ] {
            assert_eq!(diff(other).as_deref(), Some(place));
        }
    }
}
