//! A profile of each column of a table: statistics of its numbers, its distinct values with their row and person
//! counts, and a sample of its cells.
//!
//! The table is read once, and the memory does not grow with the number of rows. The `decide` module, not this one,
//! chooses how a job uses each column.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use tributary_data::source::{Number, Row};
use tributary_federation::draws::{stream, uniform};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_value::matching::canonical_key;

use super::missing_markers::is_real_value;
use super::numbers::Numbers;

/// Maximum total number of sampled cells across all columns. A separate limit of the same size applies to the distinct
/// values that are counted across all columns.
const CELL_BUDGET: usize = 4_000_000;

/// Minimum and maximum sample size in rows, whatever the width of the table.
const SAMPLE_ROWS: (usize, usize) = (2_000, 50_000);

/// Lower and upper bound of the per-column limit on distinct values, whatever the width of the table.
const COUNTED_VALUES: (usize, usize) = (2_000, 100_000);

/// Maximum number of distinct values counted in a column with non-integers. Beyond it the column is treated as
/// continuous.
const MAX_NON_INTEGER_VALUES: usize = 2_000;

/// Distinct persons are counted up to this number for each value, because a drafted job never requires more persons
/// than this to list a value as a category.
pub(crate) const MAX_COUNTED_PERSONS: u64 = 10;

/// The code of an empty cell.
const EMPTY: u32 = u32::MAX;

/// The code of a cell whose value was not counted, because the column had reached its limit on distinct values.
const UNCOUNTED: u32 = u32::MAX - 1;

/// The kind of a value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Content {
    Number(f64),
    Word,
    /// A word that stands for a missing value, such as `NA`.
    MissingMarker,
}

/// One distinct value. Spellings that a job treats as equal (`1` and `1.0`, `Yes` and `yes`) are one value.
#[derive(Debug, Clone)]
pub(crate) struct Value {
    /// The first spelling in the table.
    pub text: String,
    /// Other spellings of a non-numeric value (a "word").
    pub spellings: Vec<String>,
    pub content: Content,
    pub rows: u64,
    /// Distinct persons, up to [`MAX_COUNTED_PERSONS`]. Equal to `rows` if the table has no person column.
    pub persons: u64,
    /// The value's index among its column's distinct values. Sampled cells refer to the value by this index.
    pub code: u32,
    person_hashes: Vec<u64>,
}

/// A cell of the sample.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SampledCell {
    pub code: u32,
    /// NaN unless the cell is a number.
    pub number: f64,
}

/// The profile of one column.
#[derive(Debug)]
pub(crate) struct Column {
    pub name: String,
    /// Number of cells that are empty or hold a missing-value marker.
    pub missing: u64,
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
    spelling_codes: HashMap<Box<[u8]>, u32>,
    word_codes: HashMap<String, u32>,
    max_values: usize,
    max_non_integer_values: usize,
}

/// All columns, in the file's order.
#[derive(Debug)]
pub(crate) struct Columns {
    pub rows: u64,
    pub all: Vec<Column>,
}

impl Value {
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
            missing: 0,
            numbers: Numbers::new(),
            texts: 0,
            has_all_values: true,
            sample: Vec::new(),
            values: Vec::new(),
            number_codes: HashMap::new(),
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

    /// Whether there are more than 20 numeric cells for each non-numeric one, such as a stray unit of measurement.
    pub fn is_nearly_numeric(&self) -> bool {
        self.numbers.count > 20 * self.texts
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
                (self.number_code(number, || row.cell(column_index).text(scratch).to_vec()), number)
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
    fn finish(&mut self) {
        let is_value =
            |marker: &&Value| is_real_value(&marker.text, self.values().map(|v| v.text.as_str()));
        let real_value_codes: Vec<u32> =
            self.missing_markers().filter(is_value).map(|marker| marker.code).collect();
        for value in self.values.iter_mut().filter(|value| real_value_codes.contains(&value.code)) {
            if self.texts > 0 {
                value.content = Content::Word;
                self.missing -= value.rows;
                self.texts += value.rows;
            }
        }
        (self.number_codes, self.spelling_codes, self.word_codes) = Default::default();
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

impl Columns {
    /// Reads a table to its end. `person` is the index of the person column, and `categories` has the indexes of the
    /// columns to treat as categorical.
    ///
    /// # Errors
    /// If a row cannot be read.
    pub fn read(
        mut reader: TextTable<'_>,
        person: Option<usize>,
        categories: &[usize],
    ) -> Result<Self, SimulationError> {
        let cells_per_column = CELL_BUDGET / reader.names().len().max(1);
        let sample_rows = cells_per_column.clamp(SAMPLE_ROWS.0, SAMPLE_ROWS.1);
        let max_values = cells_per_column.clamp(COUNTED_VALUES.0, COUNTED_VALUES.1);
        let names = reader.names().iter().enumerate();
        let mut all: Vec<Column> = names
            .map(|(column_index, name)| {
                Column::new(name, max_values, categories.contains(&column_index))
            })
            .collect();
        let (mut rows, mut scratch, hasher) = (0, Vec::new(), RandomState::new());
        // A fixed seed, so that the same table always gives the same job.
        let mut rng = stream(0, "profile sample", &[]);
        while let Some(row) = reader.next()? {
            // Reservoir sampling (Vitter 1985, algorithm R).
            let slot = if rows < sample_rows {
                rows
            } else {
                (uniform(&mut rng) * (rows + 1) as f64) as usize
            };
            let person = person
                .map(|column_index| hasher.hash_one(row.cell(column_index).text(&mut scratch)));
            for (column_index, column) in all.iter_mut().enumerate() {
                let cell = column.add(row, column_index, person, &mut scratch);
                match column.sample.get_mut(slot) {
                    Some(replaced) => *replaced = cell,
                    None if rows < sample_rows => column.sample.push(cell),
                    None => {}
                }
            }
            rows += 1;
        }
        all.iter_mut().for_each(Column::finish);
        Ok(Self { rows: rows as u64, all })
    }
}
