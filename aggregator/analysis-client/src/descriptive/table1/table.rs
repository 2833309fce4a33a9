//! Computes all statistics of a Table 1 (the summary of a study population by group) from the published sum, in long
//! format: one entry for each dataset column, level (category of that column) and group.

use std::f64::consts::SQRT_2;

use anyhow::Result;
use serde::Serialize;
use tributary_analysis_rounds::descriptive::{CELLS_PER_NUMBER, Characteristic, Summary};
use tributary_analysis_rounds::distributions::Z_95;

use super::difference::{self, Difference, TOO_FEW_RECORDS, TOO_MUCH_NOISE};
use super::estimate::{Moments, Shares, sum_squares};
use super::quartiles::QuartileLine;
use crate::Outcome;
use crate::descriptive::display::round_float_error;
use crate::descriptive::groups::{GroupName, group_names, level_names};
use crate::descriptive::totals::{Cell, MIN_COUNT_DEVIATIONS, Totals};

/// The level that collects the values that are not in a column's public list of categories.
const OTHER_LEVEL: &str = "(other)";

/// A column of the printed Table 1: all records, or one group.
pub(super) struct Group {
    pub(super) name: GroupName,
    /// The number of records; `None` if it is indistinguishable from noise.
    pub(super) size: Option<f64>,
    /// The standard deviation of the noise in each of the group's cells (entries of the published sum).
    pub(super) noise: f64,
    cells: Vec<Cell>,
    /// The group's position among all groups, including empty ones. The overall group has 0.
    position: usize,
}

/// The statistics of one group for a numeric column, or for one level of a categorical column.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Entry {
    pub(super) column: String,
    pub(super) level: Option<String>,
    pub(super) group: String,
    /// The number of records with the level, or with a value in a numeric column.
    pub(super) count: Option<f64>,
    pub(super) percent: Option<f64>,
    pub(super) mean: Option<f64>,
    pub(super) sd: Option<f64>,
    /// `low` and `high` are the ends of the 95 % interval of the mean or the percentage, which accounts for sampling
    /// error and noise.
    pub(super) low: Option<f64>,
    pub(super) high: Option<f64>,
    /// The half-width that noise alone would give that interval.
    pub(super) noise: Option<f64>,
    /// The number of records without a value in the column; `None` if it is indistinguishable from noise.
    pub(super) missing: Option<f64>,
    /// The reason why statistics are withheld. If `mean` is present, only `sd` is withheld.
    pub(super) withheld: Option<&'static str>,
}

/// The statistics of one characteristic (summarised column).
pub(super) struct CharacteristicBlock {
    pub(super) column: String,
    /// One line for a numeric column, or one for each level. A line has an entry for each of
    /// [`Table1Statistics::groups`].
    pub(super) lines: Vec<Vec<Entry>>,
    /// For each pair of groups: the reference group's index, the other group's index, and their standardised
    /// difference.
    pub(super) differences: Vec<(usize, usize, Difference)>,
    /// The quartiles, which the printed table shows in place of the mean.
    pub(super) quartiles: Option<QuartileLine>,
}

/// The whole table.
pub(super) struct Table1Statistics {
    /// The overall group, which covers all records, followed by the individual groups.
    pub(super) groups: Vec<Group>,
    pub(super) blocks: Vec<CharacteristicBlock>,
    /// The number of records whose group is missing or not listed, if that number is positive and distinguishable from
    /// noise.
    pub(super) ungrouped: Option<f64>,
}

