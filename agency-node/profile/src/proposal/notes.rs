//! Words the notes on readings that the cells do not make obvious. Each names the column and the way to override it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use tributary_data::missing_markers::{is_doubtful_as_missing, is_doubtful_as_value};
use tributary_value::calendar::Moment;
use tributary_value::matching::fold;

use crate::conformance::find_variants;
use crate::rules::codes::find_trailing_zero_pair;
use crate::rules::sentinels::{CODES_ONLY, Sentinels, find_placeholder_dates};
use crate::rules::words::{is_code, parse_limit};
use crate::survey::{Dates, Profile};
use crate::wording::{count_of_rows, format_number, missing_option, quote_texts};

/// Where every reading can be overridden.
const ON_CARD: &str = "a card beside the table";

/// Signs that tables often have in place of a missing value, although no rule reads them so.
const PLACEHOLDER_SIGNS: [&str; 3] = ["?", "-", "--"];

/// Numbers such as `20130210` are taken for dates only in these years.
const PLAUSIBLE_YEARS: std::ops::RangeInclusive<i64> = 1850..=2100;

/// A reading that the table's owner should check. It may quote cells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// The column.
    pub column: String,
    /// What the note is about.
    pub topic: NoteTopic,
    /// What the column holds and how that is read, as a sentence that names the column and has no full stop.
    pub text: String,
    /// How to override the reading, as a sentence without a full stop.
    pub remedy: String,
}

/// What a note is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoteTopic {
    /// A marker such as `None` or `NA` could be a value, or a value could be a marker.
    Marker,
    /// A limit such as `90+` is read as its number.
    Limit,
    /// Words among numbers or dates are read as missing.
    Words,
    /// A number such as -99, or a date such as 9999-12-31, probably means "unknown".
    Sentinel,
    /// The column could have another type.
    Type,
    /// The numbers are probably codes or identifiers, whose order and size mean nothing.
    Codes,
    /// Two spellings are read as the same value, or as different values.
    Spelling,
    /// Two different values, such as `F` and `female`, probably mean the same.
    Variants,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.text, self.remedy)
    }
}

/// The notes on one column.
pub(super) struct Notes<'a> {
    column: &'a str,
    notes: Vec<Note>,
}

impl<'a> Notes<'a> {
    pub(super) fn new(column: &'a str) -> Self {
        Self { column, notes: Vec::new() }
    }

    pub(super) fn finish(self) -> Vec<Note> {
        self.notes
    }

    /// Notes the markers, other than the `real` values, that may have been meant as values.
    pub(super) fn markers_read_as_missing(&mut self, profile: &Profile, real: &[&str]) {
        let others = || profile.words.keys().map(String::as_str);
        // A profile does not keep long texts.
        let has_texts = profile.cells > profile.numbers.count + profile.dates.count;
        let is_noted = |marker: &&String| {
            !real.contains(&marker.as_str()) && is_doubtful_as_missing(marker, others(), has_texts)
        };
        let markers: Vec<&String> = profile.markers.keys().filter(is_noted).collect();
        if markers.is_empty() {
            return;
        }
        let key = if 2 * profile.numbers.count > profile.cells {
            "number.coded"
        } else {
            "category.values"
        };
        self.add(
            NoteTopic::Marker,
            format!(
                "has {}; such a cell is read as missing",
                describe_cells(&profile.markers, &markers)
            ),
            format!("If it is a value, list it under {key} on {ON_CARD}"),
        );
    }

    /// Notes the `real` values that may have been meant as markers.
    pub(super) fn markers_read_as_values(&mut self, profile: &Profile, real: &[&str]) {
        let has_other_missing_cells = profile.blanks > 0 || profile.markers.len() > real.len();
        if let Some(marker) =
            real.iter().find(|marker| is_doubtful_as_value(marker, has_other_missing_cells))
        {
            self.add(
                NoteTopic::Marker,
                format!("has {marker:?}, which counts as a value"),
                self.advise_missing([marker]),
            );
        }
    }

