//! One agency's table, read as `simulate run` and the agency's node read it: how it is written is seen from the file, and
//! what it does not show is said in settings.

use std::path::Path;

use rand_core::{CryptoRng, RngCore};
use tributary_data::DataError;
use tributary_data::mapping::Mapping;
use tributary_data::query::survey::{Most, Survey};
use tributary_data::query::{self, QuerySums};
use tributary_data::source::column_format::ColumnFormat;
use tributary_data::source::survey::{Ambiguity, Findings, Setting, survey, survey_columns};
use tributary_data::source::{Row, Table, column_key};
use tributary_job::query::{Grid, QuerySpec};

use super::rows::{EveryRow, FirstRows, Watched};
use crate::error::SimulationError;
use crate::tables::own_tables::{TableFile, TableFormat, telling, with_options};

/// Rows that usually show how a file is written.
const FIRST: usize = 1000;

/// What files do not show of their own format.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct FileSettings {
    /// What the files of a simulation do not show, either.
    #[command(flatten)]
    pub tables: TableFormat,
    /// How dates are written that may be two days or none: "M/D/YYYY", "D-MON-YY", "YYYYMMDD".
    #[arg(long, value_name = "PATTERN")]
    pub date: Option<String>,
    /// The first of the hundred years that YY in --date may mean: with 1930 that is 1930 to 2029.
    #[arg(long, value_name = "YEAR")]
    pub first_year: Option<u16>,
}

impl FileSettings {
    /// Checks them.
    pub(super) fn check(&self) -> Result<(), SimulationError> {
        let problem = |text: String| SimulationError::Settings(text);
        self.tables.check().map_err(|text| problem(text.replacen("tables.", "--", 1)))?;
        if self.date.is_none() && self.first_year.is_some() {
            return Err(problem("--first-year has no meaning without --date".to_owned()));
        }
        let written = self.date.iter().map(|date| ("x".to_owned(), self.dates(date)));
        let found = Findings { written: written.collect(), ..Findings::default() };
        let checked = Mapping::parse(&found.to_toml());
        checked.map(drop).map_err(|e| problem(with_options_of_dates(&e.problem)))
    }

    /// Dates of this pattern.
    fn dates(&self, pattern: &str) -> ColumnFormat {
        let date = Some(pattern.to_owned());
        ColumnFormat { date, first_year: self.first_year, ..ColumnFormat::default() }
    }
}

/// Whether a finding asks how a column writes its dates.
fn asks_for_date(open: &Ambiguity) -> bool {
    matches!(open.setting, Setting::Date | Setting::FirstYear) && open.asks_for_setting
}

/// How a remark names a column, and how the remarks about a column are found.
pub(super) fn column_label(name: &str) -> String {
    format!("column {name:?}")
}

/// Advice about dates for people who have options and no mapping.
fn with_options_of_dates(text: &str) -> String {
    let text = text.replace("set date = ", "say --date ").replace("date = ", "--date ");
    text.replace("first_year = ", "--first-year ")
}

/// An agency with its table.
#[derive(Debug, Clone)]
pub(super) struct AgencyTable {
    pub(super) agency: String,
    file: TableFile,
    /// What its owner should look at.
    pub(super) remarks: Vec<String>,
}

/// What an agency counts, and what is to be said of it.
pub(super) struct Counted {
    pub(super) sums: QuerySums,
    /// Rows without a value in the column that says whose they are, and the line of the first.
    pub(super) of_nobody: Option<(u64, u64)>,
    /// Rows of missing cells alone, which do not count, and the line of the first.
    pub(super) blank: Option<(u64, u64)>,
}

impl AgencyTable {
    /// A file of which nothing has been seen yet.
    pub(super) fn new(
        agency: String,
        path: &Path,
        settings: &FileSettings,
    ) -> Result<Self, SimulationError> {
        let file = settings.tables.unseen(path).map_err(with_options)?;
        Ok(Self { agency, file, remarks: Vec::new() })
    }

    /// Its columns; none where each row names its own.
    pub(super) fn names(&self) -> Vec<String> {
        self.file.open().ok().and_then(|table| table.names()).unwrap_or_default()
    }

    /// Where it is.
    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    /// Checks that it has these columns, by header or schema alone.
    pub(super) fn check(&self, columns: &[String]) -> Result<(), SimulationError> {
        let selected = self.file.open().and_then(|mut table| table.select(columns));
        selected.map_err(|error| self.refused(&error))
    }

