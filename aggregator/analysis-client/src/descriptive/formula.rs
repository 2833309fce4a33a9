//! Parses `Surv(time, event) ~ group + group` and `Surv(start, stop, event) ~ group`.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use tributary_analysis_rounds::regression::Quantity;

use crate::Schema;
use crate::descriptive::groups::check_distinct;
use crate::expression::quantity::resolve_quantity;
use crate::expression::syntax::{self, Expression, FormulaPart as _, Node};
use crate::expression::text::{abbreviate, split, unquote};

/// A parsed formula, before its columns are checked against the schema.
#[derive(Debug, Clone)]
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
#[derive(Debug, Clone)]
pub(super) struct Term {
    pub(super) column: String,
    text: String,
    expression: Expression,
}

impl Term {
    fn parse(text: &str, parse: fn(&str) -> Result<Expression>) -> Result<Self> {
        ensure!(!text.is_empty(), "a column's name is missing");
        // A column may be named by a number, such as a year.
        let is_digits = text.bytes().all(|letter| letter.is_ascii_digit());
        let expression = if is_digits { parse(&format!("`{text}`")) } else { parse(text) }?;
        let mut columns = Vec::new();
        match (expression.collect_columns(&mut columns), <[String; 1]>::try_from(columns)) {
            (false, Ok([column])) => Ok(Self { column, text: text.to_owned(), expression }),
            _ => bail!(
                "{:?} is not a column's name; join groups with +, and put unusual names in backticks",
                abbreviate(text)
            ),
        }
    }

    /// Returns the column with its operations.
    pub(super) fn resolve(&self, schema: &Schema) -> Result<Quantity> {
        if matches!(self.expression.node, Node::Name(_)) {
            return Ok(Quantity::from_column(&self.column));
        }
        let mut expression = self.expression.clone();
        expression.respell_columns(schema);
        resolve_quantity(&expression, schema).map_err(|error| anyhow!("in {}, {error}", self.text))
    }

    fn label(&self) -> String {
        let is_column = matches!(self.expression.node, Node::Name(_));
        if is_column { self.column.clone() } else { self.text.clone() }
    }
}

impl Formula {
    pub(super) fn parse(text: &str) -> Result<Self> {
        crate::unsupported::check_formula(text)?;
        let formula = parse_parts(text).map_err(|problem| {
            let text = abbreviate(text);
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
            self.entry.as_ref().is_none_or(
                |entry| entry.label() != self.time.label() && entry.column != self.event
            ),
            "Surv needs three different arguments: the start, the stop, and whether the event occurred"
        );
        check_distinct(&self.groups.iter().map(Term::label).collect::<Vec<_>>(), "the formula")?;
        Ok(self)
    }
}

/// Returns a valid formula with its event column compared to a literal.
pub(super) fn name_event(text: &str, literal: &str) -> String {
    let sides = split(text, "~");
    let arguments = sides.first().and_then(|left| call_argument(left, "Surv")).unwrap_or_default();
    format!("Surv({arguments} == {literal}) ~ {}", sides.last().unwrap_or(&"1"))
}

/// Divides the formula as text, because the level of the event needs no quotes and `+` only separates groups.
fn parse_parts(text: &str) -> Result<Formula> {
    let [left, right] = split(text, "~")[..] else { bail!("it needs exactly one ~") };
    let arguments = call_argument(left, "Surv").context("its left side is not Surv(...)")?;
    let (entry, time, event) = match split(arguments, ",")[..] {
        [time, event] => (None, time, event),
        [entry, time, event] => (Some(entry), time, event),
        _ => bail!("Surv takes two or three arguments"),
    };
    let event = call_argument(event, "I").unwrap_or(event);
    let is_column =
        |text| syntax::parse_tree(text).is_ok_and(|tree| matches!(tree.node, Node::Name(_)));
    let is_level =
        |text: &str| !text.is_empty() && ["&", "|"].iter().all(|or| split(text, or).len() == 1);
    let (event, event_level) = match split(event, "==")[..] {
        [column, level] if is_column(column) && is_level(level) => {
            (column, Some(unquote(level).to_owned()))
        }
        _ => (event, None),
    };
    // Every grouping column is already a factor, so R's `factor(x)` and patsy's `C(x)` have no effect.
    let group = |term: &str| {
        let inner = call_argument(term, "factor").or(call_argument(term, "C"));
        match inner.filter(|inner| split(inner, ",").len() == 1) {
            Some(inner) => Term::parse(inner, syntax::parse_variable),
            None => Term::parse(term, syntax::parse_term),
        }
    };
    Ok(Formula {
        entry: entry.map(|entry| Term::parse(entry, syntax::parse_variable)).transpose()?,
        time: Term::parse(time, syntax::parse_variable)?,
        event: Term::parse(event, syntax::parse_column)?.column,
        event_level,
        groups: split(right, "+")
            .into_iter()
            .filter(|term| *term != "1")
            .map(group)
            .collect::<Result<_>>()?,
    })
}

/// Returns the text inside the parentheses of `function(...)`.
fn call_argument<'a>(text: &'a str, function: &str) -> Option<&'a str> {
    let rest = text.strip_prefix(function)?.trim_start();
    // An empty separator matches whatever stands outside the parentheses, as in `I(a) | I(b)`.
    let inside = rest.strip_prefix('(')?.strip_suffix(')')?;
    (split(rest, "").len() == 1).then_some(inside.trim())
}
