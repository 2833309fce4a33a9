//! The local records on which `evaluate` scores its models: the agencies' own tables, or one table that is divided among
//! simulated agencies as `tributary new` divides it. This module runs no job.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use tributary_analysis_client::evaluation::{Candidate, EvaluateArgs, PlannedJob};
use tributary_data::source::table_name;
use tributary_drafting::arguments::DraftArgs;
use tributary_drafting::sanitise_name;
use tributary_federation::SimulationError;
use tributary_federation::query::{LocalFiles, catalogue};
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::{
    LocalRecords, NumberColumns, TableFormat, read_in_any_format,
};
use tributary_job::JobSpec;
use tributary_messages::warning;
use tributary_scaffold::{Options, Split, scenario_text};
use tributary_scenario_loader::scenario::load_job;

use super::{JOB, without_job_path};

/// The name of the agencies' pooled tables in a temporary folder.
const POOLED_TABLE: &str = "table.csv";

/// The records of an evaluation on local files.
pub(super) struct Tables<'a> {
    /// The name of the table, as the user knows it.
    pub name: String,
    /// The table's columns, and its agencies.
    pub split: Split,
    /// The table with all records.
    table: PathBuf,
    format: TableFormat,
    /// The folder with the agencies' own tables, if `table` pools them.
    agency_folders: Option<&'a Path>,
    settings: &'a TableFormat,
    scratch: &'a Path,
}

impl<'a> Tables<'a> {
    /// Finds the records that the options name. Temporary files are written into `scratch`.
    pub fn open(
        args: &EvaluateArgs,
        files: &'a LocalFiles,
        candidates: &[Candidate],
        scratch: &'a Path,
    ) -> Result<Self> {
        let (settings, name) = (&files.files, args.dataset.as_deref());
        if let Some((folder, name)) = files.data.as_deref().zip(name)
            && !is_one_table(folder, name)
        {
            let problem = "the subfolders of --data are the agencies already: leave out --site";
            ensure!(args.site.is_none(), problem);
            let table = scratch.join(POOLED_TABLE);
            let pooled = catalogue::pool(folder, name, settings, &NumberColumns::none(), &table)?;
            let agencies: BTreeSet<_> = pooled.agencies.iter().map(|a| sanitise_name(a)).collect();
            let agencies = Vec::from_iter(agencies);
            let split = Split { columns: pooled.columns, site: Some(pooled.site), agencies };
            let (name, format) = (name.to_owned(), TableFormat::default());
            let agency_folders = Some(folder);
            return Ok(Self { name, split, table, format, agency_folders, settings, scratch });
        }
        let table = files.data.clone().or_else(|| name.map(PathBuf::from));
        let table = table.context("name the records with --data")?;
        if let Some(path) = in_subfolders(&table).find(|path| has_table_extension(path)) {
            warning!(
                "agency_folder",
                "{} is read as one dataset, although {} looks like an agency's table. To evaluate that table, \
                 name it: --data DATADIR {}",
                table.display(),
                path.display(),
                table_name(&path)
            ).emit();
        }
        let trained = candidates.iter().rfind(|model| model.trained.is_some());
        let of_run = trained
            .map(|model| TableFormat::from_model_folder(Path::new(&model.base), &table))
            .transpose()?;
        let formats = settings.candidates_from_run(&of_run.unwrap_or_default());
        let options = Options { site: args.site.clone(), ..options_of_new(args, &table)? };
        let (split, format) = read_in_any_format(&formats, |format| {
            let options = Options { tables: format.clone(), ..options.clone() };
            Ok((Split::read(&options)?, options.tables))
        })?;
        let name = name.filter(|_| files.data.is_some());
        let name = name.map_or_else(|| table_name(&table), str::to_owned);
        Ok(Self { name, split, table, format, agency_folders: None, settings, scratch })
    }