    /// Reads what its columns hold and how they are written.
    pub(super) fn survey(
        &self,
        columns: &[String],
        most: Most,
        settings: &FileSettings,
    ) -> Result<(Self, Survey), SimulationError> {
        let refused = |error: DataError| self.refused(&error);
        let first = self.first_rows(columns).map_err(refused)?;
        let first = settings.tables.settle(first, columns);
        let guess = self.seen(settings, &plain(first))?;
        let (seen, found) = guess.read(columns, most).map_err(refused)?;
        let (form, texts) = (found.form, self.remark_on(&found));
        let short_years = self.short_years(&found, columns);
        let settled = self.settle(found, columns, settings)?;
        let is_open =
            |column: &String| settled.written.get(column).is_none_or(|w| w.date.is_none());
        let short_years = short_years.into_iter().filter(|(column, _)| is_open(column));
        let remarks = texts.into_iter().chain(short_years.map(|(_, remark)| remark)).collect();
        let mut whole = self.seen(settings, &settled)?;
        (whole.file, whole.remarks) = (whole.file.of_form(form), remarks);
        if whole.file.mapping().written() == guess.file.mapping().written() {
            return Ok((whole, seen));
        }
        // Later rows have shown more than the first ones.
        let (seen, _) = whole.read(columns, most).map_err(refused)?;
        Ok((whole, seen))
    }

    /// That rows may have become texts, or that a node would not take texts for what they are.
    fn remark_on(&self, found: &Findings) -> Option<String> {
        let rule = found.form.and_then(|form| form.texts);
        let place = match found.lost_texts {
            Some((_, line)) => format!("line {line}"),
            None if rule.is_some_and(|rule| !rule.whole_rows) => "some".to_owned(),
            None => return None,
        };
        Some(format!(
            "{}: {}: lines within texts look like rows ({place}). If they are rows, a quotation mark above them is one too \
             many. If not, save the table as JSON lines or Parquet before an agency registers it",
            self.agency,
            self.path().display()
        ))
    }

    /// Columns whose days have years of two digits, with what to say.
    fn short_years(&self, found: &Findings, columns: &[String]) -> Vec<(String, String)> {
        let own = |name: &str| columns.iter().find(|own| column_key(own) == column_key(name));
        let short = found.unclear.iter().filter(|open| open.setting == Setting::FirstYear);
        let remark = |Ambiguity { column: name, problem: what, .. }: &Ambiguity| {
            let (what, path) = (with_options_of_dates(what), self.path().display());
            let remark = format!(
                "{}: {path}: {} is taken for texts. If it holds days, {what}",
                self.agency,
                column_label(name)
            );
            Some((own(name)?.clone(), remark))
        };
        short.filter_map(remark).collect()
    }

    /// How the first rows are written.
    fn first_rows(&self, columns: &[String]) -> Result<Findings, DataError> {
        let mut table = FirstRows::new(self.file.open()?, FIRST);
        let missing = self.file.mapping().missing();
        match table.names() {
            Some(_) => {
                let names = telling(&table, columns);
                survey_columns(&mut table, names, &missing)
            }
            None => survey(&mut table, &missing),
        }
    }

    /// Reads it to its end, as far as is known how it is written.
    fn read(&self, columns: &[String], most: Most) -> Result<(Survey, Findings), DataError> {
        let (missing, mut seen) = (self.file.mapping().missing(), None);
        let watched = Watched::new(self.file.open()?, &missing, &mut seen);
        let mut table = self.every_row(Box::new(watched), None);
        let survey = query::survey::survey(&mut table, columns, most)?;
        let notes = table.notes();
        drop(table);
        Ok((survey, seen.map(|seen| seen.finish(notes)).unwrap_or_default()))
    }

    /// How these columns are written, if that is clear.
    fn settle(
        &self,
        found: Findings,
        columns: &[String],
        settings: &FileSettings,
    ) -> Result<Findings, SimulationError> {
        let refused = |error: DataError| self.refused(&error);
        let mut settled = settings.tables.settle(found, columns);
        self.date(&mut settled, columns, settings).map_err(refused)?;
        if !settled.unclear.is_empty() {
            // An agency that registers the file looks at all of its columns, and others may tell.
            let table = self.file.open();
            let all =
                table.and_then(|mut table| survey(table.as_mut(), &self.file.mapping().missing()));
            settled = settings.tables.settle(all.map_err(refused)?, columns);
            self.date(&mut settled, columns, settings).map_err(refused)?;
        }
        match settled.unclear.first() {
            Some(unclear) => Err(self.told(self.file.unclear(unclear))),
            None => Ok(plain(settled)),
        }
    }

