//! The sums for a table of baseline characteristics ("Table 1"): counts, means and standard deviations by group. A cell
//! is one released sum, and the block is the array of all cells.

use std::f64::consts::SQRT_2;

use serde::{Deserialize, Serialize};

use super::encoding::{Encoding, Program, RecordCells, describe_units};
use super::factor::{Factor, FactorReader, GroupReader, describe_groups};
use super::quartiles::{self, Column, ColumnHistograms, Quantile, Quartiles};
use super::{distinct_names, find_number, read_cell};
use crate::account::RowCheck;
use crate::{AnalysisError, Context, Method, PublishedSum, RoundProgram, Shape};

/// Maximum number of characteristics in one table.
pub const MAX_CHARACTERISTICS: usize = 200;

/// The number of cells of a [`Characteristic::Number`].
pub const CELLS_PER_NUMBER: usize = 5;

/// The sums of a Table 1. The block has one part for each group and, if there are grouping columns, one more for the
/// records whose group is missing or not listed. Each part consists of one cell that counts its records, followed by
/// each characteristic's cells. The histograms for the quartiles come after all parts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    /// The grouping columns. Each combination of their values is one group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Factor>,
    /// The columns to summarise.
    pub characteristics: Vec<Characteristic>,
    /// The column of survey weights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<String>,
    /// The numeric characteristics that also get a median and quartiles. With any, the table takes several rounds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quartiles: Vec<Quartiles>,
    /// Whether the sums are also released without the weights, for a balance table. It needs manifest version 14.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unweighted: bool,
}

/// One summarised column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Characteristic {
    /// A numeric column, which has five cells. A value, clamped and mapped to `x` in [-1, 1], adds `x` to the first and
    /// `2x² - 1` to the second. The sum of `x²` derived from the second cell has half the noise that a cell of `x²`
    /// would have, at the same sensitivity. A missing value adds `√2` to the third.
    ///
    /// A value also adds `3x(1 - x²)` and `(1 - x²)(1 - 4x²)` to the last two, which give skewness and kurtosis. These
    /// two cells do not increase the sensitivity: with `t = x²`, the squared L2 norm of a value's contribution to all
    /// five cells is `2 - t(1 - t)(16t² - 15t + 4)`, which is at most 2.
    Number {
        /// The column's name.
        column: String,
        /// The lower bound.
        min: f64,
        /// The upper bound.
        max: f64,
    },
    /// A categorical column, which has one cell for each level, one for values that are not listed, and one for missing
    /// values. A record adds 1 to exactly one cell.
    Category(Factor),
}

impl Characteristic {
    /// Returns the column's name.
    pub fn column(&self) -> &String {
        match self {
            Self::Number { column, .. } | Self::Category(Factor { column, .. }) => column,
        }
    }

    fn reader(&self, context: &Context) -> Result<Reader<'_>, AnalysisError> {
        match self {
            Self::Category(factor) => Ok(Reader::Category(factor.reader(context)?)),
            Self::Number { column, min, max } if min < max && (max - min).is_finite() => {
                Ok(Reader::Number {
                    position: find_number(context, column)?.0,
                    min: *min,
                    max: *max,
                })
            }
            Self::Number { column, .. } => Err(AnalysisError(format!(
                "the lower bound of {column:?} must be below its upper bound, and both finite"
            ))),
        }
    }
}

impl Summary {
    /// Returns the number of cells and the factors that scale them in the vector that a node sends.
    ///
    /// # Errors
    /// As [`Method::shape`].
    pub fn encoding(&self, context: &Context) -> Result<Encoding, AnalysisError> {
        Ok(self.prepare(context, &[])?.1)
    }

    /// Returns the number of cells before the histograms, which count the same in every round.
    ///
    /// # Errors
    /// As [`Method::shape`].
    pub fn repeated_cells(&self, context: &Context) -> Result<usize, AnalysisError> {
        let (cells, encoding) = self.prepare(context, &[])?;
        Ok(encoding.block_length
            - cells.histograms.iter().map(ColumnHistograms::cell_count).sum::<usize>())
    }

