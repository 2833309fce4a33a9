//! Parses `Surv(time, event) ~ group + group` and `Surv(start, stop, event) ~ group`.

use anyhow::{Result, anyhow, ensure};
use tributary_analysis_rounds::regression::Quantity;

use crate::Schema;
use crate::descriptive::groups::check_distinct;
use crate::expression::inline::quote_expressions;
use crate::expression::quantity::resolve_quantity;
use crate::expression::syntax::parse_expression;

/// A parsed formula, before its columns are checked against the schema.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Formula {
    /// The time at which follow-up begins, if `Surv` has three arguments.
    pub(super) entry: Option<Term>,
    pub(super) time: Term,
    pub(super) event: String,
    /// The value that denotes an event, if the formula gives one as `event == value`.
    pub(super) event_level: Option<String>,
    pub(super) groups: Vec<Term>,
}

/// A column, or an expression on one column such as `days / 365.25` or `I(age > 65)`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Term {
    pub(super) column: String,
    expression: Option<String>,
}

impl Term {
    fn parse(text: &str) -> Result<Self, String> {
        column_name(text).map(|column| Self { column, expression: None }).or_else(|problem| {
            let mut columns = Vec::new();
            let has_dot = parse_expression(text).map(|parsed| parsed.collect_columns(&mut columns));
            match (has_dot, <[String; 1]>::try_from(columns)) {
                (Ok(false), Ok([column])) => Ok(Self { column, expression: Some(text.to_owned()) }),
                _ => Err(problem),
            }
        })
    }

    /// Returns the column with its operations.
    pub(super) fn resolve(&self, schema: &Schema) -> Result<Quantity> {
        let Some(text) = &self.expression else { return Ok(Quantity::from_column(&self.column)) };
        let mut expression = parse_expression(text)?;
        expression.respell_columns(schema);
        resolve_quantity(&expression, schema).map_err(|error| anyhow!("in {text}, {error}"))
    }
}

impl Formula {
    pub(super) fn parse(text: &str) -> Result<Self> {
        crate::unsupported::check_formula(text)?;
        let formula = parse_parts(&quote_expressions(text)?).map_err(|problem| {
            anyhow!("cannot read the formula {text:?}: {problem}. Write \"Surv(time, event) ~ group\", or \
                \"Surv(time, event) ~ 1\" for all records together")
        })?;
        formula.checked()
    }

    /// Parses a formula, and spells its column names as the schema does.
    pub(super) fn resolve(text: &str, schema: &Schema) -> Result<Self> {
        let Self { entry, time, event, event_level, groups } = Self::parse(text)?;
        let respell = |term: Term| Term { column: schema.spelling(&term.column), ..term };
        let groups = groups.into_iter().map(respell).collect();
        let (entry, time) = (entry.map(respell), respell(time));
        Self { entry, time, event: schema.spelling(&event), event_level, groups }.checked()
    }

    /// Returns the columns that the formula and the weight name, each once.
    pub(super) fn columns(&self, weight: Option<&String>) -> Vec<String> {
        let terms = self.groups.iter().chain(&self.entry).chain([&self.time]);
        let names: std::collections::BTreeSet<&String> =
            terms.map(|term| &term.column).chain([&self.event]).chain(weight).collect();
        names.into_iter().cloned().collect()
    }

    fn checked(self) -> Result<Self> {
        ensure!(
            self.time.column != self.event,
            "Surv needs two different columns: the time, and whether the event occurred"
        );
        ensure!(
            self.entry
                .as_ref()
                .is_none_or(|entry| *entry != self.time && entry.column != self.event),
            "Surv needs three different arguments: the start, the stop, and whether the event occurred"
        );
        let text = |term: &Term| term.expression.as_ref().unwrap_or(&term.column).clone();
        check_distinct(&self.groups.iter().map(text).collect::<Vec<_>>(), "the formula")?;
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
    let (entry, time, event) = match split_unquoted(arguments, ",")[..] {
        [time, event] => (None, time, event),
        [entry, time, event] => (Some(entry), time, event),
        _ => return Err("Surv takes two or three arguments".to_owned()),
    };
    let event = call_argument(event, "I").unwrap_or(event);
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
        Term::parse(call_argument(term, "factor").or(call_argument(term, "C")).unwrap_or(term))
    });
    Ok(Formula {
        entry: entry.map(Term::parse).transpose()?,
        time: Term::parse(time)?,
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
    let quoted = text.strip_prefix('`').and_then(|text| text.strip_suffix('`'));
    // A doubled backquote is a part of the name.
    match quoted.filter(|name| !name.replace("``", "").contains('`')) {
        Some(name) => Ok(name.replace("``", "`")),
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
