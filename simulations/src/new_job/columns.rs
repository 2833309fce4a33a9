//! What the columns of somebody's own table hold: numbers, days or texts, which values, and how often.
//!
//! One pass over the rows; what is kept does not grow with them. Decides nothing.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};

use tributary_training::source::{Number, Row, Zone};

use super::answers::{Answers, Label};
use super::gaps::is_answer;
use crate::error::SimulationError;
use crate::own_tables::TableFile;
use crate::text_table::TextTable;

/// Most values of which the rows are counted one by one.
const MOST_VALUES: usize = 1000;

/// Up to so many it is known how many different cells there are.
const MOST_DISTINCT: usize = 100_000;

/// A value with its rows.
#[derive(Debug, Clone)]
pub(super) struct Value {
    /// As it is written first.
    pub text: String,
    pub rows: u64,
}

/// The numbers of a column.
#[derive(Debug, Clone, Copy)]
pub(super) struct Numbers {
    pub count: u64,
    pub min: f64,
    pub max: f64,
    pub sum: f64,
    /// Whether all are whole.
    pub whole: bool,
    /// Whether each is larger than the one before.
    pub rising: bool,
    last: f64,
}

/// One column.
#[derive(Debug)]
pub(super) struct Column {
    pub name: String,
    pub missing: u64,
    pub numbers: Numbers,
    /// Cells that are no numbers, `yes` and `no` among them, and the first of them.
    pub texts: u64,
    pub first_text: Option<String>,
    /// Of the texts, those that are days or moments.
    pub days: u64,
    /// Words of all texts.
    pub words: u64,
    /// Different cells; `None` if there are very many.
    pub distinct: Option<usize>,
    /// How it goes with the label.
    pub answers: Answers,
    values: HashMap<String, Value>,
    has_all_values: bool,
    /// Words for no value that were read, with their rows; those that are answers here are values in the end.
    gaps: BTreeMap<String, u64>,
    hashes: HashSet<u64>,
}

/// All columns, in the file's order.
#[derive(Debug)]
pub(super) struct Columns {
    pub rows: u64,
    /// Different labels, as far as these were counted.
    pub classes: usize,
    pub all: Vec<Column>,
}

impl Column {
    fn new(name: &str) -> Self {
        let numbers = Numbers {
            count: 0,
            min: f64::INFINITY,
            max: f64::NEG_INFINITY,
            sum: 0.0,
            whole: true,
            rising: true,
            last: f64::NEG_INFINITY,
        };
        Self {
            name: name.to_owned(),
            missing: 0,
            numbers,
            texts: 0,
            first_text: None,
            days: 0,
            words: 0,
            distinct: Some(0),
            answers: Answers::default(),
            values: HashMap::new(),
            has_all_values: true,
            gaps: BTreeMap::new(),
            hashes: HashSet::new(),
        }
    }

    /// Whether every cell that is there is a number.
    pub fn is_numeric(&self) -> bool {
        self.texts == 0 && self.numbers.count > 0
    }

    /// Its values, the most common first; `None` if there are too many to list.
    pub fn values(&self) -> Option<Vec<Value>> {
        let mut values: Vec<Value> = self.values.values().cloned().collect();
        values.sort_by(|a, b| b.rows.cmp(&a.rows).then_with(|| a.text.cmp(&b.text)));
        self.has_all_values.then_some(values)
    }

    fn see(&mut self, row: &Row, at: usize, label: Option<Label>, known: &RandomState) {
        let (number, mut scratch) = (row.number(at), Vec::new());
        let text = String::from_utf8_lossy(row.cell(at).text(&mut scratch)).into_owned();
        if number == Number::Missing {
            self.missing += 1;
            if !text.is_empty() {
                *self.gaps.entry(text).or_default() += 1;
            }
            return self.answers.missing(label);
        }
        self.answers.present(label);
        // What is one value to a job is one here: 1 and 1.0, Yes and yes.
        let key = match number {
            Number::Finite(number) => number.to_string(),
            _ => text.to_lowercase(),
        };
        let is_yes_or_no = ["yes", "no"].iter().any(|word| text.eq_ignore_ascii_case(word));
        match number {
            // Numbers to whoever asks for one; here they stay what people have written.
            Number::Finite(number) if !is_yes_or_no => {
                self.numbers.see(number);
                self.answers.number(number, label);
            }
            _ => {
                self.texts += 1;
                self.days +=
                    u64::from(matches!(Zone::default().day(row.cell(at)), Number::Finite(_)));
                self.words += text.split_whitespace().count() as u64;
                self.first_text.get_or_insert_with(|| text.clone());
            }
        }
        if self.distinct.is_some() {
            self.hashes.insert(known.hash_one(&key));
            self.distinct = Some(self.hashes.len()).filter(|distinct| *distinct < MOST_DISTINCT);
        }
        if !self.has_all_values {
            return;
        }
        self.answers.value(&key, label);
        self.values.entry(key).or_insert_with(|| Value { text, rows: 0 }).rows += 1;
        if self.values.len() > MOST_VALUES {
            self.has_all_values = false;
            self.values = HashMap::new();
            self.answers.has_many_values();
        }
    }

    /// Whether a row has something in the column, as an expression for `rows`; `None` if every row has.
    pub fn presence(&self) -> Option<String> {
        let column = &self.name;
        let words: Vec<String> = self.gaps.keys().map(|word| format!(", '{word}'")).collect();
        let words = match words.is_empty() {
            true => String::new(),
            false => format!(" and not in(`{column}`{})", words.concat()),
        };
        (self.missing > 0).then(|| format!("not missing(`{column}`){words}"))
    }

    /// Words for no value become values where the others say that they are answers.
    fn settle(&mut self) {
        if self.texts == 0 || !self.has_all_values {
            return;
        }
        let others: Vec<String> = self.values.values().map(|value| value.text.clone()).collect();
        let is_value = |text: &String| is_answer(text, others.iter().map(String::as_str));
        let (answers, gaps) =
            std::mem::take(&mut self.gaps).into_iter().partition(|(text, _)| is_value(text));
        self.gaps = gaps;
        let answers: BTreeMap<String, u64> = answers;
        for (text, rows) in answers {
            self.missing = self.missing.saturating_sub(rows);
            self.texts += rows;
            let value = self.values.entry(text.to_lowercase()).or_insert(Value { text, rows: 0 });
            value.rows += rows;
        }
    }
}

impl Numbers {
    fn see(&mut self, number: f64) {
        self.count += 1;
        self.min = self.min.min(number);
        self.max = self.max.max(number);
        self.sum += number;
        self.whole &= number.fract() == 0.0;
        self.rising &= number > self.last;
        self.last = number;
    }
}

impl Columns {
    /// Reads a table to its end. `target` is the label's column.
    ///
    /// # Errors
    /// If a row cannot be read, or the target is none of its columns.
    pub fn read(file: &TableFile, target: &str) -> Result<Self, SimulationError> {
        let mut reader = TextTable::open(file)?;
        let target = reader.place(target)?;
        let mut all: Vec<Column> = reader.names().iter().map(|name| Column::new(name)).collect();
        let (mut rows, known, mut classes) = (0, RandomState::new(), HashMap::new());
        while let Some(row) = reader.next()? {
            rows += 1;
            let label = Label::of(row, target, &mut classes);
            for (at, column) in all.iter_mut().enumerate() {
                column.see(row, at, label, &known);
            }
        }
        all.iter_mut().for_each(Column::settle);
        Ok(Self { rows, classes: classes.len(), all })
    }
}