    pub(super) fn limits(&mut self, profile: &Profile, coded: &BTreeMap<String, f64>) {
        let Some(number) = coded.values().next() else { return };
        let reading =
            if coded.len() == 1 { format_number(*number) } else { "the number in it".to_owned() };
        let cells = describe_cells(&profile.words, &coded.keys().collect::<Vec<_>>());
        self.add(
            NoteTopic::Limit,
            format!("has {cells}; as a number, such a cell is read as {reading}"),
            format!("To choose another number, set number.coded on {ON_CARD}"),
        );
    }

    pub(super) fn words_read_as_missing(
        &mut self,
        profile: &Profile,
        words: &[&String],
        kind: &str,
    ) {
        if !words.is_empty() {
            self.add(
                NoteTopic::Words,
                format!("is read as {kind}. It has {}; such a cell is read as missing", describe_cells(&profile.words, words)),
                format!("To confirm that, use {} or, to read the column otherwise, describe it on {ON_CARD}", missing_option(self.column, words)),
            );
        }
    }

    pub(super) fn sentinels(&mut self, profile: &Profile) {
        let sentinels =
            Sentinels::find(&profile.numbers, &profile.sorted_numbers(), Some(CODES_ONLY));
        if !sentinels.values.is_empty() {
            self.add(
                NoteTopic::Sentinel,
                format!("{}. Such a cell is used as a number", sentinels.describe()),
                self.advise_missing(sentinels.texts()),
            );
        }
    }

    /// Notes the signs among a category's values that may mean "missing". Beside `+`, the sign `-` is a result.
    pub(super) fn placeholder_signs(&mut self, values: &[String]) {
        let has_plus = values.iter().any(|value| value == "+");
        let is_sign =
            |value: &&str| PLACEHOLDER_SIGNS.contains(value) && (*value == "?" || !has_plus);
        let signs: Vec<&str> = values.iter().map(String::as_str).filter(is_sign).collect();
        if !signs.is_empty() {
            self.add(
                NoteTopic::Marker,
                format!("has {}, which counts as a value", quote_texts(signs.iter().copied())),
                self.advise_missing(signs),
            );
        }
    }

    pub(super) fn placeholder_dates(&mut self, dates: &Dates) {
        let Some(range) = dates.range else { return };
        let placeholders = find_placeholder_dates(range, dates.sorted().as_deref());
        let texts: Vec<String> = placeholders.iter().map(Moment::to_string).collect();
        if !texts.is_empty() {
            self.add(
                NoteTopic::Sentinel,
                format!(
                    "has {}, probably a code for \"unknown\". Such a cell is used as a date",
                    texts.join(" and ")
                ),
                format!("If it marks a missing value, list it under missing on {ON_CARD}"),
            );
        }
    }

    pub(super) fn several_currencies(&mut self, currencies: &BTreeSet<String>) {
        let names = currencies.iter().map(String::as_str).collect::<Vec<_>>().join(" and ");
        self.add(
            NoteTopic::Type,
            format!("has amounts in {names}, so its sum and range cannot be computed"),
            "Convert the amounts to one currency".to_owned(),
        );
    }

    /// Notes codes such as `007`, which may be too many for a category.
    pub(super) fn spelled_codes(&mut self, are_listed: bool) {
        let reading = if are_listed {
            "is read as a category"
        } else {
            "is read as text, which an analysis can use only as numbers"
        };
        self.add(
            NoteTopic::Codes,
            format!("{reading}, because its numbers are written like codes, as 007 or 345.10 are"),
            format!("If they are quantities, give the column bounds on {ON_CARD}"),
        );
    }

    /// Notes whole numbers that are probably codes. `evidence` is a clause about the column.
    pub(super) fn plain_codes(&mut self, evidence: &str) {
        let column = self.column;
        self.add(
            NoteTopic::Codes,
            format!("probably holds codes, because {evidence}"),
            format!("An analysis uses them as numbers, unless it names a category, as in C({column}) or --categorical {column:?}"),
        );
    }

