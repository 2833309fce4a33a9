//! Compiles an analysis request and its `--where` condition into the typed query that agencies receive.

use anyhow::{Context as _, anyhow, bail, ensure};
use tributary_job::query::{Column, MAX_VALUES, QuerySpec, Selection, TimePart, TimeUnit};
use tributary_settings::nearest::nearest;
use tributary_sql::{Kind, ParsedQuery, Refusal};

use crate::{ColumnInfo, ColumnKind, Options, Request, Schema};

/// Maximum number of distinct values that [`ColumnKind::Number`] lists, unless the request needs long lists.
const MAX_LISTED_NUMBERS: usize = 100;

/// A placeholder noise multiplier. The caller calibrates it to the requested epsilon once the job's plan is known.
const UNCALIBRATED_NOISE: f64 = 20.0;

/// An analysis request with the shared options, validated as far as possible without the dataset.
pub struct AnalysisQuery<'a> {
    /// The options that are specific to this analysis command, such as a regression's formula.
    pub request: &'a dyn Request,
    /// The options that all analysis commands have, such as `--epsilon` and `--where`.
    pub options: &'a Options,
    condition: Option<ParsedQuery>,
    /// The columns that the request names, or `None` if it takes all usable columns.
    named_columns: Option<Vec<String>>,
}

impl<'a> AnalysisQuery<'a> {
    /// Parses the request's formula and the condition.
    ///
    /// # Errors
    /// Fails if the formula or the condition is malformed.
    pub fn new(request: &'a dyn Request, options: &'a Options) -> anyhow::Result<Self> {
        options.check()?;
        ensure!(
            request.needs_rounds()
                || (options.epsilon.is_none() && options.condition.is_none() && !options.plan),
            "this request reads no records and spends no privacy budget: leave out --epsilon, --where and --plan"
        );
        let condition = options.condition.as_deref().map(ParsedQuery::from_condition);
        let condition = condition.transpose().map_err(locate_in_condition).context("--where")?;
        Ok(Self { request, options, condition, named_columns: request.columns()? })
    }

    /// Whether the request takes all usable columns, in addition to [`Self::named_columns`].
    pub fn takes_all_columns(&self) -> bool {
        self.named_columns.is_none()
    }

    /// Returns the columns that the request and the condition name, each once.
    pub fn named_columns(&self) -> Vec<String> {
        let mut names = self.named_columns.clone().unwrap_or_default();
        for name in self.condition.iter().flat_map(ParsedQuery::columns) {
            if !names.iter().any(|known| known.to_lowercase() == name.to_lowercase()) {
                names.push(name);
            }
        }
        names
    }

    /// Converts the SQL schema to the analysis schema, and returns it with a note that lists any unusable columns.
    /// `agencies` has each agency's name and declared number of rows.
    ///
    /// # Errors
    /// If the request names a column that is unknown or unusable.
    pub fn schema(
        &self,
        columns: &tributary_sql::Schema,
        agencies: Vec<(String, u64)>,
    ) -> anyhow::Result<(Schema, Vec<String>)> {
        let (dataset, person) = (self.request.dataset(), self.options.person.as_ref());
        let max_listed =
            if self.request.needs_long_lists() { MAX_VALUES } else { MAX_LISTED_NUMBERS };
        let (mut usable, mut unusable) = (Vec::new(), Vec::new());
        for (name, kind) in columns.columns().iter().filter(|(name, _)| Some(name) != person) {
            match column_kind(kind, max_listed) {
                Some(kind) => usable.push(ColumnInfo { name: name.clone(), kind }),
                None => unusable.push(name.as_str()),
            }
        }
        for name in self.named_columns.iter().flatten() {
            ensure!(
                Some(name) != person,
                "{name} identifies persons (--person), so it cannot also be analysed"
            );
            ensure!(
                !unusable.contains(&name.as_str()),
                "{name} is empty, or has neither numeric bounds nor a list of at most 1,000 values, so it cannot be analysed"
            );
            if !usable.iter().any(|column| column.name == *name) {
                return Err(unknown_column(
                    dataset,
                    name,
                    usable.iter().map(|column| column.name.as_str()),
                ));
            }
        }
        let notes = (self.takes_all_columns() && !unusable.is_empty()).then(|| {
            let names = unusable.join(", ");
            format!("these columns are omitted, because they are empty or have neither bounds nor a list of at most \
                1,000 values: {names}")
        });
        let schema = Schema {
            dataset: dataset.to_owned(),
            columns: usable,
            agencies,
            person_column: person.cloned(),
            is_exact: self.options.epsilon().is_none(),
            is_local: false,
            seed: None,
        };
        Ok((schema, notes.into_iter().collect()))
    }

