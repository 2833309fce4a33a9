//! Counts the single codes in a column whose cells may list several, and proposes the codes that a job lists.

use std::collections::{HashMap, HashSet};

use tributary_data::source::{Number, Row};
use tributary_decisions::{Decision, ListFormat, Topic};
use tributary_job::spec::{CodeSet, ListedCodes, MAX_CLASSES, MAX_NAME_BYTES};
use tributary_value::matching::fold;
use tributary_value::number::format_thousands;

use super::categories::Threshold;
use crate::counts::MAX_COUNTED_PERSONS;
use crate::wording::{count_of_rows, quote_texts};

/// Maximum number of distinct codes, and of distinct combinations, that are counted.
const MAX_COUNTED_CODES: usize = 100_000;

/// Number of cells with several codes from which a column is judged.
const JUDGED_CELLS: usize = 2000;

/// The codes of one column.
#[derive(Debug, Default)]
pub struct CodeCounts {
    /// The column.
    pub column: String,
    /// The format that the user has named.
    pub(super) format: Option<ListFormat>,
    /// The texts between separators other than commas, by their folded form.
    parts: HashMap<String, Code>,
    /// The first cells with several codes, each with its text.
    pub(super) judged: Vec<(String, ListedCodes)>,
    /// The number of cells with each combination of several codes, by the cell's text.
    pub(super) combinations: HashMap<Vec<u8>, usize>,
    pub(super) cells: CellCounts,
    /// The first cell that cannot be read.
    first_unread: Option<String>,
    /// The fewest and the most flags in a cell.
    pub(super) flag_counts: Option<(usize, usize)>,
}

/// The numbers of a column's cells of each kind.
#[derive(Debug, Default)]
pub(super) struct CellCounts {
    /// Cells that can be read. The next four are among them.
    pub labelled: u64,
    pub with_several_codes: usize,
    pub bracketed: u64,
    pub without_codes: u64,
    pub flags: u64,
    pub empty: u64,
    pub unread: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Code {
    pub text: String,
    pub rows: u64,
    /// Up to [`MAX_COUNTED_PERSONS`] of the persons who have it.
    persons: HashSet<u64>,
    /// Whether a cell holds only this code.
    occurs_alone: bool,
    /// Whether a list in brackets has it, so that its commas separate nothing.
    is_element: bool,
}

impl CodeCounts {
    /// Starts the counts of a column.
    #[must_use]
    pub fn new(column: &str, format: Option<ListFormat>) -> Self {
        Self { column: column.to_owned(), format, ..Self::default() }
    }

    /// Whether the cell `at` of a row may list several codes. A column without such a cell need not be counted.
    #[must_use]
    pub fn may_be_list(row: &Row, at: usize) -> bool {
        let mut scratch = Vec::new();
        let cell = row.codes_text(at, &mut scratch);
        let is_code_and_space =
            |pair: &[u8]| pair[0].is_ascii_digit() && b" /+&".contains(&pair[1]);
        (cell.iter().any(|byte| b";|,[{(\n\t".contains(byte))
            || cell.windows(2).any(is_code_and_space))
            && !matches!(row.number(at), Number::Finite(_))
    }

    /// Adds the cell `at` of a row, and returns whether it has a label. `person` identifies the row's person, or the row.
    pub fn add(&mut self, row: &Row, at: usize, person: u64) -> bool {
        let mut scratch = Vec::new();
        let cell = row.codes_text(at, &mut scratch);
        let separator = match self.format {
            Some(ListFormat::Separator(separator)) => Some(separator),
            _ => None,
        };
        let Some(list) = ListedCodes::parse(cell, separator) else {
            self.cells.empty += u64::from(cell.is_empty());
            return false;
        };
        let text = || String::from_utf8_lossy(cell).into_owned();
        if !list.unread.is_empty() {
            self.cells.unread += 1;
            self.first_unread.get_or_insert_with(|| list.unread.join(", "));
            return false;
        }
        let parts = list.codes(|_| true);
        self.cells.labelled += 1;
        self.cells.bracketed += u64::from(list.is_bracketed);
        self.cells.without_codes += u64::from(parts.is_empty());
        if let Some(count) = list.flags().map(|flags| flags.len()) {
            let (fewest, most) = self.flag_counts.unwrap_or((count, count));
            self.flag_counts = Some((fewest.min(count), most.max(count)));
            self.cells.flags += 1;
        }
        for part in &parts {
            let key = fold(part);
            if self.parts.len() < MAX_COUNTED_CODES || self.parts.contains_key(&key) {
                let new = || Code { text: part.clone(), ..Code::default() };
                let code = self.parts.entry(key).or_insert_with(new);
                code.rows += 1;
                code.occurs_alone |= parts.len() == 1;
                code.is_element |= list.is_bracketed || separator.is_some();
                if (code.persons.len() as u64) < MAX_COUNTED_PERSONS {
                    code.persons.insert(person);
                }
            }
        }
        // A number with a decimal comma is no list.
        if list.codes(|_| false).len() > 1 && !matches!(row.number(at), Number::Finite(_)) {
            self.count_combination(cell);
            if self.judged.len() < JUDGED_CELLS {
                self.judged.push((text(), list));
            }
        }
        true
    }

    fn count_combination(&mut self, cell: &[u8]) {
        self.cells.with_several_codes += 1;
        if let Some(count) = self.combinations.get_mut(cell) {
            *count += 1;
        } else if self.combinations.len() < MAX_COUNTED_CODES {
            self.combinations.insert(cell.to_vec(), 1);
        }
    }

