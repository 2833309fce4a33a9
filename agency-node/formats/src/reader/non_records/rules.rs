//! The setting `skip_rows`: its syntax, and the rows that each of its rules matches.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use tributary_value::matching::canonical_key;

use super::listed::ListedValues;
use super::view::{Content, Header, RowView};
use super::words::{Caption, caption, is_prose};
use crate::column_key;
use crate::reader::table::Declared;

const SYNTAX: &str = "expected `none`, or a comma-separated list of `COLUMN=TEXT`, `totals`, `notes`, \
    `headers` and `no-others`. Lines above the header are skipped with --lines-above or `lines_above`";

/// The rules by which rows that are not records are skipped, such as `ward=Total,ward=Source: *`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SkipRows {
    rules: Vec<Rule>,
    /// Whether the owner has confirmed that all other rows are records.
    keeps_other_rows: bool,
}

/// A rule that is decided by one row, the header and the card.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Rule {
    /// A cell is the caption of a total.
    Totals,
    /// The row has a sentence in a few cells and nothing else, or text that does not fit the columns.
    Notes,
    /// The row repeats the header.
    Headers,
    /// All of these conditions hold.
    Cells(Vec<Condition>),
}

/// The condition `COLUMN=TEXT`. An empty text matches an empty cell, and a `*` at either end matches any characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Condition {
    pub(super) column: String,
    pub(super) text: String,
}

impl SkipRows {
    /// Whether the setting is `none`, which reads every row as a record.
    pub fn is_none(&self) -> bool {
        self.keeps_other_rows && self.rules.is_empty()
    }

    pub(crate) fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    pub(super) fn keeps_other_rows(&self) -> bool {
        self.keeps_other_rows
    }

    /// Returns the setting with the confirmation that all other rows are records.
    pub(super) fn keeping_other_rows(&self) -> Self {
        Self { keeps_other_rows: true, ..self.clone() }
    }

    /// Returns the setting with rules for the rows that it has left.
    pub(super) fn extended(&self, rules: Vec<Rule>) -> Self {
        Self { rules: [self.rules.clone(), rules].concat(), ..*self }
    }

    pub(super) fn matches(&self, row: &RowView, header: &Header, listed: &ListedValues) -> bool {
        self.rules.iter().any(|rule| rule.matches(row, header, listed))
    }

    /// Whether listing this value of a column on the card can keep a row from being skipped.
    pub fn may_skip_for(&self, column: &str, value: &str) -> bool {
        self.rules.iter().any(|rule| match rule {
            Rule::Totals => caption(value) == Some(Caption::Total),
            Rule::Notes => is_prose(value),
            Rule::Headers => column_key(value) == column_key(column),
            Rule::Cells(all) => {
                !all.iter().any(Condition::is_explicit) && all.iter().any(|one| one.is_on(column))
            }
        })
    }

    /// Whether a rule names this value of a column, and so skips its rows even if the card lists it. A rule that
    /// also requires empty cells describes a kind of row, and keeps the value's complete records.
    pub fn excludes(&self, column: &str, value: &str) -> bool {
        let is_gap = |one: &Condition| one.text.is_empty();
        let names_value = |one: &Condition| {
            one.is_explicit()
                && one.is_on(column)
                && one
                    .match_pattern(value)
                    .unwrap_or_else(|| canonical_key(&one.text) == canonical_key(value))
        };
        self.rules
            .iter()
            .any(|rule| matches!(rule, Rule::Cells(all) if all.iter().any(names_value) && !all.iter().any(is_gap)))
    }
}

