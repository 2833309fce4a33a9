//! Visits the non-empty string values of a JSON line with their column names, without a prior selection of columns.
//! Strings in arrays or nested beyond `MAX_DEPTH` are skipped.

use std::borrow::Cow;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::MAX_DEPTH;

/// Calls `on_text` with each column name and trimmed text. Returns `false` if the line is not a valid JSON object.
pub(super) fn visit(line: &[u8], on_text: &mut dyn FnMut(&str, &[u8])) -> bool {
    let mut reader = serde_json::Deserializer::from_slice(line);
    let root_visitor = TextVisitor { column: "", depth: 0, on_text };
    root_visitor.deserialize(&mut reader).and_then(|()| reader.end()).is_ok()
}

/// Returns whether a line is an object whose values are all objects or arrays. Such a line probably holds a whole
/// table, because a single record would have at least one scalar.
pub(super) fn is_column_oriented(line: &[u8]) -> bool {
    let (mut depth, mut in_text, mut columns) = (0_u32, false, 0_u32);
    // Whether a value of the outer object comes next.
    let mut expects_value = false;
    let mut bytes = line.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if in_text => _ = bytes.next(),
            b'"' if expects_value => return false,
            b'"' => in_text = !in_text,
            _ if in_text || byte.is_ascii_whitespace() => {}
            b'{' | b'[' => {
                columns += u32::from(std::mem::take(&mut expects_value));
                depth += 1;
            }
            b'}' | b']' => depth = depth.saturating_sub(1),
            b':' => expects_value = depth == 1,
            _ if expects_value => return false,
            _ => {}
        }
    }
    columns > 0
}

/// A visitor for the line's object, a cell, or a nested object.
struct TextVisitor<'a> {
    column: &'a str,
    depth: usize,
    on_text: &'a mut dyn FnMut(&str, &[u8]),
}

impl<'de> DeserializeSeed<'de> for TextVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        match self.depth {
            0 => from.deserialize_map(self),
            _ => from.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for TextVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        let Self { column, on_text, .. } = self;
        let text = text.as_bytes().trim_ascii();
        if !text.is_empty() {
            on_text(column, text);
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let Self { column: prefix, depth, on_text } = self;
        while let Some(key) = map.next_key::<Cow<'de, str>>()? {
            if depth >= MAX_DEPTH {
                map.next_value::<IgnoredAny>()?;
                continue;
            }
            let column = match prefix {
                "" => key.trim().to_owned(),
                prefix => format!("{prefix}.{}", key.trim()),
            };
            map.next_value_seed(TextVisitor {
                column: &column,
                depth: depth + 1,
                on_text: &mut *on_text,
            })?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        while seq.next_element::<IgnoredAny>()?.is_some() {}
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_oriented_json_is_distinguished_from_a_record() {
        let examine = |line: &str| is_column_oriented(line.as_bytes());
        assert!(examine(r#"{"a": {"0": 1, "1": "x"}, "b\"{": {"0": null}}"#));
        assert!(examine(r#"{"columns": ["a"], "data": [[1], [2]]}"#));
        for record in [
            r#"{"a": {"b": 1}, "c": 2}"#,
            r#"{"a": "{", "b": {}}"#,
            r#"{"a": [1], "b": null}"#,
            "{}",
        ] {
            assert!(!examine(record), "{record}");
        }
    }

    #[test]
    fn visitor_yields_strings_by_column_and_rejects_non_objects() {
        let examine = |line: &str| {
            let mut all = Vec::new();
            let is_valid = visit(line.as_bytes(), &mut |column, text| {
                all.push(format!("{column}={}", String::from_utf8_lossy(text)));
            });
            (is_valid, all.join(" "))
        };
        let line = r#"{"a": " x ", "b": {"c ": "1", "d": [1, "no"]}, "n": 5, "t": true, "e": "", "f": null}"#;
        assert_eq!(examine(line), (true, "a=x b.c=1".to_owned()));
        for invalid_line in ["\"x\"", "[\"x\"]", "{\"a\": 1} {", "{\"a\": ", ""] {
            assert!(!examine(invalid_line).0, "{invalid_line}");
        }
        let deep = format!("{}\"x\"{}", "{\"a\":".repeat(40), "}".repeat(40));
        assert_eq!(examine(&deep), (true, String::new()));
    }
}
