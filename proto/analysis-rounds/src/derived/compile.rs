//! Checks the types of an expression's operators, and turns them into steps. Texts and dates become numbers here, so
//! that no step parses or compares a text.

use tributary_value::calendar::{Moment, SECONDS_PER_DAY};
use tributary_value::expression::{Arithmetic, Comparison, Node, Operator, Syntax};
use tributary_value::matching::parse_bool;

use super::arguments::literal;
use super::step::{Binary, Step, Unary, Value};
use super::{Domain, Output, Program, TimeUnit, Type, is_same_name};

/// Limit on the steps for each row plus the entries of their lists. It also bounds the time to compile.
const MAX_WORK: usize = 4000;

/// Copying this many levels counts as one step.
const LEVELS_PER_STEP: usize = 16;

pub(super) const BOOLEAN_LEVELS: [&str; 2] = ["false", "true"];

/// The result of compiling, or the problem in words.
pub(super) type Compiled<T = Operand> = Result<T, String>;

/// A part of an expression.
#[derive(Debug, Clone)]
pub(super) struct Operand {
    /// The step that computes it.
    pub step: usize,
    pub kind: Kind,
    /// Its name, if it is a column or a variable.
    pub name: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Kind {
    Number,
    Date,
    /// A date with a time of day.
    Timestamp,
    Boolean,
    Category(Vec<String>),
    /// A text in quotes, which becomes a date, a number or a level, depending on what it is combined with.
    Text(String),
    /// `NA`, which suits every type.
    Missing,
}

pub(super) struct Compiler<'a> {
    pub program: Program,
    /// The domain of each step.
    pub domains: Vec<Domain>,
    /// The unit of each step.
    units: Vec<TimeUnit>,
    /// The steps of the timestamps that `as.numeric` has turned into numbers.
    pub numeric_times: Vec<usize>,
    /// The steps of `cut` and `factor` that leave some possible values without a level.
    pub limited_steps: Vec<usize>,
    column_type: &'a dyn Fn(&str) -> Result<Type, String>,
    inputs: Vec<Operand>,
    variables: Vec<Operand>,
    /// The columns of the expression that is being compiled.
    columns: Vec<Operand>,
    work: usize,
}

impl<'a> Compiler<'a> {
    pub fn new(column_type: &'a dyn Fn(&str) -> Result<Type, String>) -> Self {
        let (program, domains, units, numeric_times, limited_steps, inputs, variables, columns) =
            Default::default();
        Self {
            program,
            domains,
            units,
            numeric_times,
            limited_steps,
            column_type,
            inputs,
            variables,
            columns,
            work: 0,
        }
    }

    /// Compiles a variable, and adds it to the outputs.
    pub fn define(&mut self, name: &str, syntax: &Syntax) -> Compiled<()> {
        if self.program.output(name).is_some() {
            return Err("there are two variables of this name".to_owned());
        }
        self.columns =
            syntax.columns.iter().map(|name| self.column(name)).collect::<Compiled<_>>()?;
        let result = self.node(&syntax.root)?;
        if syntax.columns.is_empty() {
            return Err(
                "the expression reads no column; write column names without quotes".to_owned()
            );
        }
        let domain = self.domains[result.step].clone();
        let kind = match &result.kind {
            Kind::Number => Type::Number(domain),
            Kind::Date => Type::Date(domain),
            Kind::Timestamp => Type::Timestamp(domain),
            Kind::Boolean => Type::Category(BOOLEAN_LEVELS.map(str::to_owned).into()),
            Kind::Category(levels) => Type::Category(levels.clone()),
            Kind::Text(_) | Kind::Missing => return Err("the expression is constant".to_owned()),
        };
        let (position, unit) = (result.step, self.units[result.step]);
        let has_stated_limits = self.limited_steps.contains(&position);
        self.program.outputs.push(Output {
            name: name.to_owned(),
            position,
            kind,
            unit,
            has_stated_limits,
        });
        self.variables.push(Operand { name: Some(name.to_owned()), ..result });
        Ok(())
    }

