//! What a database is asked for a question, in terms that are no language's: columns by their places, and numbers. No text
//! of a question is in it.

use tributary_job::query::TimeUnit;

use crate::error::DataError;
use crate::source::Row;

/// Steps between 0 and 1 in which a database sums: those of the finest grid.
pub const FINE: i64 = 1 << 48;

/// A database with one table open, which does not change meanwhile.
pub trait Database {
    /// Names and types of the table's columns.
    fn columns(&self) -> Vec<(String, CellType)>;

    /// Whether it may skip rows that do not match, so that its time depends on how many do.
    fn selects(&self) -> bool;

    /// Every text that a column holds, if they are few, short and found without reading the table.
    ///
    /// # Errors
    /// If the database is gone.
    fn values(&mut self, column: usize) -> Result<Option<Vec<String>>, DataError>;

    /// Begins the one request.
    ///
    /// # Errors
    /// If the database is gone.
    fn begin(&mut self, selection: &Selection, wanted: &Wanted) -> Result<(), DataError>;

    /// The next row of the result; `false` after the last one.
    ///
    /// # Errors
    /// If the database is gone, or [has given up](Database::has_given_up).
    fn next(&mut self, row: &mut Row) -> Result<bool, DataError>;

    /// Whether the last error is the request's alone, so that the table may still be read row by row.
    fn has_given_up(&self) -> bool;
}

/// What a database knows about the cells of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellType {
    /// Whole numbers.
    Integer,
    /// Other numbers, perhaps not finite.
    Real,
    /// Days, or moments by no clock in particular.
    Moment,
    /// Moments by UTC.
    Instant,
    /// Only their texts say what they are.
    Other,
}

/// Rows that have to be in the result. Others may be.
#[derive(Debug, Clone, PartialEq)]
pub enum Selection {
    /// Each of these selects them; without any, every row.
    All(Vec<Selection>),
    /// One of these does; without any, no row.
    Any(Vec<Selection>),
    /// The column has no value.
    Null(usize),
    /// It has one of these, which [`Database::values`] gave.
    Among(usize, Vec<String>),
    /// Its text is read as a number from one to the other. An infinite end is open, and the upper one takes NaN.
    Numbers(usize, f64, f64),
    /// It is a moment from one and before the other, in seconds since 1970.
    Moments(usize, Option<i64>, Option<i64>),
}

/// What the result is.
#[derive(Debug, Clone, PartialEq)]
pub enum Wanted {
    /// These cells of each row, in the table's order.
    Rows(Vec<usize>),
    /// A row for each combination of classes: a cell that stands for each class, the number of rows, the sum of each product.
    Groups {
        /// Columns, and how their cells are put together.
        columns: Vec<(usize, Classes)>,
        /// Each row adds the product times [`FINE`], rounded to the nearest whole number and at a tie downwards. A row with
        /// a factor that is no finite number adds anything.
        products: Vec<Vec<Factor>>,
    },
}

/// Which cells of a column are alike.
#[derive(Debug, Clone, PartialEq)]
pub enum Classes {
    /// Those with the same text.
    Texts,
    /// Numbers from one cut and below the next; the cut stands for them. What is not finite stands for itself.
    Numbers {
        /// Ascending from the lowest finite number.
        cuts: Vec<f64>,
        /// Numbers whose cells are told apart by their texts.
        apart: Vec<f64>,
    },
    /// Moments within [`Classes::YEARS`] that the clock on the wall puts into one period; its beginning by that clock stands
    /// for them. Others stand for themselves.
    Moments {
        /// From which second on the clock is how many seconds ahead; empty if it never is.
        offsets: Vec<(i64, i64)>,
        /// The periods.
        periods: Periods,
    },
}

/// How time is divided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Periods {
    /// Periods begin at these seconds, which ascend from before [`Classes::YEARS`].
    From(Vec<i64>),
    /// Each day, hour, minute or second is one.
    Every(TimeUnit),
}

/// A power of `(number - middle) / half`, clamped to [-1, 1].
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Factor {
    /// The column.
    pub column: usize,
    /// Middle of its bounds.
    pub middle: f64,
    /// Half of their distance.
    pub half: f64,
    /// 1 or 2.
    pub power: u8,
}

impl Classes {
    /// 1901 to 2099, in seconds since 1970.
    pub const YEARS: std::ops::Range<i64> = -2_177_452_800..4_102_444_800;
}

impl Selection {
    /// Every row.
    pub const EVERY: Self = Self::All(Vec::new());
}

impl Factor {
    /// What the bounds of a request stay within, and `half` above the inverse of: no step of the arithmetic overflows then.
    pub const LARGEST: f64 = 1e100;
}
