//! Simulates an SQL query at virtual agencies whose tables are in one folder.
//!
//! Counting, rounding, noise and the answer are the same as at real agencies. Masks are omitted because they cancel
//! exactly in the sum. Columns are described by the cards beside the tables. What those lack is proposed from the rows,
//! which is acceptable only because the user already has all the tables.

mod analysis;
mod card;
pub mod catalogue;
mod columns;
mod files;
mod notes;
mod release;
mod rows;
mod survey;
mod table;
mod written;

use std::path::PathBuf;

use tributary_analysis_client::{RowLimitNeeded, SqlQuery, doubt_question};
use tributary_dp::{DpError, Release, SecretRng};
use tributary_job::Version;
use tributary_job::account::RowAccount;
use tributary_job::query::{
    Accuracy, Answer, Grid, Key, MAX_RECORDS_PER_PERSON, Person, QuerySpec,
};
use tributary_profile::DistinctLimits;
use tributary_sql::{Cost, Forecast, Kind, Options, Refusal, SIMULATION_NOTE, show};

pub use self::analysis::LocalFiles;
use self::analysis::with_causes;
pub use self::card::{WrittenCard, write_card};
use self::columns::{ColumnRequest, Described, UnusedLevels};
use self::files::{Tables, map_agencies};
use self::notes::{explain_refusal, omission_notes};
use self::release::{calibrate, release};
use self::table::{AgencyCounts, AgencyTable};
use crate::error::SimulationError;
use crate::tables::user_tables::TableFormat;

/// Limits on the number of distinct values per column in a query without noise.
const EXACT_VALUE_LIMITS: DistinctLimits = DistinctLimits { numbers: 1 << 20, texts: 1 << 16 };

/// A simulated query with its data and privacy settings.
#[derive(Debug, Clone)]
pub struct QueryRequest {
    /// The SQL text.
    pub sql: String,
    /// The definitions of derived variables, each as `NAME = EXPRESSION`.
    pub derive: Vec<String>,
    /// Folder with one subfolder per agency.
    pub data: PathBuf,
    /// Format settings that cannot be detected from the files.
    pub files: TableFormat,
    /// Noise multiplier; 0 for the exact answer.
    pub noise: f64,
    /// The cost from which the noise multiplier is derived instead, unless `noise` is 0.
    pub epsilon: Option<f64>,
    /// The person column, if the privacy unit is the person and the cards do not name it.
    pub person: Option<String>,
    /// The stated limit on the rows of a person.
    pub records_per_person: Option<u32>,
    /// Makes noise and rounding repeatable.
    pub seed: Option<u64>,
}

/// An answer with its cost and notes.
#[derive(Debug, Clone)]
pub struct QueryResult {
    /// The answer.
    pub answer: Answer,
    /// Number of queried agencies.
    pub agencies: usize,
    /// Total number of rows in all tables.
    pub rows: u64,
    /// The privacy cost that the query would have for each agency of a real federation; `None` without noise.
    pub cost: Option<Cost>,
    /// Notes for the user.
    pub notes: Vec<String>,
    /// The reasons why the answer may not mean what it seems to.
    pub warnings: Vec<String>,
    /// The reasons for which the answer is withheld.
    pub doubts: Vec<String>,
}

/// The cost of a query that has not been run.
#[derive(Debug)]
pub struct QueryPlan {
    /// The cost and the expected accuracy.
    pub forecast: Forecast,
    /// Notes for the user.
    pub notes: Vec<String>,
    /// The reasons why the answer may not mean what it seems to.
    pub warnings: Vec<String>,
}

impl QueryResult {
    /// Formats the answer as a text table, with the row account and a line about agencies and cost.
    pub fn table(&self) -> String {
        let rows = tributary_value::number::format_thousands(self.rows);
        let cost = self.cost.map(|cost| format!(" Cost to each agency: {cost}."));
        let cost = cost.unwrap_or_default();
        let (table, account) = (show::table(&self.answer), self.answer.row_summary());
        let note = self.cost.map(|_| format!("{SIMULATION_NOTE}\n")).unwrap_or_default();
        format!("{table}{account}\n{note}{} agencies, {rows} rows.{cost}\n", self.agencies)
    }
}

