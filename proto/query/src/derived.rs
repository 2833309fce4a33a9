//! The derived variables of a query: which stored columns they read, their validation, and their description for a data
//! steward.
//!
//! [`QuerySpec::columns`] lists every stored column that a variable reads, so access checks see them all. It also lists
//! the variables that the query itself uses.

use std::collections::BTreeSet;

use tributary_analysis_rounds::derived::{
    Definition, Domain, OVERLAP_WEIGHT, OverlapReader, Program, Type, find_ancestors, is_same_name,
};
use tributary_analysis_rounds::{Analysis, AnalysisError, Context};
use tributary_value::terminal::printable;

use super::check::{MAX_VALUES, check_name};
use super::{Column, QuerySpec, TimePart, TimeUnit};
use tributary_settings::validation::{SpecError, check_line, require};

const FIELD: &str = "derived";

/// Maximum length of an expression in characters, which the parser limits too.
const MAX_EXPRESSION_CHARS: usize = 4000;

/// Maximum number of powers, exponentials and logarithms for one row. These functions are faster for some operands, so the
/// limit bounds how much a researcher can change the time of a chosen row.
const MAX_SLOW_CALLS: usize = 39;

impl QuerySpec {
    /// Whether the node computes the query column `name` from other columns.
    pub fn is_derived(&self, name: &str) -> bool {
        self.columns.get(name).is_some_and(|column| self.derived.computes(column.source(name)))
    }

    /// Returns the query columns that the node reads from the dataset.
    pub fn stored_columns(&self) -> impl Iterator<Item = (&String, &Column)> + Clone {
        self.columns.iter().filter(|(name, column)| !self.derived.computes(column.source(name)))
    }

    /// Returns the query column for a stored column that an expression names.
    pub fn find_input(&self, name: &str) -> Option<(&String, &Column)> {
        let mut whole = self.stored_columns().filter(|(own, column)| column.source(own) == *own);
        let exact = whole.clone().find(|(own, _)| *own == name);
        exact.or_else(|| whole.find(|(own, _)| is_same_name(own, name)))
    }

    /// Compiles the derived variables against the query's columns.
    ///
    /// # Errors
    /// If an expression does not suit its columns, or names one that the query does not list.
    pub fn compile_derived(&self) -> Result<Program, SpecError> {
        Program::compile(&self.derived.variables, &|name| self.input_type(name))
            .map_err(to_spec_error)
    }

    /// Returns the type with which expressions read a stored column.
    ///
    /// # Errors
    /// If the query does not list the column, or reads only a part of a date.
    pub fn input_type(&self, name: &str) -> Result<Type, String> {
        match self.find_input(name) {
            Some((name, Column::Number { min, max })) => {
                Ok(Type::Number(match self.derived.codes.get(name) {
                    Some(codes) => Domain::from_values(codes.iter().copied()),
                    None => Domain::from_bounds(*min, *max, false),
                }))
            }
            Some((_, Column::Text { values })) => Ok(Type::Category(values.clone())),
            Some((_, column @ Column::Time { min, max, .. })) => {
                let units =
                    column.units_per_day().ok_or("a date must be read in days or seconds")?;
                let (min, max) = (min / units, max / units);
                Ok(if column.is_timestamp() && self.methods.keeps_time_of_day() {
                    Type::Timestamp(Domain::from_bounds(min, max, false))
                } else {
                    Type::Date(Domain::from_bounds(min.floor(), max.floor(), true))
                })
            }
            None => Err(format!("it reads {name:?}, which `columns` does not list")),
        }
    }

    /// Resolves the propensity model, if there is one, against the query's columns.
    ///
    /// # Errors
    /// If the model is malformed, or reads a column that the query does not list.
    pub fn overlap_reader(&self) -> Result<Option<OverlapReader>, SpecError> {
        let Some(overlap) = &self.derived.overlap else { return Ok(None) };
        let names = overlap.columns().into_iter().filter(|name| name != OVERLAP_WEIGHT);
        let context = Context {
            // The model refuses a column that is not among the variables.
            variables: names.filter_map(|name| self.variable(name)).collect(),
            agencies: Vec::new(),
            records_per_person: None,
            is_exact: self.is_exact_analysis(),
            methods: self.methods,
        };
        overlap.reader(&context).map(Some).map_err(to_spec_error)
    }

    /// Returns, in lower case, the names of everything from which these query columns are computed.
    pub(crate) fn find_ancestors<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> BTreeSet<String> {
        let sources =
            names.filter_map(|name| Some(self.columns.get(name)?.source(name).to_lowercase()));
        let mut roots: BTreeSet<String> = sources.collect();
        let overlap = self.derived.overlap.iter().filter(|_| roots.contains(OVERLAP_WEIGHT));
        let covariates: Vec<String> =
            overlap.flat_map(|overlap| overlap.columns()).map(|name| name.to_lowercase()).collect();
        roots.extend(covariates.clone());
        find_ancestors(&self.derived.variables, &roots).into_iter().chain(covariates).collect()
    }

