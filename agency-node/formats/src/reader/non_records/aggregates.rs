//! Finds a category whose rows add up to all other rows, as "Total" does, or "United States" among counties. The
//! category may be a numeric code or an empty cell. Such rows can lie anywhere, so only their sum shows what they are.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::shape::Shape;
use super::totals::{bits_of_agreement, bits_of_size, is_sum, resolution};
use super::view::{Content, RowView};
use super::words::{Caption, caption};

/// Maximum numbers of text columns and of columns of codes, of values in each, of bytes in a value, and of summed
/// columns.
const MAX_TEXT_COLUMNS: usize = 8;
const MAX_CODE_COLUMNS: usize = 6;
const MAX_VALUES: usize = 4096;
const MAX_VALUE_BYTES: usize = 80;
const MAX_SUMMED_COLUMNS: usize = 16;

/// Maximum number of rows of an aggregate, whose lines are kept in memory.
const MAX_ROWS: usize = 1 << 20;

/// The share of a column's sum so far above which a row may be one of an aggregate's, in a table of up to 64 periods.
const LARGE_SHARE: f64 = 1.0 / 128.0;

/// The number of a column's first numbers that show how finely it is written.
const STEP_CELLS: f64 = 200.0;

/// The evidence in bits from which a category is the sum of the others: without any other sign, and captioned "Total".
const BITS: f64 = 15.0;
const CAPTIONED_BITS: f64 = 8.0;

/// The sum of all other rows as a multiple of an aggregate's. Each further level of totals repeats the records' sum.
const MULTIPLES: [f64; 3] = [1.0, 2.0, 0.5];

/// The relative difference up to which a row captioned "Total" counts as the sum of all others.
const NEAR: f64 = 0.01;

/// The category of all captions in a column, such as "North Total" and "South Total". No trimmed cell equals it.
const CAPTIONS: &str = " ";

/// A value of a column whose rows add up to all other rows.
pub(super) struct Aggregate {
    column: usize,
    value: String,
    /// The numeric column that shows it.
    summed: usize,
}

impl Aggregate {
    /// Returns what a row adds to the aggregate's sum, or `None` if the row has another category.
    pub(super) fn share_of(&self, row: &RowView) -> Option<f64> {
        let is_member =
            categories_of(row, self.column, &mut String::new()).any(|v| v == self.value);
        is_member.then(|| row.number(self.summed).unwrap_or(0.0))
    }
}

/// Returns the categories of a cell that is empty, a short text or a whole number.
fn categories_of<'a>(
    row: &'a RowView,
    at: usize,
    digits: &'a mut String,
) -> impl Iterator<Item = &'a str> {
    let value = match row.content(at) {
        Content::Number(number) if number.fract() == 0.0 => {
            digits.clear();
            write!(digits, "{}", number as i64).ok().map(|()| digits.as_str())
        }
        Content::Number(_) => None,
        _ => Some(row.text(at)).filter(|text| text.len() <= MAX_VALUE_BYTES),
    };
    value.into_iter().chain(row.caption.filter(|(_, own)| *own == at).map(|_| CAPTIONS))
}

/// The sum of some cells of one column.
#[derive(Clone, Copy, Default)]
struct Tally {
    sum: f64,
    cells: f64,
    latest: f64,
    varies: bool,
}

impl Tally {
    fn add(&mut self, number: f64) {
        self.varies |= self.cells > 0.0 && number != self.latest;
        (self.sum, self.cells, self.latest) = (self.sum + number, self.cells + 1.0, number);
    }
}

/// A numeric column.
struct Summed {
    at: usize,
    all: Tally,
    /// The number of cells other than zero.
    addends: f64,
    /// The finest step between its numbers.
    step: f64,
}

/// The rows with one value, and their sums in each numeric column.
struct Category {
    rows: usize,
    /// The number of its rows that are the sum of the records above them.
    totals: usize,
    tallies: Vec<Tally>,
}

/// The state of the search.
pub(super) struct Aggregates {
    summed: Vec<Summed>,
    /// The categories of each column of texts or codes, by its position.
    categories: BTreeMap<usize, BTreeMap<String, Category>>,
    digits: String,
}

impl Aggregates {
    pub(super) fn new(shape: &Shape) -> Self {
        let summed = shape.numeric_columns().take(MAX_SUMMED_COLUMNS).map(|at| Summed {
            at,
            all: Tally::default(),
            addends: 0.0,
            step: f64::INFINITY,
        });
        let summed: Vec<Summed> = summed.collect();
        let is_text = |at: &usize| 2 * shape.column(*at).numbers <= shape.column(*at).filled;
        let limit = if summed.is_empty() { 0 } else { MAX_TEXT_COLUMNS };
        let texts = (0..shape.columns.len()).filter(is_text).take(limit);
        let has_codes = |at: &usize| summed.len() > 1 && shape.column(*at).repeats_whole_numbers;
        let codes = shape.numeric_columns().filter(has_codes).take(MAX_CODE_COLUMNS);
        let categories = texts.chain(codes).map(|at| (at, BTreeMap::new())).collect();
        Self { summed, categories, digits: String::new() }
    }