    /// Returns, for each of [`Self::quartiles`], the three quartiles of all records and then of each group, from the sums
    /// of all rounds. A group with too few values has none.
    ///
    /// # Errors
    /// As [`Method::shape`].
    pub fn estimate_quartiles(
        &self,
        context: &Context,
        sums: &[PublishedSum],
    ) -> Result<Vec<Vec<Option<[Quantile; 3]>>>, AnalysisError> {
        Ok(self
            .prepare(context, sums)?
            .0
            .histograms
            .iter()
            .map(ColumnHistograms::quartiles)
            .collect())
    }

    /// Returns the standard deviation of the noise in the (weighted) rank of a group's median, given that in one value of
    /// a round's sum; 0 for a table without quartiles.
    ///
    /// # Errors
    /// As [`Method::shape`].
    pub fn rank_noise(&self, context: &Context, noise: f64) -> Result<f64, AnalysisError> {
        let (cells, encoding) = self.prepare(context, &[])?;
        Ok(cells.histograms.first().map_or(0.0, |column| column.rank_noise(noise / encoding.scale)))
    }

    fn prepare(
        &self,
        context: &Context,
        earlier: &[PublishedSum],
    ) -> Result<(SummaryCells<'_>, Encoding), AnalysisError> {
        let count = self.characteristics.len();
        if !(1..=MAX_CHARACTERISTICS).contains(&count) {
            return Err(AnalysisError(format!(
                "the table would summarise {count} columns; choose 1 to {MAX_CHARACTERISTICS}"
            )));
        }
        let readers =
            self.characteristics.iter().map(|characteristic| characteristic.reader(context));
        let readers = readers.collect::<Result<Vec<_>, _>>()?;
        let groups = GroupReader::new(&self.groups, context)?;
        // The added 1, here and in `squared_norm`, is for the cell that counts the group's records.
        let part_length = 1 + readers.iter().map(Reader::cell_count).sum::<usize>();
        let parts = groups.count + usize::from(!self.groups.is_empty());
        let mut squared_norm = 1.0 + readers.iter().map(Reader::squared_norm).sum::<f64>();
        let (mut histograms, mut length) = (Vec::new(), parts * part_length);
        for column in self.quartile_columns(&readers)? {
            let column = ColumnHistograms::new(&column, parts - 1, length, context);
            length += column.cell_count();
            squared_norm += quartiles::SQUARED_NORM;
            histograms.push(column);
        }
        let mut encoding = Encoding::new(length, squared_norm, self.weight.as_deref(), context)?;
        if self.unweighted {
            encoding = encoding.with_unweighted(squared_norm, context)?;
        }
        if !histograms.is_empty() {
            encoding.rounds = quartiles::rounds(context);
        }
        for sum in earlier {
            histograms.iter_mut().for_each(|column| column.advance(sum, &encoding));
        }
        Ok((SummaryCells { groups, readers, part_length, histograms }, encoding))
    }

    /// Resolves [`Self::quartiles`] against the readers of the characteristics.
    fn quartile_columns(&self, readers: &[Reader<'_>]) -> Result<Vec<Column>, AnalysisError> {
        let mut unused: Vec<_> = self.characteristics.iter().zip(readers).collect();
        let resolve = |Quartiles { column, is_whole }: &Quartiles| {
            let index =
                unused.iter().position(|(characteristic, _)| characteristic.column() == column);
            match index.map(|index| unused.remove(index).1) {
                Some(&Reader::Number { position, min, max }) => Ok(Column {
                    position,
                    bounds: (min, max),
                    is_whole: *is_whole,
                    is_weighted: self.weight.is_some(),
                }),
                _ => Err(AnalysisError(format!(
                    "quartiles need a numeric column of the table, named once, but {column:?} is not"
                ))),
            }
        };
        self.quartiles.iter().map(resolve).collect()
    }

    fn column_list(&self) -> String {
        let names: Vec<&str> =
            self.characteristics.iter().map(|item| item.column().as_str()).collect();
        names.join(", ")
    }
}

impl Method for Summary {
    fn columns(&self) -> Vec<String> {
        let groups = self.groups.iter().map(|factor| &factor.column);
        distinct_names(
            groups
                .chain(self.characteristics.iter().map(Characteristic::column))
                .chain(&self.weight),
        )
    }

    fn shape(&self, context: &Context) -> Result<Shape, AnalysisError> {
        Ok(self.encoding(context)?.shape())
    }