impl Rule {
    /// Whether the rule skips the row. Unless it has an explicit condition, at least one cell that it reacts to must
    /// hold a value that is not `listed`.
    pub(super) fn matches(&self, row: &RowView, header: &Header, listed: &ListedValues) -> bool {
        let names = header.names.as_ref().unwrap_or(&row.whole.keys);
        let is_unlisted =
            |at: usize| !names.get(at).is_some_and(|name| listed.contains(name, &row.written(at)));
        let has_unlisted = |is_cause: fn(&str) -> bool| {
            row.texts().any(|(at, text)| is_cause(text) && is_unlisted(at))
        };
        let is_match = match self {
            Self::Totals => {
                let is_caption = |text: &str| caption(text) == Some(Caption::Total);
                row.whole.declared == Some(Declared::Summary)
                    || (row.is_marked_as_total() && has_unlisted(is_caption))
            }
            Self::Notes => row.is_note && (row.whole.is_ragged || has_unlisted(is_prose)),
            Self::Headers => row.is_header && row.filled().any(is_unlisted),
            Self::Cells(all) => {
                all.iter().all(|each| each.holds(row, header))
                    && all.iter().any(|each| {
                        each.is_explicit() || each.position(names).is_none_or(is_unlisted)
                    })
            }
        };
        is_match && row.filled().next().is_some()
    }

    fn parse(text: &str) -> Option<Self> {
        let condition = |text: &str| {
            let (column, text) =
                text.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
            Some(Condition { column: column.trim().to_owned(), text: text.trim().to_owned() })
        };
        match text {
            "totals" => Some(Self::Totals),
            "notes" => Some(Self::Notes),
            "headers" => Some(Self::Headers),
            _ => text.split('&').map(condition).collect::<Option<_>>().map(Self::Cells),
        }
    }
}

impl Condition {
    /// Whether the condition names values, which the owner may have excluded on purpose, so that no card may lift it.
    /// An empty text and a pattern for captions, such as `* Total`, describe only a kind of row.
    fn is_explicit(&self) -> bool {
        let matches_captions =
            self.match_pattern("").is_some() && caption(&self.text) == Some(Caption::Total);
        !self.text.is_empty() && !matches_captions
    }

    fn is_on(&self, column: &str) -> bool {
        column_key(&self.column) == column_key(column)
    }

    fn position(&self, names: &[String]) -> Option<usize> {
        let exact = names.iter().position(|name| *name == self.column);
        exact.or_else(|| names.iter().position(|name| name.eq_ignore_ascii_case(&self.column)))
    }

    fn holds(&self, row: &RowView, header: &Header) -> bool {
        let position = self.position(header.names.as_ref().unwrap_or(&row.whole.keys));
        // A key that a JSON line lacks is an empty cell. A rule for a column that the header lacks matches no row,
        // because the tables of several agencies share one setting.
        let Some(at) = position else { return header.names.is_none() && self.text.is_empty() };
        if self.text.is_empty() {
            return row.content(at) == Content::Empty;
        }
        self.match_pattern(row.text(at)).unwrap_or_else(|| row.holds(at, &self.text))
    }

    /// Returns whether a cell matches the pattern, or `None` if the condition's text is not a pattern.
    fn match_pattern(&self, cell: &str) -> Option<bool> {
        match (self.text.strip_prefix('*'), self.text.strip_suffix('*')) {
            (Some(_), Some(_)) | (None, None) => None,
            (Some(end), None) => Some(cell.ends_with(end)),
            (None, Some(start)) => Some(cell.starts_with(start)),
        }
    }
}

impl FromStr for SkipRows {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim() == "none" {
            return Ok(Self::default().keeping_other_rows());
        }
        let mut setting = Self::default();
        for word in text.split(',').map(str::trim) {
            if word == "no-others" {
                setting.keeps_other_rows = true;
            } else {
                let rule = Rule::parse(word);
                setting.rules.push(rule.ok_or_else(|| format!("{word:?} is no rule: {SYNTAX}"))?);
            }
        }
        Ok(setting)
    }
}

impl fmt::Display for SkipRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.rules.is_empty() {
            return f.write_str("none");
        }
        let condition = |Condition { column, text }: &Condition| format!("{column}={text}");
        let words = self.rules.iter().map(|rule| match rule {
            Rule::Totals => "totals".to_owned(),
            Rule::Notes => "notes".to_owned(),
            Rule::Headers => "headers".to_owned(),
            Rule::Cells(all) => all.iter().map(condition).collect::<Vec<_>>().join("&"),
        });
        let last = self.keeps_other_rows.then(|| "no-others".to_owned());
        f.write_str(&words.chain(last).collect::<Vec<_>>().join(","))
    }
}

impl TryFrom<String> for SkipRows {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<SkipRows> for String {
    fn from(setting: SkipRows) -> Self {
        setting.to_string()
    }
}
