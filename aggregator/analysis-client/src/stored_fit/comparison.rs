//! Compares a model's linear predictor at two settings of its columns, such as `age=70` and `age=50`.

use anyhow::{Context as _, Result, bail, ensure};
use tributary_analysis_rounds::derived::{
    Definition, Domain, Program, State, Type, Value, is_same_name,
};
use tributary_analysis_rounds::regression::{Factor, Predictor, Regression};
use tributary_value::calendar::Moment;
use tributary_value::terminal::printable;

use super::{StoredColumn, StoredFit, Variables};
use crate::expression::quantity::find_level;
use crate::expression::text::{is_name, split, unquote};

/// The name by which a model with agency effects knows a row's agency.
pub(super) const AGENCY: &str = "agency";

/// Values of some of the [`Columns`], encoded as the cells of a row. The other cells are NaN.
#[derive(Debug, Clone)]
pub(super) struct Setting(pub Vec<f64>);

impl Setting {
    pub fn empty(columns: usize) -> Self {
        Self(vec![f64::NAN; columns])
    }

    /// Returns the setting with the values of `other` where it has none.
    fn or(&self, other: &Self) -> Self {
        Self(
            self.0
                .iter()
                .zip(&other.0)
                .map(|(own, other)| if own.is_nan() { *other } else { *own })
                .collect(),
        )
    }

    pub fn has(&self, column: usize) -> bool {
        !self.0[column].is_nan()
    }

    /// Returns the setting with one more value.
    pub fn with(&self, column: usize, cell: f64) -> Self {
        let mut setting = self.clone();
        setting.0[column] = cell;
        setting
    }
}

/// The columns of a fit, followed by those that only its derived variables read and by the agency if it has terms, and
/// the terms as functions of them.
pub(super) struct Columns<'a> {
    pub model: &'a Regression,
    pub all: Vec<StoredColumn>,
    predictor: Predictor,
    variables: &'a Variables,
}

impl<'a> Columns<'a> {
    pub fn new(fit: &'a StoredFit) -> Result<Self> {
        let (model, mut all) = (fit.model()?, fit.columns.clone());
        for (name, kind) in &fit.variables.inputs {
            if fit.columns.iter().all(|column| column.name() != name) {
                all.push(match (name.clone(), kind.clone()) {
                    (name, Type::Category(values)) => StoredColumn::Category { name, values },
                    (name, Type::Number(own) | Type::Date(own) | Type::Timestamp(own)) => {
                        StoredColumn::Number { name, min: own.min, max: own.max }
                    }
                });
            }
        }
        if model.agency_effects {
            all.push(StoredColumn::Category {
                name: AGENCY.to_owned(),
                values: fit.agencies.clone(),
            });
        }
        Ok(Self { model, all, predictor: fit.predictor()?, variables: &fit.variables })
    }

    /// Returns the index of a column on the formula's right side, or of one from which such a column is derived.
    pub fn find(&self, name: &str) -> Result<usize> {
        let factors = self.predictor.terms().iter().flatten();
        let mut used: Vec<usize> = factors.map(|factor| self.column_of(*factor)).collect();
        let sources =
            used.iter().flat_map(|column| self.variables.sources_of(self.all[*column].name()));
        used.extend(sources.filter_map(|name| self.position(&name)).collect::<Vec<_>>());
        used.sort_unstable();
        used.dedup();
        let names =
            || used.iter().map(|column| self.all[*column].name()).collect::<Vec<_>>().join(", ");
        let exact = used.iter().find(|column| self.all[**column].name() == unquote(name));
        let found =
            exact.or_else(|| used.iter().find(|column| is_name(name, self.all[**column].name())));
        found.copied().with_context(|| {
            format!("the model has no column {name:?}; its columns are: {}", names())
        })
    }

    /// Parses texts such as `age=70, sex=female`.
    pub fn parse<T: AsRef<str>>(&self, texts: &[T]) -> Result<Setting> {
        let mut setting = Setting::empty(self.all.len());
        for item in texts.iter().flat_map(|text| split(text.as_ref(), ",")) {
            let name = split(item, "=")[0];
            let Some(value) = item[name.len()..].trim_start().strip_prefix('=') else {
                bail!(
                    "expected COLUMN=VALUE, but found {item:?}; put a value that has a comma in quotes"
                );
            };
            let column = self.find(name)?;
            ensure!(!setting.has(column), "{name} has two values; give one");
            setting.0[column] = self.encode(column, unquote(value.trim()))?;
        }
        Ok(setting)
    }

