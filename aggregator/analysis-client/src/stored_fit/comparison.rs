//! Compares a model's linear predictor at two settings of its columns, such as `age=70` and `age=50`.

use anyhow::{Context as _, Result, bail, ensure};
use tributary_analysis_rounds::regression::{Factor, Predictor, Regression};

use crate::expression::text::{is_name, split, unquote};
use super::{StoredColumn, StoredFit};
use crate::expression::quantity::find_level;

/// The name by which a model with agency effects knows a row's agency.
pub(super) const AGENCY: &str = "agency";

/// Values of some of the [`Columns`], encoded as the cells of a row. The other cells are NaN.
#[derive(Debug, Clone)]
pub(super) struct Setting(pub Vec<f64>);

impl Setting {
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

/// The columns of a fit, followed by the agency if it has terms, and the terms as functions of them.
pub(super) struct Columns<'a> {
    pub model: &'a Regression,
    pub all: Vec<StoredColumn>,
    predictor: Predictor,
}

impl<'a> Columns<'a> {
    pub fn new(fit: &'a StoredFit) -> Result<Self> {
        let (model, mut all) = (fit.model()?, fit.columns.clone());
        if model.agency_effects {
            all.push(StoredColumn::Category {
                name: AGENCY.to_owned(),
                values: fit.agencies.clone(),
            });
        }
        Ok(Self { model, all, predictor: fit.predictor()? })
    }

    /// Returns the index of a column on the formula's right side.
    pub fn find(&self, name: &str) -> Result<usize> {
        let factors = self.predictor.terms().iter().flatten();
        let mut used: Vec<usize> = factors.map(|factor| self.column_of(*factor)).collect();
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
        let mut setting = Setting(vec![f64::NAN; self.all.len()]);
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
                let number: f64 = value
                    .parse()
                    .ok()
                    .with_context(|| format!("{name} needs a number, not {value:?}"))?;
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

    /// Returns the columns that share an interaction with `column`.
    pub fn partners(&self, column: usize) -> Vec<usize> {
        let columns = |term: &Vec<Factor>| -> Vec<usize> {
            term.iter().map(|factor| self.column_of(*factor)).collect()
        };
        let terms =
            self.predictor.terms().iter().map(columns).filter(|term| term.contains(&column));
        let mut partners: Vec<usize> = terms.flatten().filter(|other| *other != column).collect();
        partners.sort_unstable();
        partners.dedup();
        partners
    }

    /// Returns the weights of the coefficients in the linear predictor at `left` minus that at `right`. Both set the same
    /// columns. Another column cancels unless it interacts with one of these, and then needs a value in `at`.
    pub fn difference(&self, left: &Setting, right: &Setting, at: &Setting) -> Result<Vec<f64>> {
        if let Some(column) =
            (0..self.all.len()).find(|column| left.has(*column) != right.has(*column))
        {
            let name = self.all[column].name();
            bail!("{name} has a value on only one side of `vs`; give it on both sides");
        }
        let weight = |term: &Vec<Factor>| -> Result<f64> {
            let (compared, others): (Vec<Factor>, Vec<Factor>) =
                term.iter().partition(|factor| left.has(self.column_of(**factor)));
            let change = self.product(&compared, left)? - self.product(&compared, right)?;
            Ok(if change == 0.0 { 0.0 } else { change * self.product(&others, at)? })
        };
        self.predictor.terms().iter().map(weight).collect()
    }

    fn product(&self, factors: &[Factor], setting: &Setting) -> Result<f64> {
        let value = |factor: &Factor| {
            let column = self.column_of(*factor);
            let name = self.all[column].name();
            ensure!(
                setting.has(column),
                "the result depends on {name}, because the model has an interaction with it; give its value with --at"
            );
            self.predictor.factor(*factor, &setting.0, setting.0[column] as usize).with_context(|| {
                format!(
                    "the model has no value at {name}={}: it is not among the model's levels, or a function of it is undefined",
                    self.decode(setting, column)
                )
            })
        };
        factors.iter().map(value).product()
    }

    fn column_of(&self, factor: Factor) -> usize {
        let input = self.model.inputs.get(factor.input);
        let position = |name: &str| self.all.iter().position(|column| column.name() == name);
        input.and_then(|input| position(&input.quantity.column)).unwrap_or(self.all.len() - 1)
    }
}