/// A compiled query with its tables.
struct PreparedQuery {
    spec: QuerySpec,
    tables: Tables,
    /// The columns, and each agency's row count, which is empty if the tables did not have to be read.
    described: Described,
    notes: Vec<String>,
    warnings: Vec<String>,
}

impl QueryRequest {
    /// Runs the query.
    ///
    /// # Errors
    /// If the query or the tables are invalid. The message gives the remedy.
    pub fn answer(&self) -> Result<QueryResult, SimulationError> {
        let PreparedQuery { spec, tables, described, mut notes, mut warnings } =
            self.prepare(false)?;
        let Described { rows, columns, .. } = described;
        let agencies = tables.agencies.len();
        let (agency_counts, answer, cost) = if self.noise > 0.0 {
            let release = release(&spec, agencies, &rows)?;
            let spec = spec.clone().with_person_weights(Version::NEWEST);
            let (agency_counts, total) = self.noisy_sum(&spec, &tables, &release)?;
            notes.extend(
                spec.person.as_ref().map(|person_limit| person_limit.describe(Version::NEWEST)),
            );
            let answer = spec.answer(&total, Accuracy::from_release(&release, agencies));
            (agency_counts, answer, Some(Cost::from_release(&release).map_err(accounting_error)?))
        } else {
            let grid = Grid::finest(rows.iter().sum());
            let (agency_counts, total) = self.exact_sum(&spec, &tables, grid)?;
            (agency_counts, spec.answer(&total, Accuracy::exact(grid)), None)
        };
        notes.extend(omission_notes(&spec, &tables, &agency_counts));
        notes.extend(cost.map(|_| SIMULATION_NOTE.to_owned()));
        let row_account = Some(exact_account(&agency_counts));
        let answer = Answer { row_account, ..answer.map_err(SimulationError::settings)? };
        let mut doubts = doubt_question(&spec, &columns);
        doubts.extend(answer.doubts(&spec, columns.rows_per_person));
        warnings.extend(answer.warnings());
        Ok(QueryResult { answer, agencies, rows: rows.iter().sum(), cost, notes, warnings, doubts })
    }

    /// Returns the query's privacy cost and notes for the user. Reads only the required column statistics.
    ///
    /// # Errors
    /// As [`QueryRequest::answer`], and if the noise multiplier is 0.
    pub fn plan(&self) -> Result<QueryPlan, SimulationError> {
        if self.noise == 0.0 {
            let problem = "--plan shows the privacy cost of a noisy answer, and --noise 0 and --epsilon none add no noise";
            return Err(SimulationError::Settings(problem.to_owned()));
        }
        let PreparedQuery { spec, tables, described, notes, warnings } = self.prepare(true)?;
        let agencies = tables.agencies.len();
        let release = release(&spec, agencies, &described.rows)?;
        let forecast = Forecast::new(&spec, &release, agencies).map_err(accounting_error)?;
        Ok(QueryPlan { forecast, notes, warnings })
    }