    /// Returns the cell for a column's value.
    pub fn encode(&self, column: usize, value: &str) -> Result<f64> {
        match &self.all[column] {
            StoredColumn::Category { name, values } => Ok(find_level(values, value, name)? as f64),
            StoredColumn::Number { name, min, max } => {
                let epoch = Moment::from_seconds(0);
                let number = (value.parse().ok())
                    .or_else(|| Moment::parse(value).map(|date| epoch.days_to(date)))
                    .with_context(|| format!("{name} needs a number or a date, not {value:?}"))?;
                ensure!(
                    (*min..=*max).contains(&number),
                    "{name}={value} is outside the bounds of {name}, which are {min} to {max}"
                );
                Ok(number)
            }
        }
    }

    /// Returns the value that a setting gives a column.
    pub fn decode(&self, setting: &Setting, column: usize) -> String {
        match &self.all[column] {
            StoredColumn::Category { values, .. } => values[setting.0[column] as usize].clone(),
            StoredColumn::Number { .. } => setting.0[column].to_string(),
        }
    }

    /// Returns the other columns on which the effect of `column` depends: those of its interactions, and those that
    /// derived variables read beside it. A column that `at` sets is not traced to its sources.
    pub fn partners(&self, column: usize, at: &Setting) -> Vec<usize> {
        let (compared, given) =
            (Setting::empty(self.all.len()).with(column, 0.0), at.with(column, 0.0));
        let mut partners = Vec::new();
        for term in self.predictor.terms() {
            let own = || term.iter().map(|factor| self.column_of(*factor));
            if own().any(|own| self.depends_on(own, &compared)) {
                for own in own() {
                    let is_traced = self.depends_on(own, &given);
                    partners.extend(if is_traced { self.sources(own, &given) } else { vec![own] });
                }
            }
        }
        partners.retain(|other| *other != column);
        partners.sort_unstable();
        partners.dedup();
        partners
    }

    /// Returns the weights of the coefficients in the linear predictor at `left` minus that at `right`. Both set the same
    /// columns, and variables that are derived from these follow them. Another column cancels unless it interacts with
    /// one of these or is read beside it, and then needs a value in `at`.
    pub fn difference(&self, left: &Setting, right: &Setting, at: &Setting) -> Result<Vec<f64>> {
        if let Some(column) =
            (0..self.all.len()).find(|column| left.has(*column) != right.has(*column))
        {
            let name = self.all[column].name();
            bail!("{name} has a value on only one side of `vs`; give it on both sides");
        }
        let weight = |term: &Vec<Factor>| -> Result<f64> {
            let (compared, others): (Vec<Factor>, Vec<Factor>) =
                term.iter().partition(|factor| self.depends_on(self.column_of(**factor), left));
            let change =
                self.product(&compared, &left.or(at))? - self.product(&compared, &right.or(at))?;
            Ok(if change == 0.0 { 0.0 } else { change * self.product(&others, at)? })
        };
        self.predictor.terms().iter().map(weight).collect()
    }

    /// Returns a warning if a compared variable is derived from one column, which other terms read too. These terms stay
    /// fixed, although they change with the variable in the data.
    pub fn warn_about_fixed_terms(&self, compared: &Setting) -> Option<String> {
        let nothing = Setting::empty(self.all.len());
        let factors = self.predictor.terms().iter().flatten();
        let fixed: Vec<usize> = factors
            .map(|factor| self.column_of(*factor))
            .filter(|column| !self.depends_on(*column, compared))
            .flat_map(|column| self.sources(column, &nothing))
            .collect();
        (0..self.all.len()).filter(|column| compared.has(*column)).find_map(|column| {
            let sources = self.sources(column, &nothing);
            let first = *sources.first()?;
            let (name, source) = (self.all[column].name(), self.all[first].name());
            (fixed.contains(&first) && sources.iter().all(|other| *other == first)).then(|| {
                printable(&format!(
                    "{name} is derived from {source}, whose other terms are held fixed. For the whole effect, \
                     compare values of {source}."
                ))
            })
        })
    }

