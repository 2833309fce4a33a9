//! Compiles an analysis request and its `--where` condition into the typed query that agencies receive.

use anyhow::{Context as _, bail, ensure};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::{OVERLAP_WEIGHT, Overlap};
use tributary_drafting::columns::Columns;
use tributary_drafting::columns::derived::describe_overlap_weight;
use tributary_job::query::{Column, Filter, MAX_VALUES, Methods, Person, QuerySpec, Selection};
use tributary_sql::{ParsedQuery, Refusal};

use crate::expression::cards::{query_column, synthetic_column};
use crate::expression::derivations::{Derivations, MAX_LISTED_NUMBERS};
use crate::stored_fit::propensity::Propensity;
use crate::{ColumnInfo, Options, Request, Schema};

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
    derivations: Derivations,
    /// The derived variables that a request for all columns takes too.
    further_columns: Vec<String>,
    weighting: Option<Weighting>,
}

/// The overlap weights of a request.
struct Weighting {
    overlap: Overlap,
    /// The condition that selected the rows of the propensity model.
    filter: Option<Filter>,
    /// The request with these weights.
    request: Box<dyn Request>,
}

impl<'a> AnalysisQuery<'a> {
    /// Parses the request's formula and the condition.
    ///
    /// # Errors
    /// Fails if the formula, the condition, a derived variable or the propensity model is malformed.
    pub fn new(request: &'a dyn Request, options: &'a Options) -> anyhow::Result<Self> {
        options.check()?;
        ensure!(
            request.needs_rounds()
                || (options.epsilon.is_none() && options.condition.is_none() && !options.plan),
            "this request reads no records and spends no privacy budget: leave out --epsilon, --where and --plan"
        );
        let condition = options.condition.as_deref().map(ParsedQuery::from_condition);
        let condition = condition.transpose().map_err(locate_in_condition).context("--where")?;
        ensure!(
            options.derive.is_empty() || request.accepts_derived_variables(),
            "this command uses only stored columns: leave out --derive, and give it to the analysis instead"
        );
        let mut derivations = Derivations::parse(request.dataset(), &options.derive)?;
        let (mut named_columns, mut weighting) = (request.columns()?, None);
        let defined = derivations.names();
        if let Some(path) = &options.overlap {
            let Propensity { overlap, variables, filter } = Propensity::read(path)?;
            derivations.adopt(variables)?;
            let request = request.weighted_by(&overlap)?;
            named_columns = request.columns()?;
            named_columns.iter_mut().for_each(|names| names.retain(|name| name != OVERLAP_WEIGHT));
            weighting = Some(Weighting { overlap, filter, request });
        }
        let further_columns = if named_columns.is_none() { defined } else { Vec::new() };
        Ok(Self {
            request,
            options,
            condition,
            named_columns,
            derivations,
            further_columns,
            weighting,
        })
    }

    /// Whether the request takes all usable columns, in addition to [`Self::named_columns`].
    pub fn takes_all_columns(&self) -> bool {
        self.named_columns.is_none()
    }

    /// Returns the maximum number of distinct numbers that the analysis can use as levels.
    fn max_listed_numbers(&self) -> usize {
        if self.request.needs_long_lists() { MAX_VALUES } else { MAX_LISTED_NUMBERS }
    }

    /// Returns the stored columns behind [`Self::named_columns`]. `is_stored` tells whether the table has a column.
    ///
    /// # Errors
    /// If a derived variable has the name of a column, or depends on itself.
    pub fn stored_columns(&self, is_stored: &dyn Fn(&str) -> bool) -> anyhow::Result<Vec<String>> {
        let names = [self.named_columns(), self.further_columns.clone()].concat();
        self.derivations.stored_columns(&names, is_stored)
    }

    /// Returns the columns and derived variables that the request, the condition and the propensity model name, each
    /// once.
    pub fn named_columns(&self) -> Vec<String> {
        let mut names = self.named_columns.clone().unwrap_or_default();
        let covariates = self.weighting.iter().flat_map(|weighting| weighting.overlap.columns());
        for name in self.condition.iter().flat_map(ParsedQuery::columns).chain(covariates) {
            if !names.iter().any(|known| known.to_lowercase() == name.to_lowercase()) {
                names.push(name);
            }
        }
        names
    }

