//! A question as it was typed: its parts by name, each with its place, before anything is known of the columns.

use sqlparser::tokenizer::Location;
use tributary_job::query::{Comparison, MAX_DEPTH, Operator, TimePart};

use crate::refusal::{Refusal, refuse};

/// A `SELECT` that can be asked, as far as its text says.
#[derive(Debug, Clone)]
pub struct Question {
    pub(crate) table: String,
    pub(crate) outputs: Vec<Output>,
    pub(crate) filter: Option<Condition>,
    pub(crate) groups: Vec<Part>,
    pub(crate) having: Option<Having>,
    pub(crate) order: Vec<Order>,
    pub(crate) limit: Option<u64>,
    pub(crate) offset: u64,
}

/// A column of the answer.
#[derive(Debug, Clone)]
pub(crate) struct Output {
    pub(crate) name: String,
    pub(crate) value: Value,
    pub(crate) at: Location,
}

/// A column of the table, or what is taken of its days.
#[derive(Debug, Clone)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) part: Option<TimePart>,
    pub(crate) at: Location,
}

/// What rows are told apart by: a column, or `FLOOR(column / width) * times`.
#[derive(Debug, Clone)]
pub(crate) struct Part {
    pub(crate) column: Name,
    pub(crate) width: Option<f64>,
    pub(crate) times: f64,
}

/// A condition on rows.
#[derive(Debug, Clone)]
pub(crate) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Compare(Name, Comparison, Constant),
    Missing(Name),
    /// A column of truth values by itself.
    Holds(Name),
}

/// What a column is compared with.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Constant {
    /// A number, and how it is written: a code has more digits than a number can tell apart.
    Number(f64, String),
    Text(String),
    Truth(bool),
}

/// A number of the answer.
#[derive(Debug, Clone)]
pub(crate) enum Value {
    Number(f64),
    Part(Part),
    Aggregate(Aggregate, Option<Condition>, Location),
    /// A column of the answer, by its place.
    Output(usize),
    Root(Box<Value>),
    Combined(Box<Value>, Operator, Box<Value>),
}

/// A function over the rows of a group.
#[derive(Debug, Clone)]
pub(crate) enum Aggregate {
    Rows,
    Present(Name),
    Persons(Name),
    Sum(Name),
    Mean(Name),
    /// Of a sample, if so.
    Variance(Name, bool),
    Correlation(Name, Name),
    /// Of y by x.
    Slope(Name, Name),
    /// `SUM(weight * column)`, as the column and the weight.
    WeightedSum(Name, Name),
    /// `WEIGHTED_AVG(column, weight)`.
    WeightedMean(Name, Name),
    Quantile(Name, f64),
}

/// A condition on groups.
#[derive(Debug, Clone)]
pub(crate) enum Having {
    All(Vec<Having>),
    Any(Vec<Having>),
    Not(Box<Having>),
    Compare(Box<Value>, Comparison, Box<Value>),
    Missing(Value),
}

/// A sorting.
#[derive(Debug, Clone)]
pub(crate) struct Order {
    pub(crate) value: Value,
    pub(crate) descending: bool,
    pub(crate) missing_first: bool,
}

impl Question {
    /// Parses the condition of a `--where` option, as a question that counts the matching rows.
    ///
    /// # Errors
    /// If the text is anything but one condition. In positions, the condition begins on line 2.
    pub fn from_condition(condition: &str) -> Result<Self, Refusal> {
        let question = Self::parse(&format!("SELECT COUNT(*) FROM t WHERE\n{condition}"))?;
        let Self { groups, having, order, limit, offset, .. } = &question;
        if groups.is_empty()
            && having.is_none()
            && order.is_empty()
            && limit.is_none()
            && *offset == 0
        {
            return Ok(question);
        }
        refuse(
            Location::empty(),
            "only a condition is allowed here, without GROUP BY, HAVING, ORDER BY or LIMIT",
        )
    }

