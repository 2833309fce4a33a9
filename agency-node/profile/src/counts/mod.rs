//! The counts on which proposals for training rest: each column's distinct values with their rows and persons, and a
//! sample of its cells.
//!
//! The table is read once, and the memory does not grow with the number of rows. This module decides nothing itself.

mod builder;
mod measurements;

use std::collections::HashMap;

use tributary_data::source::{Number, Row};
use tributary_value::matching::canonical_key;
use tributary_value::number::{self, NumberFormat};

pub use self::builder::ColumnsBuilder;
pub use self::measurements::Measurements;
use crate::numbers::Numbers;
use crate::rules::words::FEW_NUMBERS;
use crate::survey::{DistinctLimits, Profile};
use crate::wording::quote_texts;

/// Maximum number of distinct values counted in a column with non-integers. Beyond it the column is treated as
/// continuous.
const MAX_NON_INTEGER_VALUES: usize = 2_000;

/// Distinct persons are counted up to this number for each value, because a drafted job never requires more persons
/// than this to list a value as a category.
pub const MAX_COUNTED_PERSONS: u64 = 10;

/// The code of an empty cell.
const EMPTY: u32 = u32::MAX;

/// The code of a cell whose value was not counted, because the column had reached its limit on distinct values.
const UNCOUNTED: u32 = u32::MAX - 1;

/// The kind of a value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Content {
    /// A number.
    Number(f64),
    /// Any other text.
    Word,
    /// A word that stands for a missing value, such as `NA`.
    MissingMarker,
}

/// One distinct value. Spellings that a job treats as equal (`1` and `1.0`, `Yes` and `yes`) are one value.
#[derive(Debug, Clone)]
pub struct Value {
    /// The first spelling in the table.
    pub text: String,
    /// Other spellings of a non-numeric value (a "word").
    pub spellings: Vec<String>,
    /// The kind of the value.
    pub content: Content,
    /// Number of cells.
    pub rows: u64,
    /// Distinct persons, up to [`MAX_COUNTED_PERSONS`]. Equal to `rows` if the table has no person column.
    pub persons: u64,
    /// The value's index among its column's distinct values. Sampled cells refer to the value by this index.
    pub code: u32,
    /// Whether other spellings of the same number are different values, as `345.1` is beside `345.10`.
    pub is_known_by_spelling: bool,
    person_hashes: Vec<u64>,
}

/// A cell of the sample.
#[derive(Debug, Clone, Copy)]
pub struct SampledCell {
    /// The code of the cell's value.
    pub code: u32,
    /// NaN unless the cell is a number.
    pub number: f64,
}

/// The counts of one column.
#[derive(Debug)]
pub struct Column {
    /// The column's name.
    pub name: String,
    /// The statistics from which the column's description is proposed. [`Column::replace_words`] does not change them.
    pub profile: Profile,
    /// Number of cells that are empty or hold a missing-value marker.
    pub missing: u64,
    /// The column's numbers.
    pub numbers: Numbers,
    /// Number of non-numeric cells, including `yes` and `no`.
    pub texts: u64,
    /// False if there were too many distinct values. Values first seen before the limit was reached then have exact
    /// counts, and the other values are not recorded. A column with non-integers is the exception: once it reaches its
    /// limit on distinct values, the counts of all its numeric values stop growing.
    pub has_all_values: bool,
    /// Cells of the same randomly chosen rows in every column.
    pub sample: Vec<SampledCell>,
    values: Vec<Value>,
    number_codes: HashMap<u64, u32>,
    /// The spellings of one number that are different values, each with its code once it has occurred.
    distinct_spellings: HashMap<Box<[u8]>, Option<u32>>,
    spelling_codes: HashMap<Box<[u8]>, u32>,
    word_codes: HashMap<String, u32>,
    max_values: usize,
    max_non_integer_values: usize,
}

/// All columns, in the file's order.
#[derive(Debug)]
pub struct Columns {
    /// Number of rows.
    pub rows: u64,
    /// The columns.
    pub all: Vec<Column>,
}

/// Formats the first few values in quotes for a message, followed by the number of remaining values.
pub fn quote_values<'a>(values: impl IntoIterator<Item = &'a Value>) -> String {
    quote_texts(values.into_iter().map(|value| value.text.as_str()))
}

impl Value {
    /// Returns the value's number, if it is one.
    pub fn number(&self) -> Option<f64> {
        if let Content::Number(number) = self.content { Some(number) } else { None }
    }

    /// Returns all spellings in order of first appearance.
    pub fn all_spellings(&self) -> impl Iterator<Item = &str> {
        [&self.text].into_iter().chain(&self.spellings).map(String::as_str)
    }

    fn count(&mut self, person: Option<u64>) {
        self.rows += 1;
        match person {
            None => self.persons += 1,
            Some(_) if self.persons >= MAX_COUNTED_PERSONS => {}
            Some(person) if self.person_hashes.contains(&person) => {}
            Some(person) => {
                self.person_hashes.push(person);
                self.persons += 1;
            }
        }
    }
}