    /// Returns an earlier variable, or else a stored column.
    fn column(&mut self, name: &str) -> Compiled {
        let variable =
            self.program.outputs.iter().position(|known| is_same_name(&known.name, name));
        let input = self.program.inputs.iter().position(|known| known == name);
        if let Some(known) =
            variable.map(|at| &self.variables[at]).or(input.map(|at| &self.inputs[at]))
        {
            let known = known.clone();
            return self.spend(known.level_count() / LEVELS_PER_STEP).map(|()| known);
        }
        let input = Step::Input(self.inputs.len());
        let mut operand = self.push(input, Kind::Number)?;
        match (self.column_type)(name)? {
            Type::Number(domain) => self.domains[operand.step] = domain,
            Type::Date(domain) => (self.domains[operand.step], operand.kind) = (domain, Kind::Date),
            Type::Timestamp(domain) => {
                (self.domains[operand.step], operand.kind) = (domain, Kind::Timestamp);
            }
            Type::Category(levels) if levels == BOOLEAN_LEVELS => {
                let table = [0.0, 1.0].map(Value::from_number).into();
                operand = self.push(Step::Lookup(operand.step, table), Kind::Boolean)?;
            }
            Type::Category(levels) => operand.kind = Kind::Category(levels),
        }
        operand.name = Some(name.to_owned());
        self.spend(operand.level_count() / LEVELS_PER_STEP)?;
        self.program.inputs.push(name.to_owned());
        self.inputs.push(operand.clone());
        Ok(operand)
    }

    pub fn node(&mut self, node: &Node) -> Compiled {
        match node {
            Node::Number(number) if number.is_infinite() => {
                Err("Inf can be used only in the breaks of cut and the limits of clamp".to_owned())
            }
            Node::Number(number) => self.constant(*number, Kind::Number),
            Node::Boolean(truth) => self.constant(f64::from(*truth), Kind::Boolean),
            Node::Text(text) => self.constant(0.0, Kind::Text(text.trim().to_owned())),
            Node::Missing => self.push(Step::Constant(Value::MISSING), Kind::Missing),
            Node::Column(index) => {
                let column = self.columns.get(*index).cloned().ok_or("a column is unknown")?;
                self.spend(column.level_count() / LEVELS_PER_STEP).map(|()| column)
            }
            Node::Negative(inner) => {
                let (zero, inner) = (self.constant(0.0, Kind::Number)?, self.number(inner)?);
                self.arithmetic(Arithmetic::Subtract, zero, inner)
            }
            Node::Not(inner) => {
                let (inner, no) = (self.condition(inner)?, self.constant(0.0, Kind::Boolean)?);
                self.compare(Comparison::Equal, inner, no)
            }
            Node::Binary(Operator::Logic { decisive }, left, right) => {
                let (left, right) = (self.condition(left)?.step, self.condition(right)?.step);
                self.push(Step::Logic { decisive: *decisive, left, right }, Kind::Boolean)
            }
            Node::Binary(Operator::Compare(comparison), left, right) => {
                let is_reversed = comparison.is_equality() && literal(left).is_some();
                let (left, right) = if is_reversed { (right, left) } else { (left, right) };
                let left = self.node(left)?;
                self.compare_with_node(*comparison, left, right)
            }
            Node::Binary(Operator::Arithmetic(function), left, right) => {
                let (left, right) = (self.node(left)?, self.node(right)?);
                self.arithmetic(*function, left, right)
            }
            Node::Call(function, arguments) => self.call(*function, arguments),
            Node::Named(name, _) => {
                Err(format!("there is no argument {name} here; compare with == instead of ="))
            }
        }
    }

    pub fn push(&mut self, step: Step, kind: Kind) -> Compiled {
        let entries = if let Step::Lookup(_, table) = &step { table.len() } else { 0 };
        self.spend(step.cost() + entries / LEVELS_PER_STEP)?;
        self.domains.push(Domain::of_step(&step, &self.domains));
        let unit = TimeUnit::of_step(&step, &self.units, &self.domains);
        self.units.push(if kind == Kind::Number { unit } else { TimeUnit::default() });
        self.program.steps.push(step);
        Ok(Operand { step: self.domains.len() - 1, kind, name: None })
    }

    pub fn spend(&mut self, work: usize) -> Compiled<()> {
        self.work += work;
        if self.work > MAX_WORK {
            return Err(format!(
                "the derived variables take more than {MAX_WORK} steps, where a power, exp or logarithm counts 100; \
                 simplify them"
            ));
        }
        Ok(())
    }

    pub fn constant(&mut self, number: f64, kind: Kind) -> Compiled {
        self.push(Step::Constant(Value::from_number(number)), kind)
    }

