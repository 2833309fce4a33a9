//! A dataset mapping's rule for one column that jobs can read: its source, and the transformations that are applied in
//! this order: missing-value codes, date pattern, code table, decimal comma, unit.

use std::collections::BTreeMap;

use super::code_lists::ListFormat;
use super::expression::{Expression, Value};
use super::fields::Column;
use super::missing::MissingCodes;
use super::units;
use crate::source::column_format::{ColumnFormat, check_date};
use crate::source::{Cell, Number, Row, Zone};
use tributary_value::calendar::Pattern;
use tributary_value::matching::{ValueIndex, is_missing};
use tributary_value::number::parse_with_decimal_comma;

/// A validated rule.
#[derive(Debug, Clone)]
pub(super) struct Rule {
    origin: Origin,
    missing: MissingCodes,
    list_format: ListFormat,
    /// Whether the dataset's card describes the column as lists of codes.
    pub(super) is_list_on_card: bool,
    /// The date pattern, and the first year of the 100-year window in which two-digit years are interpreted.
    date: Option<(String, Option<u16>)>,
    codes: Option<CodeTable>,
    decimal: Option<char>,
    /// Whether the mapping's `[written]` section declares a date pattern for an input column, whose dates then reach
    /// this rule in ISO 8601 form.
    pub(super) has_dates: bool,
    /// The dataset's time zone.
    pub(super) zone: Zone,
    /// The scale and offset of a linear conversion.
    linear: Option<(f64, f64)>,
}

/// The source of a rule's input value.
#[derive(Debug, Clone)]
enum Origin {
    Column(String),
    Expression(Expression),
}

/// A translation from the file's codes to the values that jobs see.
#[derive(Debug, Clone)]
struct CodeTable {
    values: BTreeMap<String, String>,
    /// An index that also matches variant spellings of the codes. It is empty unless `unlisted` is `Missing`, so under
    /// the other policies codes must match exactly.
    listed: ValueIndex,
    /// The value to which each code in `listed` is translated.
    targets: Vec<String>,
    unlisted: UnlistedCodePolicy,
}

/// The treatment of a code that is not in the code table.
#[derive(Debug, Clone)]
enum UnlistedCodePolicy {
    Missing,
    Kept,
    Value(String),
}

impl Rule {
    /// Sets whether the expression's string functions receive dates in canonical form, without a trailing midnight
    /// time.
    pub(super) fn set_date_normalisation(&mut self, normalises_dates: bool) {
        if let Origin::Expression(expression) = &mut self.origin {
            expression.set_date_normalisation(normalises_dates);
        }
    }

    /// Validates the settings of the column `name` and builds its rule.
    pub(super) fn from_fields(name: &str, fields: Column) -> Result<Self, String> {
        let origin = match (fields.from, fields.expr) {
            (Some(_), Some(_)) => return Err("set either `from` or `expr`, not both".into()),
            (Some(from), None) if from.trim().is_empty() => {
                return Err("the `from` setting is empty".into());
            }
            (Some(from), None) => Origin::Column(from.trim().to_owned()),
            (None, Some(text)) => Origin::Expression(Expression::parse(&text)?),
            (None, None) => Origin::Column(name.to_owned()),
        };
        let linear = match (fields.unit, fields.scale, fields.offset) {
            (Some(_), Some(_), _) | (Some(_), _, Some(_)) => {
                return Err("set either `unit`, or `scale` and `offset`".into());
            }
            (Some(unit), ..) => Some(units::conversion(&unit)?),
            (None, None, None) => None,
            (None, scale, offset) => Some((scale.unwrap_or(1.0), offset.unwrap_or(0.0))),
        };
        if linear.is_some_and(|(a, b)| !a.is_finite() || !b.is_finite() || a == 0.0) {
            return Err("scale must be finite and not 0, and offset must be finite".into());
        }
        check_date(fields.date.as_deref(), fields.first_year)?;
        if fields.date.is_some() && (linear.is_some() || fields.decimal.is_some()) {
            return Err("a date cannot have a unit or a decimal mark".into());
        }
        if fields.decimal.is_some_and(|mark| !matches!(mark, '.' | ',')) {
            return Err("decimal must be \".\" or \",\"".into());
        }
        let codes = match (fields.values, fields.default, fields.keep_others) {
            (None, None, false) => None,
            (None, ..) => {
                return Err("`default` and `keep_others` require a code table: set `values`".into());
            }
            (Some(_), Some(_), true) => {
                return Err("set either `default` or `keep_others`, not both".into());
            }
            (Some(values), _, _) if values.is_empty() => {
                return Err("the code table `values` is empty".into());
            }
            (Some(values), default, keep) => {
                let others = match default {
                    Some(value) => UnlistedCodePolicy::Value(value),
                    None if keep => UnlistedCodePolicy::Kept,
                    None => UnlistedCodePolicy::Missing,
                };
                // Cells are compared without the white space around them.
                let trimmed =
                    values.into_iter().map(|(code, value)| (code.trim().to_owned(), value));
                let values: BTreeMap<String, String> = trimmed.collect();
                let listed = match others {
                    UnlistedCodePolicy::Missing => {
                        ValueIndex::new((0..).zip(values.keys().map(String::as_str)))
                    }
                    UnlistedCodePolicy::Kept | UnlistedCodePolicy::Value(_) => {
                        ValueIndex::default()
                    }
                };
                Some(CodeTable {
                    targets: values.values().cloned().collect(),
                    listed,
                    values,
                    unlisted: others,
                })
            }
        };
        let missing = MissingCodes::new(fields.missing);
        let (date, decimal) = (fields.date.map(|date| (date, fields.first_year)), fields.decimal);
        let (has_dates, zone) = (false, Zone::default());
        let (separator, flags, empty_means_none) =
            (fields.separator, fields.flags, fields.empty_means_none);
        let list_format = ListFormat { separator, flags, empty_means_none };
        if list_format != ListFormat::default()
            && (date.is_some() || decimal.is_some() || linear.is_some())
        {
            return Err(
                "a list of codes cannot have a date pattern, a unit or a decimal mark".into()
            );
        }
        if empty_means_none && matches!(origin, Origin::Expression(_)) {
            return Err(
                "`empty_means_none` applies to a column of the file, and not to `expr`".into()
            );
        }
        let is_list_on_card = false;
        Ok(Self {
            origin,
            missing,
            list_format,
            is_list_on_card,
            date,
            codes,
            decimal,
            linear,
            has_dates,
            zone,
        })
    }

