//! The kinds of column that the property test covers, and the outlier cells that are added to them.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

/// A seeded random generator for test inputs.
pub struct CaseGenerator(ChaCha20Rng);

impl CaseGenerator {
    pub fn new(seed: u64) -> Self {
        Self(ChaCha20Rng::seed_from_u64(seed))
    }

    pub fn below(&mut self, limit: usize) -> usize {
        (self.0.next_u64() % limit as u64) as usize
    }

    pub fn choose<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}

/// A kind of column. The kind "monthly dates" has only first days of months, such as `3/1/2024`, so its cells do not
/// show whether the day or the month comes first.
pub struct Kind {
    pub name: &'static str,
    /// The typical cells. Each row draws one of them at random.
    pub cells: &'static [&'static str],
    /// Cells that are evidence for a different format than that of the typical cells.
    pub conflicting_cells: &'static [&'static str],
    /// The name of the column kind that replaces this one when the file is re-exported in another format.
    pub changes_to: &'static str,
}

const fn kind(
    name: &'static str,
    cells: &'static [&'static str],
    conflicting_cells: &'static [&'static str],
    changes_to: &'static str,
) -> Kind {
    Kind { name, cells, conflicting_cells, changes_to }
}

pub const KINDS: [Kind; 17] = [
    kind("whole numbers", &["7", "007", "310", "1200"], &["1,5", "1.234", "V17"], "three decimals"),
    kind("zero decimals", &["7.0", "50.0", "3"], &[">5", "unknown", "1,5"], "commas"),
    kind("points", &["12.5", "7.25", "1,234.5"], &["1,5", "1,234", "V17"], "three decimals"),
    kind("three decimals", &["7.412", "7.389", "1.234"], &["7,4", "1,234"], "three decimal commas"),
    kind("three decimals around one", &["0.912", "1.234", "1.750"], &["1,5"], "three decimals"),
    kind("commas", &["1,25", "12,5", "50,0"], &["1.5", "1.234", "1,2,3"], "three decimals"),
    kind("three decimal commas", &["7,412", "1,234"], &["7,4", "7.4"], "points"),
    kind("point thousands", &["1.234", "2.947", "310"], &["12,5", "12.5", "1200"], "commas"),
    kind("comma thousands", &["1,234", "950", "1,234.50"], &["1,5", "1.234"], "commas"),
    kind(
        "standard dates",
        &["2024-03-01", "2024-07-15"],
        &["3/4/2024", "1/31/2024"],
        "monthly dates",
    ),
    kind("monthly dates", &["3/1/2024", "7/1/2024"], &["3/15/2024", "15/3/2024"], "standard dates"),
    kind("month first", &["6/15/1960", "3/4/2020"], &["15/6/1960", "?1", "1-31-2024"], "day first"),
    kind("day first", &["15-6-1960", "3-4-2020"], &["6-15-1960", "unknown"], "monthly dates"),
    kind("short years", &["3/4/24", "5/6/24"], &["3/15/24", "15/3/2024"], "monthly dates"),
    kind("only false", &["f"], &["t"], "truth values"),
    kind("truth values", &["t", "f"], &["m", "unknown"], "whole numbers"),
    kind("codes", &["V17", "250.0", "1,2", "heart"], &["250", "lung"], "zero decimals"),
];

/// Cells that may be added to any column.
pub const OUTLIER_CELLS: [&str; 12] = [
    "",
    "NA",
    "1,5",
    "1.5",
    "1.234",
    "1,234",
    "t",
    "V17",
    "31/12/2024",
    "12/31/2024",
    "2024-01-31",
    "é",
];

/// One row; the fields are the columns of the table.
#[derive(Debug, Clone)]
pub struct Row {
    /// A category, `a` or `b`, which is the query's grouping key and the training label.
    pub port: &'static str,
    /// The column under test.
    pub x: &'static str,
    /// A second column of numbers, whose decimal mark may be evidence of which decimal mark `x` uses.
    pub dose: &'static str,
    pub note: String,
}

impl Row {
    pub const NAMES: [&'static str; 4] = ["port", "x", "dose", "note"];

    pub fn typical(kind: &Kind, dose_has_decimal_commas: bool, random: &mut CaseGenerator) -> Self {
        let dose = if dose_has_decimal_commas { random.choose(&["2,5", "3"]) } else { "3" };
        Self {
            port: random.choose(&["a", "b"]),
            x: random.choose(kind.cells),
            dose,
            note: "ok".into(),
        }
    }

    /// Returns a row with the outlier cell `x`, sometimes also with an outlier dose or a multi-line note that imitates
    /// rows.
    pub fn outlier(x: &'static str, random: &mut CaseGenerator) -> Self {
        let rows =
            |separator: &str| format!("{}\n", ["a", "7", "3", "ok"].join(separator)).repeat(9);
        let note = match random.below(8) {
            0 => format!("she wrote:\n{}{}a,7,3,ok", rows(","), rows(";")),
            1 => format!("\n{}C:\\\"\n{}", rows(","), rows(";")),
            2 => "6\" pipe, cut".to_owned(),
            _ => "ok".to_owned(),
        };
        Self { port: "a", x, dose: random.choose(&["3", "3", "2,5", "2.5"]), note }
    }

    pub fn cells(&self) -> [&str; 4] {
        [self.port, self.x, self.dose, &self.note]
    }
}