    /// Returns the schema of the analysis, with notes on the columns that it leaves out. `agencies` has each agency's
    /// name and declared number of rows.
    ///
    /// A request for all columns gets those that every agency can read, so that no agency is left out for a column that
    /// was not explicitly requested.
    ///
    /// # Errors
    /// If the request names a column that is unknown or unusable.
    pub fn schema(
        &self,
        columns: &Columns,
        agencies: Vec<(String, u64)>,
    ) -> anyhow::Result<(Schema, Vec<String>)> {
        let columns = &self.with_derived(columns)?;
        let person = self.options.person.as_deref().or(columns.person());
        let is_person =
            |name: &str| person.is_some_and(|person| person.to_lowercase() == name.to_lowercase());
        let max_listed = self.max_listed_numbers();
        let (mut usable, mut unusable, mut inconsistent) = (Vec::new(), Vec::new(), Vec::new());
        for column in columns.visible().filter(|column| !is_person(column.name())) {
            match ColumnInfo::from_card(
                column.name(),
                column.card(),
                column.is_proposed(),
                max_listed,
            ) {
                _ if self.takes_all_columns() && !column.is_available_everywhere() => {
                    inconsistent.push(column.name());
                }
                Some(mut info) => {
                    info.is_derived = column.is_derived();
                    usable.push(info);
                }
                None => unusable.push(column.name()),
            }
        }
        let schema = Schema {
            dataset: self.request.dataset().to_owned(),
            columns: usable,
            agencies,
            person_column: person.map(str::to_owned),
            is_exact: self.options.epsilon().is_none(),
            is_local: false,
            seed: None,
        };
        for name in self.named_columns.iter().flatten() {
            ensure!(
                !is_person(name),
                "{name} identifies persons (--person), so it cannot also be analysed"
            );
            ensure!(
                columns.find(name).is_none_or(|column| !unusable.contains(&column.name())),
                "{name} is empty, or has neither numeric bounds nor a list of at most 1,000 values, so it cannot be analysed"
            );
            schema.column(name)?;
        }
        let mut notes = Vec::new();
        if let (None, Some(person)) = (&self.options.person, person) {
            notes.push(format!(
                "the cards say that {person} identifies persons, so the analysis runs as with --person {person:?}"
            ));
        }
        if self.takes_all_columns() && !unusable.is_empty() {
            notes.push(format!(
                "these columns are omitted, because they are empty or have neither bounds nor a list of at most \
                 1,000 values: {}",
                unusable.join(", ")
            ));
        }
        if !inconsistent.is_empty() {
            notes.push(format!(
                "columns left out, because the agencies' cards describe them inconsistently: {}",
                inconsistent.join(", ")
            ));
        }
        if !self.request.needs_rounds() {
            // There will be no query, with whose answer these warnings otherwise come.
            let names = schema.columns.iter().map(|column| column.name.as_str());
            notes.extend(
                columns.disagreements(names).into_iter().map(|disagreement| disagreement.text),
            );
        }
        Ok((schema, notes))
    }

    /// Returns the schema's person column and the limit on a person's rows, or `None` for record-level privacy. Sampling
    /// rows changes the quantity that is estimated, so there is no limit by default wherever that is possible.
    pub fn privacy_unit(&self, schema: &Schema) -> Option<Person> {
        let needs_limit = self.options.epsilon().is_some() && self.request.needs_row_limit();
        let records =
            self.options.records_per_person.unwrap_or(if needs_limit { 1 } else { u32::MAX });
        schema.person_column.clone().map(|column| Person { column, records })
    }

    /// Returns the typed query, whose noise is not calibrated yet, and remarks about its condition.
    ///
    /// # Errors
    /// If the request or the condition does not fit the columns.
    pub fn compile(
        &self,
        columns: &Columns,
        schema: &Schema,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)> {
        let (stored, columns) = (columns, &self.with_derived(columns)?);
        let mut schema = schema.clone();
        if self.weighting.is_some() {
            schema.columns.retain(|column| !column.name.eq_ignore_ascii_case(OVERLAP_WEIGHT));
            let card = describe_overlap_weight();
            schema.columns.extend(ColumnInfo::from_card(OVERLAP_WEIGHT, &card, false, 0));
        }
        let schema = &schema;
        let request = self.weighting.as_ref().map_or(self.request, |weighting| &*weighting.request);
        let analysis = request.compile(schema)?;
        let compiled_condition = self.condition.as_ref().map(|condition| {
            condition
                .compile_with_remarks(&columns.sql_schema(), &tributary_sql::Options::default())
        });
        let (count_query, remarks) =
            compiled_condition.transpose().map_err(locate_in_condition).context("--where")?.unzip();
        let (mut query_columns, filter, complete_lists) = count_query
            .map(|query| (query.columns, query.filter, query.complete_lists))
            .unwrap_or_default();
        let mut remarks = remarks.unwrap_or_default();
        if let Some(fitted) =
            self.weighting.as_ref().and_then(|weighting| weighting.filter.as_ref())
        {
            let problem =
                "the propensity model was fitted with --where, and holds only for those rows";
            let own =
                filter.as_ref().with_context(|| format!("{problem}: repeat its condition"))?;
            if own != fitted {
                remarks.push(format!(
                    "{problem}: make sure that this other condition selects no further rows"
                ));
            }
        }
        let mut used = Vec::new();
        for name in self.weighting.iter().flat_map(|weighting| weighting.overlap.columns()) {
            let column =
                self.derivations.find_input(&name, columns).context("the propensity model")?;
            used.push((name, query_column(&column)));
        }
        let is_synthetic = matches!(analysis, Analysis::Marginals(_));
        let list = if is_synthetic { synthetic_column } else { query_column };
        for name in analysis.method().columns() {
            let column = list(schema.column(&name)?);
            used.push((name, column));
        }
        for (name, column) in used {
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
            person: self.privacy_unit(schema),
            noise_multiplier: if schema.is_exact { 0.0 } else { UNCALIBRATED_NOISE },
            analysis: Some(analysis),
            methods: Methods::NEWEST,
            complete_lists: Default::default(),
            derived: Default::default(),
        }
        .with_complete_lists(complete_lists);
        let mut query = self.derivations.attach(query, stored)?;
        query.derived.overlap =
            self.weighting.as_ref().map(|weighting| Box::new(weighting.overlap.clone()));
        let query = query.with_current_methods();
        query.validate()?;
        Ok((query, remarks))
    }

    /// Returns the stored columns with the derived variables that the analysis uses.
    fn with_derived(&self, columns: &Columns) -> anyhow::Result<Columns> {
        self.derivations.extend(columns, &self.named_columns(), &self.further_columns)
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
        _ if condition.is_timestamp() && analysis.is_timestamp() => Ok(()),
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
