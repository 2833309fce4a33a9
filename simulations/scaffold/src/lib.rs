//! The `simulate new` command, which drafts a job and its simulation scenario from a table, and reports each automatic
//! decision.
//!
//! Column bounds and category values are taken from the table. The job file states this in `bounds_from`, because
//! differential privacy does not cover those bounds and values.

mod decide;
mod detect;
mod drafting;
mod options;
mod plan;
mod profile;
mod split;
mod tuning;

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use tributary_data::source::table_name;
use tributary_drafting::{Ask, Decision, Topic, sanitise_name};
use tributary_process::shell::quoted;
use tributary_value::terminal::printable;

use self::drafting::Drafting;
pub use self::options::Options;
use self::options::{ColumnOverride, Roles};
use self::plan::Plan;
use self::split::scenario_text;
use profile::columns::Columns;
use tributary_federation::error::{SimulationError, make_folder, write_file};
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::{
    NumberColumns, TableFile, TableFormat, with_options,
};
use tributary_scenario_loader::scenario::Scenario;

/// The file beside the job that lists the decisions.
const DECISIONS_FILE: &str = "decisions.json";

/// Maximum number of notes printed per topic. Warnings and notes on excluded columns are always printed.
const MAX_NOTES_PER_TOPIC: usize = 10;

/// The result of `simulate new`.
#[derive(Debug)]
pub struct DraftOutput {
    /// Path of the scenario file, which refers to the job file in the same directory.
    pub scenario: PathBuf,
    /// The decisions, as in `decisions.json`.
    pub decisions: Vec<Decision>,
    /// The lines to print.
    pub report_lines: Vec<String>,
}

/// Writes `job.toml`, `scenario.toml` and `decisions.json`. `ask` prompts the user where a wrong guess would ruin the
/// model.
///
/// # Errors
/// If the table cannot be read, lacks a column that an option names, or has no usable target or feature; if the user
/// does not answer a prompt; or if `job.toml` or `scenario.toml` exists and `--replace` is not given.
pub fn write(options: &Options, ask: Ask<'_>) -> Result<DraftOutput, SimulationError> {
    let dataset = sanitise_name(&table_name(&options.table));
    let out = options.out.clone().unwrap_or_else(|| PathBuf::from(format!("tributary-{dataset}")));
    let [job, scenario] = ["job.toml", "scenario.toml"].map(|name| out.join(name));
    if let Some(existing) =
        [&job, &scenario].into_iter().find(|path| path.exists() && !options.replace)
    {
        let text = format!(
            "{} already exists: choose a different --out directory, or pass --replace",
            existing.display()
        );
        return Err(SimulationError::Settings(text));
    }
    options
        .tables
        .check()
        .map_err(|text| SimulationError::Settings(text.replacen("tables.", "--", 1)))?;
    let file = options
        .tables
        .detect_file_format(&options.table, &NumberColumns::every())
        .map_err(with_options)?;
    let table_name = printable(&options.table.file_name().unwrap_or_default().to_string_lossy());
    let origin_and_dataset = (format!("Written by `simulate new` from {table_name}."), dataset);
    let drafted = match &options.base {
        Some(base) => draft_tuning(options, &file, base, origin_and_dataset),
        None => draft_prediction(options, &file, origin_and_dataset, ask),
    };
    let drafted = drafted.map_err(with_options)?;

    make_folder(&out)?;
    write_file(&job, drafted.job.as_bytes())?;
    let text = scenario_text(&options.table, &out, drafted.site.as_deref(), &drafted.tables)?;
    write_file(&scenario, text.as_bytes())?;
    write_file(
        &out.join(DECISIONS_FILE),
        format!("{:#}\n", serde_json::json!(drafted.decisions)).as_bytes(),
    )?;
    if let Err(error) = Scenario::load(&scenario) {
        // Remove the invalid files, so that the user can rerun a corrected command without `--replace`.
        let files = [&job, &scenario, &out.join(DECISIONS_FILE)];
        files.into_iter().for_each(|path| _ = std::fs::remove_file(path));
        return Err(match error {
            SimulationError::Job { problem, .. } => SimulationError::Settings(problem),
            other => other,
        });
    }
    Ok(DraftOutput {
        report_lines: report_lines(&drafted, &job, &scenario),
        scenario,
        decisions: drafted.decisions,
    })
}