    /// Takes dates that the cells alone do not show for what a pattern says, whatever stands between their numbers.
    fn date(
        &self,
        found: &mut Findings,
        columns: &[String],
        settings: &FileSettings,
    ) -> Result<(), DataError> {
        let Some(pattern) = &settings.date else { return Ok(()) };
        let forms = [pattern.clone(), pattern.replace('-', "/"), pattern.replace('/', "-")];
        let (forms, mut row) = (forms.map(|form| settings.dates(&form)), Row::default());
        for column in columns {
            if found.written.get(column).is_some_and(|written| written.date.is_some()) {
                continue;
            }
            let mut table = FirstRows::new(self.file.open()?, FIRST);
            table.select(std::slice::from_ref(column))?;
            let mut form = None;
            while form.is_none() && table.next(&mut row)? {
                form = forms.iter().find(|form| {
                    let mut read = row.clone();
                    form.apply(&mut read, 0);
                    read.cell(0) != row.cell(0)
                });
            }
            if let Some(ColumnFormat { date, first_year, .. }) = form.cloned() {
                let written = found.written.entry(column.clone()).or_default();
                (written.date, written.first_year) = (date, first_year);
                found.unclear.retain(|open| open.column != *column || !asks_for_date(open));
            }
        }
        Ok(())
    }

    /// The same table with what was found in it.
    fn seen(&self, settings: &FileSettings, found: &Findings) -> Result<Self, SimulationError> {
        let file = settings.tables.seen(self.file.clone(), found);
        let file = file.map_err(|error| self.told(error))?;
        Ok(Self { agency: self.agency.clone(), file, remarks: Vec::new() })
    }

    /// What the table adds to a question's sums.
    pub(super) fn count<R: RngCore + CryptoRng + ?Sized>(
        &self,
        spec: &QuerySpec,
        grid: Grid,
        rng: &mut R,
    ) -> Result<Counted, SimulationError> {
        let counted = self.scan(spec, |table| Ok(((), query::count(table, spec, grid, rng)?)));
        counted.map(|((), counted)| counted)
    }

    /// Reads the rows of a statistical analysis.
    pub(super) fn read_analysis(
        &self,
        spec: &QuerySpec,
        rng: &mut dyn CryptoRng,
    ) -> Result<(tributary_job::analyses::Table, Counted), SimulationError> {
        self.scan(spec, |table| query::read_analysis_table(table, spec, rng))
    }

    /// Reads the table to its end with `read`, and finds the lines of rows that do not count.
    fn scan<T>(
        &self,
        spec: &QuerySpec,
        read: impl FnOnce(&mut dyn Table) -> Result<(T, QuerySums), DataError>,
    ) -> Result<(T, Counted), SimulationError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        let open = || self.file.open().map(|table| self.every_row(table, person));
        let counted = open().and_then(|mut table| {
            let (result, sums) = read(&mut table)?;
            let blank = table.notes().blank;
            // Other rows that do not count are errors.
            let of_nobody = table.finish(sums.unread, open)?.map(|line| (sums.unread, line));
            Ok((result, Counted { sums, of_nobody, blank }))
        });
        counted.map_err(|error| self.refused(&error))
    }

    /// An open table as it is meant. Where there is nothing to change nothing is copied.
    fn every_row<'a>(&'a self, table: Box<dyn Table + 'a>, person: Option<&str>) -> EveryRow<'a> {
        let changes = self.file.has_meanings();
        let table = match changes {
            true => Box::new(self.file.meant(table).of_persons(person)),
            false => table,
        };
        EveryRow::new(table, changes, person.is_some())
    }

    /// Opens it as it is meant.
    pub(super) fn open(&self) -> Result<EveryRow<'_>, DataError> {
        Ok(self.every_row(self.file.open()?, None))
    }

    /// An error about it, with agency, file, cause and what to do.
    pub(super) fn refused(&self, error: &DataError) -> SimulationError {
        self.told(self.file.refused(error))
    }

    fn told(&self, error: SimulationError) -> SimulationError {
        match with_options(error) {
            SimulationError::Data(text) => {
                SimulationError::Data(format!("{}: {text}", self.agency))
            }
            other => other,
        }
    }
}

/// Without columns of `t` and `f`, which questions call so.
fn plain(mut found: Findings) -> Findings {
    found.written.retain(|_, written| {
        written.truth = false;
        *written != ColumnFormat::default()
    });
    found
}
