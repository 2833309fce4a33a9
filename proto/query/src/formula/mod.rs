//! The formulas of an answer's columns, which are functions of one group's sums.

use serde::{Deserialize, Serialize};

use super::QuerySpec;
use super::key::{Key, Label};
use super::tally::{Layout, Measure, Moments, TableLayout, Tally};

/// An output expression. `table` is the index of a [`Tally`] in the query, which must contain the sums that the formula
/// needs. Without input rows the result is missing, like SQL's NULL.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Formula {
    /// A constant.
    Number(f64),
    /// The group's label for the `GROUP BY` key with this index.
    Group(u32),
    /// Number of rows (or of persons).
    Rows {
        /// Index of the table of sums.
        table: u32,
    },
    /// Number of rows in which a column is not missing.
    Present {
        /// Index of the table of sums.
        table: u32,
        /// The column.
        column: String,
    },
    /// Sum of a column.
    Sum {
        /// Index of the table of sums.
        table: u32,
        /// The column.
        column: String,
    },
    /// Mean of a column.
    Mean {
        /// Index of the table of sums.
        table: u32,
        /// The column.
        column: String,
    },
    /// Variance of a column.
    Variance {
        /// Index of the table of sums.
        table: u32,
        /// The column.
        column: String,
        /// Whether the divisor is n - 1.
        sample: bool,
    },
    /// Correlation of two columns (Pearson), over rows in which both are present.
    Correlation {
        /// Index of the table of sums.
        table: u32,
        /// The columns.
        columns: [String; 2],
    },
    /// Least-squares slope of y on x, over rows in which both are present.
    Slope {
        /// Index of the table of sums.
        table: u32,
        /// The dependent column.
        y: String,
        /// The independent column.
        x: String,
    },
    /// Sum of a column times a weight, over rows in which both are present. Needs manifest version 13.
    WeightedSum {
        /// Index of the table of sums.
        table: u32,
        /// The column.
        column: String,
        /// The column of weights.
        weight: String,
    },
    /// A weighted sum divided by the sum of the weights of the same rows. Needs manifest version 13.
    WeightedMean {
        /// Index of the table of sums.
        table: u32,
        /// The column.
        column: String,
        /// The column of weights.
        weight: String,
    },
    /// A quantile, estimated from a table's histogram (`bands`).
    Quantile {
        /// Index of the table of sums.
        table: u32,
        /// The quantile level, from 0 to 1.
        at: f64,
    },
    /// Square root.
    Root(Box<Formula>),
    /// Two formulas and an operator between them.
    Combined {
        /// The left operand.
        left: Box<Formula>,
        /// The operator.
        by: Operator,
        /// The right operand.
        right: Box<Formula>,
    },
}

/// An arithmetic operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operator {
    /// `+`
    Plus,
    /// `-`
    Minus,
    /// `*`
    Times,
    /// `/`; missing where the divisor is 0.
    Over,
}

/// A formula with its sums resolved to vector indices. `n` counts the rows in which the columns are present, and
/// `product` is the index of the sum of the two columns' products. For a quantile, `at` is the quantile level (0.5 for
/// the median), and `shift` is the index of the -1 or 1 that moves the quantile to the lower or upper end of its
/// histogram band (see `value`).
#[derive(Debug)]
pub(super) enum CompiledFormula<'a> {
    Number(f64),
    Group(usize),
    Count(Count),
    Sum(Count, ScaledColumn),
    Mean(Count, ScaledColumn),
    Variance { n: Count, x: ScaledColumn, sample: bool },
    Correlation { n: Count, x: ScaledColumn, y: ScaledColumn, product: usize },
    Slope { n: Count, x: ScaledColumn, y: ScaledColumn, product: usize },
    Weighted { n: Count, x: ScaledColumn, weight: ScaledColumn, product: usize, is_mean: bool },
    Quantile { counts: Count, key: &'a Key, at: f64, shift: usize, bounds: (f64, f64) },
    Root(Box<CompiledFormula<'a>>),
    Combined(Box<CompiledFormula<'a>>, Operator, Box<CompiledFormula<'a>>),
}

/// A row count: the total of `sums[from..from + cells]`, plus `sums[plus]` and minus `sums[minus]` where these indices
/// are set, all divided by `weight`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Count {
    from: usize,
    cells: usize,
    plus: Option<usize>,
    minus: Option<usize>,
    /// The amount that one row or person adds to the total.
    weight: f64,
}

