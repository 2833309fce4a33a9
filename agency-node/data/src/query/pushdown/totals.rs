//! Combines the groups that a database returns into a query's sums.
//!
//! Each row's value is rounded individually to a multiple of 1 / [`FIXED_POINT_SCALE`], by the database or by this
//! module, and the rounded values are summed exactly. A database has no secret randomness for rounding each row
//! stochastically to the coarser fixed-point grid of the noisy result. Each sum is therefore rounded once:
//! `floor(sum + u)` in grid steps, with `u` uniform in `[0, 1)` and drawn independently for each sum.
//!
//! **The sensitivity is the same as with per-row rounding.** For every `u` and any sum `others` of the other rows,
//! `floor(others + value + u) - floor(others + u)` is the floor or the ceiling of the row's value, as with
//! [`Grid::round`]. If the value 1 equals `steps` grid steps, this difference lies in `[-steps, steps]`; it is 0 if the
//! row adds nothing, and `steps` if the row adds 1 to a count. The privacy argument for the exact integer encoding
//! therefore holds unchanged, conditioned on all `u`. The result is unbiased, and its variance is that of a single
//! rounding.

use rand_core::RngCore;
use tributary_job::query::{Column, Grid, Layout, Measure, QuerySpec};

use super::reader::DecodedRow;
use super::request::{FIXED_POINT_SCALE, Factor};
use crate::error::DataError;
use crate::query::cell_value::CellValue;
use crate::query::condition::{column_index, value_at};
use crate::query::sums::Sums;
use crate::query::{NOTABLE_FRACTION, QuerySums, is_clamped};
use crate::source::Row;

/// The running sums of a query over the groups received so far.
pub(super) struct Totals<'a> {
    /// The products that the database must sum.
    pub(super) products: Vec<Vec<Factor>>,
    spec: &'a QuerySpec,
    grid: Grid,
    layout: Layout,
    /// Locates a row's result cells and keeps the row account; nothing is added to its sums.
    locator: Sums<'a>,
    /// The terms that a row adds to each table of sums.
    tables: Vec<Vec<Term>>,
    /// The exact sums, in units of 1 / [`FIXED_POINT_SCALE`].
    exact_sums: Vec<i128>,
    rows: u64,
    bad_numbers: u64,
    /// For each column, the count of rows so far that hold a number, and the count of those whose number is out of
    /// bounds.
    numbers: Vec<(u64, u64)>,
}

/// A row's contribution to one sum. Column indices refer to the query's list of columns, not to the database's columns.
enum Term {
    /// If `missing` is true, counts the rows that lack a value in at least one of these columns. Otherwise counts the
    /// rows that have a value in all of them.
    Count { columns: Vec<usize>, missing: bool },
    /// The product of the factors, or 0 if any is not a number. The second field is the product's index among the
    /// database's sums, or `None` if the product is constant within a group and the node computes it.
    Product(Vec<Factor>, Option<usize>),
}

impl<'a> Totals<'a> {
    /// Creates zeroed totals. `summed` maps each query column to its database column if the database sums it.
    pub(super) fn new(
        spec: &'a QuerySpec,
        grid: Grid,
        summed: Vec<Option<usize>>,
    ) -> Result<Self, DataError> {
        let empty_query_error = || DataError::Malformed("the query has nothing to sum".to_owned());
        let (layout, locator) =
            spec.layout().zip(Sums::new(spec, grid)).ok_or_else(empty_query_error)?;
        let mut products = Vec::new();
        let mut term = |measure| Term::from_measure(measure, spec, &summed, &mut products);
        let tables = spec.tables.iter().map(|table| table.measures().map(&mut term).collect());
        let (tables, fixed_point) = (tables.collect(), vec![0; layout.len()]);
        let (rows, bad_numbers, numbers) = (0, 0, vec![(0, 0); spec.columns.len()]);
        Ok(Self {
            products,
            spec,
            grid,
            layout,
            locator,
            tables,
            exact_sums: fixed_point,
            rows,
            bad_numbers,
            numbers,
        })
    }