    /// Parses the query, scans the tables for its columns' bounds and values, and compiles it. With `plan_only`, the
    /// scan is skipped if the query uses no column.
    fn prepare(&self, plan_only: bool) -> Result<PreparedQuery, SimulationError> {
        let settings_error = SimulationError::Settings;
        if self.noise != 0.0 && !(0.1..=1e6).contains(&self.noise) {
            return Err(settings_error(
                "--noise must be 0, or a noise multiplier from 0.1 to 1e6".to_owned(),
            ));
        }
        self.files.check_options()?;
        let query = SqlQuery::parse(&self.sql, &self.derive).map_err(with_causes)?;
        let mut tables = Tables::find(&self.data, query.parsed.table(), &self.files)?;
        let mut notes = tables.notes();
        let person = self.privacy_unit(&tables, &mut notes);
        if person.is_none() && self.records_per_person.is_some() {
            return Err(SimulationError::settings(
                "--records-per-person needs --person, because the cards name no person column",
            ));
        }
        let columns = query.stored_columns(&tables.column_test()).map_err(with_causes)?;
        tables.check(columns.iter().chain(person.as_ref().map(|person| &person.column)))?;
        let exact = self.noise == 0.0;
        let mut described = Described::default();
        if !(plan_only && columns.is_empty()) {
            described = tables.describe(&ColumnRequest {
                min_cells: None,
                columns: &columns,
                lists: Some(if exact { EXACT_VALUE_LIMITS } else { DistinctLimits::CARD }),
                settings: &self.files,
                unused_levels: UnusedLevels::Keep,
            })?;
            tables.exclude_misfits(&mut described, &columns)?;
        }
        if let Some(person) = person.as_ref().filter(|person| !exact && person.records == u32::MAX)
        {
            let limit = tables.find_rows_per_person(&person.column)?;
            described.columns.rows_per_person =
                Some(limit).filter(|rows| *rows <= MAX_RECORDS_PER_PERSON);
        }
        notes.extend(described.notes());
        notes.extend(described.ranges.to_note().filter(|_| !plan_only));
        let (schema, empty) = (described.columns.sql_schema(), Kind::texts(Some(Vec::new())));
        // In files without a header, an empty column may be a mistyped name.
        let empty_columns = schema.columns().iter().filter(|(_, kind)| *kind == empty);
        notes.extend(
            empty_columns.map(|(name, _)| format!("no agency has a value in column {name}")),
        );
        let compile = |options: &Options| {
            query.compile(&described.columns, options).map_err(|error| {
                match error.downcast_ref::<Refusal>() {
                    Some(refusal) => settings_error(explain_refusal(refusal, &tables, &described)),
                    None if error.is::<RowLimitNeeded>() => settings_error(format!(
                        "a person has more than {MAX_RECORDS_PER_PERSON} rows, which is the most that a query with noise can \
                         use: give --records-per-person N to use a sample of each person's rows"
                    )),
                    None => with_causes(error),
                }
            })
        };
        let warnings_for = |spec: &QuerySpec| {
            described.warnings().chain(described.columns.warnings(spec)).collect()
        };
        let mut options = Options { noise_multiplier: self.noise, person, ..Options::default() };
        if !exact {
            let (mut spec, remarks) = compile(&options)?;
            notes.extend(remarks);
            if let Some(epsilon) = self.epsilon {
                spec.validate().map_err(|e| settings_error(e.to_string()))?;
                calibrate(&mut spec, tables.agencies.len(), &described.rows, epsilon)?;
            }
            spec.validate().map_err(|e| settings_error(e.to_string()))?;
            let warnings = warnings_for(&spec);
            notes.retain(|note| !described.is_superseded(note, &spec));
            return Ok(PreparedQuery { spec, tables, described, notes, warnings });
        }
        // Without noise, the rows per person need no limit.
        options.person.iter_mut().for_each(|person| person.records = u32::MAX);
        options.allows_unknown_values = true;
        // Try one bin per distinct value first. If that makes the query's vector too long, compile again with the
        // default limit on the number of values.
        let finest = Options { max_values: EXACT_VALUE_LIMITS.numbers, ..options.clone() };
        let fits = |spec: &QuerySpec| spec.layout().is_some();
        let (mut spec, remarks) = compile(&finest)?;
        notes.extend(remarks);
        if !fits(&spec) {
            spec = compile(&options)?.0;
        }
        if !fits(&spec) {
            let problem = "too many groups for one answer: use fewer columns or wider bands";
            return Err(settings_error(problem.to_owned()));
        }
        for tally in &spec.tables {
            if let Some(Key::Bands { column, width, .. }) = &tally.bands {
                notes.push(format!(
                    "quantiles of {column}, which has very many values, are accurate to within {width}"
                ));
            }
        }
        let warnings = warnings_for(&spec);
        notes.retain(|note| !described.is_superseded(note, &spec));
        Ok(PreparedQuery { spec, tables, described, notes, warnings })
    }