    /// Validates the derived variables. The query's columns must be valid.
    pub(crate) fn check_derived(&self) -> Result<(), SpecError> {
        let derived = &self.derived;
        if tributary_settings::serde_defaults::is_default(derived) {
            return self.check_slow_calls(&Program::default());
        }
        let is_listed = |name: &String| self.columns.contains_key(name);
        let are_valid =
            derived.codes.iter().all(|(name, codes)| is_listed(name) && codes.len() <= MAX_VALUES);
        require(
            are_valid,
            FIELD,
            "may list at most 1,000 codes, and only for the query's columns",
        )?;
        let program = self.compile_derived()?;
        for Definition { name, expression } in &derived.variables {
            check_name(FIELD, name)?;
            check_line(FIELD, expression.text(), MAX_EXPRESSION_CHARS)?;
            // Otherwise a data steward could mistake the variable for a stored column, or the reverse.
            let stored = self.stored_columns().map(|(own, column)| column.source(own));
            let mut taken = stored.chain(self.person.iter().map(|person| person.column.as_str()));
            let is_weight = derived.overlap.is_some() && is_same_name(name, OVERLAP_WEIGHT);
            let is_free = !is_weight && !taken.any(|other| is_same_name(other, name));
            require(
                is_free,
                FIELD,
                format!("{name:?} is the name of a column; choose another name"),
            )?;
        }
        for (name, column) in self.columns.iter().filter(|(name, _)| self.is_derived(name)) {
            let fits =
                match (program.output(column.source(name)).map(|output| &output.kind), column) {
                    (None, weight) => *weight == Column::Number { min: 0.0, max: 1.0 },
                    (Some(Type::Number(_)), Column::Number { .. })
                    | (Some(Type::Date(_) | Type::Timestamp(_)), Column::Time { .. })
                    | (Some(Type::Category(_)), _) => true,
                    (Some(_), _) => false,
                };
            require(fits, FIELD, format!("{name:?} has another type than `columns` gives it"))?;
        }
        let problem = "a propensity model is allowed only in an analysis that uses its weights";
        let is_used = self.analysis.is_some() && self.columns.contains_key(OVERLAP_WEIGHT);
        require(derived.overlap.is_none() || is_used, FIELD, problem)?;
        self.overlap_reader()?;
        self.check_slow_calls(&program)
    }

    /// Applies [`MAX_SLOW_CALLS`] to the derived variables, the propensity model and the analysis together. An
    /// analysis without noise makes no promise about its running time.
    fn check_slow_calls(&self, program: &Program) -> Result<(), SpecError> {
        if !self.methods.limits_slow_calls() || self.is_exact_analysis() {
            return Ok(());
        }
        let propensity =
            self.derived.overlap.iter().map(|overlap| overlap.model.count_slow_calls());
        let calls = propensity
            .chain(self.analysis.as_ref().map(Analysis::count_slow_calls))
            .fold(program.count_slow_calls(), usize::saturating_add);
        let problem = format!(
            "its terms, groups and derived variables take {calls} powers, exponentials and logarithms for \
             each row, but at most {MAX_SLOW_CALLS} are possible with noise; remove some, or ask the agencies to store \
             the transformed columns"
        );
        require(calls <= MAX_SLOW_CALLS, "analysis", problem)
    }

    /// Says how each variable is computed.
    pub(crate) fn describe_derived(&self) -> Vec<String> {
        // A variable that a formula writes out is named after its expression.
        let variables = self.derived.variables.iter().map(|Definition { name, expression }| {
            if name == expression.text() {
                format!("The node computes {name} from each row.")
            } else {
                format!("The node computes {name:?} from each row, as {}.", expression.text())
            }
        });
        let weights = self.derived.overlap.iter().map(|overlap| {
            format!(
                "The node computes {OVERLAP_WEIGHT}, a number between 0 and 1, from each row: it is the probability of \
                 the treatment that the row did not get, according to the logistic model {}, whose coefficients the \
                 researcher supplies.",
                overlap.model.formula()
            )
        });
        variables.chain(weights).map(|line| printable(&line)).collect()
    }
}

impl Column {
    /// Whether the column is read to the second.
    pub fn is_timestamp(&self) -> bool {
        matches!(self, Self::Time { part: TimePart::Unit(TimeUnit::Second), .. })
    }

    /// Returns how many of a date column's units make a day, if it is read in days or in seconds.
    pub fn units_per_day(&self) -> Option<f64> {
        match self {
            Self::Time { part: TimePart::Unit(TimeUnit::Day), .. } => Some(1.0),
            Self::Time { part: TimePart::Unit(TimeUnit::Second), .. } => Some(86_400.0),
            _ => None,
        }
    }
}

fn to_spec_error(error: AnalysisError) -> SpecError {
    SpecError::new(FIELD, printable(&error.0))
}