    fn product(&self, factors: &[Factor], setting: &Setting) -> Result<f64> {
        let value = |factor: &Factor| {
            let column = self.column_of(*factor);
            let name = self.all[column].name();
            let setting = if setting.has(column) {
                setting.clone()
            } else {
                ensure!(
                    self.depends_on(column, setting),
                    "the result depends on {name}, because the model has an interaction with it; give its value with --at"
                );
                setting.with(column, self.derive(column, setting)?)
            };
            self.predictor.factor(*factor, &setting.0, setting.0[column] as usize).with_context(|| {
                format!(
                    "the model has no value at {name}={}: it is not among the model's levels, or a function of it is undefined",
                    self.decode(&setting, column)
                )
            })
        };
        factors.iter().map(value).product()
    }

    /// Computes the cell of a derived variable as a node does.
    fn derive(&self, column: usize, setting: &Setting) -> Result<f64> {
        let name = self.all[column].name();
        let given = |source: &str| match self.position(source) {
            Some(index) if setting.has(index) => Ok(index),
            Some(_) => Err(format!("the result depends on {source}; give its value with --at")),
            None => Err(format!(
                "this fit does not describe {source}. Print it again, which is free: `tributary regress --job ID \
                 --format json`"
            )),
        };
        let input_type = |source: &str| given(source).map(|index| self.input_type(index));
        let program = Program::compile(&self.steps_to(column, setting), &input_type)?;
        let cells = program.inputs.iter().filter_map(|source| given(source).ok());
        let (cells, mut results): (Vec<Value>, _) =
            (cells.map(|index| Value::from_number(setting.0[index])).collect(), Vec::new());
        program.run(&cells, &mut results);
        let output = program.output(name).context("the fit is damaged")?;
        let Value { number, state, .. } = results[output.position];
        ensure!(
            state == State::Present,
            "the model has no value here, because {name} is missing or undefined"
        );
        match (&output.kind, &self.all[column]) {
            (Type::Category(levels), _) => {
                self.encode(column, levels.get(number as usize).map_or("", String::as_str))
            }
            (Type::Date(_), _) => Ok(number.floor()),
            (_, StoredColumn::Number { min, max, .. }) => Ok(number.max(*min).min(*max)),
            _ => bail!("the fit is damaged: {name} is not a category"),
        }
    }

    fn input_type(&self, column: usize) -> Type {
        match (self.variables.inputs.get(self.all[column].name()), &self.all[column]) {
            (Some(kind), _) => kind.clone(),
            (None, StoredColumn::Category { values, .. }) => Type::Category(values.clone()),
            (None, StoredColumn::Number { min, max, .. }) => {
                Type::Number(Domain::from_bounds(*min, *max, false))
            }
        }
    }

    /// Whether a setting has the column, or one from which it is derived.
    fn depends_on(&self, column: usize, setting: &Setting) -> bool {
        self.sources(column, setting).into_iter().any(|source| setting.has(source))
    }

    /// Returns the columns from whose values a column follows: the column itself, unless it has to be derived.
    fn sources(&self, column: usize, setting: &Setting) -> Vec<usize> {
        let steps = self.steps_to(column, setting);
        let names = steps.iter().flat_map(|step| step.expression.columns());
        let names = names.filter(|name| steps.iter().all(|step| !is_same_name(&step.name, name)));
        if steps.is_empty() {
            vec![column]
        } else {
            names.filter_map(|name| self.position(name)).collect()
        }
    }

    fn steps_to(&self, column: usize, setting: &Setting) -> Vec<Definition> {
        let is_given = |name: &str| self.position(name).is_some_and(|index| setting.has(index));
        self.variables.steps_to(self.all[column].name(), &is_given)
    }

    fn position(&self, name: &str) -> Option<usize> {
        let exact = self.all.iter().position(|column| column.name() == name);
        exact.or_else(|| self.all.iter().position(|column| is_same_name(column.name(), name)))
    }

    fn column_of(&self, factor: Factor) -> usize {
        let input = self.model.inputs.get(factor.input);
        input.and_then(|input| self.position(&input.quantity.column)).unwrap_or(self.all.len() - 1)
    }
}
