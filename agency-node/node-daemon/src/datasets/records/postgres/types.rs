//! PostgreSQL's types and SQL constants, for query pushdown.
//!
//! The node parses every cell from its text. Each SQL expression here evaluates to the value that the node would get by
//! parsing the cell's text.

use tributary_data::query::pushdown::CellType;
use tributary_value::calendar::Moment;
use tributary_value::number::MAX_EXACT_INTEGER;

/// The type of a column. For a PostgreSQL domain (`CREATE DOMAIN`), this is the domain's base type. `Single` is
/// `float4`, and `Instant` is `timestamptz`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    Integer,
    Single,
    Double,
    Numeric,
    Date,
    Timestamp,
    Instant,
    /// A text type, which has a collation.
    Text,
    /// A type whose equal values have equal texts: `boolean` or `uuid`.
    Plain,
    /// Any other type, identified by its OID.
    Other(u32),
}

impl Type {
    /// Converts a type's OID. The OIDs of built-in types are listed in PostgreSQL's `pg_type.dat` and never change.
    pub(super) fn from_oid(oid: u32) -> Self {
        match oid {
            20 | 21 | 23 => Self::Integer,
            700 => Self::Single,
            701 => Self::Double,
            1700 => Self::Numeric,
            1082 => Self::Date,
            1114 => Self::Timestamp,
            1184 => Self::Instant,
            25 | 1042 | 1043 => Self::Text,
            16 | 2950 => Self::Plain,
            other => Self::Other(other),
        }
    }

    pub(super) fn cell_type(self) -> CellType {
        match self {
            Self::Integer => CellType::Integer,
            Self::Single | Self::Double | Self::Numeric => CellType::Real,
            Self::Date | Self::Timestamp => CellType::Moment,
            Self::Instant => CellType::Instant,
            Self::Text | Self::Plain | Self::Other(_) => CellType::Other,
        }
    }

    /// Returns an expression that compares as the cell's text does. SQL's `=` on the cell itself would not: 1.0 equals
    /// 1.00, and under some collations `a` equals `A`.
    pub(super) fn text_key(self, cell: &str) -> String {
        match self {
            Self::Integer | Self::Date | Self::Timestamp | Self::Instant | Self::Plain => {
                cell.to_owned()
            }
            Self::Text => format!("{cell} COLLATE \"C\""),
            Self::Single | Self::Double | Self::Numeric | Self::Other(_) => {
                format!("concat({cell}) COLLATE \"C\"")
            }
        }
    }

    /// Returns an expression for the `float8` value that the node would parse from the cell's text.
    pub(super) fn number(self, cell: &str) -> String {
        match self {
            // Cast through text, so that the `float4` value 0.1 becomes 0.1 and not 0.100000001490116.
            Self::Single => format!("{cell}::text::float8"),
            // The cast fails for numbers that would round to 0 or infinity, so `CASE` handles those. The two limits are
            // the exact magnitudes at which rounding to `f64` starts to give 0 or infinity.
            Self::Numeric => {
                // The limit is half of 2^-1074, the smallest positive `f64`. Writing 2^-1074 exactly takes 1074 decimal
                // places.
                let underflow_limit = format!("{:.1074} * 0.5", f64::from_bits(1));
                let overflow_limit =
                    format!("{:.0} + {:.0}", f64::MAX, (f64::MAX - f64::MAX.next_down()) / 2.0);
                format!(
                    "CASE WHEN abs({cell}) <= {underflow_limit} THEN 0 WHEN abs({cell}) < {overflow_limit} OR {cell} = 'NaN' \
                     THEN {cell}::float8 WHEN {cell} IS NOT NULL THEN 'Infinity' END"
                )
            }
            _ => format!("{cell}::float8"),
        }
    }

    /// Returns a lower bound for all cells whose text is read as `low` or more, or `None` if `low` is too far below
    /// zero for such a bound to be represented.
    pub(super) fn lower_bound(self, low: f64) -> Option<f64> {
        match self {
            Self::Integer => {
                (low > -MAX_EXACT_INTEGER).then(|| low.ceil().min(MAX_EXACT_INTEGER - 1.0))
            }
            // Step down to the next smaller `f32`. This margin covers any rounding between a cell, its text and the
            // parsed number, and stays within each type's range.
            _ => Some(f64::from((low as f32).next_down())).filter(|bound| bound.is_finite()),
        }
    }

    /// Formats a bound from `lower_bound` as an SQL constant that a database index on the column can use.
    pub(super) fn constant(self, bound: f64) -> String {
        match self {
            Self::Integer => (bound as i64).to_string(),
            _ => format!("'{bound:e}'"),
        }
    }

    /// Formats Unix seconds as a constant with which the column's cells are compared, whatever the session's time zone.
    pub(super) fn moment_constant(self, seconds: i64) -> String {
        let moment = timestamp_literal(seconds);
        if self == Self::Instant {
            format!("'{moment}+00'::timestamptz")
        } else {
            format!("'{moment}'::timestamp")
        }
    }
}

/// Formats a finite number as a bit-exact `float8` constant.
pub(super) fn float_literal(number: f64) -> String {
    format!("'{number:e}'::float8")
}

/// Formats Unix seconds as a timestamp.
pub(super) fn timestamp_literal(seconds: i64) -> String {
    Moment::from_seconds(seconds).to_string()
}

/// Formats a text as an untyped SQL string literal. The `E` syntax is independent of `standard_conforming_strings`.
pub(super) fn string_literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