    /// Columns of the file that the rule reads.
    pub(super) fn inputs(&self) -> &[String] {
        match &self.origin {
            Origin::Column(name) => std::slice::from_ref(name),
            Origin::Expression(expression) => expression.columns(),
        }
    }

    /// Returns the rule's own missing-value codes.
    pub(super) fn missing(&self) -> &[String] {
        self.missing.texts()
    }

    /// The formats that the rule declares for columns of the file.
    pub(super) fn declared_formats(&self) -> Vec<(&str, ColumnFormat)> {
        match &self.origin {
            Origin::Column(_) if self.decimal.is_none() && self.date.is_none() => Vec::new(),
            Origin::Column(name) => {
                let date = self.date.as_ref().map(|(pattern, _)| pattern.clone());
                vec![(name, ColumnFormat { decimal: self.decimal, date, ..Default::default() })]
            }
            Origin::Expression(expression) => expression.declared_formats(),
        }
    }

    fn has_decimal_comma(&self) -> bool {
        self.decimal == Some(',')
    }

    /// Returns whether the rule can map two different cells to the same value.
    pub(super) fn may_merge_values(&self) -> bool {
        let copies_one_column = match &self.origin {
            Origin::Column(_) => true,
            Origin::Expression(expression) => expression.is_column(),
        };
        let changes_values = self.codes.is_some() || self.linear.is_some() || self.date.is_some();
        !copies_one_column || changes_values || self.changes_lists() || self.has_decimal_comma()
    }

    /// Returns whether the rule applies to each code of a list.
    pub(super) fn changes_lists(&self) -> bool {
        self.list_format != ListFormat::default() || (self.is_list_on_card && self.codes.is_some())
    }

    /// Returns whether the empty cells of the rule's input columns are lists without codes.
    pub(super) fn reads_empty_lists(&self) -> bool {
        self.list_format.empty_means_none
    }

    /// Writes a list of codes, each of which is translated by the code table, to position `at` of `out`.
    fn translate_list(
        &self,
        cell: &[u8],
        out: &mut Row,
        at: usize,
        mut on_unlisted: impl FnMut(&str),
    ) {
        if self.missing.matches_text(cell) {
            return;
        }
        let is_one_code =
            |text: &str| self.codes.as_ref().is_some_and(|codes| codes.values.contains_key(text));
        let translate = |code: &str| match &self.codes {
            Some(codes) => codes.translate(code, &mut on_unlisted).map(str::to_owned),
            None => Some(code.to_owned()),
        };
        if let Some(list) = self.list_format.translate(cell, is_one_code, translate) {
            out.set_text(at, list.as_bytes());
        }
    }

