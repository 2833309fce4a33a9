//! The measurement from which synthetic rows are generated: the noisy marginal counts and each column's output format.
//! It is saved as `TABLE.measurement.json`.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use tributary_analysis_rounds::marginals::{
    BinnedColumn, CellValue, Counts, MAX_DECIMALS, WeightedCell,
};
use tributary_analysis_rounds::{Context, VariableKind};
use tributary_catalogue::ColumnCard;

use super::card::describe_column;
use super::rare;
use crate::{ColumnInfo, ColumnKind, Schema};

/// The version of the saved file's format. Version 1 lacks the columns' cards.
const FORMAT: u32 = 2;

/// Maximum size of a saved file. This and the next two limits guard against untrusted files; a real measurement stays
/// below them.
const MAX_FILE_BYTES: u64 = 64 << 20;
const MAX_TOTAL_BINS: usize = 10_000;
const MAX_TOTAL_CELLS: usize = 200_000;

/// Maximum number of distinct numbers in a column that are counted individually, if the column's values were read from
/// local files rather than from dataset cards. A column with more is counted in bins, which reduces the relative noise.
pub(super) const MAX_LOCAL_LIST: usize = 100;

/// Maximum distance of a date from 1970-01-01, in days.
const MAX_DAYS: f64 = 4e6;

/// The estimated number of rows is used only if it exceeds this multiple of its noise's standard deviation.
const MIN_ROWS_TO_NOISE: f64 = 5.0;

/// The number of rows generated for an agency whose row count is neither measured nor declared.
const FALLBACK_ROWS: f64 = 1000.0;

/// The noisy counts and column descriptions to which the generative model is fitted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Measurement {
    format: u32,
    /// For local files, a statement that `agencies` has exact counts and that nothing in the file is protected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unprotected: Option<String>,
    pub(super) table: String,
    /// Each agency's name and declared number of rows.
    pub(super) agencies: Vec<(String, u64)>,
    pub(super) person_column: Option<String>,
    /// Whether any column's bounds or category values were read from the rows of local files.
    pub(super) is_local: bool,
    /// Whether the counts have no noise.
    pub(super) is_exact: bool,
    pub(super) columns: Vec<Column>,
    /// The noisy counts. `counts.tables`, the list of marginal tables, is empty if the measurement was derived from
    /// dataset cards.
    pub(super) counts: Counts,
}

/// How a column's values are written in the synthetic table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Column {
    pub(super) name: String,
    /// Whether its numbers are days since 1970-01-01.
    pub(super) is_date: bool,
    /// The texts of its categories.
    pub(super) categories: Vec<String>,
    /// Its description on the dataset cards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) card: Option<ColumnCard>,
}

impl Measurement {
    /// Builds a measurement without counts, whose columns are independent and uniform over the values that the dataset
    /// cards allow.
    pub(super) fn from_cards(schema: &Schema, columns: &[&ColumnInfo]) -> Self {
        let counts = Counts {
            rows: 0.0,
            rows_noise: 0.0,
            columns: columns.iter().map(|column| uniform_column(&column.kind)).collect(),
            tables: Vec::new(),
            // Give each person one to three rows, so that users can test code that handles repeated records.
            person_sizes: vec![1.0; 3],
        };
        let describe = |column: &&ColumnInfo| {
            let categories = if let ColumnKind::Category { values } = &column.kind {
                values.clone()
            } else {
                Vec::new()
            };
            Column {
                name: column.name.clone(),
                is_date: matches!(column.kind, ColumnKind::Date { .. }),
                categories,
                card: describe_column(column),
            }
        };
        Self::new(schema, columns.iter().map(describe).collect(), counts, false)
    }

    /// Combines decoded counts with the context in which they were measured.
    pub(super) fn from_counts(schema: &Schema, context: &Context, mut counts: Counts) -> Self {
        let columns = context.variables.iter().map(|variable| Column {
            name: variable.name.clone(),
            is_date: schema
                .column(&variable.name)
                .is_ok_and(|column| matches!(column.kind, ColumnKind::Date { .. })),
            categories: if let VariableKind::Category { values } = &variable.kind {
                values.clone()
            } else {
                Vec::new()
            },
            card: schema.column(&variable.name).ok().and_then(describe_column),
        });
        let mut columns = Vec::from_iter(columns);
        let rows_per_unit = f64::from(context.records_per_person.unwrap_or(1));
        // The first tables are the one-way tables, in the order of the columns.
        for ((column, binned), totals) in
            columns.iter_mut().zip(&mut counts.columns).zip(&counts.tables)
        {
            if schema.column(&column.name).is_ok_and(|column| column.is_proposed) {
                rare::hide(column, binned, totals, rows_per_unit);
            }
        }
        Self::new(schema, columns, counts, context.is_exact)
    }