/// The indices of the sums of a column whose values were scaled to `[-1, 1]` as `(value - middle) / half`. `middle` and
/// `half` are the midpoint and half-width of the column's bounds.
#[derive(Debug, Clone, Copy)]
pub(super) struct ScaledColumn {
    sum: usize,
    /// Index of the sum of squares, or a copy of the index `sum` if the formula needs no squares.
    squares: usize,
    middle: f64,
    half: f64,
}

impl Count {
    pub(super) fn evaluate(&self, sums: &[f64]) -> f64 {
        let at = |place: Option<usize>| place.map_or(0.0, |at| sum_at(sums, at));
        let cells = sums.get(self.from..self.from + self.cells).unwrap_or_default();
        (cells.iter().sum::<f64>() + at(self.plus) - at(self.minus)) / self.weight
    }

    /// Returns the count's noise standard deviation relative to that of one sum.
    pub(super) fn noise_factor(&self) -> f64 {
        let others = usize::from(self.plus.is_some()) + usize::from(self.minus.is_some());
        ((self.cells + others) as f64).sqrt() / self.weight
    }
}

impl ScaledColumn {
    fn mean(&self, sums: &[f64], n: f64) -> f64 {
        (sum_at(sums, self.sum) / n).clamp(-1.0, 1.0)
    }

    /// Variance on the scale of [-1, 1].
    fn variance(&self, sums: &[f64], n: f64) -> f64 {
        let mean = self.mean(sums, n);
        (sum_at(sums, self.squares) / n - mean * mean).clamp(0.0, 1.0)
    }
}

fn sum_at(sums: &[f64], at: usize) -> f64 {
    sums.get(at).copied().unwrap_or_default()
}

impl<'a> CompiledFormula<'a> {
    /// Evaluates the formula for a group; `None` is NULL. In a *noise replicate* (a copy of the sums with simulated
    /// noise added, from which confidence intervals are estimated), `sums` ends with one extra value per table of sums,
    /// -1 or 1, which moves a quantile to the lower or upper end of its histogram band.
    pub(super) fn value(&self, sums: &[f64], labels: &[Label]) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Group(key) => match labels.get(*key) {
                Some(Label::Number(number)) => Some(*number),
                _ => None,
            },
            Self::Count(count) => Some(count.evaluate(sums).max(0.0)),
            Self::Sum(n, x) => {
                let n = positive(n.evaluate(sums))?;
                Some(x.middle * n + x.half * sum_at(sums, x.sum))
            }
            Self::Mean(n, x) => {
                let n = positive(n.evaluate(sums))?;
                Some(x.middle + x.half * x.mean(sums, n))
            }
            Self::Variance { n, x, sample } => {
                let n = positive(n.evaluate(sums))?;
                let factor = if *sample { n / positive(n - 1.0)? } else { 1.0 };
                Some(x.half * x.half * x.variance(sums, n) * factor)
            }
            Self::Correlation { n, x, y, product } => {
                let n = positive(n.evaluate(sums))?;
                let deviation_product = (x.variance(sums, n) * y.variance(sums, n)).sqrt();
                let covariance = sum_at(sums, *product) / n - x.mean(sums, n) * y.mean(sums, n);
                Some((covariance / nonzero_variance(deviation_product)?).clamp(-1.0, 1.0))
            }
            Self::Slope { n, x, y, product } => {
                let n = positive(n.evaluate(sums))?;
                let covariance = sum_at(sums, *product) / n - x.mean(sums, n) * y.mean(sums, n);
                Some(covariance / nonzero_variance(x.variance(sums, n))? * y.half / x.half)
            }
            Self::Weighted { n, x, weight, product, is_mean } => {
                // Both columns were scaled to [-1, 1], so each is `middle + half * scaled`.
                let n = positive(n.evaluate(sums))?;
                let weight_sum = weight.middle * n + weight.half * sum_at(sums, weight.sum);
                let scaled =
                    weight.middle * sum_at(sums, x.sum) + weight.half * sum_at(sums, *product);
                if !is_mean {
                    return Some(x.middle * weight_sum + x.half * scaled);
                }
                // If all weights are 0, their computed sum is a rounding error rather than exactly 0, so compare it
                // with a tolerance.
                let has_weight = weight_sum > 1e-12 * weight.half * n;
                has_weight.then(|| x.middle + x.half * (scaled / weight_sum).clamp(-1.0, 1.0))
            }
            Self::Quantile { counts, key, at, shift, bounds } => {
                let cells = sums.get(counts.from..counts.from + counts.cells)?;
                let value = quantile(cells, key, *at, sum_at(sums, *shift))?;
                Some(value.max(bounds.0).min(bounds.1))
            }
            Self::Root(operand) => operand.value(sums, labels).filter(|v| *v >= 0.0).map(f64::sqrt),
            Self::Combined(left, by, right) => {
                let (left, right) = (left.value(sums, labels)?, right.value(sums, labels)?);
                let value = match by {
                    Operator::Plus => left + right,
                    Operator::Minus => left - right,
                    Operator::Times => left * right,
                    Operator::Over => left / right,
                };
                value.is_finite().then_some(value)
            }
        }
    }

    /// Returns the histogram's bin of each quantile in the formula that is interpolated within a bin.
    pub(super) fn quantile_bins(&self, sums: &[f64]) -> Vec<QuantileBin<'a>> {
        match *self {
            Self::Quantile { counts, key, at, .. } => {
                let cells = sums.get(counts.from..counts.from + counts.cells).unwrap_or_default();
                QuantileBin::find(cells, key, at).into_iter().collect()
            }
            Self::Root(ref operand) => operand.quantile_bins(sums),
            Self::Combined(ref left, _, ref right) => {
                [left.quantile_bins(sums), right.quantile_bins(sums)].concat()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the row counts that the formula depends on.
    pub(super) fn counts(&self) -> Vec<Count> {
        match self {
            Self::Number(_) | Self::Group(_) => Vec::new(),
            Self::Count(n) | Self::Sum(n, _) | Self::Mean(n, _) => vec![*n],
            Self::Variance { n, .. } | Self::Correlation { n, .. } | Self::Slope { n, .. } => {
                vec![*n]
            }
            Self::Weighted { n, .. } => vec![*n],
            Self::Quantile { counts, .. } => vec![*counts],
            Self::Root(operand) => operand.counts(),
            Self::Combined(left, _, right) => {
                left.counts().into_iter().chain(right.counts()).collect()
            }
        }
    }
}

/// The bin of a histogram that contains a quantile.
#[derive(Debug, Clone, Copy)]
pub(super) struct QuantileBin<'a> {
    pub(super) column: &'a str,
    /// The bin starts at `index * width`, and the histogram at `first_index * width`.
    pub(super) width: f64,
    pub(super) index: i64,
    pub(super) first_index: i64,
    /// The bin's share of the values.
    pub(super) share: f64,
    /// Whether the bin begins or ends the histogram, and so also holds the values beyond it.
    pub(super) is_at_edge: bool,
}