    /// Returns whether the rule leaves non-missing cells unchanged.
    pub(super) fn only_renames(&self) -> bool {
        matches!(self.origin, Origin::Column(_)) && !self.may_merge_values()
    }

    /// Returns the codes that the code table translates to `value`.
    pub(super) fn codes_of<'a>(&'a self, value: &'a str) -> impl Iterator<Item = &'a str> {
        let entries = self.codes.iter().flat_map(|codes| &codes.values);
        entries.filter(move |(_, own)| *own == value).map(|(code, _)| code.as_str())
    }

    /// Returns whether the rule has a code table.
    pub(super) fn has_codes(&self) -> bool {
        self.codes.is_some()
    }

    /// Whether the rule gives a number another value.
    pub(super) fn converts_numbers(&self) -> bool {
        self.is_computed() || self.linear.is_some()
    }

    /// Returns whether the rule's input is an expression.
    pub(super) fn is_computed(&self) -> bool {
        matches!(self.origin, Origin::Expression(_))
    }

    /// Returns whether codes that the code table does not list become missing values.
    pub(super) fn drops_unlisted_codes(&self) -> bool {
        let codes = self.codes.as_ref();
        codes.is_some_and(|codes| matches!(codes.unlisted, UnlistedCodePolicy::Missing))
            && !self.changes_lists()
    }

    /// Applies the rule to the cells of `row` at `positions`, which hold the rule's input columns, and writes the
    /// result to `out`, which is the output row and a cell position in that row. Calls `on_unlisted` with a code that
    /// is not in the code table.
    pub(super) fn apply(
        &self,
        row: &Row,
        positions: &[usize],
        out: (&mut Row, usize),
        on_unlisted: impl FnMut(&str),
    ) {
        let (out, at) = out;
        match &self.origin {
            Origin::Column(_) if self.changes_lists() => {
                let mut scratch = Vec::new();
                let cell =
                    positions.first().map(|position| row.codes_text(*position, &mut scratch));
                self.translate_list(cell.unwrap_or_default(), out, at, on_unlisted);
            }
            Origin::Column(_) => {
                let cell = positions.first().map_or(Cell::Missing, |position| row.cell(*position));
                let number_override = positions.first().and_then(|position| {
                    if self.missing.matches_number(row, *position) {
                        Some(Number::Missing)
                    } else {
                        row.number_override(*position)
                    }
                });
                let uses_number_override = self.codes.is_none() && self.date.is_none();
                let converts_numbers = self.linear.is_some() || self.has_decimal_comma();
                match number_override.filter(|_| uses_number_override) {
                    Some(Number::Missing) if converts_numbers => {}
                    Some(Number::Finite(number)) if converts_numbers && !self.is_missing(cell) => {
                        self.convert(Cell::Real(number), out, at);
                    }
                    number_override => {
                        self.transform(cell, out, at, on_unlisted);
                        number_override
                            .into_iter()
                            .for_each(|number| out.override_number(at, number));
                        // Passing a list on unchanged under any other rule would expose values that the rule hides.
                        if let Some(position) = positions.first().filter(|_| self.only_renames()) {
                            out.copy_list(at, row, *position);
                        }
                    }
                }
            }
            Origin::Expression(expression) => match expression.value(row, positions, &self.zone) {
                Value::Missing => {}
                Value::Invalid if expression.has_invalid_date(row, positions, &self.zone) => {
                    out.set_invalid_date(at)
                }
                Value::Invalid => out.set_real(at, f64::NAN),
                // Adding 0 turns -0 into 0.
                Value::Number(value) => {
                    self.transform(Cell::Real(value + 0.0), out, at, on_unlisted)
                }
                Value::Boolean(truth) => {
                    self.transform(Cell::Integer(i64::from(truth)), out, at, on_unlisted);
                }
                Value::Text(text) => match text.trim() {
                    "" => {}
                    text => self.transform(Cell::Text(text.as_bytes()), out, at, on_unlisted),
                },
            },
        }
    }

    /// Whether the rule does something that can be done to each number of an array.
    pub(super) fn converts_elements(&self) -> bool {
        let has_numeric_codes =
            |codes: &CodeTable| codes.values.keys().all(|code| code.parse::<f64>().is_ok());
        let is_idle = self.only_renames() && self.missing.is_empty();
        !is_idle
            && !self.changes_lists()
            && !self.is_list_on_card
            && self.date.is_none()
            && !self.has_decimal_comma()
            && self.codes.iter().all(has_numeric_codes)
    }