    pub(super) fn numbers_read_as_category(&mut self, profile: &Profile) {
        // A code such as 4a shows plainly that the numbers are levels too.
        if profile.words.keys().any(|word| !is_code(word)) {
            let words = quote_texts(profile.words.keys().map(String::as_str));
            // Limits and codes are values, so no advice may remove them.
            let remedy =
                if profile.words.keys().any(|word| is_code(word) || parse_limit(word).is_some()) {
                    format!("To use it as numbers, give it bounds and number.coded on {ON_CARD}")
                } else {
                    self.advise_missing(profile.words.keys())
                };
            self.add(
                NoteTopic::Type,
                format!("is read as a category, because it has {words} among its numbers"),
                remedy,
            );
        }
    }

    pub(super) fn numbers_among_dates(&mut self, rows: u64) {
        self.add(
            NoteTopic::Type,
            format!(
                "has dates in one table, but numbers in {} of others; such a cell is read as missing",
                count_of_rows(rows)
            ),
            "If they are Excel's serial day numbers, such as 45361, give them a date format in Excel and save the table \
             again"
                .to_owned(),
        );
    }

    pub(super) fn numbers_like_dates(&mut self, dates: &Dates) {
        let is_plausible = |moment: Moment| PLAUSIBLE_YEARS.contains(&moment.civil().year);
        if dates.range.is_some_and(|(first, last)| is_plausible(first) && is_plausible(last)) {
            self.add(
                NoteTopic::Type,
                "is read as numbers, although they all look like dates".to_owned(),
                "If they are dates, use --date YYYYMMDD".to_owned(),
            );
        }
    }

    pub(super) fn merged_spellings(&mut self, profile: &Profile) {
        let mut tables = profile.texts.iter().flatten().filter(|_| !profile.numbers.all_integers);
        if let Some([one, other]) = tables.find_map(|texts| find_trailing_zero_pair(texts)) {
            self.add(
                NoteTopic::Spelling,
                format!("has {one} and {other}, which are read as the same number"),
                format!("If they are different codes, list the column's values on {ON_CARD}"),
            );
        }
    }

    pub(super) fn case_variants(&mut self, values: &[String]) {
        let mut by_key = HashMap::new();
        if let Some((one, other)) =
            values.iter().find_map(|value| Some((by_key.insert(fold(value), value)?, value)))
        {
            self.notes.push(Note {
                column: self.column.to_owned(),
                topic: NoteTopic::Spelling,
                text: format!("{one} and {other} are distinct values of {}, because values are case-sensitive", self.column),
                remedy: format!("To merge them, list only one on {ON_CARD}"),
            });
        }
    }

    pub(super) fn variants(&mut self, values: &[String]) {
        if let Some([one, other]) = find_variants(values) {
            self.add(
                NoteTopic::Variants,
                format!("has {one:?} and {other:?}, which count as different values"),
                format!("If they mean the same, list {other:?} under category.values and {one:?} under category.codes on {ON_CARD}; otherwise list both as values"),
            );
        }
    }

    /// Returns the remedy that makes `texts` missing in this column only.
    fn advise_missing<T: AsRef<str>>(&self, texts: impl IntoIterator<Item = T>) -> String {
        let option = missing_option(self.column, texts);
        format!("If it marks a missing value, use {option} or list it under missing on {ON_CARD}")
    }

    /// Adds a note whose `text` follows the column's name.
    fn add(&mut self, topic: NoteTopic, text: String, remedy: String) {
        let column = self.column.to_owned();
        self.notes.push(Note { text: format!("{column} {text}"), column, topic, remedy });
    }
}

/// Quotes texts with their total number of cells, as in `"90+" in 12 rows`.
fn describe_cells(counts: &BTreeMap<String, u64>, texts: &[&String]) -> String {
    let rows = texts.iter().filter_map(|text| counts.get(*text)).sum();
    format!("{} in {}", quote_texts(texts.iter().map(|text| text.as_str())), count_of_rows(rows))
}