    fn round<'a>(
        &'a self,
        context: &'a Context,
        earlier: &[PublishedSum],
    ) -> Box<dyn RoundProgram + 'a> {
        Box::new(Program(self.prepare(context, earlier).ok()))
    }

    fn row_check<'a>(&'a self, context: &'a Context) -> RowCheck<'a> {
        super::row_check::for_summary(self, context)
    }

    fn averages_persons(&self) -> bool {
        true
    }

    fn title(&self) -> String {
        format!("Table 1: {}{}", self.column_list(), describe_groups(&self.groups))
    }

    fn describe(&self, context: &Context) -> Vec<String> {
        let mut sentences = vec![
            format!("The analysis summarises {}{}.", self.column_list(), describe_groups(&self.groups)),
            "For each group it releases, summed over all agencies, the number of records, how often each category \
             occurs, the mean, standard deviation, skewness and kurtosis of each numeric column, and how many values \
             are missing."
                .to_owned(),
        ];
        if !self.quartiles.is_empty() {
            let names: Vec<&str> = self.quartiles.iter().map(|item| item.column.as_str()).collect();
            sentences.push(format!(
                "For the medians and quartiles of {} it releases histograms of each group and of all records. Each \
                 round has narrower bins around the quartiles than the round before.",
                names.join(", ")
            ));
        }
        if context.is_exact {
            sentences.push(
                "Without noise, a small group can show the values of a single record.".to_owned(),
            );
        }
        if context.is_exact && !self.quartiles.is_empty() {
            sentences.push(
                "The histograms then show values of single records in a group of any size: exactly for the twelve that \
                 the quartiles and their intervals need, and nearly for others that are alone in a bin."
                    .to_owned(),
            );
        }
        sentences.extend(describe_units(self.weight.as_deref(), context));
        if self.unweighted {
            sentences.push("Each sum is also released without weights.".to_owned());
        }
        sentences
    }
}

/// A characteristic whose column has been resolved to a position in the row.
enum Reader<'a> {
    Number { position: usize, min: f64, max: f64 },
    Category(FactorReader<'a>),
}

impl Reader<'_> {
    fn cell_count(&self) -> usize {
        match self {
            Self::Number { .. } => CELLS_PER_NUMBER,
            Self::Category(factor) => factor.levels + 2,
        }
    }

    /// Returns the largest squared L2 norm of one unweighted record's contribution to this characteristic's cells.
    fn squared_norm(&self) -> f64 {
        match self {
            Self::Number { .. } => 2.0,
            Self::Category(_) => 1.0,
        }
    }
}

/// Maps a record to the cells of a Table 1. `part_length` is the number of cells per group.
struct SummaryCells<'a> {
    groups: GroupReader<'a>,
    readers: Vec<Reader<'a>>,
    part_length: usize,
    histograms: Vec<ColumnHistograms>,
}

impl RecordCells for SummaryCells<'_> {
    fn is_usable(&self, _row: &[f64]) -> bool {
        true
    }

    fn visit(&self, row: &[f64], mut add: impl FnMut(usize, f64)) {
        let group = self.groups.group(row);
        self.histograms.iter().for_each(|column| column.visit(row, group, &mut add));
        let mut first_cell = group.unwrap_or(self.groups.count) * self.part_length;
        add(first_cell, 1.0);
        first_cell += 1;
        for reader in &self.readers {
            match reader {
                Reader::Number { position, min, max } => match read_cell(row, *position) {
                    Some(value) => {
                        let x = (2.0 * (value - min) / (max - min) - 1.0).clamp(-1.0, 1.0);
                        add(first_cell, x);
                        add(first_cell + 1, 2.0 * x * x - 1.0);
                        add(first_cell + 3, 3.0 * x * (1.0 - x * x));
                        add(first_cell + 4, (1.0 - x * x) * (1.0 - 4.0 * x * x));
                    }
                    None => add(first_cell + 2, SQRT_2),
                },
                Reader::Category(factor) => {
                    let is_missing = read_cell(row, factor.position).is_none();
                    add(
                        first_cell
                            + factor.level(row).unwrap_or(factor.levels + usize::from(is_missing)),
                        1.0,
                    );
                }
            }
            first_cell += reader.cell_count();
        }
    }
}