    /// Adds a group. Its row count is in cell `at`, followed by the database's sums. A group that fails the query's
    /// conditions adds zeros, and takes as long as one that meets them.
    pub(super) fn add(
        &mut self,
        decoded: &DecodedRow<'_>,
        group: &Row,
        at: usize,
    ) -> Result<(), DataError> {
        let integer_at =
            |at: usize| std::str::from_utf8(group.untrimmed_text(at)).ok()?.parse().ok();
        let numbers: Option<Vec<i128>> = (at..=at + self.products.len()).map(integer_at).collect();
        let numbers = numbers.as_deref().and_then(<[i128]>::split_first);
        let numbers = numbers.and_then(|(rows, sums)| Some((u64::try_from(*rows).ok()?, sums)));
        let (rows, sums) = numbers
            .ok_or_else(|| DataError::Database("the database's sums are not numbers".into()))?;
        let Self { layout, locator, tables, exact_sums: fixed_point, .. } = self;
        let mut matches = Vec::new();
        locator.for_each_match(decoded.cells, |row_match| {
            matches.push(row_match);
            let table = layout.tables.get(row_match.table).zip(tables.get(row_match.table));
            let Some((table_layout, terms)) = table else { return };
            let (group, band) =
                (row_match.cell / table_layout.bands, row_match.cell % table_layout.bands);
            let first = group * layout.width + table_layout.offset + band * table_layout.measures;
            for (sum, term) in fixed_point.iter_mut().skip(first).zip(terms) {
                let added = term.sum(decoded.cells, rows, sums) * i128::from(row_match.holds);
                *sum = sum.saturating_add(added);
            }
        });
        // The bounds and listed numbers are cut points, so all rows of a group have the same changes.
        locator.account.add_rows(matches.into_iter(), decoded.changes, rows);
        self.rows = self.rows.saturating_add(rows);
        self.bad_numbers =
            self.bad_numbers.saturating_add(decoded.bad_numbers.saturating_mul(rows));
        let columns = self.spec.columns.values().zip(decoded.cells).zip(&mut self.numbers);
        for ((column, cell), (number_count, out_of_bounds)) in columns {
            if let (Some((min, max)), CellValue::Number(number)) = (column.bounds(), cell) {
                *number_count = number_count.saturating_add(rows);
                *out_of_bounds =
                    out_of_bounds.saturating_add(rows * u64::from(!(min..=max).contains(number)));
            }
        }
        Ok(())
    }

    /// Rounds each sum stochastically to the grid.
    pub(super) fn finish<R: RngCore + ?Sized>(self, rng: &mut R) -> QuerySums {
        let share = |(name, (number_count, out_of_bounds)): (&String, &(u64, u64))| {
            let share = *out_of_bounds as f64 / (*number_count).max(1) as f64;
            let is_notable = share >= NOTABLE_FRACTION && is_clamped(self.spec, name);
            is_notable.then(|| (name.clone(), (100.0 * share).round() as u64))
        };
        let clamped_columns =
            self.spec.columns.keys().zip(&self.numbers).filter_map(share).collect();
        let (_, counts) = self.locator.finish();
        let sums = self
            .exact_sums
            .iter()
            .map(|sum| round_to_grid(*sum, self.grid, rng.next_u64()))
            .chain(counts.vector())
            .collect();
        QuerySums {
            sums,
            rows: self.rows,
            skipped_rows: 0,
            bad_numbers: self.bad_numbers,
            clamped_columns,
            account: counts.exact(self.rows),
        }
    }
}

