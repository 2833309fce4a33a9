//! Counts the single codes in a target whose cells may list several, decides whether they do, and proposes the codes that a
//! job lists.

use std::collections::{HashMap, HashSet};

use tributary_data::source::Row;
use tributary_data::split_codes;
use tributary_decisions::{Decision, Topic};
use tributary_job::spec::{MAX_CLASSES, MAX_NAME_BYTES, TargetSpec};
use tributary_value::matching::{ValueIndex, fold};
use tributary_value::number::format_thousands;

use super::categories::Threshold;
use crate::counts::MAX_COUNTED_PERSONS;
use crate::wording::quote_texts;

/// Maximum number of distinct codes that are counted.
const MAX_COUNTED_CODES: usize = 100_000;

/// Number of cells with several parts from which a column is judged.
const JUDGED_CELLS: usize = 1000;

/// The codes of one target.
#[derive(Debug, Default)]
pub struct CodeCounts {
    /// The target's column.
    pub column: String,
    /// The codes by their folded text.
    codes: HashMap<String, Code>,
    /// The first cells with several parts.
    judged: Vec<(String, Vec<String>)>,
    /// The numbers of cells that have a label, and of those that are written in brackets.
    labelled: u64,
    bracketed: u64,
}

#[derive(Debug, Clone, Default)]
struct Code {
    text: String,
    rows: u64,
    /// Up to [`MAX_COUNTED_PERSONS`] of the persons who have it.
    persons: HashSet<u64>,
    /// Whether a cell holds only this code.
    occurs_alone: bool,
}

impl CodeCounts {
    /// Starts the counts of a column.
    #[must_use]
    pub fn new(column: &str) -> Self {
        Self { column: column.to_owned(), ..Self::default() }
    }

    /// Adds the cell `at` of a row, and returns whether it has a label. `person` identifies the row's person, or the row.
    pub fn add(&mut self, row: &Row, at: usize, person: u64) -> bool {
        let mut scratch = Vec::new();
        let cell = row.list(at).unwrap_or_else(|| row.cell(at).text(&mut scratch));
        let Some(parts) = split_codes(&TargetSpec::default(), cell) else { return false };
        self.labelled += 1;
        self.bracketed += u64::from(is_bracketed_list(cell));
        for part in &parts {
            let key = fold(part);
            if self.codes.len() < MAX_COUNTED_CODES || self.codes.contains_key(&key) {
                let new = || Code { text: part.clone(), ..Code::default() };
                let code = self.codes.entry(key).or_insert_with(new);
                code.rows += 1;
                code.occurs_alone |= parts.len() == 1;
                if (code.persons.len() as u64) < MAX_COUNTED_PERSONS {
                    code.persons.insert(person);
                }
            }
        }
        if parts.len() > 1 && self.judged.len() < JUDGED_CELLS {
            self.judged.push((String::from_utf8_lossy(cell).into_owned(), parts));
        }
        true
    }

    /// Whether the cells are lists: all are in brackets, or most cells with several parts have one that also occurs alone or
    /// is `listed`. Classes such as `Burn; chemical` are neither.
    #[must_use]
    pub fn has_lists(&self, listed: &ValueIndex) -> bool {
        let is_code = |part: &String| {
            listed.find(part.as_bytes()).is_some()
                || self.codes.get(&fold(part)).is_some_and(|code| code.occurs_alone)
        };
        let is_list = |(cell, parts): &&(String, Vec<String>)| {
            listed.find(cell.as_bytes()).is_none() && parts.iter().any(is_code)
        };
        (self.labelled > 0 && self.bracketed == self.labelled)
            || 2 * self.judged.iter().filter(is_list).count() > self.judged.len()
    }

