//! Limits on tokenizer files. A tokenizer is a small program that a researcher chooses and that runs on agencies' raw
//! texts, so the time and memory that a node needs to run the tokenizer must not reveal the content of a cell.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

/// Maximum factor by which all replacements together may lengthen a text.
const MAX_GROWTH: f64 = 16.0;

/// Validates the content of a tokenizer file.
///
/// # Errors
/// If the file is invalid, uses BPE dropout, or can lengthen a text by a factor above `MAX_GROWTH`. The tokenizers of
/// published models need neither dropout nor such lengthening.
pub(super) fn check(file: &[u8]) -> Result<(), String> {
    let file: Value =
        serde_json::from_slice(file).map_err(|error| format!("is not a tokenizer: {error}"))?;
    let dropout = file.pointer("/model/dropout").and_then(Value::as_f64);
    if dropout.is_some_and(|dropout| dropout != 0.0) {
        return Err(
            "tokenizes at random (dropout), so a record's tokens would differ each time".to_owned()
        );
    }
    let parts = ["normalizer", "pre_tokenizer"].iter().filter_map(|part| file.get(part));
    // Allow only one SentencePiece table. `growth` ignores a factor of up to `MAX_UNICODE_REPLACEMENT_BYTES` per table,
    // and with chained tables these factors would multiply.
    if parts.clone().map(count_precompiled_tables).sum::<usize>() > 1 {
        return Err(
            "has more than one normalisation table (Precompiled); the limit is one".to_owned()
        );
    }
    match parts.map(growth).product::<f64>() {
        growth if growth <= MAX_GROWTH => Ok(()),
        growth => Err(format!(
            "makes texts up to {growth:.0} times longer before tokenizing them; the limit is {MAX_GROWTH} times"
        )),
    }
}

/// The length in bytes of the longest expansion of a single character under Unicode normalisation (that of U+FDFA).
const MAX_UNICODE_REPLACEMENT_BYTES: f64 = 33.0;

/// Estimates the maximum factor by which a tokenizer component, including nested ones, can lengthen a text. For a
/// SentencePiece table (`Precompiled`), the factor is not a true maximum: it counts only growth beyond that of Unicode
/// normalisation, as the length of the table's longest replacement divided by `MAX_UNICODE_REPLACEMENT_BYTES`.
fn growth(part: &Value) -> f64 {
    let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or_default().to_owned();
    let component_growth = match part.get("type").and_then(Value::as_str) {
        Some("Replace") => {
            let content = text(part.get("content")).len() as f64;
            match text(part.pointer("/pattern/String")).len() {
                // A regular expression, like an empty pattern, can match between any two characters.
                0 => 1.0 + content,
                pattern => content / pattern as f64,
            }
        }
        Some("Precompiled") => {
            longest_replacement(&text(part.get("precompiled_charsmap"))) as f64
                / MAX_UNICODE_REPLACEMENT_BYTES
        }
        // Each byte outside printable ASCII becomes a two-byte character, so repeated steps grow exponentially.
        Some("ByteLevel") => 2.0,
        // The prefix is repeated wherever a text contains one of the tokenizer's `added_tokens`. This estimate assumes
        // one repetition per three bytes, which keeps Llama's three-byte prefix within the limit.
        Some("Prepend") => 1.0 + text(part.get("prepend")).len() as f64 / 3.0,
        _ => 1.0,
    };
    component_growth.max(1.0) * children(part).map(growth).product::<f64>()
}

/// Counts the SentencePiece tables in a tokenizer component, including nested ones.
fn count_precompiled_tables(part: &Value) -> usize {
    let is_table = part.get("type").and_then(Value::as_str) == Some("Precompiled");
    usize::from(is_table) + children(part).map(count_precompiled_tables).sum::<usize>()
}

/// Returns the steps of a `Sequence` component.
fn children(part: &Value) -> impl Iterator<Item = &Value> {
    ["normalizers", "pretokenizers"].iter().filter_map(|list| part.get(list)?.as_array()).flatten()
}

/// Returns the length in bytes of the longest replacement in SentencePiece's normalisation table, which consists of the
/// length of an index, the index, and zero-terminated texts.
// The index's length is a little-endian u32, and the whole table is Base64-encoded.
fn longest_replacement(table: &str) -> usize {
    let table = BASE64_STANDARD.decode(table).unwrap_or_default();
    let Some((index_length, rest)) = table.split_first_chunk::<4>() else { return 0 };
    let texts = rest.get(u32::from_le_bytes(*index_length) as usize..).unwrap_or_default();
    texts.split(|byte| *byte == 0).map(<[u8]>::len).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn excessive_text_expansion_and_bpe_dropout_are_rejected() {
        let replace =
            |by: &str| json!({ "type": "Replace", "pattern": { "String": "a" }, "content": by });
        let check_file = |steps: Vec<Value>, dropout: Value| {
            let normalizer = json!({ "type": "Sequence", "normalizers": steps });
            check(
                json!({ "normalizer": normalizer, "model": { "dropout": dropout } })
                    .to_string()
                    .as_bytes(),
            )
        };
        // Llama's tokenizers replace a space with a three-byte marker.
        assert_eq!(check_file(vec![replace("\u{2581}")], Value::Null), Ok(()));
        assert!(
            check_file(vec![replace("aaaa"); 10], Value::Null)
                .unwrap_err()
                .contains("times longer")
        );
        assert!(check_file(Vec::new(), json!(0.1)).unwrap_err().contains("dropout"));
        // Collapsing runs of spaces is allowed. A regex that matches between characters lengthens the text at each
        // step.
        let expression = |pattern: &str| json!({ "type": "Replace", "pattern": { "Regex": pattern }, "content": "~" });
        assert_eq!(check_file(vec![expression(" {2,}")], Value::Null), Ok(()));
        assert!(check_file(vec![expression("(?=~)"); 34], Value::Null).is_err());
        // A SentencePiece table with a two-byte index and one replacement of `longest` bytes.
        let table = |longest: usize| {
            let table = [&[2, 0, 0, 0, 1, 1][..], &vec![b'a'; longest], &[0]].concat();
            json!({ "type": "Precompiled", "precompiled_charsmap": BASE64_STANDARD.encode(table) })
        };
        assert_eq!(check_file(vec![table(33)], Value::Null), Ok(()));
        assert!(check_file(vec![table(33); 2], Value::Null).unwrap_err().contains("more than one"));
        let prepend = |prefix: &str| json!({ "type": "Prepend", "prepend": prefix });
        assert_eq!(check_file(vec![prepend("\u{2581}"), replace("\u{2581}")], Value::Null), Ok(()));
        assert!(
            check_file(vec![prepend(&"a".repeat(99))], Value::Null)
                .unwrap_err()
                .contains("times longer")
        );
        let byte_level_steps = |count| vec![json!({ "type": "ByteLevel" }); count];
        assert_eq!(check_file(byte_level_steps(1), Value::Null), Ok(()));
        assert!(
            check_file(byte_level_steps(5), Value::Null).unwrap_err().contains("32 times longer")
        );
        assert!(check_file(vec![table(1000)], Value::Null).unwrap_err().contains("times longer"));
    }
}
