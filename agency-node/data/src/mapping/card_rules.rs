//! The rules of a dataset card that change how cells are read: markers of missing values, category codes, and texts
//! that stand for numbers.
//!
//! They apply after the mapping's own rules, to each cell on its own. A cell matches a listed text in any letter case,
//! and a listed number in any notation. This module infers nothing from the cells.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tributary_catalogue::{Codebook, ColumnCard};
use tributary_job::spec::ListedCodes;
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, canonical_key, exact_number, fold};
use tributary_value::time_unit::seconds_in;

use super::code_lists::ValidCodes;
use crate::source::{Cell, Number, Row};

/// Texts of more bytes than this match only exactly. A card's texts have at most 256 characters.
const MAX_VARIANT_BYTES: usize = 1024;

/// The reading rules of all columns of a card. Two values are equal if they read every cell alike.
#[derive(Debug, Clone, Default)]
pub struct CardRules {
    /// The columns that have a rule, and those without one whose names differ from these only in case.
    columns: Arc<BTreeMap<String, Option<CellRule>>>,
    /// Each category column with one of its values or codes. These change no cell, and do not count for equality.
    listed: Arc<Vec<(String, String)>>,
    /// The folded names of the columns to which the card gives a type or a rule. They do not count for equality either.
    described: Arc<BTreeSet<String>>,
    /// The unit in seconds of each column that has a unit of time. These do not count for equality either.
    pub(super) time_units: Arc<BTreeMap<String, u32>>,
}

/// The reading rule of one column.
#[derive(Debug, Clone)]
pub(super) struct CellRule {
    /// Every text that has a meaning, including the listed values, which stay unchanged.
    by_text: HashMap<Box<[u8]>, Reading>,
    /// The readings of the texts that are not numbers, by their canonical key.
    by_key: HashMap<String, Reading>,
    /// The readings of the numbers, in ascending order.
    by_number: Vec<(f64, Reading)>,
    /// The category's values, if they have codes.
    values: Vec<String>,
    /// Indexes for reading a boolean such as `TRUE` as the value with the code 1.
    value_index: ValueIndex,
    code_index: ValueIndex,
    /// Whether the markers of missing values apply to the elements of arrays.
    has_arrays: bool,
    /// Set if the cells list any number of codes.
    lists: Option<ValidCodes>,
}

/// What a cell is read as.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Reading {
    Unchanged,
    Missing,
    /// The category's value with this index.
    Value(usize),
    Number(f64),
}

impl CardRules {
    /// Extracts the reading rules from a card's column descriptions.
    pub fn new(codebook: &Codebook) -> Self {
        let rules = codebook.columns.iter().map(|(name, card)| (name.clone(), CellRule::new(card)));
        let mut columns: BTreeMap<String, Option<CellRule>> = rules.collect();
        let with_rule = columns.iter().filter(|(_, rule)| rule.is_some());
        let keys: BTreeSet<String> = with_rule.map(|(name, _)| fold(name)).collect();
        columns.retain(|name, _| keys.contains(&fold(name)));
        let mut listed = Vec::new();
        for (name, card) in &codebook.columns {
            let values = card.category.iter().flat_map(|all| all.values.iter().chain(&all.codes));
            listed.extend(values.map(|value| (name.clone(), value.clone())));
        }
        let typed = codebook.columns.iter().filter(|(_, card)| card.has_type());
        let described = typed.map(|(name, _)| fold(name)).chain(keys).collect();
        let time_unit = |(name, card): (&String, &ColumnCard)| {
            Some((name.clone(), seconds_in(&card.number.as_ref()?.unit)?))
        };
        Self {
            time_units: Arc::new(codebook.columns.iter().filter_map(time_unit).collect()),
            columns: Arc::new(columns),
            listed: Arc::new(listed),
            described: Arc::new(described),
        }
    }

    /// Like [`Self::new`], for a card that was read from the records. Its types do not show that a column has no codes.
    pub fn from_proposal(codebook: &Codebook) -> Self {
        let rules = Self::new(codebook);
        let described = rules.columns.keys().map(|name| fold(name)).collect();
        Self { described: Arc::new(described), ..rules }
    }

    /// Whether the card itself says how a column is read.
    pub fn describes(&self, column: &str) -> bool {
        self.described.contains(&fold(column))
    }

    /// Adds the rules of `fallback` for the columns that the card does not describe.
    #[must_use]
    pub fn with_fallback(mut self, fallback: &Codebook) -> Self {
        let mut fallback = fallback.clone();
        fallback.columns.retain(|name, _| !self.describes(name));
        let Self { columns, listed, .. } = Self::new(&fallback);
        Arc::make_mut(&mut self.columns).extend(Arc::unwrap_or_clone(columns));
        Arc::make_mut(&mut self.listed).extend(Arc::unwrap_or_clone(listed));
        self
    }

    /// Returns each category column with each of its values and codes.
    pub(super) fn listed(&self) -> impl Iterator<Item = (&str, &str)> {
        self.listed.iter().map(|(column, value)| (column.as_str(), value.as_str()))
    }