    /// Compiles a number. As in R, a condition counts as 0 or 1.
    pub fn number(&mut self, node: &Node) -> Compiled {
        self.node(node)?.into_number()
    }

    pub fn date(&mut self, node: &Node) -> Compiled {
        let operand = self.node(node)?;
        self.convert_to_date(operand, &Kind::Date)
    }

    /// Compiles a condition. As in R, a number other than 0 is true.
    pub fn condition(&mut self, node: &Node) -> Compiled {
        let operand = self.node(node)?;
        match operand.kind {
            Kind::Boolean | Kind::Missing => Ok(operand),
            Kind::Number => {
                let zero = self.constant(0.0, Kind::Number)?;
                self.compare(Comparison::Different, operand, zero)
            }
            _ => Err(format!(
                "{}, but a condition is needed; compare it, or use is.na",
                operand.describe()
            )),
        }
    }

    /// Converts an operand to a date, or to a timestamp if it is one or stands `beside` one.
    fn convert_to_date(&mut self, operand: Operand, beside: &Kind) -> Compiled {
        let has_time = operand.kind == Kind::Timestamp || *beside == Kind::Timestamp;
        let kind = if has_time { Kind::Timestamp } else { Kind::Date };
        match &operand.kind {
            Kind::Date | Kind::Timestamp | Kind::Missing => Ok(Operand { kind, ..operand }),
            Kind::Text(text) => self.constant(parse_day(text, &kind)?, kind),
            _ => Err(format!("{}, but a date is needed", operand.describe())),
        }
    }

    pub fn arithmetic(&mut self, function: Arithmetic, left: Operand, right: Operand) -> Compiled {
        use Arithmetic::{Add, Subtract};
        use Kind::{Date, Text, Timestamp};
        let (left, right, kind) = match (&left.kind, function, &right.kind) {
            (Date | Timestamp, Subtract, Date | Timestamp | Text(_))
            | (Text(_), Subtract, Date | Timestamp) => {
                let (left, right) = self.unify_dates(left, right)?;
                (left, right, Kind::Number)
            }
            (kind @ (Date | Timestamp), Add | Subtract, _) => {
                (left.clone(), right.into_number()?, kind.clone())
            }
            (_, Add, kind @ (Date | Timestamp)) => {
                (left.into_number()?, right.clone(), kind.clone())
            }
            _ => (left.into_number()?, right.into_number()?, Kind::Number),
        };
        let mut result =
            self.push(Step::Binary(Binary::Arithmetic(function), left.step, right.step), kind)?;
        let steps = [left.step, right.step];
        let is_time = |step: &usize| self.numeric_times.contains(step);
        let is_duration = matches!(function, Subtract)
            && steps.iter().any(is_time)
            && steps.iter().all(|step| is_time(step) || self.domains[*step].is_whole);
        if is_duration || left.kind == Timestamp || right.kind == Timestamp {
            result = self.push(Step::Unary(Unary::ToSecond, result.step), result.kind)?;
        }
        if left.is_date() && right.is_date() {
            self.units[result.step] = TimeUnit::DAYS;
        }
        Ok(result)
    }

    /// Compares with an operand that may be a constant, which must then be one of a category's levels.
    pub fn compare_with_node(
        &mut self,
        comparison: Comparison,
        left: Operand,
        right: &Node,
    ) -> Compiled {
        if let (Kind::Category(_), Some(level)) = (&left.kind, literal(right)) {
            left.find_level(&level)?;
        }
        let is_day = |text: &String| parse_day(text, &Kind::Date).is_ok();
        if let (Kind::Timestamp, Some(day)) = (&left.kind, literal(right).filter(is_day))
            && !matches!(comparison, Comparison::Less | Comparison::AtLeast)
        {
            let name = left.name.as_deref().unwrap_or("...");
            self.program.notes.push(format!(
                "Beside a timestamp, '{day}' means the start of that day. To compare whole days, write as.Date({name})."
            ));
        }
        let right = self.node(right)?;
        self.compare(comparison, left, right)
    }

    fn compare(&mut self, comparison: Comparison, left: Operand, right: Operand) -> Compiled {
        if left.kind == Kind::Missing || right.kind == Kind::Missing {
            return Err("a comparison with NA is always missing; write is.na(x)".to_owned());
        }
        let (left, right) = if comparison.is_equality() {
            self.unify(left, right)?
        } else {
            self.unify_ordered(left, right)?
        };
        self.push(Step::Binary(Binary::Compare(comparison), left.step, right.step), Kind::Boolean)
    }