impl<'a> QuantileBin<'a> {
    fn find(counts: &[f64], key: &'a Key, at: f64) -> Option<Self> {
        let Key::Bands { column, width, first, .. } = key else { return None };
        let index = (quantile(counts, key, at, -1.0)? / width).round() as i64;
        let cell = usize::try_from(index.checked_sub(*first)?).ok()?;
        let share = counts.get(cell)? / counts.iter().sum::<f64>();
        let is_at_edge = cell == 0 || cell + 1 == counts.len();
        Some(Self { column, width: *width, index, first_index: *first, share, is_at_edge })
    }
}

fn positive(value: f64) -> Option<f64> {
    (value > 0.0).then_some(value)
}

/// Returns the variance if it exceeds rounding error.
fn nonzero_variance(variance: f64) -> Option<f64> {
    (variance > 1e-12).then_some(variance)
}

/// Finds where the cumulative counts reach the fraction `at`. Counts that noise made negative are included in the
/// cumulative counts, but the result always lies in a cell with a positive count. A `shift` of -1 or 1 moves the result
/// to the lower or upper end of its band; 0 interpolates.
fn quantile(counts: &[f64], key: &Key, at: f64, shift: f64) -> Option<f64> {
    let n = positive(counts.iter().sum())?;
    // Returns the cell that contains a rank, and the rank's fractional position within the cell.
    let find = |rank: f64, is_integer_rank: bool| {
        let mut below = 0.0;
        for (cell, count) in counts.iter().enumerate() {
            let cumulative = below + count;
            if *count > 0.0 && (cumulative > rank || (!is_integer_rank && cumulative >= rank)) {
                return Some((cell, ((rank - below) / count).clamp(0.0, 1.0)));
            }
            below = cumulative;
        }
        counts.iter().rposition(|count| *count > 0.0).map(|cell| (cell, 1.0))
    };
    match key {
        Key::Bands { width, first, .. } => {
            let (band, fraction) = find(at * n, false)?;
            let fraction = if shift == 0.0 { fraction } else { f64::from(u8::from(shift > 0.0)) };
            Some((*first as f64 + band as f64 + fraction) * width)
        }
        // Interpolate between the two adjacent ranks, as SQL's `PERCENTILE_CONT` does.
        Key::Numbers { values, .. } => {
            let rank = at * (n - 1.0).max(0.0);
            let value =
                |rank: f64| find(rank, true).and_then(|(cell, _)| values.get(cell).copied());
            let (low, high) = (value(rank.floor())?, value(rank.ceil())?);
            Some(low + (high - low) * (rank - rank.floor()))
        }
        Key::Values { .. } => None,
    }
}

