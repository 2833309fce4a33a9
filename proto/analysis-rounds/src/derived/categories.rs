//! Compiles the functions that make or change categories. Their levels follow from the expression and the columns'
//! public lists, and each change of levels is one lookup in a table.

use std::collections::BTreeMap;

use tributary_value::expression::{Comparison, Node};

use super::arguments::{bind, constant, flag, format_number, list, literal};
use super::compile::{BOOLEAN_LEVELS, Compiled, Compiler, Kind, Operand, parse_day};
use super::step::{Step, Unary, Value};

/// The level that `addNA` adds.
const MISSING_LEVEL: &str = "(missing)";

/// Maximum number of levels that a message lists.
const MAX_SHOWN_LEVELS: usize = 20;

/// What becomes of a level.
#[derive(Clone)]
enum Target {
    Level(String),
    /// It stays a value that is not listed.
    Unlisted,
    Value(Value),
}

impl Compiler<'_> {
    /// Compiles R's `cut`. A value outside the breaks is undefined.
    pub(super) fn cut(&mut self, arguments: &[Node]) -> Compiled {
        let names = ["x", "breaks", "labels", "include.lowest", "right"];
        let [Some(value), Some(breaks), labels, include_lowest, right] =
            bind("cut", arguments, names)?
        else {
            return Err("cut needs breaks, as in cut(age, c(-Inf, 40, 60, Inf))".to_owned());
        };
        let (value, texts) = (self.node(value)?, list("the breaks of cut", breaks)?);
        let is_date = value.is_date();
        let value = if is_date { value } else { value.into_number()? };
        let parse = |text: &String| match text.parse::<f64>() {
            Ok(number) if !is_date || number.is_infinite() => Ok(number),
            _ if is_date => parse_day(text, &value.kind),
            _ => Err(format!("the break '{text}' is not a number")),
        };
        let mut breaks = texts.iter().map(parse).collect::<Compiled<Vec<f64>>>()?;
        if !breaks.is_sorted_by(|a, b| a < b) {
            return Err("the breaks of cut must be in ascending order".to_owned());
        }
        if breaks.len() < 3 {
            return Err(format!(
                "these breaks give fewer than two levels, because the first and the last break are the outer limits; \
                 write c(-Inf, {}, Inf)",
                texts.join(", ")
            ));
        }
        // As in R, an interval of dates includes its first day, and an interval of numbers its upper end.
        let (right, include_lowest) =
            (flag("right", right, !is_date)?, flag("include.lowest", include_lowest, false)?);
        let last = breaks.len() - 1;
        // Whether a value at each break belongs to the interval above the break.
        let opens =
            |index: usize| right == (include_lowest && index == if right { 0 } else { last });
        let label = |index: usize| {
            let (open, close) =
                (if opens(index) { '[' } else { '(' }, if opens(index + 1) { ')' } else { ']' });
            format!("{open}{},{}{close}", texts[index], texts[index + 1])
        };
        let labels = labels
            .map_or_else(|| Ok((0..last).map(label).collect()), |labels| list("labels", labels))?;
        if labels.len() != last {
            return Err(format!(
                "cut needs {last} labels, one for each interval, but has {}",
                labels.len()
            ));
        }
        let domain = &self.domains[value.step];
        let omits = |index: usize, bound: f64, is_beyond: bool| {
            let is_excluded_end = bound == breaks[index] && opens(index) == (index == last);
            breaks[index].is_finite() && (is_beyond || is_excluded_end)
        };
        let is_limited = omits(0, domain.min, domain.min < breaks[0])
            || omits(last, domain.max, domain.max > breaks[last]);
        if is_limited {
            self.program.notes.push(format!(
                "cut has no level for a value of {} outside {}{},{}{}, although the bounds allow such values. The row \
                 account counts their rows as invalid or undefined. To keep them, begin the breaks with -Inf and end \
                 them with Inf.",
                value.name.as_deref().unwrap_or("its argument"),
                if opens(0) { '[' } else { '(' },
                texts[0],
                texts[last],
                if opens(last) { ')' } else { ']' }
            ));
        }
        breaks
            .iter_mut()
            .enumerate()
            .filter(|(index, _)| opens(*index))
            .for_each(|(_, end)| *end = end.next_down());
        self.spend(breaks.len())?;
        let interval = self.push(Step::Unary(Unary::Interval(breaks), value.step), Kind::Number)?;
        let levels = self.map_levels(
            interval.step,
            labels.iter().cloned().map(Target::Level).collect(),
            &labels,
        )?;
        self.limited_steps.extend(is_limited.then_some(levels.step));
        Ok(levels)
    }

    /// Compiles R's `factor`. A value that `levels` omits is undefined.
    pub(super) fn factor(&mut self, arguments: &[Node]) -> Compiled {
        let [Some(value), levels, labels] = bind("factor", arguments, ["x", "levels", "labels"])?
        else {
            return Err("factor needs a column".to_owned());
        };
        let value = self.node(value)?;
        let Some(levels) = levels.map(|levels| list("levels", levels)).transpose()? else {
            if labels.is_some() {
                return Err("factor needs levels beside labels".to_owned());
            }
            return self.convert_to_category(value);
        };
        let labels = labels.map_or_else(|| Ok(levels.clone()), |labels| list("labels", labels))?;
        if labels.len() != levels.len() {
            return Err("factor needs one label for each level".to_owned());
        }
        let rules: Vec<_> = levels.into_iter().zip(labels.into_iter().map(Target::Level)).collect();
        let chosen = self.apply_rules(value, &rules, Some(Target::Value(Value::UNDEFINED)))?;
        self.limited_steps.push(chosen.step);
        Ok(chosen)
    }

    /// Compiles `recode(x, old = new, ..., .default = other)`. Without a default, the other values are kept.
    pub(super) fn recode(&mut self, value: &Node, arguments: &[Node]) -> Compiled {
        let (value, mut rules, mut default) = (self.node(value)?, Vec::new(), None);
        for argument in arguments {
            match argument {
                Node::Named(old, new) if literal(new).is_some() || matches!(**new, Node::Missing) => {
                    if old == ".default" {
                        default = Some(&**new);
                    } else {
                        rules.push((old.trim(), &**new));
                    }
                }
                _ => return Err("recode needs pairs of constants, as in recode(x, 'old' = 'new', .default = NA)".to_owned()),
            }
        }
        let results = || rules.iter().map(|(_, new)| *new).chain(default);
        let has_texts = results().any(|new| matches!(new, Node::Text(_)));
        if value.kind == Kind::Number && !has_texts {
            let others = default.map_or_else(|| Ok(value.clone()), |default| self.node(default))?;
            return rules.iter().rev().try_fold(others, |others, (old, new)| {
                let old = Node::Number(parse_code(old)?);
                let condition =
                    self.compare_with_node(Comparison::Equal, value.clone(), &old)?.step;
                let new = self.node(new)?;
                self.select(condition, new, others)
            });
        }
        let target = |new: &Node| match (constant(new), literal(new)) {
            (Some(number), _) if !has_texts => Target::Value(Value::from_number(number)),
            (_, Some(level)) => Target::Level(level),
            _ => Target::Value(Value::MISSING),
        };
        let gives_numbers = !has_texts && results().any(|new| constant(new).is_some());
        let rules: Vec<_> =
            rules.iter().map(|(old, new)| ((*old).to_owned(), target(new))).collect();
        let result = self.apply_rules(value, &rules, default.map(target))?;
        match &result.kind {
            Kind::Category(kept) if gives_numbers => {
                if let Some(level) = kept.first() {
                    return Err(format!(
                        "recode gives no number for '{level}'; add one, or a .default"
                    ));
                }
                Ok(Operand { kind: Kind::Number, ..result })
            }
            _ => Ok(result),
        }
    }

    pub(super) fn add_missing_level(&mut self, value: &Node) -> Compiled {
        let (value, level) = (self.node(value)?, self.node(&Node::Text(MISSING_LEVEL.to_owned()))?);
        let value = self.convert_to_category(value)?;
        self.coalesce(value, level)
    }

    /// Applies a text function to each level. Levels that become equal are merged.
    pub(super) fn rename_levels(
        &mut self,
        value: &Node,
        rename: &dyn Fn(&str) -> String,
    ) -> Compiled {
        let value = self.node(value)?;
        let value = self.convert_to_category(value)?;
        let targets =
            value.levels().iter().map(|level| Target::Level(rename(level).trim().to_owned()));
        self.map_levels(value.step, targets.chain([Target::Unlisted]).collect(), &[])
    }

    /// Compiles whether a category has one of these levels.
    pub(super) fn is_one_of(&mut self, value: &Operand, levels: &[String]) -> Compiled {
        let mut table = vec![Value::from_number(0.0); value.levels().len() + 1];
        for level in levels {
            table[value.find_level(level)?] = Value::from_number(1.0);
        }
        self.spend(levels.len())?;
        self.push(Step::Lookup(value.step, table), Kind::Boolean)
    }

    pub(super) fn unify_categories(
        &mut self,
        left: Operand,
        right: Operand,
    ) -> Compiled<(Operand, Operand)> {
        let (left, right) = (self.convert_to_category(left)?, self.convert_to_category(right)?);
        // A single level is usually a constant, which may spell one of the other levels differently, as 1 does `01`.
        let respelled = match right.levels() {
            [only] => left.find_level(only).ok().map(|index| vec![left.levels()[index].clone()]),
            _ => None,
        };
        let right_levels = respelled.unwrap_or_else(|| right.levels().to_vec());
        let order = [left.levels(), &right_levels].concat();
        let mut convert = |step: usize, levels: &[String]| {
            let targets = levels.iter().cloned().map(Target::Level).chain([Target::Unlisted]);
            self.map_levels(step, targets.collect(), &order)
        };
        Ok((convert(left.step, left.levels())?, convert(right.step, &right_levels)?))
    }

    fn convert_to_category(&mut self, value: Operand) -> Compiled {
        let levels = match (&value.kind, self.domains[value.step].values.clone()) {
            (Kind::Category(_), _) => return Ok(value),
            (Kind::Boolean, _) => BOOLEAN_LEVELS.map(str::to_owned).into(),
            (Kind::Text(text), _) => vec![text.clone()],
            (Kind::Missing, _) => Vec::new(),
            (Kind::Number, Some(codes)) => {
                self.program.uses_codes = true;
                return self.index_codes(value, codes);
            }
            (Kind::Number | Kind::Date | Kind::Timestamp, _) => {
                return Err(format!(
                    "{} whose values are too many or not listed, but a category is needed; use cut(x, breaks) or \
                     factor(x, levels = c(1, 2, 3))",
                    value.describe()
                ));
            }
        };
        Ok(Operand { kind: Kind::Category(levels), ..value })
    }

    /// Turns a number into a category with these codes as its levels.
    fn index_codes(&mut self, value: Operand, codes: Vec<f64>) -> Compiled {
        self.spend(codes.len())?;
        let kind = Kind::Category(codes.iter().copied().map(format_number).collect());
        let category = self.push(Step::Unary(Unary::Position(codes), value.step), kind)?;
        Ok(Operand { name: value.name, ..category })
    }

    /// Gives each named level its target, and the others the `default` or else themselves.
    fn apply_rules(
        &mut self,
        value: Operand,
        rules: &[(String, Target)],
        default: Option<Target>,
    ) -> Compiled {
        let value = if value.kind == Kind::Number && default.is_some() {
            self.index_codes(
                value,
                rules.iter().map(|(old, _)| parse_code(old)).collect::<Compiled<_>>()?,
            )?
        } else {
            self.convert_to_category(value)?
        };
        self.spend(rules.len())?;
        let mut named = vec![None; value.levels().len()];
        for (old, target) in rules {
            if named[value.find_level(old)?].replace(target.clone()).is_some() {
                return Err(format!("the level '{old}' is named twice"));
            }
        }
        let is_numeric = |(_, target): &(String, Target)| matches!(target, Target::Value(value) if *value != Value::MISSING);
        let unlisted = if rules.iter().any(is_numeric) {
            Target::Value(Value::UNDEFINED)
        } else {
            Target::Unlisted
        };
        let targets = named.into_iter().zip(value.levels()).map(|(target, level)| {
            target.or_else(|| default.clone()).unwrap_or_else(|| Target::Level(level.clone()))
        });
        let targets = targets.chain([default.clone().unwrap_or(unlisted)]).collect();
        let order = rules.iter().filter_map(|(_, target)| match target {
            Target::Level(level) => Some(level.clone()),
            _ => None,
        });
        self.map_levels(value.step, targets, &order.collect::<Vec<_>>())
    }

    /// Looks up the target of each level index. The result's levels are those of `order`, and then the other targets.
    fn map_levels(&mut self, step: usize, targets: Vec<Target>, order: &[String]) -> Compiled {
        let named = targets.iter().filter_map(|target| match target {
            Target::Level(level) => Some(level),
            _ => None,
        });
        let (mut indices, mut levels) = (BTreeMap::new(), Vec::new());
        for level in order.iter().chain(named) {
            if level.is_empty() {
                return Err(
                    "a level cannot be an empty text; write NA for a missing value".to_owned()
                );
            }
            indices.entry(level).or_insert_with(|| {
                levels.push(level.clone());
                levels.len() - 1
            });
        }
        let entry = |target: &Target| match target {
            Target::Level(level) => Value::from_number(indices[level] as f64),
            Target::Unlisted => Value::from_number(indices.len() as f64),
            Target::Value(value) => *value,
        };
        self.push(Step::Lookup(step, targets.iter().map(entry).collect()), Kind::Category(levels))
    }
}

impl Operand {
    fn levels(&self) -> &[String] {
        if let Kind::Category(levels) = &self.kind { levels } else { &[] }
    }

    /// Returns the index of a level. Numeric levels also match by value, so `1` matches `01`.
    pub(super) fn find_level(&self, wanted: &str) -> Compiled<usize> {
        let levels = self.levels();
        let is_same_number =
            |level: &String| level.parse::<f64>().is_ok_and(|number| wanted.parse() == Ok(number));
        let index = levels.iter().position(|level| level == wanted);
        index.or_else(|| levels.iter().position(is_same_number)).ok_or_else(|| {
            let subject = self.name.as_deref().unwrap_or("the category");
            let shown = levels[..levels.len().min(MAX_SHOWN_LEVELS)].join(", ");
            let more = if levels.len() > MAX_SHOWN_LEVELS { ", ..." } else { "" };
            format!("{subject} has no level '{wanted}'; its levels are: {shown}{more}")
        })
    }
}

fn parse_code(text: &str) -> Compiled<f64> {
    let number = text.parse().ok().filter(|number: &f64| number.is_finite());
    number.ok_or_else(|| format!("'{text}' is not a number, but the column holds numbers"))
}