    /// Returns the table with all records.
    pub fn file(&self) -> Result<LocalRecords, SimulationError> {
        self.format.detect_file_format(&self.table, &NumberColumns::none())
    }

    /// Drafts the job that would tune `base`, as `tributary new` does.
    pub fn draft(&self, base: &str, args: &EvaluateArgs) -> Result<JobSpec> {
        let (defaults, out) = (options_of_new(args, &self.table)?, self.scratch.join("draft"));
        let [_, tables, _] = self.format.candidates_from_run(&defaults.tables);
        // The agencies' folders need not meet the conditions on a site column.
        let added_column = self.agency_folders.and(self.split.site.clone());
        let draft = DraftArgs {
            base: Some(base.to_owned()),
            target: Vec::from_iter(args.target.clone()),
            prompt: args.prompt.clone(),
            context: args.context,
            ignore: Vec::from_iter(added_column),
            ..defaults.draft
        };
        let options = Options {
            draft,
            site: args.site.clone(),
            is_evaluation: true,
            out: Some(out.clone()),
            tables,
            ..defaults
        };
        tributary_scaffold::write(&options, &mut |_| None).map_err(|error| {
            let pooled = self.scratch.join(POOLED_TABLE).display().to_string();
            anyhow::Error::msg(error.to_string().replace(&pooled, &self.name))
        })?;
        Ok(load_job(&out.join(JOB)).map_err(without_job_path)?.outline())
    }

    /// Returns the text of a job's scenario in the folder `out`. The records are read as the simulation that trained the
    /// job's model read its own, because other values would also change which records are held out.
    pub fn scenario_for(&self, job: &PlannedJob, out: &Path) -> Result<String, SimulationError> {
        let source = self.agency_folders.unwrap_or(&self.table);
        let of_run = TableFormat::from_model_folder(Path::new(&job.candidate.base), source)?;
        let numbers = NumberColumns::from_spec(&job.data);
        read_in_any_format(&self.settings.candidates_from_run(&of_run), |format| {
            let Some(folder) = self.agency_folders else {
                TextTable::open(&format.detect_file_format(source, &numbers)?)?;
                return scenario_text(source, out, self.split.site.as_deref(), format, true);
            };
            let table = out.join(POOLED_TABLE);
            let optional = Vec::from_iter(job.data.optional_columns().map(str::to_owned));
            let roles = catalogue::PooledRoles { optional: &optional, texts: &[] };
            let pooled =
                catalogue::pool_for_job(folder, &self.name, format, &numbers, roles, &table)?;
            scenario_text(&table, out, Some(&pooled.site), &TableFormat::default(), true)
        })
    }
}

/// Whether `data` is itself the table `name`, and not a folder in whose subfolders the agencies have that table.
fn is_one_table(data: &Path, name: &str) -> bool {
    let has_name = |path: &Path| table_name(path).to_lowercase() == name.to_lowercase();
    data.is_file() || (has_name(data) && !in_subfolders(data).any(|path| has_name(&path)))
}

/// Lists the entries of a folder's subfolders. A file has none.
fn in_subfolders(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = |folder: PathBuf| {
        std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    entries(folder.to_owned()).flat_map(entries)
}

/// Whether a file that could be read as one document is more probably a table.
fn has_table_extension(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["csv", "tsv", "jsonl"].iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// Returns the options of `tributary new --base` for a table.
fn options_of_new(args: &EvaluateArgs, table: &Path) -> Result<Options> {
    #[derive(Parser)]
    struct New {
        #[command(flatten)]
        options: Options,
    }
    // A language model reads no numbers, so the decimal mark only keeps `new` from asking for one.
    let words = ["new", POOLED_TABLE, "--base", "base", "--replace", "--decimal", "."];
    let defaults = New::try_parse_from(words)?.options;
    let draft =
        DraftArgs { person: args.person.clone(), epsilon: Some(args.epsilon), ..defaults.draft };
    Ok(Options { table: table.to_owned(), draft, ..defaults })
}