impl Formula {
    /// Resolves the formula's sums to vector indices; `None` if the query does not compute one of these sums.
    pub(super) fn compile<'a>(
        &self,
        spec: &'a QuerySpec,
        layout: &Layout,
    ) -> Option<CompiledFormula<'a>> {
        let sums_of = |table: u32| Sums::new(spec, layout, table);
        Some(match self {
            Self::Number(number) => CompiledFormula::Number(*number),
            Self::Group(key) => {
                let key = *key as usize;
                spec.groups.get(key)?;
                CompiledFormula::Group(key)
            }
            Self::Rows { table } => CompiledFormula::Count(sums_of(*table)?.rows()?),
            Self::Present { table, column } => {
                CompiledFormula::Count(sums_of(*table)?.present(std::slice::from_ref(column))?)
            }
            Self::Sum { table, column } => {
                let (n, x) = sums_of(*table)?.univariate(std::slice::from_ref(column), false)?;
                CompiledFormula::Sum(n, x)
            }
            Self::Mean { table, column } => {
                let (n, x) = sums_of(*table)?.univariate(std::slice::from_ref(column), false)?;
                CompiledFormula::Mean(n, x)
            }
            Self::Variance { table, column, sample } => {
                let (n, x) = sums_of(*table)?.univariate(std::slice::from_ref(column), true)?;
                CompiledFormula::Variance { n, x, sample: *sample }
            }
            Self::Correlation { table, columns: [x, y] } => {
                let (n, x, y, product) = sums_of(*table)?.bivariate(x, y, true)?;
                CompiledFormula::Correlation { n, x, y, product }
            }
            Self::Slope { table, y, x } => {
                let (n, x, y, product) = sums_of(*table)?.bivariate(x, y, false)?;
                CompiledFormula::Slope { n, x, y, product }
            }
            Self::WeightedSum { table, column, weight } => {
                sums_of(*table)?.weighted(column, weight, false)?
            }
            Self::WeightedMean { table, column, weight } => {
                sums_of(*table)?.weighted(column, weight, true)?
            }
            Self::Quantile { table, at } => sums_of(*table)?.quantile(*table as usize, *at)?,
            Self::Root(inner) => CompiledFormula::Root(Box::new(inner.compile(spec, layout)?)),
            Self::Combined { left, by, right } => {
                let (left, right) = (left.compile(spec, layout)?, right.compile(spec, layout)?);
                CompiledFormula::Combined(Box::new(left), *by, Box::new(right))
            }
        })
    }

    /// Returns whether all constants are finite and all quantile levels are between 0 and 1.
    pub(super) fn is_finite(&self) -> bool {
        match self {
            Self::Number(number) => number.is_finite(),
            Self::Quantile { at, .. } => (0.0..=1.0).contains(at),
            _ => self.parts().into_iter().all(Self::is_finite),
        }
    }

    /// Returns whether the formula contains a weighted sum or mean.
    pub(super) fn is_weighted(&self) -> bool {
        matches!(self, Self::WeightedSum { .. } | Self::WeightedMean { .. })
            || self.parts().into_iter().any(Self::is_weighted)
    }

    /// Returns the number of nodes in the expression tree, including the root.
    pub(super) fn size(&self) -> usize {
        1 + self.parts().into_iter().map(Self::size).sum::<usize>()
    }

    /// Returns the nesting depth of the formula.
    pub(super) fn depth(&self) -> usize {
        1 + self.parts().into_iter().map(Self::depth).max().unwrap_or(0)
    }

    /// Returns the direct subformulas.
    fn parts(&self) -> Vec<&Self> {
        match self {
            Self::Root(operand) => vec![&**operand],
            Self::Combined { left, right, .. } => vec![&**left, &**right],
            _ => Vec::new(),
        }
    }
}

/// Locates the sums of one [`Tally`] among a group's sums.
pub(super) struct Sums<'a> {
    spec: &'a QuerySpec,
    tally: &'a Tally,
    place: TableLayout,
    /// Number of sums per group. In a noise replicate, the sums are followed by one quantile shift (-1 or 1) per table.
    width: usize,
}

impl<'a> Sums<'a> {
    pub(super) fn new(spec: &'a QuerySpec, layout: &Layout, table: u32) -> Option<Self> {
        let (tally, place) = (spec.tables.get(table as usize)?, layout.tables.get(table as usize)?);
        Some(Self { spec, tally, place: *place, width: layout.width })
    }