    /// Returns the typed query, whose noise is not calibrated yet, and remarks about its condition.
    ///
    /// # Errors
    /// If the request or the condition does not fit the columns.
    pub fn compile(
        &self,
        columns: &tributary_sql::Schema,
        schema: &Schema,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)> {
        let analysis = self.request.compile(schema)?;
        let compiled_condition = self.condition.as_ref().map(|condition| {
            condition.compile_with_remarks(columns, &tributary_sql::Options::default())
        });
        let (mut query_columns, filter, remarks) =
            match compiled_condition.transpose().map_err(locate_in_condition).context("--where")? {
                Some((count_query, remarks)) => (count_query.columns, count_query.filter, remarks),
                None => Default::default(),
            };
        for name in analysis.method().columns() {
            let column = query_column(schema.column(&name)?);
            if let Some(known) =
                query_columns.insert(name.clone(), column.clone()).filter(|known| *known != column)
            {
                check_compatible_definitions(&name, &known, &column)?;
            }
        }
        let query = QuerySpec {
            columns: query_columns,
            filter,
            groups: Vec::new(),
            tables: Vec::new(),
            answer: Selection::default(),
            person: self.options.privacy_unit(),
            noise_multiplier: if schema.is_exact { 0.0 } else { UNCALIBRATED_NOISE },
            analysis: Some(analysis),
        };
        query.validate()?;
        Ok((query, remarks))
    }
}

/// Returns the error for a column that the dataset lacks, which suggests the most similar column name or else lists all
/// column names.
pub fn unknown_column<'a>(
    dataset: &str,
    name: &str,
    column_names: impl Iterator<Item = &'a str> + Clone,
) -> anyhow::Error {
    match nearest(name, column_names.clone()) {
        Some(suggestion) => anyhow!("{dataset} has no column {name}; did you mean {suggestion}?"),
        None => anyhow!(
            "{dataset} has no column {name}; its columns are: {}",
            column_names.collect::<Vec<_>>().join(", ")
        ),
    }
}

/// Rejects a column that the condition and the analysis would parse differently, because a query has one definition per
/// column.
fn check_compatible_definitions(
    name: &str,
    condition: &Column,
    analysis: &Column,
) -> anyhow::Result<()> {
    match (condition, analysis) {
        (Column::Number { .. }, Column::Number { .. }) => Ok(()),
        (Column::Text { values: condition_values }, Column::Text { values })
            if condition_values.iter().all(|value| values.contains(value)) =>
        {
            Ok(())
        }
        _ => bail!(
            "--where and the analysis would parse {name} differently: in --where, compare a text column only with its \
             listed values, and a date column only with whole days"
        ),
    }
}

/// Converts a position in the SQL that `ParsedQuery::from_condition` builds to one in the text that the user typed.
/// That SQL has one extra line before the condition.
fn locate_in_condition(refusal: Refusal) -> Refusal {
    Refusal { line: refusal.line.saturating_sub(1), ..refusal }
}

/// Converts an SQL column type to an analysis column type. Returns `None` if the column cannot be analysed.
fn column_kind(kind: &Kind, max_listed: usize) -> Option<ColumnKind> {
    match kind {
        Kind::Number { min, max, values } => Some(ColumnKind::Number {
            min: *min,
            max: *max,
            is_whole: values.as_ref().map(|values| values.iter().all(|value| value.fract() == 0.0)),
            values: values.clone().filter(|values| values.len() <= max_listed),
        }),
        Kind::Boolean => {
            Some(ColumnKind::Category { values: vec!["false".to_owned(), "true".to_owned()] })
        }
        Kind::Time(days) => {
            let (min, max) = TimePart::Unit(TimeUnit::Day).bounds(days.first, days.last);
            Some(ColumnKind::Date { min: min as f64, max: max.max(min + 1) as f64 })
        }
        // A text column with numeric bounds is analysed as numbers unless it has a list of at most `max_listed` values.
        // Its non-numeric cells count as missing, which a note reports.
        Kind::Text { numbers: Some((min, max)), values, .. }
            if min < max && values.as_ref().is_none_or(|values| values.len() > max_listed) =>
        {
            Some(ColumnKind::Number { min: *min, max: *max, is_whole: None, values: None })
        }
        Kind::Text { values, .. } => values
            .clone()
            .filter(|values| !values.is_empty())
            .map(|values| ColumnKind::Category { values }),
    }
}

fn query_column(column: &ColumnInfo) -> Column {
    match &column.kind {
        ColumnKind::Number { min, max, .. } => Column::Number { min: *min, max: *max },
        ColumnKind::Date { min, max } => Column::Time {
            column: column.name.clone(),
            part: TimePart::Unit(TimeUnit::Day),
            min: *min,
            max: *max,
        },
        ColumnKind::Category { values } => Column::Text { values: values.clone() },
    }
}