#[cfg(test)]
mod tests {
    use tributary_analysis_rounds::derived::Overlap;
    use tributary_analysis_rounds::descriptive::{self, Characteristic, Summary};
    use tributary_analysis_rounds::regression::{
        CoxOptions, Factor, Input, Quantity, Regression, Response, Transformation,
    };

    use super::super::tests::spec;
    use super::super::{Methods, Person};
    use super::*;
    use tributary_dp::Wording;

    /// Returns a query that sums `x`, which it derives from `a` and `b`.
    fn deriving(expression: &str) -> QuerySpec {
        let mut spec = QuerySpec { methods: Methods::Version14, ..spec() };
        spec.columns.retain(|name, _| name == "x");
        spec.columns.extend(
            ["a", "b"].map(|name| (name.to_owned(), Column::Number { min: 1.0, max: 2.0 })),
        );
        let expression = expression.to_owned().try_into().unwrap();
        spec.derived.variables.push(Definition { name: "x".to_owned(), expression });
        spec
    }

    #[test]
    fn stewards_and_access_checks_see_the_expression_and_its_columns() {
        let derived = deriving("a / B");
        derived.validate().unwrap();
        assert_eq!(Vec::from_iter(derived.sources()), ["a", "b"]);
        let lines = derived.describe_query(Wording::Standard);
        assert!(
            lines.contains(&"The node computes \"x\" from each row, as a / B.".to_owned()),
            "{lines:?}"
        );
        let json = serde_json::to_string(&derived).unwrap();
        assert_eq!(serde_json::from_str::<QuerySpec>(&json).unwrap(), derived);
        assert!(serde_json::from_str::<QuerySpec>(&json.replace("a / B", "a /")).is_err());
        assert!(!serde_json::to_string(&spec()).unwrap().contains("derived"));
    }

    /// Returns a logistic model of `a` that has this many powers of `b`, and as many squares.
    fn model_with_powers(count: usize) -> Regression {
        let input = |index: usize| {
            let operations =
                vec![Transformation::Power(1.1 + index as f64 / 100.0), Transformation::Power(2.0)];
            let quantity = Quantity { column: "b".into(), operations };
            Input { quantity, levels: Vec::new(), spline: None }
        };
        Regression {
            response: Response::Logistic { outcome: Quantity::from_column("a") },
            inputs: (0..count).map(input).collect(),
            terms: (0..count).map(|input| vec![Factor { input, level: None }]).collect(),
            intercept: true,
            weight: None,
            agency_effects: false,
            cox: CoxOptions::default(),
        }
    }

    #[test]
    fn analyses_and_propensity_models_count_towards_the_limit_on_powers_and_logarithms() {
        let regression = |powers| Some(Analysis::Regression(model_with_powers(powers)));
        let weighted = |propensity_powers: usize| {
            let mut spec = QuerySpec { analysis: regression(20), ..deriving("log(a) + exp(b)") };
            spec.columns.insert(OVERLAP_WEIGHT.into(), Column::Number { min: 0.0, max: 1.0 });
            spec.derived.overlap = Some(Box::new(Overlap {
                model: model_with_powers(propensity_powers),
                coefficients: vec![0.1; propensity_powers + 1],
            }));
            spec
        };
        weighted(17).check_derived().unwrap();
        let plain = QuerySpec { analysis: regression(40), methods: Methods::Version14, ..spec() };
        let operations = vec![Transformation::Power(1.1); 8];
        let factor = descriptive::Factor { column: "x".into(), numbers: vec![1.0], operations };
        let summary = Summary {
            groups: vec![factor.clone()],
            characteristics: vec![Characteristic::Category(factor); 4],
            weight: None,
            quartiles: Vec::new(),
            unweighted: false,
        };
        let table = QuerySpec { analysis: Some(Analysis::Summary(summary)), ..plain.clone() };
        for spec in [&weighted(18), &plain, &table] {
            let error = spec.check_derived().unwrap_err().to_string();
            assert!(error.contains("take 40 powers"), "{error}");
        }
        QuerySpec { noise_multiplier: 0.0, ..plain.clone() }.check_derived().unwrap();
        QuerySpec { methods: Methods::Version13, ..plain }.check_derived().unwrap();
    }

    #[test]
    fn a_variable_cannot_read_an_unlisted_column_or_take_the_name_of_another() {
        let person = Some(Person { column: "X".into(), records: 1 });
        let mut mistyped = deriving("a + b");
        mistyped.columns.insert("x".into(), Column::Text { values: Vec::new() });
        for (spec, expected) in [
            (deriving("a + secret"), "`columns` does not list"),
            (deriving("x + 1"), "`columns` does not list"),
            (deriving("a +\n b"), "on one line"),
            (QuerySpec { person, ..deriving("a") }, "is the name of a column"),
            (mistyped, "another type"),
        ] {
            let error = spec.validate().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
