//! Parses the operator's corrections to a proposed mapping, such as `days = los; sex: 1 = male, 2 = female`.

use anyhow::{Context, bail, ensure};
use tributary_catalogue::{Codebook, CodesCard};
use tributary_profile::conformance::{match_code, match_spelling};

use super::MappingEdits;

/// Explains the syntax.
pub(super) const SYNTAX: &str = "To correct or complete it, type `COLUMN = YOUR-COLUMN` or `COLUMN: YOUR-VALUE = VALUE, \
    ...`, with `;` between columns.\nThe value `missing` marks missing values, and `none` removes a proposal. Put \
    double quotes around a text that contains , ; : or =.";

/// What the operator has decided, which overrides every proposal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Corrections(Vec<Correction>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Correction {
    /// The column is read from `source`, or from none.
    Source { column: String, source: Option<String> },
    /// A spelling stands for `value`, or stays as it is.
    Value { column: String, spelling: String, value: Option<String> },
}

impl Corrections {
    /// Returns these corrections followed by those of a typed line.
    pub(super) fn with_line(&self, line: &str, codebook: &Codebook) -> anyhow::Result<Self> {
        let mut corrections = self.0.clone();
        for part in split(line, ';').into_iter().filter(|part| !part.is_empty()) {
            if let [column, pairs] = split(part, ':')[..] {
                let column = find_column(column, codebook)?;
                for pair in split(pairs, ',') {
                    let (spelling, value) = split_pair(pair)?;
                    let (spelling, value) =
                        (unquote(spelling), find_value(value, &column, codebook)?);
                    corrections.push(Correction::Value { column: column.clone(), spelling, value });
                }
            } else {
                let (column, source) = split_pair(part)?;
                let source = (source != "none").then(|| unquote(source));
                corrections
                    .push(Correction::Source { column: find_column(column, codebook)?, source });
            }
        }
        Ok(Self(corrections))
    }

    /// Applies the corrections to proposed edits.
    pub(super) fn apply(&self, edits: &mut MappingEdits) {
        for correction in self.0.iter().cloned() {
            match correction {
                Correction::Source { column, source: Some(source) } => {
                    edits.sources.insert(column, source);
                }
                Correction::Source { column, source: None } => _ = edits.sources.remove(&column),
                Correction::Value { column, spelling, value } => {
                    let values = edits.values.entry(column).or_default();
                    match value {
                        Some(value) => values.insert(spelling, value),
                        None => values.remove(&spelling),
                    };
                }
            }
        }
        edits.values.retain(|_, values| !values.is_empty());
    }
}

fn find_column(text: &str, codebook: &Codebook) -> anyhow::Result<String> {
    let name = unquote(text);
    let person = codebook.person.as_deref().filter(|person| *person == name);
    let found = codebook.column(&name).map(|(listed, _)| listed).or(person);
    Ok(found.with_context(|| format!("the codebook has no column {name:?}"))?.to_owned())
}

/// Returns the listed value that a text names, an empty text for `missing`, or `None` for `none`.
fn find_value(text: &str, column: &str, codebook: &Codebook) -> anyhow::Result<Option<String>> {
    let card = codebook.column(column).map(|(_, card)| card);
    if let Some(codes) = card.and_then(|card| card.codes.as_ref()) {
        return find_code(text, column, codes);
    }
    let Some((card, category)) = card.and_then(|card| Some((card, card.category.as_ref()?))) else {
        bail!("{column} has no list of values");
    };
    let name = unquote(text);
    if let Some(value) = category.values.iter().find(|value| **value == name) {
        return Ok(Some(value.clone()));
    }
    match text {
        "none" => Ok(None),
        "missing" => Ok(Some(String::new())),
        _ => match match_spelling(&name, category) {
            Some(value) => Ok(Some(value.to_owned())),
            None => bail!("{name:?} is not a value of {column}: {}", card.describe_range()),
        },
    }
}

/// Returns the valid code that a text names, or `None` for `none`.
fn find_code(text: &str, column: &str, card: &CodesCard) -> anyhow::Result<Option<String>> {
    // A code that maps to an empty text is dropped from its list, which then means "no" instead of "unknown".
    ensure!(
        text != "missing",
        "{column} holds lists of codes: to read a whole cell as missing, add its text to the column's `missing` on the card"
    );
    if text == "none" {
        return Ok(None);
    }
    let name = unquote(text);
    match_code(&name, card)
        .map(Some)
        .with_context(|| format!("{name:?} is not a valid code of {column}"))
}

fn split_pair(text: &str) -> anyhow::Result<(&str, &str)> {
    let [left, right] = split(text, '=')[..] else {
        bail!("type yes, no, or corrections such as `days = los; sex: 1 = male, 2 = female`");
    };
    ensure!(!left.is_empty() && !right.is_empty(), "{text:?} needs a text on both sides of `=`");
    Ok((left, right))
}

/// Splits a text at each separator outside double quotes, and trims the parts.
fn split(text: &str, separator: char) -> Vec<&str> {
    let mut is_quoted = false;
    let is_separator = |character: char| {
        is_quoted ^= character == '"';
        character == separator && !is_quoted
    };
    text.split(is_separator).map(str::trim).collect()
}

fn unquote(text: &str) -> String {
    text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text).to_owned()
}
