//! A question in SQL to virtual agencies, whose tables lie in one folder.
//!
//! What each agency counts, how values are rounded, the noise and the answer are what real agencies have. Masks are left
//! out: they cancel exactly in the sum. Bounds and values of columns are read off the tables, which only somebody may do
//! who sees all of them anyway.

mod analysis;
pub mod catalogue;
mod files;
mod notes;
mod release;
mod rows;
mod table;

use std::path::PathBuf;

use tributary_data::query::survey::Most;
use tributary_dp::{DpError, Release, SecretRng};
use tributary_job::Version;
use tributary_job::query::{Accuracy, Answer, Grid, Key, MAX_VALUES, Person, QuerySpec};
use tributary_sql::{Cost, Forecast, Options, Question, Refusal, Schema, show};

pub use self::analysis::LocalFiles;
use self::files::{TableSurvey, Tables, each};
use self::notes::{explained, left_out};
use self::release::release;
pub use self::table::FileSettings;
use self::table::{AgencyTable, Counted};
use crate::error::SimulationError;

/// Distinct values of a column that are kept where answers are exact.
const EXACT: Most = Most { numbers: 1 << 20, texts: 1 << 16 };

/// What is asked, of whom, and how.
#[derive(Debug, Clone)]
pub struct QueryRequest {
    /// The question.
    pub sql: String,
    /// Folder with a folder for each agency.
    pub data: PathBuf,
    /// What the files there do not show of their own format.
    pub files: FileSettings,
    /// Noise multiplier; 0 for the exact answer.
    pub noise: f64,
    /// Whose presence is hidden, if not a single row's.
    pub person: Option<Person>,
    /// Makes noise and rounding repeatable.
    pub seed: Option<u64>,
}

/// An answer, and what is to be said beside it.
#[derive(Debug, Clone)]
pub struct QueryResult {
    /// The answer.
    pub answer: Answer,
    /// Agencies that were asked.
    pub agencies: usize,
    /// Rows of all tables.
    pub rows: u64,
    /// What it would cost; absent without noise.
    pub cost: Option<Cost>,
    /// What the reader has to know.
    pub notes: Vec<String>,
}

impl QueryResult {
    /// The answer for people, with a line about agencies and cost.
    pub fn table(&self) -> String {
        let rows = tributary_value::number::thousands(self.rows);
        let cost = self.cost.map(|cost| format!(" Cost to each agency: {cost}."));
        let cost = cost.unwrap_or_default();
        format!("{}{} agencies, {rows} rows.{cost}\n", show::table(&self.answer), self.agencies)
    }
}

/// A question that is ready to be counted.
struct PreparedQuery {
    spec: QuerySpec,
    tables: Tables,
    /// Rows of each agency; empty if nothing had to be read.
    rows: Vec<u64>,
    notes: Vec<String>,
}

impl QueryRequest {
    /// Asks.
    ///
    /// # Errors
    /// What is wrong with the question or the tables, and what to do.
    pub fn answer(&self) -> Result<QueryResult, SimulationError> {
        let PreparedQuery { spec, tables, rows, mut notes } = self.prepare(false)?;
        let agencies = tables.agencies.len();
        let (counted, answer, cost) = match self.noise > 0.0 {
            true => {
                let release = release(&spec, agencies, &rows)?;
                let spec = spec.clone().weighed(Version::NEWEST);
                let (counted, total) = self.noisy(&spec, &tables, &release)?;
                notes.extend(spec.person.as_ref().map(|who| who.in_words(Version::NEWEST)));
                let answer = spec.answer(&total, Accuracy::of(&release, agencies));
                (counted, answer, Some(Cost::of(&release).map_err(accounting)?))
            }
            false => {
                let grid = Grid::finest(rows.iter().sum());
                let (counted, total) = self.exact(&spec, &tables, grid)?;
                (counted, spec.answer(&total, Accuracy::exact(grid)), None)
            }
        };
        notes.extend(left_out(&spec, &tables, &counted));
        let answer = answer.map_err(SimulationError::settings)?;
        Ok(QueryResult { answer, agencies, rows: rows.iter().sum(), cost, notes })
    }

    /// Says what the question costs, and beside it what the reader has to know. Reads no more than what it has to know
    /// of its columns.
    ///
    /// # Errors
    /// As [`QueryRequest::answer`], and without noise.
    pub fn plan(&self) -> Result<(Forecast, Vec<String>), SimulationError> {
        if self.noise == 0.0 {
            let problem = "--plan says what an answer with noise costs, and --noise 0 has none";
            return Err(SimulationError::Settings(problem.to_owned()));
        }
        let PreparedQuery { spec, tables, rows, notes } = self.prepare(true)?;
        let agencies = tables.agencies.len();
        let release = release(&spec, agencies, &rows)?;
        Ok((Forecast::of(&spec, &release, agencies).map_err(accounting)?, notes))
    }

