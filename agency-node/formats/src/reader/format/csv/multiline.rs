//! Rules that decide which lines start a row when quoted cells span several lines.
//!
//! Under RFC 4180 a row starts where the previous one ends, so one stray quotation mark turns all rows up to the next
//! mark into a single cell. One row could then change a result by far more than the sensitivity to which the noise is
//! calibrated. Under these rules, each line alone determines whether it starts a row, and a line that starts a row
//! terminates any quoted cell that is still open:
//!
//! - With `whole_rows`, a line that has all cells of a row is a row. A row is then read identically whichever rows are
//!   added, changed or removed around it, so its author can affect only that row.
//! - In narrow tables (those with few columns), continuation lines may look like rows. If every row has a quoted cell
//!   (`quoted`), continuation lines can still be recognised: writers double each quotation mark within a cell, so an
//!   apparent quoted cell on a continuation line contains nothing but quotation marks.
//! - In narrow tables without `quoted`, only lines that open a quoted cell are certain to start a row. One row still
//!   cannot affect properly quoted rows: its stray opening mark cannot pair with their closing marks, because their own
//!   opening marks come first. Only two rows with stray marks can absorb the rows between them. They absorb at most
//!   `rows` rows, the largest number of row-like lines that any cell had at registration.
//!
//! In narrow tables without `quoted`, a rule can only bound the effect of a row, not eliminate it. Take k lines that
//! are valid rows, between a line that opens a quoted cell and one that closes it. If such cells are supported at all,
//! all k + 2 lines form one row; without the opening and closing lines there are k rows. So adding the opening line or
//! the closing line changes the row count by at least (k - 1) / 2.
//!
//! A cell whose lines contradict the rule invalidates only its own row. Registration stores the `quoted` rule if it
//! fits the file (`evidence.rs`), and otherwise a [`super::Quoting`]. The other rules remain for datasets that were
//! registered with them.

use schemars::JsonSchema;
use serde::Deserialize;

use super::line::{AfterQuote, Line};
use super::record::Record;

/// The rule that distinguishes new rows from continuation lines of a quoted cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TextRule {
    /// Whether a line that has as many cells as the header always starts a new row, even inside an open quoted cell.
    pub whole_rows: bool,
    /// Whether the first line of every row must contain or open a quoted cell.
    #[serde(default)]
    pub quoted: bool,
    /// Maximum number of lines in a quoted cell. Ignored if `whole_rows` is true.
    pub lines: u64,
    /// Maximum number of lines in a quoted cell that look like complete rows; equal to `lines` if left out. Ignored if
    /// `whole_rows` is true.
    pub rows: Option<u64>,
    /// Whether unquoted cells may contain quotation marks, as in `6"`.
    pub loose_marks: bool,
    /// The cells in which a quotation mark at the end of a line opens a quoted text. In all other cells, such a mark is
    /// read as a closing mark.
    pub open_ends: OpenEnds,
    /// Whether quotation marks in multi-line cells are escaped with a backslash, as in Spark and MySQL.
    pub backslashes: bool,
}

/// The positions in a row at which a quoted cell may begin with a line break.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OpenEnds {
    /// Every cell except the first of a row.
    Later,
    /// No cell.
    None,
    /// Every cell.
    All,
}

impl OpenEnds {
    /// Returns the value's name in a mapping.
    pub fn name(self) -> &'static str {
        match self {
            Self::Later => "later",
            Self::None => "none",
            Self::All => "all",
        }
    }
}

/// Maximum lines in a quoted cell, for files that were registered by a version that did not yet detect and store this
/// limit.
const DEFAULT_MAX_LINES: u64 = 1000;

impl TextRule {
    /// Returns all candidate rules in order of preference. Their line limits are filled in from the file later.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let ends = [OpenEnds::Later, OpenEnds::None, OpenEnds::All];
        // The combinations of `whole_rows` and `loose_marks`.
        let kinds = [(true, false), (true, true), (false, false), (false, true)];
        let kinds = kinds.map(|(whole_rows, loose_marks)| (whole_rows, loose_marks, false));
        let rules = move |(whole_rows, loose_marks, quoted)| {
            ends.map(|open_ends| Self {
                whole_rows,
                quoted,
                loose_marks,
                open_ends,
                ..Self::default_for_width(0)
            })
        };
        // `quoted` is not combined with `loose_marks`, because a continuation line could then also contain a quoted
        // cell.
        kinds.into_iter().chain([(true, false, true)]).flat_map(rules)
    }

    /// Returns the default rule for a file that is only known to have multi-line cells.
    pub(super) fn default_for_width(width: usize) -> Self {
        // In a table of one or two columns, a line of prose easily has as many commas as a row, so `whole_rows` is set
        // only for wider tables.
        Self {
            whole_rows: width > 2,
            quoted: false,
            lines: DEFAULT_MAX_LINES,
            rows: None,
            loose_marks: false,
            open_ends: OpenEnds::Later,
            backslashes: false,
        }
    }

    /// Returns whether a quoted cell may contain this many row-like lines.
    pub(super) fn may_hold(&self, rows: u64) -> bool {
        self.whole_rows || rows <= self.rows.unwrap_or(self.lines)
    }

    /// Returns whether a line starts a row regardless of its context.
    pub(super) fn begins_row(&self, shape: &LineShape) -> bool {
        let LineShape { line, cells, is_row, is_narrower } = *shape;
        (line.is_proper || self.loose_marks)
            && match line.open {
                None => self.whole_rows && is_row && (!self.quoted || line.has_quoted_cell),
                // An opening quotation mark that is directly followed by a delimiter cannot be distinguished from a
                // closing mark.
                Some(AfterQuote::Separator) => false,
                Some(AfterQuote::Text) => is_narrower,
                Some(AfterQuote::LineEnd) => match self.open_ends {
                    OpenEnds::All => is_narrower,
                    OpenEnds::Later => is_narrower && cells > 0,
                    OpenEnds::None => false,
                },
            }
    }

    /// Returns whether a line with quotation marks is accepted where a row must start. A row that could also be a
    /// continuation line is rejected, because the preceding lines would decide how it is read.
    pub(super) fn may_begin(&self, shape: &LineShape) -> bool {
        self.begins_row(shape) || (shape.line.open.is_none() && !(self.whole_rows && shape.is_row))
    }

    /// Returns whether an open quoted cell must end before this line although it has no closing mark. `lines` is the
    /// number of lines that the cell would have with this one.
    pub(super) fn ends_text(&self, shape: &LineShape, lines: u64) -> bool {
        self.begins_row(shape) || (!self.whole_rows && lines > self.lines)
    }
}

/// The classification of a line in isolation.
#[derive(Debug, Clone, Copy)]
pub(super) struct LineShape {
    pub(super) line: Line,
    /// Number of cells that end on the line.
    cells: usize,
    /// Whether the line has a cell for every column, and at least one cell is non-empty.
    pub(super) is_row: bool,
    /// Whether the line has fewer cells than a row, so that the quoted cell that it leaves open could be the row's next
    /// cell.
    is_narrower: bool,
}

impl LineShape {
    /// Classifies a line whose cells are in `record`, for a table of `width` columns.
    pub(super) fn new(line: Line, record: &Record, width: usize) -> Self {
        let is_row = line.open.is_none() && record.fits(width) && !record.is_blank();
        Self { line, cells: record.len(), is_row, is_narrower: record.len() < width }
    }

    /// Returns whether the line is a complete, properly quoted row.
    pub(super) fn is_proper_row(&self) -> bool {
        self.is_row && self.line.is_proper
    }
}