/// The contents of the drafted files, for either a prediction job or a fine-tuning job.
struct DraftContents {
    /// The text of the job file.
    job: String,
    /// A phrase that describes the job's task.
    summary: String,
    agencies: usize,
    /// The column that names the agencies.
    site: Option<String>,
    tables: TableFormat,
    decisions: Vec<Decision>,
}

fn draft_prediction(
    options: &Options,
    file: &TableFile,
    (origin, dataset): (String, String),
    ask: Ask<'_>,
) -> Result<DraftContents, SimulationError> {
    let reader = TextTable::open(file)?;
    let roles = Roles::new(options, &reader)?;
    let names = reader.names().to_vec();
    let categories: Vec<usize> = (0..names.len())
        .filter(|index| roles.readings[*index] == ColumnOverride::Category)
        .collect();
    let columns = Columns::read(reader, roles.person, &categories)?;
    let mut drafting = Drafting { options, file, roles: &roles, columns, plan: Plan::new(file) };
    let draft = drafting.draft(origin, dataset, ask)?;
    let job = draft.to_toml().map_err(|error| drafting.table_error(&error.to_string()))?;
    let tables = drafting.plan.tables(&options.tables, &names);
    tables.check().map_err(|problem| {
        drafting.table_error(&format!(
            "there are too many rare classes or non-numeric values to exclude them automatically; clean the table \
             first ({problem})"
        ))
    })?;
    let (feature_count, excluded_count) = (draft.features.len(), draft.left_out.len());
    Ok(DraftContents {
        job,
        summary: format!(
            "predicts {}; columns read: {feature_count}, left out: {excluded_count}",
            printable(&draft.column)
        ),
        agencies: draft.agencies.len(),
        site: roles.site.and_then(|index| names.get(index).cloned()),
        tables,
        decisions: drafting.plan.decisions,
    })
}

fn draft_tuning(
    options: &Options,
    file: &TableFile,
    base: &str,
    origin_and_dataset: (String, String),
) -> Result<DraftContents, SimulationError> {
    // Use an absolute path, because the job file is not in the current directory.
    let folder = Path::new(base).canonicalize().ok().filter(|path| path.is_dir());
    let base_model =
        folder.map_or_else(|| base.to_owned(), |path| path.to_string_lossy().into_owned());
    let (draft, site, decisions) = tuning::draft(options, file, base_model, origin_and_dataset)?;
    Ok(DraftContents {
        job: draft.to_toml(),
        summary: format!("tunes {}", printable(base)),
        agencies: draft.agencies.len(),
        site,
        tables: options.tables.clone(),
        decisions,
    })
}

fn report_lines(drafted: &DraftContents, job: &Path, scenario: &Path) -> Vec<String> {
    let decisions = &drafted.decisions;
    let mut notes: HashMap<Topic, usize> = HashMap::new();
    let is_printed = |decision: &&Decision| {
        let count = notes.entry(decision.topic).or_default();
        *count += usize::from(!decision.warning);
        decision.warning || decision.topic == Topic::LeftOut || *count <= MAX_NOTES_PER_TOPIC
    };
    let printed = decisions.iter().filter(is_printed);
    let mut lines: Vec<String> =
        printed.map(|decision| decision.line(|value| quoted(value))).collect();
    if lines.len() < decisions.len() {
        let (unprinted, file) = (decisions.len() - lines.len(), job.with_file_name(DECISIONS_FILE));
        lines.push(format!("{unprinted} more notes like these are in {}.", file.display()));
    }
    let results = scenario.with_file_name("results");
    lines.extend([
        format!(
            "{}: {}. To change a decision above, use the option in brackets after it",
            job.display(),
            drafted.summary
        ),
        format!("{}: {} agencies", scenario.display(), drafted.agencies),
        format!("next: simulate run {} --out {}", quoted(scenario), quoted(&results)),
    ]);
    lines
}

#[cfg(test)]
mod tests;