    /// Reads the question and what it has to know of the columns.
    fn prepare(&self, plans: bool) -> Result<PreparedQuery, SimulationError> {
        let settings = SimulationError::Settings;
        if self.noise != 0.0 && !(0.1..=1e6).contains(&self.noise) {
            return Err(settings("--noise is 0, or a noise multiplier from 0.1 to 1e6".to_owned()));
        }
        self.files.check()?;
        let question = Question::parse(&self.sql).map_err(|e| settings(e.to_string()))?;
        let mut tables = Tables::find(&self.data, question.table(), &self.files)?;
        let mut notes = tables.notes();
        let person = self.person.as_ref().map(|person| person.column.clone());
        let columns = question.columns();
        tables.check(columns.iter().chain(&person))?;
        let exact = self.noise == 0.0;
        let most = if exact { EXACT } else { Most { numbers: MAX_VALUES, texts: MAX_VALUES } };
        let seen = match plans && columns.is_empty() {
            true => TableSurvey::default(),
            false => tables.survey(&columns, most, &self.files)?,
        };
        notes.extend(tables.agencies.iter().flat_map(|table| table.remarks.clone()));
        notes.extend(seen.remarks.clone());
        notes.extend(seen.empty().map(|name| format!("no agency has a value in column {name}")));
        let refused = |refusal: Refusal| settings(explained(&refusal, &tables, &seen));
        let schema = Schema::new(seen.columns.clone());
        let (noise_multiplier, person) = (self.noise, self.person.clone());
        let mut options = Options { noise_multiplier, person, ..Options::default() };
        if !exact {
            let (spec, remarks) = question.ask_with_remarks(&schema, &options).map_err(refused)?;
            notes.extend(remarks);
            spec.validate().map_err(|e| settings(e.to_string()))?;
            return Ok(PreparedQuery { spec, tables, rows: seen.rows, notes });
        }
        // Without noise nobody's rows have to be bounded.
        options.person.iter_mut().for_each(|person| person.records = u32::MAX);
        options.takes_unknown = true;
        let finest = Options { most_values: EXACT.numbers, ..options.clone() };
        let fits = |spec: &QuerySpec| spec.layout().is_some();
        let (mut spec, remarks) = question.ask_with_remarks(&schema, &finest).map_err(refused)?;
        notes.extend(remarks);
        if !fits(&spec) {
            spec = question.ask(&schema, &options).map_err(refused)?;
        }
        if !fits(&spec) {
            let problem = "too many groups for one answer: use fewer columns or wider bands";
            return Err(settings(problem.to_owned()));
        }
        for tally in &spec.tables {
            if let Some(Key::Bands { column, width, .. }) = &tally.bands {
                notes.push(format!(
                    "quantiles of {column}, which has very many values, are exact to {width}"
                ));
            }
        }
        Ok(PreparedQuery { spec, tables, rows: seen.rows, notes })
    }

    /// What the agencies count, and the sum of what they send, each with its own noise share.
    fn noisy(
        &self,
        spec: &QuerySpec,
        tables: &Tables,
        release: &Release,
    ) -> Result<(Vec<Counted>, Vec<i64>), SimulationError> {
        let grid = release.grid().unwrap_or(Grid::finest(u64::MAX));
        let mut total = vec![0_u32; release.parameters.dimension];
        let sent = each(&tables.agencies, |table| {
            let mut rng = self.generator(table)?;
            let mut counted = table.count(spec, grid, &mut rng)?;
            let sums = std::mem::take(&mut counted.sums.sums);
            Ok((counted, release.noisy_sums(sums, &mut rng).map_err(accounting)?))
        })?;
        let (counted, vectors): (Vec<_>, Vec<_>) = sent.into_iter().unzip();
        for vector in vectors {
            total.iter_mut().zip(vector).for_each(|(sum, lane)| *sum = sum.wrapping_add(lane));
        }
        Ok((counted, tributary_dp::from_lanes(&total, release.lane_bits)))
    }

    fn exact(
        &self,
        spec: &QuerySpec,
        tables: &Tables,
        grid: Grid,
    ) -> Result<(Vec<Counted>, Vec<i64>), SimulationError> {
        let counted =
            each(&tables.agencies, |table| table.count(spec, grid, &mut self.generator(table)?))?;
        let mut total = vec![0_i64; counted.first().map_or(0, |first| first.sums.sums.len())];
        for Counted { sums, .. } in &counted {
            total.iter_mut().zip(&sums.sums).for_each(|(sum, own)| *sum = sum.saturating_add(*own));
        }
        Ok((counted, total))
    }

    /// An agency's randomness.
    fn generator(&self, table: &AgencyTable) -> Result<SecretRng, SimulationError> {
        agency_rng(self.seed, &table.agency)
    }
}

/// Returns the randomness with this label, which is repeatable if there is a seed.
fn agency_rng(seed: Option<u64>, label: &str) -> Result<SecretRng, SimulationError> {
    let Some(seed) = seed else { return SecretRng::from_os().map_err(SimulationError::settings) };
    let seed = tributary_secagg::hash(
        "tributary/simulated-question/v1",
        &[&seed.to_le_bytes(), label.as_bytes()],
    );
    Ok(SecretRng::danger_deterministic(seed.0))
}

fn accounting(error: DpError) -> SimulationError {
    SimulationError::Settings(error.to_string())
}
