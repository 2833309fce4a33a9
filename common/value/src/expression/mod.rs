//! The grammar of expressions over the cells of one row, and what their operations do to single values:
//! `years(born, visit)`, `weight / (height * height)`, `if(delay > 15, '1', '0')`.
//!
//! It has numbers, 'texts', column names (in `backquotes` unless they are plain words), `+ - * /`, `== != < <= > >=`,
//! `and or not`, and functions. It has no loops and no access to other rows. Agencies write such expressions in their
//! mappings, and researchers in derived variables and formulas. One parser gives the [`tree`] of all of them, from which
//! [`Syntax`] is resolved. This module reads no rows.

mod functions;
mod operations;
mod parse;
mod resolve;
mod tokens;
pub mod tree;

pub use self::functions::{DerivedFunction, Function, first_year};
pub use self::operations::{Arithmetic, Comparison, DatePart, Numeric, round_to_places};

/// Maximum length of an expression in bytes.
const MAX_EXPRESSION_BYTES: usize = 4000;

/// Who wrote an expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// An agency, in a mapping.
    Mapping,
    /// A researcher, who may also use R's spellings, `^`, named arguments and [`DerivedFunction`]s. `NA`, `TRUE`, `FALSE`
    /// and `Inf` are constants here, whereas a mapping reads them as column names.
    Derived,
    /// A researcher, in a model's formula, which also has `~`, `:` and `.`.
    Formula,
}

/// An expression whose functions and columns are resolved.
#[derive(Debug, Clone)]
pub struct Syntax {
    /// The outermost operation.
    pub root: Node,
    /// The distinct columns that it reads, in order of appearance.
    pub columns: Vec<String>,
}

/// A part of a [`Syntax`].
#[derive(Debug, Clone)]
pub enum Node {
    /// A number. Only `Inf` is not finite.
    Number(f64),
    /// A text in quotes.
    Text(String),
    /// `TRUE` or `FALSE`.
    Boolean(bool),
    /// `NA`.
    Missing,
    /// A column, as an index into [`Syntax::columns`].
    Column(usize),
    /// `-a`.
    Negative(Box<Node>),
    /// `not a`.
    Not(Box<Node>),
    /// An operator with its left and right operand.
    Binary(Operator, Box<Node>, Box<Node>),
    /// A function with its arguments.
    Call(Function, Vec<Node>),
    /// An argument that is written as `name = value`.
    Named(String, Box<Node>),
}

/// A binary operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// `or` or `and`.
    Logic {
        /// The operand that determines the result whatever the other one is: true for `or`, false for `and`.
        decisive: bool,
    },
    /// A comparison.
    Compare(Comparison),
    /// Arithmetic.
    Arithmetic(Arithmetic),
}

impl Syntax {
    /// Parses an expression.
    ///
    /// # Errors
    /// A description of the error and its position.
    pub fn parse(text: &str, dialect: Dialect) -> Result<Self, String> {
        if text.len() > MAX_EXPRESSION_BYTES {
            return Err(format!("the expression is longer than {MAX_EXPRESSION_BYTES} bytes"));
        }
        let mut resolver = resolve::Resolver { text, dialect, columns: Vec::new() };
        let root = resolver.resolve(&parse::parse(text, dialect)?)?;
        Ok(Self { root, columns: resolver.columns })
    }
}
