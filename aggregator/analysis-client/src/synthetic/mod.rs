//! The `synthesize` command, which generates synthetic rows from the dataset cards alone or from a *measurement*: noisy
//! marginal counts that the agencies compute once.

mod card;
mod dates;
mod folder;
mod measurement;
mod rare;
mod report;
mod rows;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::marginals::{MAX_COLUMNS, MarginalColumn, Marginals};
use tributary_arguments::SharedOption as _;
use tributary_mixture::{Mixture, Random};

use self::card::SyntheticCard;
use self::folder::OutputFolder;
pub use self::folder::read_declared_sizes;
use self::measurement::{MAX_LOCAL_LIST, Measurement};
pub(crate) use self::report::summary;
use self::report::{WrittenFile, WrittenOutput};
use self::rows::{Layout, MAX_ROWS, RowWriter};
use crate::{ColumnInfo, ColumnKind, Forecast, Outcome, Report, Request, Schema};

/// The options of `synthesize`. Of the named options here, only `--columns` and `--target` affect which counts a
/// measurement contains.
#[derive(Debug, Clone, clap::Args)]
pub struct SynthesizeArgs {
    /// The table for which to generate synthetic rows.
    #[arg(value_name = "TABLE", required_unless_present = "from_measurement")]
    pub table: Option<String>,
    /// The folder in which to write AGENCY/TABLE.csv, TABLE.card.toml, a README and the measurement (the noisy counts).
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Draw each column independently and uniformly from the values that the dataset cards allow. This reads no record
    /// and spends no privacy budget.
    #[arg(long, conflicts_with_all = ["target", "from_measurement"])]
    pub from_cards: bool,
    /// Generate rows from the TABLE.measurement.json of an earlier run. This contacts no agency and spends no privacy
    /// budget.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["target", "columns"])]
    pub from_measurement: Option<PathBuf>,
    /// The columns to include [default: all]. With fewer columns, the measured counts have less noise.
    #[arg(long, value_name = "A,B,...", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// The column that models will predict. Its relations to the other columns are measured more accurately.
    #[arg(long, value_name = "COLUMN")]
    pub target: Option<String>,
    /// The total number of synthetic rows, which are divided among the agencies [default: about as many as the
    /// agencies' real tables have in total].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_ROWS)))]
    pub rows: Option<u32>,
    /// The seed for drawing the rows. Another seed gives other rows from the same measurement [default: the value of
    /// --seed if given, otherwise 0].
    #[arg(long, value_name = "N")]
    pub row_seed: Option<u64>,
    /// Overwrite files in the --out folder even if this command did not write them, or if they were changed after it
    /// wrote them.
    #[arg(replace_option())]
    pub replace: bool,
}

impl Request for SynthesizeArgs {
    fn dataset(&self) -> &str {
        self.table.as_deref().unwrap_or_default()
    }

    fn columns(&self) -> anyhow::Result<Option<Vec<String>>> {
        ensure!(
            self.columns.iter().all(|name| !name.trim().is_empty()),
            "--columns has an empty name: list the columns as a,b,c"
        );
        let mut names: Vec<String> =
            self.columns.iter().chain(&self.target).map(|name| name.trim().to_owned()).collect();
        names.sort();
        names.dedup();
        Ok((!self.columns.is_empty()).then_some(names))
    }

    fn compile(&self, schema: &Schema) -> anyhow::Result<Analysis> {
        let columns = self.chosen_columns(schema)?;
        ensure!(
            columns.len() <= MAX_COLUMNS,
            "{} columns are too many to measure, because the noise grows with their number: choose at most {MAX_COLUMNS} with \
             --columns, or use --from-cards",
            columns.len()
        );
        // Everything that would prevent writing is checked before any privacy budget is spent.
        rows::row_count(self.rows, 0.0, columns.len(), schema.agencies.len())?;
        OutputFolder::open(&self.out, &schema.dataset, &schema.agencies, true, self.replace)?;
        let describe = |column: &ColumnInfo| {
            let keeps_value_list =
                |values: &Vec<f64>| !column.is_proposed || values.len() <= MAX_LOCAL_LIST;
            let (is_whole, values) = match &column.kind {
                ColumnKind::Number { is_whole, values, .. } => (
                    *is_whole == Some(true),
                    values.clone().filter(keeps_value_list).unwrap_or_default(),
                ),
                ColumnKind::Date { .. } => (true, Vec::new()),
                ColumnKind::Category { .. } => (false, Vec::new()),
            };
            MarginalColumn { name: column.name.clone(), is_whole, values }
        };
        let target = self.target.as_deref().map(|name| schema.column(name.trim())).transpose()?;
        let columns = columns.into_iter().map(describe).collect();
        Ok(Analysis::Marginals(Marginals {
            columns,
            target: target.map(|column| column.name.clone()),
        }))
    }

    fn needs_row_limit(&self) -> bool {
        true
    }