    /// Adds a row, of which it is known whether it is the sum of the records above it.
    pub(super) fn add(&mut self, row: &RowView, is_total: bool) {
        for column in &mut self.summed {
            let Some(number) = row.number(column.at) else { continue };
            column.all.add(number);
            column.addends += f64::from(u8::from(number != 0.0));
            if number != 0.0 && column.addends <= STEP_CELLS {
                column.step = column.step.min(resolution(number));
            }
        }
        // A caption can also stand in a column of numbers, such as that of the identifiers.
        if let Some((Caption::Total, at)) = row.caption
            && self.categories.len() <= MAX_TEXT_COLUMNS + MAX_CODE_COLUMNS
        {
            self.categories.entry(at).or_default();
        }
        // A column may have more values than can be followed. Further room is kept for rows as large as an aggregate's.
        let is_large = |column: &Summed| {
            row.number(column.at).is_some_and(|number| number > LARGE_SHARE * column.all.sum.abs())
        };
        let room = if self.summed.iter().any(is_large) { 2 * MAX_VALUES } else { MAX_VALUES };
        for (at, categories) in &mut self.categories {
            for value in categories_of(row, *at, &mut self.digits) {
                if categories.len() < room && !categories.contains_key(value) {
                    let tallies = vec![Tally::default(); self.summed.len()];
                    categories.insert(value.to_owned(), Category { rows: 0, totals: 0, tallies });
                }
                let Some(category) = categories.get_mut(value) else { continue };
                category.rows += 1;
                category.totals += usize::from(is_total);
                for (tally, column) in category.tallies.iter_mut().zip(&self.summed) {
                    if let Some(number) = row.number(column.at).filter(|_| column.at != *at) {
                        tally.add(number);
                    }
                }
            }
        }
    }

    /// Whether a few rows outweigh all others, as an aggregate does in an excerpt of its table.
    pub(super) fn has_outsized_category(&self) -> bool {
        let is_outsized = |(own, column): (&Tally, &Summed)| {
            let is_small = column.all.sum.abs() < column.addends * column.step;
            !is_small && 10.0 * own.cells <= column.addends && own.sum / column.all.sum > 0.4
        };
        let mut categories = self.categories.values().flat_map(BTreeMap::values);
        categories.any(|category| category.tallies.iter().zip(&self.summed).any(is_outsized))
    }

    pub(super) fn finish(&self) -> Vec<Aggregate> {
        let mut found = Vec::new();
        for (column, categories) in &self.categories {
            for (value, category) in categories.iter().filter(|(_, own)| own.rows <= MAX_ROWS) {
                let is_captioned = caption(value) == Some(Caption::Total);
                let summed = self.matching_column(category, is_captioned);
                found.extend(summed.map(|summed| Aggregate {
                    column: *column,
                    value: value.clone(),
                    summed,
                }));
            }
        }
        found
    }

    /// Returns a numeric column that shows the category to be the sum of the other rows, if the evidence suffices.
    fn matching_column(&self, category: &Category, is_captioned: bool) -> Option<usize> {
        // Suppressed cells keep some subtotals from matching. They are totals if most rows with their caption are.
        if is_captioned && 2 * category.totals > category.rows {
            return self.summed.first().map(|column| column.at);
        }
        let is_measure = |column: &Summed| !self.categories.contains_key(&column.at);
        let measures = self.summed.iter().filter(|column| is_measure(column)).count();
        let (mut bits, mut size, mut matches) = (0.0, 0.0_f64, Vec::<(f64, usize)>::new());
        for (own, column) in category.tallies.iter().zip(&self.summed) {
            let (rest, parts) =
                (column.all.sum - own.sum, (column.all.cells - own.cells) / own.cells);
            // Half of the rows of a balanced design have half of its years. A total has fewer rows than its parts.
            let fits = |multiple: &f64| {
                parts >= 1.5 * multiple.max(1.0) && is_sum(multiple * own.sum, rest)
            };
            // Rounded and suppressed cells make a single total differ slightly from the sum of its parts.
            if is_captioned
                && category.rows == 1
                && column.addends > 5.0
                && (rest / own.sum - 1.0).abs() < NEAR
            {
                return Some(column.at);
            }
            // A number that the category determines, such as a dose, is not a measurement.
            let is_measured = own.varies || (category.rows == 1 && column.addends > 2.0);
            // Two columns with the same numbers are one piece of evidence.
            let is_new = matches.iter().all(|(sum, _)| *sum != own.sum);
            if let Some(multiple) =
                MULTIPLES.into_iter().find(fits).filter(|_| is_measured && is_new)
            {
                matches.push((own.sum, column.at));
                // A measure's evidence is the same whether the categories beside it are written as texts or as numbers.
                let rivals = if is_measure(column) { measures } else { self.summed.len() };
                bits += bits_of_agreement(own.sum, column.step, rivals * self.categories.len());
                size = size.max(if multiple == 1.0 {
                    (column.addends - own.cells) / own.cells
                } else {
                    0.0
                });
            }
        }
        let needed = if is_captioned { CAPTIONED_BITS } else { BITS };
        // Counts that are mostly 0 or 1 agree too easily, however many they are.
        let bits = bits + bits_of_size(size).min(bits);
        matches.first().map(|(_, at)| *at).filter(|_| bits >= needed)
    }
}