impl Column {
    fn new(name: &str, max_values: usize, is_category: bool) -> Self {
        Self {
            name: name.to_owned(),
            profile: Profile::new(DistinctLimits::CARD),
            missing: 0,
            numbers: Numbers::new(),
            texts: 0,
            has_all_values: true,
            sample: Vec::new(),
            values: Vec::new(),
            number_codes: HashMap::new(),
            distinct_spellings: HashMap::new(),
            spelling_codes: HashMap::new(),
            word_codes: HashMap::new(),
            max_values,
            max_non_integer_values: if is_category { max_values } else { MAX_NON_INTEGER_VALUES },
        }
    }

    /// Returns the number of non-missing cells.
    pub fn present(&self) -> u64 {
        self.numbers.count + self.texts
    }

    /// Whether every cell that has a value is a number.
    pub fn is_numeric(&self) -> bool {
        self.texts == 0 && self.numbers.count > 0
    }

    /// Whether the cells, if they were strings in a data frame, are all words or all numerals. Dates, amounts and ages that
    /// include `90+` are strings only because the frame's reader did not parse them.
    pub fn has_plain_strings(&self) -> bool {
        self.profile.numbers.count + self.profile.dates.count == 0
            || self.values.iter().all(|value| value.text.parse().is_ok_and(f64::is_finite))
    }

    /// Whether there are more than 20 numeric cells for each non-numeric one, such as a stray unit of measurement.
    pub fn is_nearly_numeric(&self) -> bool {
        self.numbers.count > 20 * self.texts
    }

    /// Returns the number of distinct numbers that were counted.
    pub fn distinct_numbers(&self) -> usize {
        self.values().filter_map(Value::number).count()
    }

    /// Returns the words that prevented the detection of decimal commas, the most frequent first. The list is empty
    /// unless most of the column's distinct words are numbers with a decimal comma.
    pub fn words_among_decimal_commas(&self) -> Vec<&Value> {
        let has_comma =
            |word: &&Value| number::detect_format(word.text.as_bytes()) == NumberFormat::Comma;
        let (commas, mut others): (Vec<&Value>, Vec<&Value>) = self.words().partition(has_comma);
        if commas.len() <= FEW_NUMBERS || commas.len() <= others.len() {
            return Vec::new();
        }
        others.sort_by_key(|word| std::cmp::Reverse(word.rows));
        others
    }

