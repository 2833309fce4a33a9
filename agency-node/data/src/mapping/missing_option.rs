//! The value of the option `--missing`: `TEXT,..` for every column, or `COLUMN=TEXT,..` for one.
//!
//! This module both reads that syntax and writes it for messages. It knows no table.

use std::convert::Infallible;

use serde::Deserialize;

/// One use of `--missing`, as entries of a mapping's `missing`. A settings file gives each entry on its own.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub struct MissingOption(Vec<String>);

impl MissingOption {
    /// Parses the option. A column applies to all later texts, until another is named. In a value with `=`, double quotes
    /// protect commas and further `=`.
    ///
    /// # Errors
    /// None; the result has the form that a command line parser needs.
    pub fn parse(value: &str) -> Result<Self, Infallible> {
        if !value.contains('=') {
            return Ok(Self(value.split(',').map(str::to_owned).collect()));
        }
        let mut prefix = String::new();
        let entries = split_unquoted(value, ',', usize::MAX).into_iter().map(|item| {
            let text = match split_unquoted(item, '=', 2)[..] {
                // A text such as `<=5` names no column.
                [name, text] if name.contains(|c: char| c.is_alphanumeric() || c == '"') => {
                    prefix = unquote(name) + "=";
                    text
                }
                _ => item,
            };
            prefix.clone() + &unquote(text)
        });
        Ok(Self(entries.collect()))
    }

    /// Returns the value that makes `texts` missing in `column`, and changes no other column.
    pub fn for_column<T: AsRef<str>>(column: &str, texts: impl IntoIterator<Item = T>) -> String {
        let quote = |text: &str, is_plain: bool| {
            let is_plain = is_plain && !text.contains([',', '=', '"']);
            if is_plain { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
        };
        let texts = Vec::from_iter(texts.into_iter().map(|text| quote(text.as_ref(), true)));
        format!("{}={}", quote(column, column.contains(char::is_alphanumeric)), texts.join(","))
    }

    /// Returns the entries of all `options`.
    pub fn entries(options: &[Self]) -> Vec<String> {
        options.iter().flat_map(|option| option.0.clone()).collect()
    }
}

impl From<String> for MissingOption {
    fn from(entry: String) -> Self {
        Self(vec![entry])
    }
}

/// Splits a text into at most `parts` at the separators outside double quotes.
fn split_unquoted(text: &str, separator: char, parts: usize) -> Vec<&str> {
    let mut is_quoted = false;
    let is_separator = |character: char| {
        is_quoted ^= character == '"';
        character == separator && !is_quoted
    };
    text.splitn(parts, is_separator).collect()
}

fn unquote(text: &str) -> String {
    let inner = text.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.map_or_else(|| text.to_owned(), |inner| inner.replace("\"\"", "\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(value: &str) -> Vec<String> {
        MissingOption::parse(value).unwrap().0
    }

    #[test]
    fn a_column_applies_to_the_texts_after_it() {
        assert_eq!(parse("-99,\",unknown"), ["-99", "\"", "unknown"]);
        assert_eq!(parse("<=5,-9"), ["<=5", "-9"]);
        assert_eq!(parse("-9,a=7,<=5,b c=9"), ["-9", "a=7", "a=<=5", "b c=9"]);
    }

    #[test]
    fn advice_is_parsed_as_it_was_meant() {
        for column in ["x", "Income, median", "a=b", "%", "height \"cm\""] {
            let texts = ["-9", "2,500-", "n=a", "5\"", "don't know"];
            let expected = texts.map(|text| format!("{column}={text}"));
            assert_eq!(parse(&MissingOption::for_column(column, texts)), expected);
        }
    }
}