    /// Whether a column's description changes how any cell is read, apart from marking the invalid codes of a list.
    pub fn changes_cells(column: &ColumnCard) -> bool {
        CellRule::new(&ColumnCard { codes: None, ..column.clone() }).is_some()
    }

    /// Whether the card changes no cell.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Returns a text that identifies the rules and nothing else on the card. Dataset versions are derived from it, so
    /// its form must never change.
    pub fn to_canonical(&self) -> String {
        let columns = self.columns.iter();
        let columns = columns.map(|(name, rule)| (name, rule.as_ref().map(CellRule::entries)));
        serde_json::json!(columns.collect::<Vec<_>>()).to_string()
    }

    /// Whether a text stands for a number in some column, as `90+` does for 90.
    pub fn is_coded_number(&self, text: &[u8]) -> bool {
        self.rules().any(|rule| matches!(rule.find_text(text), Some(Reading::Number(_))))
    }

    /// Returns the missing-value markers and coded numbers of all columns. They are no evidence of a column's format.
    pub(super) fn special_texts(&self) -> impl Iterator<Item = String> {
        let texts = self.rules().flat_map(|rule| &rule.by_text);
        let special =
            texts.filter(|(_, reading)| matches!(reading, Reading::Missing | Reading::Number(_)));
        special.map(|(text, _)| String::from_utf8_lossy(text).into_owned())
    }

    /// Returns a column's rule, and its name on the card. Names match as in a table's header.
    pub(super) fn rule(&self, column: &str) -> Option<(&str, &CellRule)> {
        let by_folded_name = || self.columns.iter().find(|(name, _)| fold(name) == fold(column));
        let (name, rule) = self.columns.get_key_value(column.trim()).or_else(by_folded_name)?;
        Some((name, rule.as_ref()?))
    }

    fn rules(&self) -> impl Iterator<Item = &CellRule> {
        self.columns.values().flatten()
    }
}

impl PartialEq for CardRules {
    fn eq(&self, other: &Self) -> bool {
        self.to_canonical() == other.to_canonical()
    }
}

impl Eq for CardRules {}

impl CellRule {
    /// Returns `None` if the card changes no cell of the column.
    fn new(card: &ColumnCard) -> Option<Self> {
        let codes = card.category.as_ref().map_or(&[][..], |category| &category.codes);
        let coded = card.number.iter().flat_map(|number| &number.coded);
        let changed: Vec<(&String, Reading)> = (card.missing.iter())
            .map(|marker| (marker, Reading::Missing))
            .chain(codes.iter().enumerate().map(|(index, code)| (code, Reading::Value(index))))
            .chain(coded.map(|(text, number)| (text, Reading::Number(*number))))
            .collect();
        if changed.is_empty() && card.codes.is_none() {
            return None;
        }
        let values = card.category.as_ref().map_or(&[][..], |category| &category.values);
        let unchanged = values.iter().map(|value| (value, Reading::Unchanged));
        let mut by_text = HashMap::new();
        for (text, reading) in changed.into_iter().chain(unchanged) {
            by_text.entry(text.trim()).or_insert(reading);
        }
        // Another spelling of two texts with different meanings is ambiguous, and is left as it is.
        let mut by_key: HashMap<String, Reading> = HashMap::new();
        for (text, reading) in &by_text {
            let known = by_key.entry(canonical_key(text)).or_insert(*reading);
            if known != reading {
                *known = Reading::Unchanged;
            }
        }
        let numbers =
            by_key.iter().filter_map(|(key, reading)| Some((exact_number(key)?, *reading)));
        let mut by_number: Vec<(f64, Reading)> = numbers.collect();
        by_number.sort_by(|a, b| a.0.total_cmp(&b.0));
        by_key.retain(|key, reading| exact_number(key).is_none() && *reading != Reading::Unchanged);
        let values = if codes.is_empty() { Vec::new() } else { values.to_vec() };
        let index = |texts: &[String]| ValueIndex::new((0..).zip(texts.iter().map(String::as_str)));
        let by_text = by_text.into_iter().map(|(text, reading)| (text.as_bytes().into(), reading));
        Some(Self {
            by_text: by_text.collect(),
            by_key,
            by_number,
            value_index: index(&values),
            code_index: index(codes),
            has_arrays: card.array.is_some(),
            lists: card.codes.as_ref().map(ValidCodes::new),
            values,
        })
    }

    /// Applies the rule to the cell `at`. A coded number keeps its text, so that a condition can still name it.
    pub(super) fn apply(&self, row: &mut Row, at: usize) {
        let mut elements = Vec::new();
        if self.has_arrays
            && let Ok(shape) = row.read_array(at, &mut elements)
        {
            for (marker, _) in &self.by_number {
                let marked = elements.iter_mut().filter(|element| **element == *marker as f32);
                marked.for_each(|element| *element = f32::NAN);
            }
            return row.set_array(at, &shape, &elements);
        }
        match self.find(row, at) {
            None | Some(Reading::Unchanged) => {
                self.lists.iter().for_each(|lists| self.check_list(lists, row, at))
            }
            Some(Reading::Missing) => row.set_cell(at, Cell::Missing),
            Some(Reading::Value(index)) => {
                row.set_text(at, self.values.get(index).map_or(&[], |value| value.as_bytes()));
            }
            Some(Reading::Number(number)) if matches!(row.cell(at), Cell::Text(_)) => {
                row.override_number(at, Number::Finite(number));
            }
            Some(Reading::Number(number)) => row.set_real(at, number),
        }
    }