    /// Keeps complete value lists, so that synthetic rows contain only codes that the dataset cards list.
    fn accepts_derived_variables(&self) -> bool {
        false
    }

    fn needs_long_lists(&self) -> bool {
        true
    }

    fn needs_rounds(&self) -> bool {
        !self.from_cards && self.from_measurement.is_none()
    }

    fn answer_without_data(&self) -> anyhow::Result<Option<Report>> {
        let Some(path) = &self.from_measurement else { return Ok(None) };
        let measurement = Measurement::load(path)
            .with_context(|| format!("--from-measurement {}", path.display()))?;
        if let Some(table) = self.table.as_ref().filter(|table| **table != measurement.table) {
            bail!(
                "{} is a measurement of the table {:?}, not {table:?}",
                path.display(),
                measurement.table
            );
        }
        let report = self.write(&measurement, None)?;
        let is_local = measurement.unprotected.is_some() || measurement.is_local;
        Ok(Some(if is_local { report.simulated() } else { report }))
    }

    fn answer_without_rounds(&self, schema: &Schema) -> anyhow::Result<Option<Report>> {
        if !self.from_cards {
            return Ok(None);
        }
        self.write(&Measurement::from_cards(schema, &self.chosen_columns(schema)?), schema.seed)
            .map(Some)
    }

    fn forecast(&self, _schema: &Schema, forecast: &Forecast) -> anyhow::Result<Report> {
        Ok(report::plan(marginals(&forecast.analysis)?, forecast))
    }

    fn finish(&self, schema: &Schema, outcome: &Outcome) -> anyhow::Result<Report> {
        let counts = marginals(&outcome.analysis)?.counts(&outcome.context, &outcome.sums)?;
        self.write(&Measurement::from_counts(schema, &outcome.context, counts), schema.seed)
    }
}

impl SynthesizeArgs {
    /// Returns the columns in the schema's order, so that every order of the names in `--columns` compiles to the same
    /// analysis.
    fn chosen_columns<'a>(&self, schema: &'a Schema) -> anyhow::Result<Vec<&'a ColumnInfo>> {
        let spell = |name: &String| schema.column(name).map(|column| column.name.clone());
        let names = Request::columns(self)?
            .map(|names| names.iter().map(spell).collect::<Result<Vec<_>, _>>());
        let names = names.transpose()?;
        let is_chosen =
            |column: &&ColumnInfo| names.as_ref().is_none_or(|names| names.contains(&column.name));
        let columns: Vec<&ColumnInfo> = schema.columns.iter().filter(is_chosen).collect();
        ensure!(
            !columns.is_empty(),
            "{} has no column with bounds or a list of values to draw from",
            schema.dataset
        );
        Ok(columns)
    }

    /// Saves the measurement, fits a mixture model to its counts and writes each agency's rows.
    fn write(
        &self,
        measurement: &Measurement,
        default_seed: Option<u64>,
    ) -> anyhow::Result<Report> {
        measurement.check()?;
        let Measurement { table, agencies, columns, counts, .. } = measurement;
        let rows = rows::row_count(
            self.rows,
            measurement.default_row_count(),
            columns.len(),
            agencies.len(),
        )?;
        let is_measured = measurement.is_measured();
        let mut folder = OutputFolder::open(&self.out, table, agencies, is_measured, self.replace)?;
        // The measurement is saved first, because repeating it would cost privacy budget.
        let measurement_path = is_measured
            .then(|| folder.write_measurement(&serde_json::to_vec(measurement)?))
            .transpose()?;
        folder.write_readme(report::README)?;
        folder.write_sizes(agencies)?;
        let card = SyntheticCard::new(measurement);
        let card_path = folder.write_card(&card.to_toml()?)?;

        let row_seed = self.row_seed.or(default_seed).unwrap_or(0);
        let mut random = Random::new(row_seed);
        let start = Instant::now();
        let mixture = Mixture::fit(counts, &mut random);
        let fit_seconds = start.elapsed().as_secs_f64();

        let layout = Layout::new(measurement);
        let mut writer = RowWriter::new(measurement, &card, &layout, &mixture, rows, random);
        let mut files = Vec::new();
        for ((agency, _), rows) in agencies.iter().zip(rows::allocate_rows(rows, agencies)) {
            let path = folder.write_table(agency, &writer.next_file(rows)?)?;
            files.push(WrittenFile { agency: agency.clone(), path, rows });
        }
        folder.remove_stale_tables(agencies)?;
        let is_truncated =
            self.rows.is_none() && f64::from(rows) < measurement.default_row_count().round();
        Ok(WrittenOutput {
            out: self.out.clone(),
            files,
            card_path,
            measurement_path,
            row_seed,
            fit_seconds,
            is_truncated,
        }
        .report(measurement))
    }
}

fn marginals(analysis: &Analysis) -> anyhow::Result<&Marginals> {
    match analysis {
        Analysis::Marginals(marginals) => Ok(marginals),
        _ => bail!("this analysis is not the measurement for a synthetic table"),
    }
}