    /// The table that it is about.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// The columns of which something has to be known before it can be asked, as they are typed, each once.
    pub fn columns(&self) -> Vec<String> {
        let mut names = Names::default();
        self.outputs.iter().for_each(|output| output.value.names(&mut names));
        self.filter.iter().for_each(|condition| condition.names(&mut names));
        self.groups.iter().for_each(|part| names.add(&part.column));
        self.having.iter().for_each(|having| having.names(&mut names));
        self.order.iter().for_each(|order| order.value.names(&mut names));
        names.0
    }
}

/// Names, each once, whatever its letters' case.
#[derive(Default)]
struct Names(Vec<String>);

impl Names {
    fn add(&mut self, name: &Name) {
        if !self.0.iter().any(|known| same(known, &name.text)) {
            self.0.push(name.text.clone());
        }
    }
}

/// Whether two names are one: SQL does not care for the case of letters.
pub(crate) fn same(a: &str, b: &str) -> bool {
    a == b || a.to_lowercase() == b.to_lowercase()
}

impl Name {
    /// Whether both are the same of each row.
    pub(crate) fn is(&self, other: &Self) -> bool {
        same(&self.text, &other.text) && self.part == other.part
    }
}

impl Condition {
    fn names(&self, names: &mut Names) {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().for_each(|part| part.names(names)),
            Self::Not(part) => part.names(names),
            Self::Compare(name, ..) | Self::Missing(name) | Self::Holds(name) => names.add(name),
        }
    }

    /// Where the first column of it stands.
    pub(crate) fn place(&self) -> Option<Location> {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().find_map(Self::place),
            Self::Not(part) => part.place(),
            Self::Compare(name, ..) | Self::Missing(name) | Self::Holds(name) => Some(name.at),
        }
    }

    /// Levels of conditions within conditions.
    pub(crate) fn depth(&self) -> usize {
        match self {
            Self::All(parts) | Self::Any(parts) => {
                1 + parts.iter().map(Self::depth).max().unwrap_or(0)
            }
            Self::Not(part) => 1 + part.depth(),
            _ => 1,
        }
    }
}

impl Having {
    fn names(&self, names: &mut Names) {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().for_each(|part| part.names(names)),
            Self::Not(part) => part.names(names),
            Self::Compare(left, _, right) => {
                left.names(names);
                right.names(names);
            }
            Self::Missing(value) => value.names(names),
        }
    }

    /// Whether nothing in it is deeper than a question may be.
    pub(crate) fn is_shallow(&self, most: usize) -> bool {
        let Some(rest) = most.checked_sub(1) else { return false };
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().all(|part| part.is_shallow(rest)),
            Self::Not(part) => part.is_shallow(rest),
            Self::Compare(left, _, right) => {
                left.depth() <= MAX_DEPTH && right.depth() <= MAX_DEPTH
            }
            Self::Missing(value) => value.depth() <= MAX_DEPTH,
        }
    }
}

impl Value {
    fn names(&self, names: &mut Names) {
        match self {
            Self::Number(_) | Self::Output(_) => {}
            Self::Part(part) => names.add(&part.column),
            Self::Aggregate(aggregate, filter, _) => {
                aggregate.columns().into_iter().for_each(|name| names.add(name));
                filter.iter().for_each(|condition| condition.names(names));
            }
            Self::Root(of) => of.names(names),
            Self::Combined(left, _, right) => {
                left.names(names);
                right.names(names);
            }
        }
    }

    /// Levels of values within values.
    pub(crate) fn depth(&self) -> usize {
        match self {
            Self::Root(of) => 1 + of.depth(),
            Self::Combined(left, _, right) => 1 + left.depth().max(right.depth()),
            _ => 1,
        }
    }
}

impl Aggregate {
    /// Columns whose kind matters; whose a row is does not.
    fn columns(&self) -> Vec<&Name> {
        match self {
            Self::Rows | Self::Persons(_) => Vec::new(),
            Self::Present(x)
            | Self::Sum(x)
            | Self::Mean(x)
            | Self::Variance(x, _)
            | Self::Quantile(x, _) => vec![x],
            Self::Correlation(x, y)
            | Self::Slope(y, x)
            | Self::WeightedSum(x, y)
            | Self::WeightedMean(x, y) => vec![x, y],
        }
    }
}