    /// The counted values, in the order in which they first occur.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.values.iter().filter(|value| value.content != Content::MissingMarker)
    }

    /// The counted values, the most common first.
    pub fn by_frequency(&self) -> Vec<&Value> {
        let mut values: Vec<&Value> = self.values().collect();
        values.sort_by(|a, b| b.rows.cmp(&a.rows).then_with(|| a.text.cmp(&b.text)));
        values
    }

    /// The values that are words.
    pub fn words(&self) -> impl Iterator<Item = &Value> {
        self.values.iter().filter(|value| value.content == Content::Word)
    }

    /// The words that stand for a missing value.
    pub fn missing_markers(&self) -> impl Iterator<Item = &Value> {
        self.values.iter().filter(|value| value.content == Content::MissingMarker)
    }

    /// The value of a sampled cell, if it has one that was counted.
    pub fn value_of(&self, cell: SampledCell) -> Option<&Value> {
        self.values.get(cell.code as usize).filter(|value| value.content != Content::MissingMarker)
    }

    /// Whether a sampled cell has a value.
    pub fn is_present(&self, cell: SampledCell) -> bool {
        cell.code == UNCOUNTED || self.value_of(cell).is_some()
    }

    /// The average number of rows of a counted value.
    pub fn rows_per_value(&self) -> f64 {
        let rows: u64 = self.values().map(|value| value.rows).sum();
        rows as f64 / self.values().count().max(1) as f64
    }

    fn add(
        &mut self,
        row: &Row,
        column_index: usize,
        person: Option<u64>,
        scratch: &mut Vec<u8>,
    ) -> SampledCell {
        let number = row.number(column_index);
        // The cells `yes` and `no` parse as numbers, but count as words here. A number is formatted as text only on its
        // first occurrence in the column. Formatting a Parquet float for every cell would be slow.
        let is_yes_or_no =
            |text: &[u8]| text.eq_ignore_ascii_case(b"yes") || text.eq_ignore_ascii_case(b"no");
        let (code, number) = match number {
            Number::Finite(number)
                if !is_yes_or_no(row.untrimmed_text(column_index).trim_ascii()) =>
            {
                self.numbers.add(number, 1);
                let cell = row.cell(column_index);
                let mut code = None;
                if !self.distinct_spellings.is_empty() {
                    code = self.distinct_spelling_code(cell.text(scratch), number);
                }
                let text = || cell.text(scratch).to_vec();
                (code.unwrap_or_else(|| self.number_code(number, text)), number)
            }
            Number::Missing => {
                self.missing += 1;
                (
                    self.word_code(row.cell(column_index).text(scratch), Content::MissingMarker),
                    f64::NAN,
                )
            }
            _ => {
                self.texts += 1;
                (self.word_code(row.cell(column_index).text(scratch), Content::Word), f64::NAN)
            }
        };
        if let Some(value) = self.values.get_mut(code as usize) {
            value.count(person);
        }
        SampledCell { code, number }
    }

    /// Returns the code of a number's spelling, if it is a value of its own.
    fn distinct_spelling_code(&mut self, text: &[u8], number: f64) -> Option<u32> {
        if let Some(code) = *self.distinct_spellings.get(text)? {
            return Some(code);
        }
        let code = self.push(String::from_utf8_lossy(text).into_owned(), Content::Number(number));
        self.distinct_spellings.insert(text.into(), Some(code));
        Some(code)
    }

    fn number_code(&mut self, number: f64, text: impl FnOnce() -> Vec<u8>) -> u32 {
        let counted = self.number_codes.len();
        if !self.numbers.all_integers && counted >= self.max_non_integer_values {
            self.has_all_values = false;
            return UNCOUNTED;
        }
        // Adding zero turns -0 into 0.
        let bits = (number + 0.0).to_bits();
        if let Some(code) = self.number_codes.get(&bits) {
            return *code;
        }
        if counted >= self.max_values {
            self.has_all_values = false;
            return UNCOUNTED;
        }
        let code =
            self.push(String::from_utf8_lossy(&text()).into_owned(), Content::Number(number));
        self.number_codes.insert(bits, code);
        code
    }

    fn word_code(&mut self, bytes: &[u8], content: Content) -> u32 {
        if bytes.is_empty() {
            return EMPTY;
        }
        if let Some(code) = self.spelling_codes.get(bytes) {
            return *code;
        }
        if content == Content::Word && self.spelling_codes.len() >= self.max_values {
            self.has_all_values = false;
            return UNCOUNTED;
        }
        let text = String::from_utf8_lossy(bytes).into_owned();
        // Whether a missing-value marker is a real value depends on its spelling, so spellings are counted separately.
        // The newline prefix keeps a marker's key distinct from the keys of words.
        let key = if content == Content::MissingMarker {
            format!("\n{text}")
        } else {
            canonical_key(&text)
        };
        let known = self.word_codes.get(&key).and_then(|code| self.values.get_mut(*code as usize));
        let code = match known {
            Some(value) => {
                value.spellings.push(text);
                value.code
            }
            None => self.push(text, content),
        };
        self.word_codes.insert(key, code);
        self.spelling_codes.insert(bytes.into(), code);
        code
    }

    fn push(&mut self, text: String, content: Content) -> u32 {
        let code = self.values.len() as u32;
        let (spellings, person_hashes) = (Vec::new(), Vec::new());
        self.values.push(Value {
            is_known_by_spelling: self.distinct_spellings.contains_key(text.as_bytes()),
            text,
            spellings,
            content,
            rows: 0,
            persons: 0,
            code,
            person_hashes,
        });
        code
    }

    /// Reclassifies missing-value markers that the column's other words show to be real values (such as `NA` among
    /// two-letter country codes), and frees the maps from values to their codes.
    fn finish(&mut self, profile: Profile) {
        let real_values = profile.real_markers();
        self.read_markers_as_values(|marker| real_values.contains(&marker));
        self.profile = profile;
        (self.number_codes, self.spelling_codes, self.word_codes) = Default::default();
    }

    /// Adds to each value the further spelling that `spelling_of` returns for its text.
    pub(crate) fn add_spellings(&mut self, spelling_of: impl Fn(&str) -> Option<String>) {
        for value in &mut self.values {
            value.spellings.extend(spelling_of(&value.text));
        }
    }

    /// Counts the missing-value markers for which `is_value` holds as words.
    pub fn read_markers_as_values(&mut self, is_value: impl Fn(&str) -> bool) {
        for value in &mut self.values {
            if value.content == Content::MissingMarker && is_value(&value.text) {
                value.content = Content::Word;
                self.missing -= value.rows;
                self.texts += value.rows;
            }
        }
    }

    /// Changes the profile as if each word had been the number that `number_of` returns for it, or a missing value if
    /// it returns `None`.
    pub fn replace_words(&mut self, number_of: impl Fn(&str) -> Option<f64>) {
        for value in self.values.iter_mut().filter(|value| value.content == Content::Word) {
            value.content = number_of(&value.text).map_or(Content::MissingMarker, Content::Number);
            if let Content::Number(number) = value.content {
                self.numbers.add(number, value.rows);
                self.texts -= value.rows;
            }
        }
        self.missing += std::mem::take(&mut self.texts);
        for cell in self.sample.iter_mut().filter(|cell| cell.number.is_nan()) {
            cell.number =
                self.values.get(cell.code as usize).and_then(Value::number).unwrap_or(f64::NAN);
        }
    }
}