    /// Returns the codes that a job may list, in alphabetical order, and a warning about the others.
    ///
    /// # Errors
    /// If no code is common enough.
    pub(super) fn propose(
        &self,
        threshold: Threshold,
        keeps_rare: bool,
    ) -> Result<(Vec<String>, Option<Decision>), String> {
        let (name, all) = (&self.column, self.by_frequency());
        let is_common = |code: &Code| code.persons.len() as u64 >= threshold.min_persons;
        let listed = all.iter().filter(|code| keeps_rare || is_common(code));
        let listed = listed.filter(|code| code.text.len() <= MAX_NAME_BYTES).take(MAX_CLASSES);
        let listed: Vec<&Code> = listed.collect();
        if listed.is_empty() {
            return Err(format!(
                "no code in column {name:?} occurs in at least {threshold}: list the codes with --codes"
            ));
        }
        let text = if listed.len() < all.len() {
            Some(format!(
                "Column {name:?} has {} different codes, of which the model learns the {} commonest: a draft lists at most \
                 {MAX_CLASSES} codes from a table, and none that fewer than {threshold} have. A public list has neither limit.",
                format_thousands(all.len()),
                format_thousands(listed.len())
            ))
        } else {
            (!listed.iter().all(|code| is_common(code))).then(|| {
                format!("Although fewer than {threshold} have some codes in column {name:?}, the job and the model name every code.")
            })
        };
        let warn = |text| {
            Decision::new(Topic::Classes, name, text).with_option("--codes", "FILE").warn_if(true)
        };
        let mut codes: Vec<String> = listed.iter().map(|code| code.text.clone()).collect();
        codes.sort();
        Ok((codes, text.map(warn)))
    }

    /// Returns a warning about the codes that a public list or a card lacks.
    pub(super) fn report_unlisted(&self, listed: &ValueIndex) -> Option<Decision> {
        let mut unlisted = self.by_frequency();
        unlisted.retain(|code| listed.find(code.text.as_bytes()).is_none());
        let text = format!(
            "Column {:?} has the unlisted codes {}, which occur {} times in all and are not learned.",
            self.column,
            quote_texts(unlisted.iter().map(|code| code.text.as_str())),
            format_thousands(unlisted.iter().map(|code| code.rows).sum::<u64>())
        );
        (!unlisted.is_empty())
            .then(|| Decision::new(Topic::Classes, &self.column, text).warn_if(true))
    }

    fn by_frequency(&self) -> Vec<Code> {
        let mut codes: Vec<Code> = if self.has_lists_with_commas() {
            self.split_at_commas().into_values().collect()
        } else {
            self.codes.values().cloned().collect()
        };
        codes.sort_by(|a, b| b.rows.cmp(&a.rows).then_with(|| a.text.cmp(&b.text)));
        codes
    }

    /// Whether most texts with a comma end in a code of its own. Titles such as `Pain, chest` do not.
    fn has_lists_with_commas(&self) -> bool {
        let ends = || self.codes.values().filter_map(|code| Some(code.text.rsplit_once(',')?.1));
        2 * ends().filter(|end| self.codes.contains_key(&fold(end.trim()))).count() > ends().count()
    }

    fn split_at_commas(&self) -> HashMap<String, Code> {
        let mut lists: Vec<&Code> = self.codes.values().collect();
        // The order decides a code's spelling, which must not differ between runs.
        lists.sort_by_key(|list| &list.text);
        let mut codes = HashMap::<String, Code>::new();
        for list in lists {
            for part in list.text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
                let new = || Code { text: part.to_owned(), ..Code::default() };
                let code = codes.entry(fold(part)).or_insert_with(new);
                code.rows += list.rows;
                code.persons.extend(&list.persons);
            }
        }
        codes
    }
}

/// Whether a cell is a list as JSON or Python writes it.
fn is_bracketed_list(cell: &[u8]) -> bool {
    cell.starts_with(b"[") && cell.ends_with(b"]")
}

/// Whether a class is probably a list of codes: it is in brackets with quotes, or one of its parts is a value of its own.
pub(super) fn looks_like_list(class: &str, is_value: impl Fn(&str) -> bool) -> bool {
    let parts = split_codes(&TargetSpec::default(), class.as_bytes()).unwrap_or_default();
    (is_bracketed_list(class.as_bytes()) && class.contains(['"', '\'']))
        || (parts.len() > 1 && parts.iter().any(|part| is_value(part)))
}