    /// Applies a rule without an expression or a code table to an array's elements. Returns whether it may have changed them.
    pub(super) fn scale_elements(&self, elements: &mut [f32]) -> bool {
        let has_cleared = self.missing.clear_elements(elements);
        let Some((scale, offset)) = self.linear else { return has_cleared };
        for element in elements {
            *element = (f64::from(*element) * scale + offset) as f32;
        }
        true
    }

    fn is_missing(&self, cell: Cell<'_>) -> bool {
        let mut scratch = Vec::new();
        self.missing.matches_text(cell.text(&mut scratch))
    }

    /// Applies the missing-value codes, date pattern, code table and numeric conversions to a cell, and writes the
    /// result to position `at` of `out`.
    fn transform(&self, cell: Cell<'_>, out: &mut Row, at: usize, on_unlisted: impl FnMut(&str)) {
        if self.changes_lists() {
            return self.translate_list(cell.text(&mut Vec::new()), out, at, on_unlisted);
        }
        let has_no_text_rules =
            self.missing.is_empty() && self.codes.is_none() && self.date.is_none();
        if has_no_text_rules && self.linear.is_none() && !self.has_decimal_comma() {
            return out.set_cell(at, cell);
        }
        let mut scratch = Vec::new();
        if !has_no_text_rules {
            let Ok(text) = std::str::from_utf8(cell.text(&mut scratch)) else {
                // Callers detect the invalid UTF-8, and reject and report the row.
                return out.set_cell(at, cell);
            };
            if text.is_empty() || self.missing.matches_text(text.as_bytes()) {
                return;
            }
            if let Some((date, first_year)) = &self.date {
                let read = |date, year| Pattern::new(date, year).ok()?.read(text);
                // The cell is already in ISO 8601 form if a `[written]` pattern or a time zone conversion was applied
                // to it.
                let is_iso_8601 = self.has_dates || text.as_bytes().get(10) == Some(&b'T');
                let parse_iso = || read("YYYY-MM-DD", None).filter(|_| is_iso_8601);
                let moment = read(date, *first_year).or_else(parse_iso);
                let moment =
                    moment.map(|(moment, offset)| self.zone.to_local(moment, offset).to_string());
                return match (&moment, &self.codes) {
                    (None, _) => out.set_invalid_date(at),
                    (Some(date), None) => out.set_text(at, date.as_bytes()),
                    (Some(date), Some(codes)) => {
                        out.set_text(
                            at,
                            codes.translate(date, on_unlisted).unwrap_or_default().as_bytes(),
                        );
                    }
                };
            }
            if let Some(codes) = &self.codes {
                return match codes.translate(text, on_unlisted) {
                    None => {}
                    Some(value) => self.convert(Cell::Text(value.as_bytes()), out, at),
                };
            }
        }
        self.convert(cell, out, at);
    }

    /// Applies the decimal comma and the unit conversion.
    fn convert(&self, cell: Cell<'_>, out: &mut Row, at: usize) {
        let number = match cell {
            Cell::Text(text) if self.has_decimal_comma() => parse_decimal_comma(text),
            cell => cell.number(),
        };
        match (number, self.linear) {
            (Number::Missing, _) => {}
            // Non-numeric text is invalid if a unit conversion applies, and is otherwise kept.
            (Number::Invalid, Some(_)) => out.set_real(at, f64::NAN),
            (Number::Finite(value), Some((scale, offset))) => {
                out.set_real(at, value * scale + offset);
            }
            (Number::Finite(value), None) if self.has_decimal_comma() => out.set_real(at, value),
            (_, None) => out.set_cell(at, cell),
        }
    }
}

impl CodeTable {
    fn translate<'a>(&'a self, code: &'a str, on_unlisted: impl FnOnce(&str)) -> Option<&'a str> {
        if let Some(value) = self.values.get(code) {
            return Some(value);
        }
        if let Some(index) = self.listed.find(code.as_bytes()) {
            return self.targets.get(index as usize).map(String::as_str);
        }
        if matches!(self.unlisted, UnlistedCodePolicy::Missing) && is_missing(code.as_bytes()) {
            return None;
        }
        on_unlisted(code);
        match &self.unlisted {
            UnlistedCodePolicy::Missing => None,
            UnlistedCodePolicy::Kept => Some(code),
            UnlistedCodePolicy::Value(value) => Some(value),
        }
    }
}

/// Parses a number with a decimal comma and optional points as thousands separators.
fn parse_decimal_comma(text: &[u8]) -> Number {
    match std::str::from_utf8(text).ok().and_then(parse_with_decimal_comma) {
        Some(value) => Number::Finite(value),
        None if is_missing(text) => Number::Missing,
        None => Number::Invalid,
    }
}