    /// Whether the card describes the column as lists of codes.
    pub(super) fn holds_lists(&self) -> bool {
        self.lists.is_some()
    }

    fn check_list(&self, valid: &ValidCodes, row: &mut Row, at: usize) {
        // A mapping's rule has made a list of a marker such as `not coded`.
        let list =
            ListedCodes::parse(row.codes_text(at, &mut Vec::new()), None).unwrap_or_default();
        match &[list.codes(|_| false), list.unread].concat()[..] {
            [only] if self.find_text(only.as_bytes()) == Some(Reading::Missing) => {
                row.set_cell(at, Cell::Missing)
            }
            _ => valid.apply(row, at),
        }
    }

    /// Applies only the missing-value markers. The other rules could give two persons the same identifier.
    pub(super) fn apply_to_person(&self, row: &mut Row, at: usize) {
        if self.find(row, at) == Some(Reading::Missing) {
            row.set_cell(at, Cell::Missing);
        }
    }

    /// Returns the markers of missing values if the rule does nothing else to a column of numbers or timestamps than
    /// clear the cells that equal one of these numbers.
    pub(super) fn plain_markers(&self) -> Option<Vec<String>> {
        let markers = self.by_text.iter().filter(|(_, reading)| **reading != Reading::Unchanged);
        let plain = |(text, reading): (&[u8], Reading)| {
            let text = String::from_utf8_lossy(text).into_owned();
            // A database would take a number such as 19000101 for a date.
            let is_number = exact_number(&text).is_some() && Moment::parse_date(&text).is_none();
            let is_plain = is_number || !text.contains(char::is_numeric);
            (reading == Reading::Missing && is_plain).then_some(text)
        };
        let markers: Option<_> = markers.map(|(text, reading)| plain((text, *reading))).collect();
        markers.filter(|_| !self.holds_lists())
    }

    fn find(&self, row: &Row, at: usize) -> Option<Reading> {
        let text = match row.cell(at) {
            Cell::Missing => return None,
            Cell::Integer(number) => return self.find_number(number as f64),
            Cell::Real(number) => return self.find_number(number),
            Cell::Text(text) => text,
        };
        if let Some(reading) = self.by_text.get(text) {
            return Some(*reading);
        }
        // The digit excludes `yes` and `no`, which also parse as numbers.
        if text.iter().any(u8::is_ascii_digit)
            && let Number::Finite(number) = row.number(at)
        {
            return self.find_number(number);
        }
        self.find_text(text)
    }

    fn find_number(&self, number: f64) -> Option<Reading> {
        let at = self.by_number.partition_point(|(listed, _)| *listed < number);
        self.by_number.get(at).filter(|(listed, _)| *listed == number).map(|(_, reading)| *reading)
    }

    /// Looks up a text that is not a number.
    fn find_text(&self, text: &[u8]) -> Option<Reading> {
        if let Some(reading) = self.by_text.get(text) {
            return Some(*reading);
        }
        if text.len() > MAX_VARIANT_BYTES {
            return None;
        }
        if !self.by_key.is_empty()
            && let Some(reading) = self.by_key.get(&canonical_key(std::str::from_utf8(text).ok()?))
        {
            return Some(*reading);
        }
        if self.values.is_empty() || self.value_index.find(text).is_some() {
            return None;
        }
        self.code_index.find(text).map(|index| Reading::Value(index as usize))
    }

    /// Lists each text that affects how cells are read, with its meaning. A listed value does so only if it is another
    /// spelling of a text that is changed.
    fn entries(&self) -> BTreeMap<String, String> {
        let texts = || self.by_text.iter().map(|(text, how)| (String::from_utf8_lossy(text), *how));
        let changed = texts().filter(|(_, reading)| *reading != Reading::Unchanged);
        let changed_keys: BTreeSet<String> =
            changed.map(|(text, _)| canonical_key(&text)).collect();
        let entries = texts().filter(|(text, _)| changed_keys.contains(&canonical_key(text)));
        let meaning = |reading| match reading {
            Reading::Unchanged => "unchanged".to_owned(),
            Reading::Missing => "missing".to_owned(),
            Reading::Value(at) => {
                format!("value {}", self.values.get(at).map_or("", String::as_str))
            }
            Reading::Number(number) => format!("number {number}"),
        };
        let lists = self.lists.iter().map(|lists| (String::new(), lists.to_canonical()));
        entries.map(|(text, reading)| (text.into_owned(), meaning(reading))).chain(lists).collect()
    }
}
