//! Compiles the calls of functions.

use tributary_value::expression::{
    Arithmetic, Comparison, DatePart, DerivedFunction, Function, Node, Numeric,
};

use super::arguments::{bind, constant, flag, literal};
use super::compile::{Compiled, Compiler, Kind, Operand, parse_day};
use super::step::{Binary, Step, Unary, Value};

impl Compiler<'_> {
    /// Compiles a call. The parser has checked its number of arguments.
    pub(super) fn call(&mut self, function: Function, arguments: &[Node]) -> Compiled {
        let count = arguments.get(1).and_then(constant).unwrap_or(0.0) as usize;
        match (function, arguments) {
            (Function::If, [condition, then, otherwise]) => {
                let condition = self.condition(condition)?.step;
                let (then, otherwise) = (self.node(then)?, self.node(otherwise)?);
                self.select(condition, then, otherwise)
            }
            (Function::Coalesce, [first, rest @ ..]) => {
                rest.iter().try_fold(self.node(first)?, |first, second| {
                    let second = self.node(second)?;
                    self.coalesce(first, second)
                })
            }
            (Function::Missing, [value]) => {
                let value = self.node(value)?.step;
                self.push(Step::IsMissing(value), Kind::Boolean)
            }
            (Function::In, [value, items @ ..]) => self.membership(value, items),
            (Function::Numeric(function), [value]) => self.apply(Unary::Numeric(function), value),
            (Function::Round, [value, ..]) => self.apply(Unary::Round(count as i32), value),
            (Function::Reduce(function), _) => {
                let is_option =
                    |node: &&Node| matches!(node, Node::Named(name, _) if name == "na.rm");
                let (options, values): (Vec<&Node>, Vec<&Node>) =
                    arguments.iter().partition(is_option);
                let option = options.first().and_then(|option| match option {
                    Node::Named(_, value) => Some(&**value),
                    _ => None,
                });
                self.extreme(function, &values, flag("na.rm", option, false)?)
            }
            (Function::DatePart(part), [date]) => {
                let date = self.date(date)?;
                if part == DatePart::Hour && date.kind != Kind::Timestamp {
                    return Err(format!(
                        "{} with no time of day; hour needs a timestamp",
                        date.describe()
                    ));
                }
                self.push(Step::Unary(Unary::Part(part), date.step), Kind::Number)
            }
            (Function::Days, [from, to]) => self.days_between(from, to),
            (Function::Years, [from, to]) => {
                let (from, to) = (self.date(from)?.step, self.date(to)?.step);
                self.push(Step::Binary(Binary::Years, from, to), Kind::Number)
            }
            (Function::MapText(change), [value]) => self.rename_levels(value, &change),
            (Function::First, [value, _]) => {
                self.rename_levels(value, &|level| level.chars().take(count).collect())
            }
            (Function::Last, [value, _]) => self.rename_levels(value, &|level| {
                level.chars().skip(level.chars().count().saturating_sub(count)).collect()
            }),
            (Function::Derived(function), _) => self.call_derived(function, arguments),
            _ => Err("date, concat and part work only in an agency's mapping".to_owned()),
        }
    }

    fn call_derived(&mut self, function: DerivedFunction, arguments: &[Node]) -> Compiled {
        match (function, arguments) {
            (DerivedFunction::Identity, [value]) => self.node(value),
            (DerivedFunction::Extreme(function), _) => {
                self.extreme(function, &arguments.iter().collect::<Vec<_>>(), true)
            }
            (DerivedFunction::Clamp, [value, low, high]) => {
                let limits = constant(low).zip(constant(high)).filter(|(low, high)| low < high);
                let (low, high) =
                    limits.ok_or("clamp needs two ascending numbers, as in clamp(x, 0, 100)")?;
                let value = self.number(value)?.step;
                self.push(Step::Clamp { value, low, high }, Kind::Number)
            }
            (DerivedFunction::LogOfOnePlus, [value]) => {
                let (value, one) = (self.number(value)?, self.constant(1.0, Kind::Number)?);
                let sum = self.arithmetic(Arithmetic::Add, value, one)?.step;
                self.push(Step::Unary(Unary::Numeric(Numeric::Ln), sum), Kind::Number)
            }
            (DerivedFunction::AsNumber, [value]) => match self.node(value)? {
                date if date.is_date() => {
                    self.numeric_times.extend((date.kind == Kind::Timestamp).then_some(date.step));
                    Ok(Operand { kind: Kind::Number, ..date })
                }
                other => other.into_number(),
            },
            (DerivedFunction::AsDate, [value]) => match self.date(value)? {
                Operand { kind: Kind::Timestamp, step, .. } => {
                    self.push(Step::Unary(Unary::Numeric(Numeric::Floor), step), Kind::Date)
                }
                date => Ok(date),
            },
            (DerivedFunction::TimeDifference, _) => {
                match bind("difftime", arguments, ["time1", "time2", "units"])? {
                    [Some(to), Some(from), units]
                        if units.is_none_or(|units| literal(units).as_deref() == Some("days")) =>
                    {
                        let (from, to) = (self.node(from)?, self.node(to)?);
                        let (from, to) = self.unify_dates(from, to)?;
                        self.arithmetic(Arithmetic::Subtract, to, from)
                    }
                    _ => {
                        Err("write difftime(to, from, units = 'days'), and divide for other units"
                            .to_owned())
                    }
                }
            }
            (DerivedFunction::Cut, _) => self.cut(arguments),
            (DerivedFunction::Recode, [value, rules @ ..]) => self.recode(value, rules),
            (DerivedFunction::Factor, _) => self.factor(arguments),
            (DerivedFunction::AddMissing, [value]) => self.add_missing_level(value),
            _ => Err("a list can be used only in cut and factor, and after %in%".to_owned()),
        }
    }

    pub(super) fn select(
        &mut self,
        condition: usize,
        then: Operand,
        otherwise: Operand,
    ) -> Compiled {
        let (then, otherwise) = self.unify(then, otherwise)?;
        self.push(Step::Select { condition, then: then.step, otherwise: otherwise.step }, then.kind)
    }

    pub(super) fn coalesce(&mut self, first: Operand, second: Operand) -> Compiled {
        let (first, second) = self.unify(first, second)?;
        self.push(Step::Coalesce(first.step, second.step), first.kind)
    }

    fn apply(&mut self, function: Unary, value: &Node) -> Compiled {
        let value = self.number(value)?.step;
        self.push(Step::Unary(function, value), Kind::Number)
    }

    /// Compiles `days`, which as in a mapping has a fraction only if both operands have a time of day.
    fn days_between(&mut self, from: &Node, to: &Node) -> Compiled {
        let (from, to) = (self.node(from)?, self.node(to)?);
        let has_date = [&from, &to].into_iter().any(|operand| match &operand.kind {
            Kind::Text(text) => parse_day(text, &Kind::Date).is_ok(),
            kind => *kind == Kind::Date,
        });
        let (mut from, mut to) = self.unify_dates(from, to)?;
        if has_date && to.kind == Kind::Timestamp {
            let note = "days(from, to) of a date and a timestamp counts whole days. To keep the time of day, write to - from.";
            self.program.notes.push(note.to_owned());
            for operand in [&mut from, &mut to] {
                *operand = self
                    .push(Step::Unary(Unary::Numeric(Numeric::Floor), operand.step), Kind::Date)?;
            }
        }
        self.arithmetic(Arithmetic::Subtract, to, from)
    }

    fn membership(&mut self, value: &Node, items: &[Node]) -> Compiled {
        let value = self.node(value)?;
        if let (Kind::Category(_), Some(levels)) =
            (&value.kind, items.iter().map(literal).collect::<Option<Vec<_>>>())
        {
            return self.is_one_of(&value, &levels);
        }
        items.iter().try_fold(self.constant(0.0, Kind::Boolean)?, |any, item| {
            let right = self.compare_with_node(Comparison::Equal, value.clone(), item)?.step;
            self.push(Step::Logic { decisive: true, left: any.step, right }, Kind::Boolean)
        })
    }

    /// Compiles the minimum or maximum of numbers or dates.
    fn extreme(&mut self, function: Arithmetic, values: &[&Node], skips_missing: bool) -> Compiled {
        let (first, rest) = values.split_first().ok_or("pmin and pmax need values")?;
        rest.iter().try_fold(self.node(first)?, |left, right| {
            let right = self.node(right)?;
            let (left, right) = self.unify_ordered(left, right)?;
            let both = Step::Binary(Binary::Arithmetic(function), left.step, right.step);
            let both = self.push(both, left.kind.clone())?;
            if !skips_missing {
                return Ok(both);
            }
            // A constant is never missing, so the other operand cannot carry the result beyond it.
            let is_constant = |step: usize| matches!(self.program.steps[step], Step::Constant(value) if value != Value::MISSING);
            let either = match (is_constant(left.step), is_constant(right.step)) {
                (true, _) => left,
                (_, true) => right,
                _ => self.coalesce(left, right)?,
            };
            self.coalesce(both, either)
        })
    }
}
