//! Queries that request a statistical analysis instead of SQL sums: validation, public context, and the description for
//! a data steward.

use tributary_analysis_rounds::derived::is_same_name;
use tributary_analysis_rounds::{Analysis, Context, Shape, Variable, VariableKind};

use super::{Column, QuerySpec, Selection};
use tributary_settings::validation::{SpecError, require};
use tributary_value::terminal::printable;

/// Maximum number of secure aggregation rounds in an analysis.
const MAX_ROUNDS: u32 = 64;

/// Maximum length of the vector of sums in one round of an analysis. An agency's policy usually allows fewer.
const MAX_SUMS: usize = 1 << 20;

impl QuerySpec {
    /// Returns the query without the settings that only say how an analysis is shown. Queries that are then equal have
    /// the same sums.
    #[must_use]
    pub fn without_display(self) -> Self {
        Self { analysis: self.analysis.map(Analysis::without_display), ..self }
    }

    /// Returns the columns with whose values an analysis or a derived variable computes.
    pub fn computed_columns(&self) -> Vec<&str> {
        let mut names = self.analysis.as_ref().map_or_else(Vec::new, |own| own.method().columns());
        names.extend(self.derived.overlap.iter().flat_map(|overlap| overlap.columns()));
        let variables = self.derived.variables.iter();
        names.extend(variables.flat_map(|variable| variable.expression.columns()).cloned());
        let columns = self.columns.keys().map(String::as_str);
        columns.filter(|column| names.iter().any(|name| is_same_name(name, column))).collect()
    }

    /// Returns the number by which a column's cells are divided before an analysis sees them, so that a timestamp is
    /// a number of days with a fraction.
    pub fn cell_divisor(&self, column: &Column) -> f64 {
        column.units_per_day().filter(|_| self.methods.keeps_time_of_day()).unwrap_or(1.0)
    }

    /// Whether this is an analysis without noise.
    pub fn is_exact_analysis(&self) -> bool {
        self.analysis.is_some() && self.noise_multiplier == 0.0
    }

    /// Whether the query needs no limit on a person's rows. An analysis clips each person's total contribution, but
    /// marginal counts are scaled by the limit.
    pub(crate) fn can_use_all_rows_of_a_person(&self) -> bool {
        let clips_totals = !matches!(self.analysis, None | Some(Analysis::Marginals(_)));
        self.is_exact_analysis() || (clips_totals && self.methods.clips_person_totals())
    }

    /// Returns the analysis with its public context (column bounds and categories, the given agencies, and privacy
    /// settings), or `None` for an SQL query.
    pub fn analysis_at(&self, agencies: &[String]) -> Option<(&Analysis, Context)> {
        let analysis = self.analysis.as_ref()?;
        let context = Context {
            // `validate` refuses a column that is not in `self.columns`, so `filter_map` drops nothing.
            variables: analysis
                .method()
                .columns()
                .into_iter()
                .filter_map(|name| self.variable(name))
                .collect(),
            agencies: agencies.to_vec(),
            records_per_person: self.person.as_ref().map(|person| person.records),
            is_exact: self.is_exact_analysis(),
            methods: self.methods,
        };
        Some((analysis, context))
    }

    /// Returns a column as an analysis sees it.
    pub(crate) fn variable(&self, name: String) -> Option<Variable> {
        let kind = match self.columns.get(&name)? {
            column @ (Column::Number { min, max } | Column::Time { min, max, .. }) => {
                let divisor = self.cell_divisor(column);
                VariableKind::Number { min: min / divisor, max: max / divisor }
            }
            Column::Text { values } => VariableKind::Category { values: values.clone() },
        };
        Some(Variable { name, kind })
    }

    /// Checks the analysis for these agencies and returns its number of rounds and of sums per round, including the
    /// row account, or `None` for an SQL query.
    ///
    /// # Errors
    /// If its settings are invalid or it is too large.
    pub fn analysis_shape(&self, agencies: &[String]) -> Result<Option<Shape>, SpecError> {
        let Some((analysis, context)) = self.analysis_at(agencies) else { return Ok(None) };
        let shape = analysis.method().shape(&context);
        let shape = shape.map_err(|error| SpecError::new("analysis", printable(&error.0)))?;
        let shape = Shape { length: shape.length + self.account_layout().items.len(), ..shape };
        let fits =
            (1..=MAX_SUMS).contains(&shape.length) && (1..=MAX_ROUNDS).contains(&shape.rounds);
        let problem = format!(
            "may have at most {MAX_ROUNDS} rounds of {MAX_SUMS} sums: use fewer columns or groups"
        );
        require(fits, "analysis", &problem)?;
        Ok(Some(shape))
    }

    /// Validates the analysis settings that are independent of the agencies.
    pub(crate) fn check_analysis(&self, analysis: &Analysis) -> Result<(), SpecError> {
        let has_no_sql =
            self.groups.is_empty() && self.tables.is_empty() && self.answer == Selection::default();
        require(has_no_sql, "analysis", "cannot be combined with `groups`, `tables` or `answer`")?;
        let columns = analysis.method().columns();
        let are_listed =
            !columns.is_empty() && columns.iter().all(|name| self.columns.contains_key(name));
        let are_distinct =
            columns.iter().collect::<std::collections::BTreeSet<_>>().len() == columns.len();
        require(
            are_listed && are_distinct,
            "analysis",
            "must read one or more distinct columns that `columns` lists",
        )
    }

    /// Describes the analysis for a data steward, or returns `None` for an SQL query. The last line states what leaves
    /// the agency; its "noise of N times" gives the standard deviation of the noise. Column names and values come from
    /// the researcher, so control characters are removed.
    pub(crate) fn describe_analysis(&self, agencies: &[String]) -> Option<Vec<String>> {
        let (analysis, context) = self.analysis_at(agencies)?;
        let shape = self.analysis_shape(agencies).ok().flatten()?;
        let mut lines = analysis.method().describe(&context);
        lines.extend(self.describe_filter());
        if analysis.method().singles_out_agencies() {
            lines.push("The result has an estimate for each agency, beside its name.".to_owned());
        }
        lines.extend(self.describe_derived());
        lines.extend(self.describe_account());
        let vectors = match shape.rounds {
            1 => format!("The node sends one masked vector of {} sums", shape.length),
            rounds => format!(
                "In each of {rounds} rounds, the node sends one masked vector of {} sums",
                shape.length
            ),
        };
        let unit = match &self.person {
            Some(person) => format!("one person (all rows with the same {:?})", person.column),
            None => "one row".to_owned(),
        };
        let protection = if context.is_exact {
            "WITHOUT NOISE: a researcher who compares such results can learn the values of single rows".to_owned()
        } else {
            format!(
                "with noise of {:.3} times the largest possible contribution of {unit}",
                self.noise_multiplier
            )
        };
        lines.push(format!(
            "{vectors}. Only the total over all agencies is unmasked, {protection}."
        ));
        Some(lines.iter().map(|line| printable(line)).collect())
    }

    /// Returns the lines of the description that say which rows an analysis uses and which variables are derived. A
    /// summary puts them ahead of the method.
    pub fn describe_inputs(&self) -> Vec<String> {
        self.describe_filter().into_iter().chain(self.describe_derived()).collect()
    }

    fn describe_filter(&self) -> Option<String> {
        let condition =
            self.describe_condition(self.filter.as_ref()?, tributary_dp::Wording::Standard);
        Some(printable(&format!("Only rows where {condition} are used.")))
    }
}
