//! Decides whether the parts of a table share more rows than chance explains. It sees only hashes.
//!
//! If parts hold separate records, equal rows fall into them at random, or more unevenly if the parts differ in kind. Only
//! copies are spread more evenly than that. A narrow table therefore needs no exception: the rows that repeat within its
//! parts predict those that repeat across them. A few shared rows are too little evidence for this test, so in a table that
//! otherwise repeats nothing, they are also compared with what the variety of its columns predicts.
//!
//! Evidence is the negative logarithm of a Chernoff bound on the probability of a coincidence.

use std::collections::BTreeSet;
use std::ops::Range;

/// The probability with which each test may mistake separate records for copies.
const FALSE_ALARM: f64 = 1e-4;

/// A row is compared in at most this many later parts, which keeps the time linear for thousands of parts.
const MAX_PARTNERS: usize = 32;

/// From this number of occurrences on, their binomial distribution is taken to be normal.
const MANY: usize = 32;

/// The parameters at which the Chernoff bound is tried.
const TILTS: [f64; 7] = [0.0625, 0.125, 0.25, 0.5, 1.0, 2.0, 4.0];

/// How much more often rows may be equal than independent columns predict, if one column never repeats within a part.
const DEPENDENCE_ON_IDENTIFIER: f64 = 4.0;

/// The same without such a column.
const DEPENDENCE: f64 = 400.0;

/// A row of a table in parts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowHash {
    /// The hash of the column with the most values.
    pub(super) varied: u64,
    /// The hash of the other columns.
    pub(super) rest: u32,
    pub(super) part: u32,
}

/// Returns each part that a later one repeats, with the clearest such part. `rest_chance` is the probability that two
/// different rows are equal outside the most varied column.
pub(super) fn find_sharing(
    mut rows: Vec<RowHash>,
    part_count: usize,
    rest_chance: f64,
) -> BTreeSet<[usize; 2]> {
    rows.sort_unstable();
    let (varied_pairs, is_identifier) = examine_varied_column(&rows, part_count);
    let Index { parts, holders, equal_pairs } = Index::new(&rows, part_count);
    drop(rows);

    let dependence = if is_identifier { DEPENDENCE_ON_IDENTIFIER } else { DEPENDENCE };
    let expected = varied_pairs * (dependence * rest_chance).min(1.0);
    let are_rows_unique = parts.iter().all(|part| part.repeats == 0.0)
        && equal_pairs > expected
        && equal_pairs * (equal_pairs / expected).ln() - equal_pairs + expected > -FALSE_ALARM.ln();
    // Serial numbers that restart in each part keep equal rows apart, and so spread them evenly.
    if is_identifier && varied_pairs > equal_pairs && !are_rows_unique {
        return BTreeSet::new();
    }

    let needed = (pairs_among(part_count) / FALSE_ALARM).ln();
    let (mut found, mut comparisons) = (BTreeSet::new(), vec![None; part_count]);
    for (first, part) in parts.iter().enumerate() {
        let mut partners = Vec::new();
        for (count, later) in &part.shared {
            for &(second, other_count) in &holders[later.start as usize..later.end as usize] {
                let second = second as usize;
                let comparison = comparisons[second].get_or_insert_with(|| {
                    partners.push(second);
                    Comparison::new(part, &parts[second])
                });
                comparison.add_shared(*count as usize, other_count as usize);
            }
        }
        let judged = partners.into_iter().filter_map(|second| {
            let comparison = comparisons[second].take()?;
            let is_copy = are_rows_unique || comparison.is_significant(needed);
            is_copy.then_some((comparison.evenness, second))
        });
        found.extend(judged.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, second)| [first, second]));
    }
    found
}

pub(super) fn pairs_among(count: usize) -> f64 {
    (count * count.saturating_sub(1) / 2) as f64
}

/// Returns the number of pairs of rows that are equal in the most varied column, and whether no part has such a pair.
fn examine_varied_column(rows: &[RowHash], part_count: usize) -> (f64, bool) {
    // Parts of one row cannot show a repetition.
    let (mut pairs, mut is_identifier) = (0.0, rows.len() >= 2 * part_count);
    let mut last_values = vec![None; part_count];
    for equal in rows.chunk_by(|a, b| a.varied == b.varied) {
        pairs += pairs_among(equal.len());
        for row in equal {
            is_identifier &= last_values[row.part as usize].replace(row.varied) != Some(row.varied);
        }
    }
    (pairs, is_identifier)
}

/// Where the distinct rows occur.
struct Index {
    parts: Vec<Part>,
    /// For one row after another that is in several parts: each part, and the row's count in it.
    holders: Vec<(u32, u32)>,
    /// The number of pairs of equal rows.
    equal_pairs: f64,
}

