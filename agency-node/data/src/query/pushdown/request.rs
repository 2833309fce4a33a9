//! A pushdown request: the part of a query that the agency's database evaluates, independent of the SQL dialect. The
//! request consists of column indices and numbers, and contains no text from the query.

use tributary_job::query::TimeUnit;

use crate::error::DataError;
use crate::source::Row;

/// The fixed-point scale of database sums: each row's value is multiplied by this scale and rounded to an integer
/// before it is summed.
pub const FIXED_POINT_SCALE: i64 = 1 << 48;

/// A database connection for reading one table, which does not change while it is read.
pub trait Database {
    /// Names and types of the table's columns.
    fn columns(&self) -> Vec<(String, CellType)>;

    /// Returns whether the database may skip non-matching rows, which makes its running time depend on how many match.
    fn may_skip_rows(&self) -> bool;

    /// Returns a column's distinct texts, if they are few, short and available without a table scan.
    ///
    /// # Errors
    /// If the connection is lost.
    fn distinct_values(&mut self, column: usize) -> Result<Option<Vec<String>>, DataError>;

    /// Starts the request. This method is called at most once on each `Database` value.
    ///
    /// # Errors
    /// If the connection is lost.
    fn begin(&mut self, selection: &Selection, wanted: &ResultShape) -> Result<(), DataError>;

    /// Reads the next row of the result. Returns `false` after the last one.
    ///
    /// # Errors
    /// If the connection is lost, or [the request was aborted](Database::is_request_aborted).
    fn next(&mut self, row: &mut Row) -> Result<bool, DataError>;

    /// Returns whether the last error affected only the request, so that the table can still be read row by row.
    fn is_request_aborted(&self) -> bool;
}

/// The type of a database column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellType {
    /// Whole numbers.
    Integer,
    /// Other numbers, perhaps not finite.
    Real,
    /// Dates, or timestamps without a time zone.
    Moment,
    /// Timestamps in UTC.
    Instant,
    /// Any other type, which is interpreted from its text.
    Other,
}

/// A predicate for the rows that must be in the result. The result may also contain other rows. Each `usize` is the
/// index of a database column.
#[derive(Debug, Clone, PartialEq)]
pub enum Selection {
    /// A conjunction. An empty one selects every row.
    All(Vec<Selection>),
    /// A disjunction. An empty one selects no row.
    Any(Vec<Selection>),
    /// The column is NULL.
    Null(usize),
    /// The column has one of these values, which come from [`Database::distinct_values`].
    InList(usize, Vec<String>),
    /// The column's text parses to a number in this inclusive range. An infinite end is unbounded, and an unbounded
    /// upper end includes NaN.
    Numbers(usize, f64, f64),
    /// The column is a timestamp in this half-open range, in Unix seconds. An end that is `None` is unbounded.
    Moments(usize, Option<i64>, Option<i64>),
}

/// The shape of the requested result.
#[derive(Debug, Clone, PartialEq)]
pub enum ResultShape {
    /// Individual rows in the table's order, each with the columns at these indices.
    Rows(Vec<usize>),
    /// One row per combination of equivalence classes, with a representative cell for each class, the row count, and
    /// the sum of each product.
    Groups {
        /// The columns to group by, with their equivalence classes.
        columns: Vec<(usize, Classes)>,
        /// The products to sum, each as a list of factors. Each row adds the product times [`FIXED_POINT_SCALE`],
        /// rounded to the nearest integer with ties towards negative infinity. The contribution of a row with a
        /// non-finite factor is unspecified.
        products: Vec<Vec<Factor>>,
    },
}

/// The equivalence classes by which a column is grouped.
#[derive(Debug, Clone, PartialEq)]
pub enum Classes {
    /// Cells with the same text form a class.
    Texts,
    /// Numbers from one cut point up to but excluding the next form a class, represented by the lower cut point.
    /// Non-finite values represent themselves.
    Numbers {
        /// The cut points in ascending order, starting with `f64::MIN`.
        cuts: Vec<f64>,
        /// A cell whose value is one of these numbers is grouped by its exact text instead of by the cut points.
        exact_values: Vec<f64>,
    },
    /// Timestamps within [`Classes::YEARS`] that fall into one period of local time form a class, represented by the
    /// period's local start. Other timestamps represent themselves.
    Moments {
        /// The time zone's transitions, as (Unix second from which the offset applies, UTC offset in seconds). Empty if
        /// the offset is always zero.
        offsets: Vec<(i64, i64)>,
        /// The periods.
        periods: Periods,
    },
}

/// A division of time into periods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Periods {
    /// Periods begin at these local times (Unix seconds plus the UTC offset), in ascending order. The first precedes
    /// [`Classes::YEARS`].
    From(Vec<i64>),
    /// Each day, hour, minute or second is a period.
    EveryUnit(TimeUnit),
}

/// The factor `clamp((number - middle) / half_range, -1, 1) ^ power`, where `number` is the row's value in `column`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Factor {
    /// The column.
    pub column: usize,
    /// The midpoint of the column's bounds.
    pub middle: f64,
    /// Half the distance between the bounds.
    pub half_range: f64,
    /// The exponent: 1 or 2.
    pub power: u8,
}

impl Classes {
    /// The start of 1901 to the end of 2099, in seconds since 1970.
    pub const YEARS: std::ops::Range<i64> = -2_177_452_800..4_102_444_800;
}

impl Selection {
    /// Every row.
    pub const ALL_ROWS: Self = Self::All(Vec::new());
}

impl Factor {
    /// Maximum magnitude of a column's bounds in a request. `half_range` must be at least `1 / MAX_BOUND`, so that no
    /// intermediate result overflows.
    pub const MAX_BOUND: f64 = 1e100;
}