    /// Returns a measure's index; `None` for a table with bands.
    pub(super) fn index_of(&self, measure: Measure<'_>) -> Option<usize> {
        if self.tally.bands.is_some() {
            return None;
        }
        self.tally.measures().position(|other| other == measure).map(|at| self.place.offset + at)
    }

    /// Returns the count of all rows, or of persons in a table that counts persons.
    pub(super) fn rows(&self) -> Option<Count> {
        let weight = f64::from(self.tally.weight.max(1));
        let count = |from, cells, plus| Count { from, cells, plus, minus: None, weight };
        if self.tally.bands.is_some() {
            return Some(count(self.place.offset, self.place.bands, None));
        }
        if let Some(from) = self.index_of(Measure::Rows) {
            return Some(count(from, 1, None));
        }
        let present = |Moments { columns, .. }: &Moments| {
            let from = self.index_of(Measure::Product(columns, [0, 0]))?;
            Some(count(from, 1, self.index_of(Measure::Missing(columns))))
        };
        self.tally.moments.iter().find_map(present)
    }

    /// Rows in which none of the columns is missing.
    pub(super) fn present(&self, columns: &[String]) -> Option<Count> {
        let (plus, cells) = (None, 1);
        if let Some(from) = self.index_of(Measure::Product(columns, [0, 0])) {
            return Some(Count { from, cells, plus, minus: None, weight: 1.0 });
        }
        let minus = Some(self.index_of(Measure::Missing(columns))?);
        Some(Count { from: self.index_of(Measure::Rows)?, cells, plus, minus, weight: 1.0 })
    }

    /// Locates the sum of `column` among the moments of `columns`, and its sum of squares if `squares` is set.
    fn scaled_column(
        &self,
        columns: &[String],
        column: &str,
        squares: bool,
    ) -> Option<ScaledColumn> {
        let (min, max) = self.spec.columns.get(column)?.bounds()?;
        let first = columns.first().is_some_and(|first| first == column);
        let power = |power: u8| if first { [power, 0] } else { [0, power] };
        let sum = self.index_of(Measure::Product(columns, power(1)))?;
        let squares =
            if squares { self.index_of(Measure::Product(columns, power(2)))? } else { sum };
        Some(ScaledColumn {
            sum,
            squares,
            middle: f64::midpoint(min, max),
            half: (max - min) / 2.0,
        })
    }

    fn univariate(&self, columns: &[String], squares: bool) -> Option<(Count, ScaledColumn)> {
        Some((self.present(columns)?, self.scaled_column(columns, columns.first()?, squares)?))
    }

    /// Returns the row count, the indices of both columns' sums, and the index of the sum of their products. The sum of
    /// squares is required for `x`, and also for `y` if `squares` is set.
    fn bivariate(
        &self,
        x: &str,
        y: &str,
        squares: bool,
    ) -> Option<(Count, ScaledColumn, ScaledColumn, usize)> {
        let mut columns = [x.to_owned(), y.to_owned()];
        columns.sort();
        let product = self.index_of(Measure::Product(&columns, [1, 1]))?;
        let (of_x, of_y) =
            (self.scaled_column(&columns, x, true)?, self.scaled_column(&columns, y, squares)?);
        Some((self.present(&columns)?, of_x, of_y, product))
    }

    fn weighted(&self, column: &str, weight: &str, is_mean: bool) -> Option<CompiledFormula<'a>> {
        let mut columns = [column.to_owned(), weight.to_owned()];
        columns.sort();
        let (n, product) =
            (self.present(&columns)?, self.index_of(Measure::Product(&columns, [1, 1]))?);
        let (x, weight) = (
            self.scaled_column(&columns, column, false)?,
            self.scaled_column(&columns, weight, false)?,
        );
        Some(CompiledFormula::Weighted { n, x, weight, product, is_mean })
    }

    fn quantile(&self, table: usize, at: f64) -> Option<CompiledFormula<'a>> {
        let bands = self.tally.bands.as_ref()?;
        let bounds = self.spec.columns.get(bands.column())?.bounds()?;
        // Missing and unlisted values have no rank, so their trailing cells are excluded.
        let unranked = if matches!(bands, Key::Bands { .. }) { 1 } else { 2 };
        let cells = self.place.bands.checked_sub(unranked)?;
        let counts = Count { from: self.place.offset, cells, plus: None, minus: None, weight: 1.0 };
        Some(CompiledFormula::Quantile {
            counts,
            key: bands,
            at,
            shift: self.width + table,
            bounds,
        })
    }
}

#[cfg(test)]
mod tests;