impl Table1Statistics {
    pub(super) fn new(summary: &Summary, outcome: &Outcome, totals: &Totals) -> Result<Self> {
        let context = &outcome.context;
        let names = if summary.groups.is_empty() {
            Vec::new()
        } else {
            group_names(&summary.groups, context)
        };
        // The sum has one chunk of cells per group, and a last chunk for the records that are in no listed group.
        let part_length = summary.repeated_cells(context)? / (names.len() + 1);
        let group_cells: Vec<&[Cell]> =
            totals.cells.chunks(part_length).take(names.len() + 1).collect();
        let add = |total: Vec<Cell>, part: Vec<Cell>| {
            total.into_iter().zip(part).map(|(a, b)| a + b).collect()
        };
        let overall = group_cells.iter().map(|part| part.to_vec()).reduce(add).unwrap_or_default();
        let mut groups = vec![Group::new(
            GroupName::overall(),
            0,
            overall,
            totals.noise * (group_cells.len() as f64).sqrt(),
        )];
        let last_size =
            group_cells.last().and_then(|part| count_above_noise(part.first()?.sum, totals.noise));
        let ungrouped = last_size.filter(|size| *size > 0.0 && !names.is_empty());
        let listed_groups =
            names.into_iter().zip(&group_cells).zip(1..).map(|((name, part), position)| {
                Group::new(name, position, part.to_vec(), totals.noise)
            });
        groups.extend(listed_groups.filter(|group| group.size != Some(0.0)));

        // A group's first cell is its record count. A categorical column has a cell per level, one for unlisted values
        // and one for missing values.
        let mut offset = 1;
        let block = |characteristic: &Characteristic| {
            let (block, cells) = match characteristic {
                Characteristic::Number { column, min, max } => {
                    (numeric_block(column, (*min, *max), &groups, offset), CELLS_PER_NUMBER)
                }
                Characteristic::Category(factor) => {
                    let levels = level_names(factor, context);
                    (category_block(&factor.column, &levels, &groups, offset), levels.len() + 2)
                }
            };
            offset += cells;
            block
        };
        let mut blocks: Vec<CharacteristicBlock> =
            summary.characteristics.iter().map(block).collect();
        for (wanted, found) in
            summary.quartiles.iter().zip(summary.estimate_quartiles(context, &outcome.sums)?)
        {
            if let Some(block) = blocks.iter_mut().find(|block| block.column == wanted.column) {
                let line = groups.iter().map(|group| found.get(group.position).copied().flatten());
                block.quartiles = Some(QuartileLine(line.collect()));
            }
        }
        Ok(Self { groups, blocks, ungrouped })
    }
}

impl Group {
    fn new(name: GroupName, position: usize, cells: Vec<Cell>, noise: f64) -> Self {
        Self {
            name,
            size: cells.first().and_then(|cell| count_above_noise(cell.sum, noise)),
            noise,
            cells,
            position,
        }
    }

    fn cell(&self, index: usize) -> Cell {
        self.cells.get(index).copied().unwrap_or_default()
    }

    fn entry(&self, column: &str, missing: Option<f64>) -> Entry {
        Entry {
            column: column.to_owned(),
            group: self.name.levels.clone(),
            missing,
            ..Entry::default()
        }
    }
}

/// Returns a rounded count, or `None` if it is indistinguishable from noise with the standard deviation `noise`.
fn count_above_noise(count: f64, noise: f64) -> Option<f64> {
    (count >= MIN_COUNT_DEVIATIONS * noise)
        .then(|| if noise > 0.0 { round_float_error(count) } else { (count * 1e4).round() / 1e4 })
}

/// Compares every pair of groups whose sizes are distinguishable from noise. The overall group at index 0 is skipped.
fn compare_pairs(
    groups: &[Group],
    compare: impl Fn(usize, usize) -> Difference,
) -> Vec<(usize, usize, Difference)> {
    let shown_groups = || {
        groups
            .iter()
            .enumerate()
            .skip(1)
            .filter(|(_, group)| group.size.is_some())
            .map(|(index, _)| index)
    };
    let pairs = shown_groups().flat_map(|reference| {
        shown_groups().filter(move |group| *group > reference).map(move |group| (reference, group))
    });
    pairs.map(|(reference, group)| (reference, group, compare(reference, group))).collect()
}