    /// Returns the person column of the request, or else that of the cards.
    fn privacy_unit(&self, tables: &Tables, notes: &mut Vec<String>) -> Option<Person> {
        let column = self.person.clone().or_else(|| {
            let column = tables.person()?;
            notes.push(format!("the cards say that {column} identifies persons, so the query runs as with --person {column:?}"));
            Some(column)
        })?;
        Some(Person::new(column, self.records_per_person))
    }

    /// Returns each agency's counts of read and omitted rows, and the sum of all agencies' vectors, each of which
    /// includes its noise share.
    fn noisy_sum(
        &self,
        spec: &QuerySpec,
        tables: &Tables,
        release: &Release,
    ) -> Result<(Vec<AgencyCounts>, Vec<i64>), SimulationError> {
        let grid = release.grid().unwrap_or(Grid::finest(u64::MAX));
        let mut total = vec![0_u32; release.parameters.dimension];
        let contributions = map_agencies(&tables.agencies, |table| {
            let mut rng = self.generator(table)?;
            let mut agency_counts = table.count(spec, grid, &mut rng)?;
            let sums = std::mem::take(&mut agency_counts.sums.sums);
            Ok((agency_counts, release.noisy_sums(sums, &mut rng).map_err(accounting_error)?))
        })?;
        let (agency_counts, vectors): (Vec<_>, Vec<_>) = contributions.into_iter().unzip();
        for vector in vectors {
            total.iter_mut().zip(vector).for_each(|(sum, lane)| *sum = sum.wrapping_add(lane));
        }
        Ok((agency_counts, tributary_dp::from_lanes(&total, release.lane_bits)))
    }

    fn exact_sum(
        &self,
        spec: &QuerySpec,
        tables: &Tables,
        grid: Grid,
    ) -> Result<(Vec<AgencyCounts>, Vec<i64>), SimulationError> {
        let agency_counts = map_agencies(&tables.agencies, |table| {
            table.count(spec, grid, &mut self.generator(table)?)
        })?;
        let mut total = vec![0_i64; agency_counts.first().map_or(0, |first| first.sums.sums.len())];
        for AgencyCounts { sums, .. } in &agency_counts {
            total
                .iter_mut()
                .zip(&sums.sums)
                .for_each(|(sum, value)| *sum = sum.saturating_add(*value));
        }
        Ok((agency_counts, total))
    }

    /// Returns an agency's random generator.
    fn generator(&self, table: &AgencyTable) -> Result<SecretRng, SimulationError> {
        agency_rng(self.seed, &table.agency)
    }
}

/// Returns the row account of all tables. It needs no noise, because the user has the tables.
fn exact_account(agency_counts: &[AgencyCounts]) -> RowAccount {
    let mut account = RowAccount::default();
    agency_counts.iter().for_each(|counts| account.merge(&counts.sums.account));
    account
}

/// Returns a random generator that is derived from `seed` and `label`. Without `seed`, the operating system seeds the
/// generator.
fn agency_rng(seed: Option<u64>, label: &str) -> Result<SecretRng, SimulationError> {
    let Some(seed) = seed else { return SecretRng::from_os().map_err(SimulationError::settings) };
    let seed = tributary_secagg::hash(
        "tributary/simulated-question/v1",
        &[&seed.to_le_bytes(), label.as_bytes()],
    );
    Ok(SecretRng::danger_deterministic(seed.0))
}

fn accounting_error(error: DpError) -> SimulationError {
    SimulationError::Settings(error.to_string())
}
