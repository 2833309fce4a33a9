//! Canonical JSON: each value has exactly one encoding, so that equal values have equal hashes.
//!
//! Object keys are sorted by their UTF-8 bytes, there is no white space, and numbers appear as `serde_json` prints them
//! (integers exactly, floats in the shortest form that reads back to the same bits).

use serde::Serialize;

/// The canonical JSON text of a value.
///
/// # Errors
/// If the value cannot be expressed in JSON, such as a map whose keys are tuples. A non-finite float is not an error:
/// it becomes `null`.
pub fn canonical_json<T: Serialize>(value: &T) -> Result<String, serde_json::Error> {
    let mut value = serde_json::to_value(value)?;
    // Keys are already sorted, unless a dependency enables serde_json's `preserve_order` feature.
    value.sort_all_objects();
    Ok(value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn keys_are_sorted_and_whitespace_is_removed() {
        let value = json!({"b": [1, 2.5, null], "a": {"z": "é\n", "y": true}});
        let text = canonical_json(&value).unwrap();
        assert_eq!(text, r#"{"a":{"y":true,"z":"é\n"},"b":[1,2.5,null]}"#);
    }
}