    fn new(schema: &Schema, columns: Vec<Column>, counts: Counts, is_exact: bool) -> Self {
        Self {
            format: FORMAT,
            unprotected: schema.is_local.then(|| tributary_sql::SIMULATION_NOTE.to_owned()),
            table: schema.dataset.clone(),
            agencies: schema.agencies.clone(),
            person_column: schema.person_column.clone(),
            is_local: columns
                .iter()
                .any(|column| schema.column(&column.name).is_ok_and(|column| column.is_proposed)),
            is_exact,
            columns,
            counts,
        }
    }

    /// Reads a saved measurement. The caller checks it with [`Self::check`].
    pub(super) fn load(path: &Path) -> anyhow::Result<Self> {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        let measurement: Self = serde_json::from_slice(&bytes)
            .context("the file is not a TABLE.measurement.json written by `synthesize`")?;
        ensure!(
            (1..=FORMAT).contains(&measurement.format),
            "the file has format {}, which needs a newer version of Tributary",
            measurement.format
        );
        Ok(measurement)
    }

    /// Validates the sizes and indices on which the model fit and the sampler rely.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let Counts { rows, rows_noise, columns, tables, person_sizes } = &self.counts;
        let is_valid_magnitude = |number: f64| (0.0..1e100).contains(&number);
        let is_valid_cell = |cell: &WeightedCell, column: &Column| {
            let is_valid_value = match cell.value {
                CellValue::Missing => true,
                CellValue::Category(index) => index < column.categories.len(),
                CellValue::Range(low, high) => {
                    low <= high && (!column.is_date || (-MAX_DAYS < low && high < MAX_DAYS))
                }
            };
            is_valid_value && is_valid_magnitude(cell.weight) && cell.weight > 0.0
        };
        let are_columns_valid = !columns.is_empty()
            && columns.len() == self.columns.len()
            && columns.iter().map(|column| column.bins.len()).sum::<usize>() <= MAX_TOTAL_BINS
            && columns.iter().zip(&self.columns).all(|(binned, column)| {
                binned.decimals.is_none_or(|places| places <= MAX_DECIMALS)
                    && !binned.bins.is_empty()
                    && binned.bins.iter().all(|cells| {
                        !cells.is_empty() && cells.iter().all(|cell| is_valid_cell(cell, column))
                    })
            });
        let are_tables_valid = tables.iter().map(|table| table.counts.len()).sum::<usize>()
            <= MAX_TOTAL_CELLS
            && tables.iter().all(|table| {
                let cells = table.columns.iter().try_fold(1_usize, |cells, &column| {
                    cells.checked_mul(columns.get(column)?.bins.len())
                });
                (1..=3).contains(&table.columns.len())
                    && table.columns.is_sorted_by(|a, b| a < b)
                    && cells == Some(table.counts.len())
                    && table.noise > 0.0
            });
        let are_totals_valid = is_valid_magnitude(rows.abs())
            && is_valid_magnitude(*rows_noise)
            && person_sizes.iter().all(|size| is_valid_magnitude(*size));
        ensure!(
            are_columns_valid && are_tables_valid && are_totals_valid && !self.agencies.is_empty(),
            "the measurement is damaged: its columns, counts and agencies are inconsistent. Rerun the command that \
             created the measurement"
        );
        Ok(())
    }

    /// Returns whether the measurement has counts, rather than only the bounds from the dataset cards.
    pub(super) fn is_measured(&self) -> bool {
        !self.counts.tables.is_empty()
    }

    /// Returns the measured number of rows. If that is too noisy (see `MIN_ROWS_TO_NOISE`) or was not measured, returns
    /// the sum of the agencies' declared numbers.
    pub(super) fn default_row_count(&self) -> f64 {
        if self.counts.rows > MIN_ROWS_TO_NOISE * self.counts.rows_noise {
            return self.counts.rows;
        }
        self.agencies
            .iter()
            .map(|&(_, rows)| if rows == 0 { FALLBACK_ROWS } else { rows as f64 })
            .sum()
    }
}

/// Returns a column with a single bin that covers all values allowed by the dataset card.
fn uniform_column(kind: &ColumnKind) -> BinnedColumn {
    let (decimals, values) = match kind {
        ColumnKind::Category { values } => {
            (None, (0..values.len()).map(CellValue::Category).collect())
        }
        ColumnKind::Date { min, max } => {
            (Some(0), vec![CellValue::Range(min.floor(), max.floor())])
        }
        ColumnKind::Number { values: Some(values), .. } => {
            (None, values.iter().map(|&value| CellValue::Range(value, value)).collect())
        }
        ColumnKind::Number { min, max, is_whole, .. } => {
            // A dataset card need not state whether a column holds integers. Assume that it holds integers if both
            // bounds are integers, because integers are valid both as continuous values and as codes or labels.
            let is_whole = is_whole.unwrap_or(true) && min.fract() == 0.0 && max.fract() == 0.0;
            (is_whole.then_some(0), vec![CellValue::Range(*min, *max)])
        }
    };
    let values = if values.is_empty() { vec![CellValue::Missing] } else { values };
    BinnedColumn {
        decimals,
        bins: vec![values.into_iter().map(|value| WeightedCell { value, weight: 1.0 }).collect()],
    }
}
