//! A query's tables of sums: each row's contribution, and the layout of the vector.

use serde::{Deserialize, Serialize};

use super::{Filter, Key, QuerySpec};

/// Maximum number of sums in any query vector. That many sums take 32 MiB at each agency. Queries with noise have a
/// lower limit; see [`MAX_CELLS`](super::MAX_CELLS).
pub const MAX_SUMS: usize = 1 << 22;

/// One table of sums. Each selected row falls into one cell and adds its measures there.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tally {
    /// A row filter that applies in addition to the query's filter. If absent, only the query's filter applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<Filter>,
    /// A histogram within each group, from which quantiles are computed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bands: Option<Key>,
    /// Whether to count distinct persons per cell instead of rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub persons: bool,
    /// Whether rows are counted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rows: bool,
    /// Sums over the values of columns. No two entries have the same `columns`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moments: Vec<Moments>,
    /// The amount that one person adds to a count of distinct persons; see [`QuerySpec::with_person_weights`]. It is
    /// derived from the query and not serialised. The default of 0 is treated as a weight of 1.
    #[serde(skip)]
    pub weight: u32,
}

/// Sums of powers and products of one or two columns, over the rows in which none of these columns is missing, and the
/// count of the rows in which any is missing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Moments {
    /// The name of one column, or the names of two in sorted order.
    pub columns: Vec<String>,
    /// Products that are summed, each as the powers of the columns, with numbers scaled to [-1, 1]: `[1, 0]` is the
    /// first column, `[2, 0]` its square, `[1, 1]` the product of both, and `[0, 0]` counts the rows.
    pub products: Vec<[u8; 2]>,
}

/// One number that a row adds to its cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure<'a> {
    /// The constant 1, which counts rows.
    Rows,
    /// 1 if any of these columns is missing, else 0.
    Missing(&'a [String]),
    /// The product of the columns raised to these powers, or 0 if any is missing.
    Product(&'a [String], [u8; 2]),
}

/// The layout of a query's vector: `[group][table][band][measure]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// Number of cells of each grouping key. The last key varies fastest.
    pub keys: Vec<usize>,
    /// Number of groups: the product of the keys' cell counts.
    pub groups: usize,
    /// The tables within a group.
    pub tables: Vec<TableLayout>,
    /// Number of sums per group.
    pub width: usize,
}

/// The position of a table's sums within each group's part of the vector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableLayout {
    /// Offset of the table's first sum.
    pub offset: usize,
    /// Number of histogram bands, or 1 if the table has no histogram.
    pub bands: usize,
    /// Number of sums per band.
    pub measures: usize,
}

impl Tally {
    /// Iterates over a row's contributions, in vector order.
    pub fn measures(&self) -> impl Iterator<Item = Measure<'_>> {
        let rows = self.rows.then_some(Measure::Rows);
        let moments = self.moments.iter().flat_map(|Moments { columns, products }| {
            let products = products.iter().map(move |powers| Measure::Product(columns, *powers));
            std::iter::once(Measure::Missing(columns)).chain(products)
        });
        rows.into_iter().chain(moments)
    }
}

impl Layout {
    /// Length of the vector.
    pub fn len(&self) -> usize {
        self.groups * self.width
    }

    /// Whether the vector is empty, which never holds for a valid query.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl QuerySpec {
    /// Returns the layout; `None` if it is empty or exceeds [`MAX_SUMS`], which bounds allocations for an unvalidated
    /// query.
    pub fn layout(&self) -> Option<Layout> {
        let keys: Vec<usize> = self.groups.iter().map(|key| key.cells(&self.columns)).collect();
        let groups = keys.iter().try_fold(1_usize, |all, cells| all.checked_mul(*cells))?;
        let (mut tables, mut width) = (Vec::new(), 0_usize);
        for tally in &self.tables {
            let bands = tally.bands.as_ref().map_or(1, |key| key.cells(&self.columns));
            let measures = tally.measures().count();
            tables.push(TableLayout { offset: width, bands, measures });
            width = width.checked_add(bands.checked_mul(measures)?)?;
        }
        let len = groups.checked_mul(width)?;
        (1..=MAX_SUMS).contains(&len).then_some(Layout { keys, groups, tables, width })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Column;
    use super::super::tests::{moments, spec};
    use super::*;

    #[test]
    fn layout_assigns_offsets_and_rejects_empty_or_huge_vectors() {
        let mut spec = spec();
        let values = vec!["a".to_owned(), "b".to_owned()];
        spec.columns.insert("kind".into(), Column::Text { values });
        spec.groups = vec![Key::Values { column: "kind".into() }];
        let column = "x".to_owned();
        let bands = Key::Bands { column, width: 1.0, first: 0, count: 10, times: 1.0 };
        spec.tables = vec![
            Tally { rows: true, moments: vec![moments(&["x"], &[[1, 0]])], ..Tally::default() },
            Tally { rows: true, bands: Some(bands), ..Tally::default() },
        ];
        let layout = spec.layout().unwrap();
        // The histogram has 10 bands and one for missing values. The 4 groups are `a`, `b`, other and missing.
        let expected_tables = [(0, 1, 3), (3, 11, 1)].map(|(at, bands, measures)| TableLayout {
            offset: at,
            bands,
            measures,
        });
        assert_eq!((layout.tables.as_slice(), layout.width), (&expected_tables[..], 14));
        assert_eq!((layout.groups, layout.len()), (4, 56));
        let x = ["x".to_owned()];
        let measures: Vec<_> = spec.tables[0].measures().collect();
        assert_eq!(measures, [Measure::Rows, Measure::Missing(&x), Measure::Product(&x, [1, 0])]);
        let column = "x".to_owned();
        let wide = Key::Bands { column, width: 1.0, first: 0, count: 1000, times: 1.0 };
        spec.groups = vec![wide; 3];
        assert!(spec.layout().is_none(), "a layout of 10^9 groups must be rejected");
        spec.tables.clear();
        spec.groups.clear();
        assert!(spec.layout().is_none());
    }
}