    /// Whether any cell can be read as a list.
    #[must_use]
    pub fn has_labels(&self) -> bool {
        self.cells.labelled > 0
    }

    /// Returns a pattern for the coding system, if most codes have a digit and all have been counted. Words have no system.
    #[must_use]
    pub fn describe_system(&self) -> Option<String> {
        let codes = self.by_frequency();
        let with_digits =
            codes.iter().filter(|code| code.text.contains(|sign: char| sign.is_ascii_digit()));
        if self.parts.len() >= MAX_COUNTED_CODES || 2 * with_digits.count() <= codes.len() {
            return None;
        }
        super::code_shape::describe_shape(codes.iter().map(|code| code.text.as_str()))
    }

    /// Returns all codes in alphabetical order. Flags are named by their positions, from 1.
    #[must_use]
    pub fn all_codes(&self) -> Vec<String> {
        if let Some(count) = self.stated_flags() {
            return (1..=count).map(|position| position.to_string()).collect();
        }
        let mut codes = Vec::from_iter(self.by_frequency().into_iter().map(|code| code.text));
        codes.sort();
        codes
    }

    /// Returns the number of flags in a cell, if the user has said that the cells are flags.
    pub(super) fn stated_flags(&self) -> Option<usize> {
        self.flag_counts.filter(|_| self.format == Some(ListFormat::Flags)).map(|(_, most)| most)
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
        if self.stated_flags().is_some() {
            return Ok((self.all_codes(), None));
        }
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
    pub(super) fn report_unlisted(&self, listed: &CodeSet) -> Option<Decision> {
        let mut unlisted = self.by_frequency();
        unlisted.retain(|code| listed.find(&code.text).is_none() && self.stated_flags().is_none());
        let text = format!(
            "Column {:?} has the unlisted codes {}, which occur {} times in all. They are not learned, and a cell that has only \
             such codes counts as \"no\" for every listed one.",
            self.column,
            quote_texts(unlisted.iter().map(|code| code.text.as_str())),
            format_thousands(unlisted.iter().map(|code| code.rows).sum::<u64>())
        );
        (!unlisted.is_empty())
            .then(|| Decision::new(Topic::Classes, &self.column, text).warn_if(true))
    }

    /// Returns a warning about the cells that cannot be read.
    #[must_use]
    pub fn report_unread(&self) -> Option<Decision> {
        let text = format!(
            "Column {:?} has a damaged list or a code that its card does not allow in {}, such as {}. Those rows have no label.",
            self.column,
            count_of_rows(self.cells.unread),
            quote_texts([self.first_unread.as_deref()?].into_iter())
        );
        Some(Decision::new(Topic::Classes, &self.column, text).warn_if(true))
    }

    /// Whether a cell holds only this text.
    pub(super) fn occurs_alone(&self, text: &str) -> bool {
        self.parts.get(&fold(text)).is_some_and(|code| code.occurs_alone)
    }

    /// Returns the codes, the commonest first.
    pub(super) fn by_frequency(&self) -> Vec<Code> {
        let mut codes: Vec<Code> = if self.has_lists_with_commas() {
            self.split_at_commas().into_values().collect()
        } else {
            self.parts.values().cloned().collect()
        };
        codes.sort_by(|a, b| b.rows.cmp(&a.rows).then_with(|| a.text.cmp(&b.text)));
        codes
    }

    /// Whether most texts with a comma end in a code that also begins a text. Titles such as `Pain, chest` do not.
    pub(super) fn has_lists_with_commas(&self) -> bool {
        let plain = || {
            self.parts
                .values()
                .filter(|code| !code.is_element)
                .map(|code| split_at_commas(&code.text))
        };
        let firsts: HashSet<String> =
            plain().filter_map(|codes| Some(fold(codes.first()?))).collect();
        let is_list =
            |codes: &Vec<String>| codes.iter().skip(1).any(|code| firsts.contains(&fold(code)));
        let with_commas = || plain().filter(|codes| codes.len() > 1);
        2 * with_commas().filter(is_list).count() > with_commas().count()
    }

    fn split_at_commas(&self) -> HashMap<String, Code> {
        let mut lists: Vec<&Code> = self.parts.values().collect();
        // The order decides a code's spelling, which must not differ between runs.
        lists.sort_by_key(|list| &list.text);
        let mut codes = HashMap::<String, Code>::new();
        for list in lists {
            let parts =
                if list.is_element { vec![list.text.clone()] } else { split_at_commas(&list.text) };
            for text in parts {
                let code =
                    codes.entry(fold(&text)).or_insert_with(|| Code { text, ..Code::default() });
                code.rows += list.rows;
                code.persons.extend(&list.persons);
            }
        }
        codes
    }
}

fn split_at_commas(text: &str) -> Vec<String> {
    let list = ListedCodes::parse(text.as_bytes(), None).filter(|_| text.contains(','));
    list.map_or_else(|| vec![text.to_owned()], |list| list.codes(|_| false))
}

/// Whether a class is probably a list of codes: it is in brackets with quotes, or one of its parts is a value of its own.
pub(super) fn looks_like_list(class: &str, is_value: impl Fn(&str) -> bool) -> bool {
    let list = ListedCodes::parse(class.as_bytes(), None).unwrap_or_default();
    let parts = list.codes(|_| true);
    (list.is_bracketed && class.contains(['"', '\'']))
        || (parts.len() > 1 && parts.iter().any(|part| is_value(part)))
}