impl Term {
    /// Builds the term for a measure, and registers its product in `products` if the database sums it.
    fn from_measure(
        measure: Measure<'_>,
        spec: &QuerySpec,
        summed: &[Option<usize>],
        products: &mut Vec<Vec<Factor>>,
    ) -> Self {
        let count = |columns: &[String], missing| Self::Count {
            columns: columns.iter().map(|name| column_index(name, spec)).collect(),
            missing,
        };
        let (columns, powers) = match measure {
            Measure::Rows => return count(&[], false),
            Measure::Missing(columns) => return count(columns, true),
            Measure::Product(columns, [0, 0]) => return count(columns, false),
            Measure::Product(columns, powers) => (columns, powers),
        };
        let factor = |(name, power): (&String, u8)| {
            let (min, max) = spec.columns.get(name).and_then(Column::bounds).unwrap_or((-1.0, 1.0));
            let (middle, half_range) = (f64::midpoint(min, max), (max - min) / 2.0);
            Factor { column: column_index(name, spec), middle, half_range, power }
        };
        let factors: Vec<Factor> = columns.iter().zip(powers).map(factor).collect();
        let in_database =
            |factor: &Factor| Some(Factor { column: (*summed.get(factor.column)?)?, ..*factor });
        let product: Option<Vec<Factor>> =
            factors.iter().filter(|factor| factor.power > 0).map(in_database).collect();
        let sum = product.filter(|product| !product.is_empty()).map(|product| {
            products.iter().position(|known| *known == product).unwrap_or_else(|| {
                products.push(product);
                products.len() - 1
            })
        });
        Self::Product(factors, sum)
    }

    /// Returns the total contribution of a group with `rows` rows. `cells` holds the group's representative values.
    fn sum(&self, cells: &[CellValue], rows: u64, sums: &[i128]) -> i128 {
        let max_sum = i128::from(rows) * i128::from(FIXED_POINT_SCALE);
        let (factors, sum) = match self {
            Self::Count { columns, missing } => {
                let any_missing =
                    columns.iter().any(|column| value_at(cells, *column) == CellValue::Missing);
                return max_sum * i128::from(any_missing == *missing);
            }
            Self::Product(factors, sum) => (factors, sum),
        };
        let value = |Factor { column, middle, half_range, power }: &Factor| match value_at(
            cells, *column,
        ) {
            CellValue::Number(number) => {
                ((number - middle) / half_range).clamp(-1.0, 1.0).powi(i32::from(*power))
            }
            _ => f64::NAN,
        };
        let value: f64 = factors.iter().map(value).product();
        match sum.and_then(|at| sums.get(at)) {
            _ if value.is_nan() => 0,
            Some(sum) => (*sum).clamp(-max_sum, max_sum),
            // `ceil(x - 0.5)` rounds to the nearest integer exactly as the database's SQL does.
            None => i128::from(rows) * (value * FIXED_POINT_SCALE as f64 - 0.5).ceil() as i128,
        }
    }
}

/// Rounds a fixed-point sum stochastically to grid steps.
fn round_to_grid(fixed_point: i128, grid: Grid, random: u64) -> i64 {
    // `step` is a power of two, so `random % step` is uniform.
    let step = i128::from((FIXED_POINT_SCALE / grid.steps().max(1)).max(1));
    let steps = fixed_point.saturating_add(i128::from(random) % step).div_euclid(step);
    steps.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn adding_a_row_adds_the_floor_or_ceiling_of_its_value(
            others in -(1_i128 << 62)..1 << 62,
            value in prop_oneof![-FIXED_POINT_SCALE..=FIXED_POINT_SCALE, Just(FIXED_POINT_SCALE), Just(-FIXED_POINT_SCALE), Just(0)],
            coarser in 0..=48_u32,
            random: u64,
        ) {
            // `Grid::finest(n)` has 2^62 / n steps per unit, so on this grid the value 1 equals 2^(48 - coarser) steps.
            let grid = Grid::finest(1 << (14 + coarser));
            let exact = value as f64 / FIXED_POINT_SCALE as f64 * grid.steps() as f64;
            let added = round_to_grid(others + i128::from(value), grid, random) - round_to_grid(others, grid, random);
            prop_assert!([exact.floor(), exact.ceil()].contains(&(added as f64)));
        }
    }

    #[test]
    fn stochastic_rounding_is_unbiased() {
        // One step of this grid (2^-45) is eight fixed-point units (2^-48). Unbiased results, summed over all eight
        // random offsets, therefore equal the fixed-point value.
        let grid = Grid::finest(1 << 17);
        for fixed_point in -20..20 {
            assert_eq!(
                (0..8).map(|random| round_to_grid(fixed_point, grid, random)).sum::<i64>(),
                fixed_point as i64
            );
        }
    }
}