fn numeric_block(
    column: &str,
    bounds: (f64, f64),
    groups: &[Group],
    offset: usize,
) -> CharacteristicBlock {
    let estimate = |group: &Group| {
        Moments::new(
            group.cell(0),
            std::array::from_fn(|index| group.cell(offset + index)),
            bounds,
            group.noise,
        )
    };
    let moments: Vec<Option<Moments>> = groups.iter().map(estimate).collect();
    // The column's third cell is the number of missing values times `sqrt(2)`.
    let entries = groups.iter().zip(&moments).map(|(group, moments)| {
        let entry = group.entry(
            column,
            count_above_noise(group.cell(offset + 2).sum / SQRT_2, group.noise / SQRT_2),
        );
        let Some(moments) = moments else {
            return Entry { withheld: Some(TOO_FEW_RECORDS), ..entry };
        };
        let (sd, (low, high)) = (moments.standard_deviation(), moments.interval());
        let reason = if group.noise > 0.0 { TOO_MUCH_NOISE } else { TOO_FEW_RECORDS };
        Entry {
            count: Some(moments.count),
            mean: Some(moments.mean),
            sd,
            low: Some(low),
            high: Some(high),
            noise: Some(Z_95 * sum_squares(moments.mean_noise).sqrt()),
            withheld: sd.is_none().then_some(reason),
            ..entry
        }
    });
    let differences = compare_pairs(groups, |reference, group| {
        match (moments.get(group), moments.get(reference)) {
            (Some(Some(group)), Some(Some(reference))) => {
                difference::compare_means(group, reference)
            }
            _ => Err(TOO_FEW_RECORDS),
        }
    });
    CharacteristicBlock {
        column: column.to_owned(),
        lines: vec![entries.collect()],
        differences,
        quartiles: None,
    }
}

fn category_block(
    column: &str,
    levels: &[String],
    groups: &[Group],
    offset: usize,
) -> CharacteristicBlock {
    let cells = |group: &Group| -> Vec<Cell> {
        (0..=levels.len()).map(|level| group.cell(offset + level)).collect()
    };
    let has_others = groups.iter().any(|group| {
        count_above_noise(group.cell(offset + levels.len()).sum, group.noise)
            .is_some_and(|count| count > 0.0)
    });
    let names: Vec<&str> =
        levels.iter().map(String::as_str).chain(has_others.then_some(OTHER_LEVEL)).collect();
    let shares = |group: &Group| {
        Shares::new(
            cells(group)
                .into_iter()
                .take(names.len())
                .map(|cell| (cell, group.noise * group.noise))
                .collect(),
        )
    };
    let shares: Vec<Option<Shares>> = groups.iter().map(shares).collect();
    let line = |(level, name): (usize, &&str)| {
        let entries = groups.iter().zip(&shares).map(|(group, shares)| {
            let missing = count_above_noise(group.cell(offset + levels.len() + 1).sum, group.noise);
            let count = count_above_noise(group.cell(offset + level).sum, group.noise);
            let entry =
                Entry { level: Some((*name).to_owned()), count, ..group.entry(column, missing) };
            let Some(shares) = shares.as_ref().filter(|_| count.is_some()) else {
                return Entry { withheld: Some(TOO_FEW_RECORDS), ..entry };
            };
            let ((share, variance), (low, high)) = (shares.share(level), shares.interval(level));
            let [percent, low, high, noise] =
                [share.min(1.0), low, high, Z_95 * variance.noise.sqrt()]
                    .map(|value| Some(100.0 * value));
            Entry { percent, low, high, noise, ..entry }
        });
        entries.collect()
    };
    let differences = compare_pairs(groups, |reference, group| {
        let (group, reference) =
            groups.get(group).zip(groups.get(reference)).ok_or(TOO_FEW_RECORDS)?;
        difference::compare_categories(&cells(group), &cells(reference), group.noise)
    });
    CharacteristicBlock {
        column: column.to_owned(),
        lines: names.iter().enumerate().map(line).collect(),
        differences,
        quartiles: None,
    }
}
