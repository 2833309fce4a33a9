//! Parses `Surv(time, event) ~ group + group`.

use anyhow::{Result, anyhow, ensure};

use crate::Schema;
use crate::descriptive::groups::check_distinct;

/// A parsed formula, before its columns are checked against the schema.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Formula {
    pub(super) time: String,
    pub(super) event: String,
    /// The value that denotes an event, if the formula gives one as `event == value`.
    pub(super) event_level: Option<String>,
    pub(super) groups: Vec<String>,
}

impl Formula {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let formula = parse_parts(text).map_err(|problem| {
            anyhow!("cannot read the formula {text:?}: {problem}. Write \"Surv(time, event) ~ group\", or \
                \"Surv(time, event) ~ 1\" for one curve")
        })?;
        formula.checked()
    }

    /// Parses a formula, and spells its column names as the schema does.
    pub(super) fn resolve(text: &str, schema: &Schema) -> Result<Self> {
        let Self { time, event, event_level, groups } = Self::parse(text)?;
        let groups = groups.iter().map(|name| schema.spelling(name)).collect();
        Self { time: schema.spelling(&time), event: schema.spelling(&event), event_level, groups }
            .checked()
    }

    fn checked(self) -> Result<Self> {
        ensure!(
            self.time != self.event,
            "Surv needs two different columns: the time, and whether the event occurred"
        );
        check_distinct(&self.groups, "the formula")?;
        Ok(self)
    }
}

/// Returns a valid formula with its event column compared to a literal.
pub(super) fn name_event(text: &str, literal: &str) -> String {
    let sides = split_unquoted(text, "~");
    let arguments = sides.first().and_then(|left| call_argument(left, "Surv")).unwrap_or_default();
    format!("Surv({arguments} == {literal}) ~ {}", sides.last().unwrap_or(&"1"))
}

fn parse_parts(text: &str) -> Result<Formula, String> {
    let [left, right] = split_unquoted(text, "~")[..] else {
        return Err("it needs exactly one ~".to_owned());
    };
    let arguments = call_argument(left, "Surv").ok_or("its left side is not Surv(...)")?;
    let [time, event] = split_unquoted(arguments, ",")[..] else {
        return Err("Surv takes two arguments; entry times are not supported".to_owned());
    };
    let (event, event_level) = match split_unquoted(event, "==")[..] {
        [column, level] if !level.is_empty() => {
            (column, Some(unquote(level, '\'').or(unquote(level, '"')).unwrap_or(level).to_owned()))
        }
        _ => (event, None),
    };
    let terms = split_unquoted(right, "+").into_iter().filter(|term| *term != "1");
    // Every grouping column is already a factor, so R's `factor(x)` and patsy's `C(x)` are accepted and have no
    // effect.
    let groups = terms.map(|term| {
        column_name(call_argument(term, "factor").or(call_argument(term, "C")).unwrap_or(term))
    });
    Ok(Formula {
        time: column_name(time)?,
        event: column_name(event)?,
        event_level,
        groups: groups.collect::<Result<_, _>>()?,
    })
}

/// Returns the text inside the parentheses of `function(...)`.
fn call_argument<'a>(text: &'a str, function: &str) -> Option<&'a str> {
    Some(text.strip_prefix(function)?.trim_start().strip_prefix('(')?.strip_suffix(')')?.trim())
}

fn unquote(text: &str, quote: char) -> Option<&str> {
    text.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote))
}

fn column_name(text: &str) -> Result<String, String> {
    let is_plain =
        text.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '_' | '.'));
    match unquote(text, '`') {
        Some(name) => Ok(name.to_owned()),
        None if text.is_empty() => Err("a column's name is missing".to_owned()),
        None if is_plain => Ok(text.to_owned()),
        None => Err(format!(
            "{text:?} is not a column's name; join groups with +, and put unusual names in backticks"
        )),
    }
}

/// Splits at the separators outside quotation marks and backticks, and trims the parts.
fn split_unquoted<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
    let (mut parts, mut start, mut open_quote) = (Vec::new(), 0, None);
    for (index, letter) in text.char_indices() {
        if open_quote.is_some() {
            open_quote = open_quote.filter(|quote| *quote != letter);
        } else if matches!(letter, '`' | '\'' | '"') {
            open_quote = Some(letter);
        } else if index >= start
            && text.get(index..).is_some_and(|rest| rest.starts_with(separator))
        {
            parts.extend(text.get(start..index));
            start = index + separator.len();
        }
    }
    parts.into_iter().chain(text.get(start..)).map(str::trim).collect()
}