    /// Converts two numbers or two dates to one kind.
    pub fn unify_ordered(&mut self, left: Operand, right: Operand) -> Compiled<(Operand, Operand)> {
        if left.is_date() || right.is_date() {
            return self.unify_dates(left, right);
        }
        Ok((left.into_number()?, right.into_number()?))
    }

    /// Converts two operands to dates, or to timestamps if one of them is one.
    pub fn unify_dates(&mut self, left: Operand, right: Operand) -> Compiled<(Operand, Operand)> {
        let left = self.convert_to_date(left, &right.kind)?;
        self.convert_to_date(right, &left.kind).map(|right| (left, right))
    }

    /// Converts two operands to one kind. Categories get the levels of `left`, followed by the others of `right`.
    pub fn unify(&mut self, left: Operand, right: Operand) -> Compiled<(Operand, Operand)> {
        use Kind::{Boolean, Date, Missing, Number, Timestamp};
        let (left, right) = (self.read_text_as(left, &right.kind)?, right);
        let right = self.read_text_as(right, &left.kind)?;
        match (&left.kind, &right.kind) {
            (Date | Timestamp, _)
            | (_, Date | Timestamp)
            | (Number, Number | Boolean | Missing)
            | (Boolean | Missing, Number) => self.unify_ordered(left, right),
            (Boolean | Missing, Boolean | Missing) => {
                Ok((Operand { kind: Boolean, ..left }, Operand { kind: Boolean, ..right }))
            }
            _ => self.unify_categories(left, right),
        }
    }

    /// Converts a text such as `'3'` or `'yes'` to the kind of the operand beside it, if it can be read as that.
    fn read_text_as(&mut self, operand: Operand, kind: &Kind) -> Compiled {
        let number = match (&operand.kind, kind) {
            (Kind::Text(text), Kind::Number) => {
                text.parse().ok().filter(|number: &f64| number.is_finite())
            }
            (Kind::Text(text), Kind::Boolean) => parse_bool(text.as_bytes()).map(f64::from),
            _ => None,
        };
        number.map_or(Ok(operand), |number| self.constant(number, kind.clone()))
    }
}

impl Operand {
    /// Says what the operand is, as in "sex is a category".
    pub fn describe(&self) -> String {
        let subject = self.name.as_deref().unwrap_or("an operand");
        match &self.kind {
            Kind::Number => format!("{subject} is a number"),
            Kind::Date | Kind::Timestamp => format!("{subject} is a date"),
            Kind::Boolean => format!("{subject} is a condition"),
            Kind::Category(_) => format!("{subject} is a category"),
            Kind::Text(text) => format!("'{text}' is a text"),
            Kind::Missing => format!("{subject} is NA"),
        }
    }

    pub fn into_number(self) -> Compiled {
        let remedy = match self.kind {
            Kind::Number | Kind::Boolean | Kind::Missing => {
                return Ok(Self { kind: Kind::Number, ..self });
            }
            Kind::Date | Kind::Timestamp => "subtract another date from it, or take its year()",
            Kind::Category(_) => {
                "compare it with == or %in%, or give its levels numbers with recode"
            }
            Kind::Text(_) => {
                "write numbers and column names without quotes, and a date as as.Date('2020-12-31')"
            }
        };
        Err(format!("{}, but a number is needed; {remedy}", self.describe()))
    }

    pub fn is_date(&self) -> bool {
        matches!(self.kind, Kind::Date | Kind::Timestamp)
    }

    fn level_count(&self) -> usize {
        if let Kind::Category(levels) = &self.kind { levels.len() } else { 0 }
    }
}

/// Returns the day number of a date in quotes. It may have a time of day if `kind` has one.
pub(super) fn parse_day(text: &str, kind: &Kind) -> Compiled<f64> {
    let date = Moment::parse(text.trim())
        .filter(|date| date.seconds.is_none() || *kind == Kind::Timestamp)
        .ok_or_else(|| format!("'{text}' is not a date such as '2020-12-31'"))?;
    let seconds = date.days * SECONDS_PER_DAY + i64::from(date.seconds.unwrap_or(0));
    Ok(seconds as f64 / SECONDS_PER_DAY as f64)
}