#[derive(Clone)]
struct Part {
    rows: f64,
    /// The number of rows that repeat an earlier one of this part.
    repeats: f64,
    /// The number of distinct rows by their count, up to [`MANY`].
    by_count: [u32; MANY + 1],
    /// For each row that later parts have too: its count, and their positions in [`Index::holders`].
    shared: Vec<(u32, Range<u32>)>,
}

impl Index {
    fn new(rows: &[RowHash], part_count: usize) -> Self {
        let empty = Part { rows: 0.0, repeats: 0.0, by_count: [0; MANY + 1], shared: Vec::new() };
        let (mut parts, mut holders, mut equal_pairs) = (vec![empty; part_count], Vec::new(), 0.0);
        for equal in rows.chunk_by(|a, b| (a.varied, a.rest) == (b.varied, b.rest)) {
            equal_pairs += pairs_among(equal.len());
            let start = holders.len();
            holders
                .extend(equal.chunk_by(|a, b| a == b).map(|run| (run[0].part, run.len() as u32)));
            for (at, &(part, count)) in holders.iter().enumerate().skip(start) {
                let part = &mut parts[part as usize];
                part.rows += f64::from(count);
                part.repeats += f64::from(count - 1);
                part.by_count[MANY.min(count as usize)] += 1;
                let later = at as u32 + 1..holders.len().min(at + 1 + MAX_PARTNERS) as u32;
                part.shared.extend((!later.is_empty()).then_some((count, later)));
            }
            if holders.len() == start + 1 {
                holders.pop();
            }
        }
        Self { parts, holders, equal_pairs }
    }
}

/// A test whether two parts are more alike than independent samples.
#[derive(Clone)]
struct Comparison {
    /// The size of the first part, divided by that of the second.
    odds: f64,
    /// The sum of [`evenness`] over the distinct rows.
    evenness: f64,
    /// The number of distinct rows by their count in both parts together, up to [`MANY`].
    by_count: [u32; MANY + 1],
}

impl Comparison {
    /// Compares two parts as if they shared no row.
    fn new(first: &Part, second: &Part) -> Self {
        let odds = first.rows / second.rows;
        let by_count = std::array::from_fn(|count| first.by_count[count] + second.by_count[count]);
        Self { odds, evenness: -first.repeats / odds - second.repeats * odds, by_count }
    }

    /// Corrects the comparison for a row that both parts have, with these counts.
    fn add_shared(&mut self, first: usize, second: usize) {
        let apart = evenness(first, 0, self.odds) + evenness(0, second, self.odds);
        self.evenness += evenness(first, second, self.odds) - apart;
        self.by_count[MANY.min(first)] -= 1;
        self.by_count[MANY.min(second)] -= 1;
        self.by_count[MANY.min(first + second)] += 1;
    }

    /// Whether the evidence exceeds `needed`, given each row's total count.
    fn is_significant(&self, needed: f64) -> bool {
        TILTS.into_iter().filter(|tilt| tilt * self.evenness > needed).any(|tilt| {
            let counts = self.by_count.iter().enumerate().skip(2).filter(|(_, rows)| **rows > 0);
            let chance: f64 =
                counts.map(|(count, rows)| f64::from(*rows) * self.cumulant(count, tilt)).sum();
            // The known sizes of the parts take one degree of freedom.
            tilt * self.evenness - chance - (2.0 * tilt).ln_1p() / 2.0 > needed
        })
    }

    /// Returns the cumulant generating function of the evenness of `count` equal rows that fall into the parts at random.
    fn cumulant(&self, count: usize, tilt: f64) -> f64 {
        if count == MANY {
            // The evenness is then 1 minus a chi-squared variable with one degree of freedom.
            return tilt - (2.0 * tilt).ln_1p() / 2.0;
        }
        let (mut probability, mut mean) = ((1.0 + self.odds).powi(-(count as i32)), 0.0);
        for first in 0..=count {
            mean += probability * (tilt * evenness(first, count - first, self.odds)).exp();
            probability *= self.odds * (count - first) as f64 / (first + 1) as f64;
        }
        mean.ln()
    }
}

/// Scores a row by its counts in two parts: its pairs across them, less those within them, weighted so that the mean is at
/// most 0 for separate records. The limit of 1 keeps the rows of a very small part from weighing more.
fn evenness(first: usize, second: usize, odds: f64) -> f64 {
    let within = pairs_among(first) / odds + pairs_among(second) * odds;
    (2.0 * ((first * second) as f64 - within) / (first + second) as f64).min(1.0)
}
