//! The `tributary new` command, which drafts a job and its simulation scenario from a table, and reports each automatic
//! decision.
//!
//! This crate only connects others: it reads the card beside the table, has `tributary-profile` propose what the card
//! lacks, and has `tributary-drafting` write the job. A job with proposed bounds or values states this in `bounds_from`,
//! because differential privacy does not cover them.

mod classifier;
mod hours;
mod labels;
mod network;
mod options;
mod prediction;
mod sites;
mod source;
mod split;
mod stage;
mod targets;
mod tuning;

use std::path::{Path, PathBuf};

use tributary_arguments::ListOptions;
use tributary_data::source::Format;
use tributary_decisions::ListAnswers;
use tributary_drafting::{Ask, Decision, DraftedJob, JobOptions, Task, is_classifier, summarise};
use tributary_federation::error::{SimulationError, make_folder, write_file};
use tributary_federation::tables::user_tables::{
    NumberColumns, PictureReader, TableFormat, with_options,
};
use tributary_hub_client::{HubError, is_encoder};
use tributary_messages::events;
use tributary_pinning::published_picture_size;
use tributary_process::shell::quoted;
use tributary_scenario_loader::scenario::Scenario;
use tributary_settings::edit;
use tributary_value::terminal::printable;

pub use self::options::Options;
use self::source::{Source, dataset_name};
pub use self::split::{Split, scenario_text};
pub use self::targets::read_codes;

/// The file beside the job that lists the decisions.
const DECISIONS_FILE: &str = "decisions.json";

/// The result of `tributary new`.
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
    let dataset = dataset_name(options);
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
    let earlier = stage::open_base(options)?;
    let mut job_options = options.for_job();
    job_options.codes =
        options.draft.codes.as_deref().map(read_codes).transpose()?.unwrap_or_default();
    let ListOptions { list_format, empty_means_none } = &options.lists;
    job_options.lists =
        ListAnswers::parse(list_format, empty_means_none).map_err(SimulationError::Settings)?;
    // Loading the scenario below reports a base model that is not available.
    job_options.tuning.is_encoder = match options.draft.base.as_deref().map(is_encoder) {
        Some(Err(error @ HubError::Unsupported { .. })) => {
            return Err(SimulationError::Settings(error.to_string()));
        }
        found => matches!(found, Some(Ok(true))),
    };
    let mut drafted = match earlier {
        Some(base) => stage::draft(options, &job_options, &base, ask)?,
        None => draft(options, &job_options, ask)?,
    };
    let is_classifier = options.draft.base.is_some() && is_classifier(&job_options);
    events::emit("draft", serde_json::json!({ "is_classifier": is_classifier }));

    make_folder(&out)?;
    let mut text = scenario_text(
        &options.table,
        &out,
        drafted.site.as_deref(),
        &drafted.tables,
        drafted.skips_unlisted_labels,
    )?;
    if let Some(test) = &options.test {
        text = split::with_test_table(&text, test, &out)?;
    }
    let (job_text, text) =
        (with_settings(&drafted.job, options, false)?, with_settings(&text, options, true)?);
    write_file(&job, job_text.as_bytes())?;
    write_file(&scenario, text.as_bytes())?;
    let checked = Scenario::load(&scenario).and_then(|loaded| {
        if let Some(hours) = options.changes.hours {
            drafted.decisions.push(hours::fit_job(
                &loaded,
                &job_text,
                &options.changes.settings,
                hours,
            )?);
        }
        Ok(())
    });
    if let Err(error) = checked {
        // Remove the invalid files, so that the user can rerun a corrected command without `--replace`.
        let files = [&job, &scenario, &out.join(DECISIONS_FILE)];
        files.into_iter().for_each(|path| _ = std::fs::remove_file(path));
        return Err(match error {
            SimulationError::Job { problem, .. } => SimulationError::Settings(problem),
            other => other,
        });
    }
    let mut listed = serde_json::json!(drafted.decisions);
    for (index, line) in summarise(&drafted.decisions).into_iter().enumerate() {
        if line.as_ref() != Some(&drafted.decisions[index].text) {
            listed[index]["summary"] = line.into();
        }
    }
    write_file(&out.join(DECISIONS_FILE), format!("{listed:#}\n").as_bytes())?;
    Ok(DraftOutput {
        report_lines: report_lines(&drafted, &job, &scenario, options.detail.verbose),
        scenario,
        decisions: drafted.decisions,
    })
}

/// Applies `--set` and `--unset` to the text of the scenario or of the job.
fn with_settings(
    text: &str,
    options: &Options,
    is_scenario: bool,
) -> Result<String, SimulationError> {
    let applies =
        |key: &str| Scenario::owns_key(key.split('.').next().unwrap_or(key)) == is_scenario;
    let changed: Vec<_> =
        options.changes.settings.iter().filter(|one| applies(&one.key)).cloned().collect();
    let removed: Vec<_> =
        options.changes.unset.iter().filter(|key| applies(key)).cloned().collect();
    edit::apply(text, &changed, &removed)
        .map_err(|error| SimulationError::Settings(error.to_string()))
}

/// The contents of the drafted files, for any kind of job.
struct DraftContents {
    /// The text of the job file.
    job: String,
    /// A phrase that describes the job's task.
    summary: String,
    agencies: usize,
    /// The column that names the agencies.
    site: Option<String>,
    tables: TableFormat,
    /// The scenario's `partition.skip_unlisted_labels`.
    skips_unlisted_labels: bool,
    decisions: Vec<Decision>,
    /// The columns that were left out as identifiers of persons who have several rows.
    person_identifiers: Vec<String>,
}

/// Drafts the job and the scenario's settings, without writing a file.
fn draft(
    options: &Options,
    job: &JobOptions,
    ask: Ask<'_>,
) -> Result<DraftContents, SimulationError> {
    let is_tuning = options.draft.base.is_some() && !is_classifier(job);
    let (completed, units) = with_table_defaults(options, job);
    let (mut answered, mut recognised) = (job.clone(), None);
    let contents = with_source(&completed, job, &NumberColumns::every(), |mut source| {
        if options.draft.network.is_none() && !is_tuning {
            answered.lists = source.survey_lists(ask)?;
            if answered.lists != job.lists {
                return Ok(None);
            }
        }
        let source = &source;
        let mut contents = match (&options.draft.network, &options.draft.base) {
            (Some(model), _) => network::draft(source, model),
            (None, Some(_)) if is_classifier(job) => classifier::draft(source, ask),
            (None, Some(_)) => tuning::draft(source),
            (None, None) => prediction::draft(source, &source.resolved, ask),
        }?;
        if job.person.is_none() && source.resolved.person.is_none() {
            (answered.person, recognised) =
                prediction::choose_person(source, &contents.person_identifiers, ask)?.unzip();
            if answered.person.is_some() {
                return Ok(None);
            }
        }
        source.check_encoding(&contents.job)?;
        contents.decisions.splice(..0, units);
        Ok(Some(contents))
    })?;
    // The user's answers change how the table is read.
    let mut contents = contents.map_or_else(|| draft(options, &answered, ask), Ok)?;
    contents.decisions.splice(..0, recognised);
    Ok(contents)
}

/// Returns the descriptions of the table's columns as a network reads them, as JSON.
///
/// # Errors
/// If the table cannot be read.
pub fn describe(options: &Options) -> Result<String, SimulationError> {
    let job = options.for_job();
    let (options, _) = with_table_defaults(options, &job);
    with_source(&options, &job, &NumberColumns::every(), |source| {
        Ok(serde_json::json!(network::propose(&source, source.names.clone())?.codebook.columns)
            .to_string())
    })
}

/// Chooses the unit of time spans, and lets the model decide the default size of a folder's pictures. Also returns
/// the decisions about that unit.
fn with_table_defaults(options: &Options, job: &JobOptions) -> (Options, Vec<Decision>) {
    let (mut tables, units) = options.tables.clone().or_timedeltas_in_days(&[&options.table]);
    if tables.describe(&options.table).is_ok_and(|found| found.format == Format::Images) {
        let encoder = options.draft.base.as_deref().filter(|_| job.tuning.is_encoder);
        if let Some(published) = encoder.and_then(published_picture_size) {
            tables.picture_reader = PictureReader::Encoder(published);
        } else if options.describe {
            tables.picture_reader = PictureReader::Network;
        }
        tables =
            tables.or_picture(options.draft.network.as_deref().and_then(network::picture_size));
    }
    (Options { tables, ..options.clone() }, units)
}

/// Opens the table, in which the columns `numbers` may hold numbers, and passes it to `work`.
fn with_source<T>(
    options: &Options,
    job: &JobOptions,
    numbers: &NumberColumns,
    work: impl FnOnce(Source<'_>) -> Result<T, SimulationError>,
) -> Result<T, SimulationError> {
    options.tables.check_options()?;
    let read = || {
        let file = options.tables.detect_file_format(&options.table, numbers)?;
        work(Source::new(options, job.clone(), &file)?)
    };
    read().map_err(with_options)
}

impl DraftContents {
    fn new(source: &Source<'_>, job: &DraftedJob) -> Result<Self, SimulationError> {
        let (summary, settings) = match &job.task {
            Task::Prediction(draft) => {
                let (target, read, left_out) =
                    (draft.target.name(&draft.column), draft.inputs.len(), draft.left_out.len());
                (
                    format!("predicts {target}; columns read: {read}, left out: {left_out}"),
                    &draft.settings,
                )
            }
            Task::Classifier(draft) => (
                format!(
                    "predicts {} with {}",
                    draft.target.name(&draft.column),
                    source.options.draft.base.as_ref().unwrap_or(&draft.base)
                ),
                &draft.settings,
            ),
            Task::Stage(draft) => (format!("trains {} further", draft.base), &draft.settings),
            Task::Network(draft) => ("trains your network".to_owned(), &draft.settings),
            Task::Tuning(draft) => (
                format!("tunes {}", source.options.draft.base.as_ref().unwrap_or(&draft.base)),
                &draft.settings,
            ),
        };
        Ok(Self {
            job: job.to_toml().map_err(|error| source.error(&error.to_string()))?,
            summary: printable(&summary),
            agencies: settings.agencies.len(),
            site: source.resolved.site.clone(),
            tables: source.options.tables.clone().with_picture_of_file(source.file),
            skips_unlisted_labels: false,
            decisions: job.decisions(),
            person_identifiers: Vec::new(),
        })
    }
}

fn report_lines(
    drafted: &DraftContents,
    job: &Path,
    scenario: &Path,
    verbose: bool,
) -> Vec<String> {
    let all = &drafted.decisions;
    let shown = if verbose { all.clone() } else { Decision::one_per_reason(all) };
    let mut lines =
        Vec::from_iter(shown.iter().map(|decision| decision.to_diagnostic().to_string()));
    if shown != *all {
        let file = job.with_file_name(DECISIONS_FILE);
        lines.push(format!("--verbose prints every decision, and {} lists them.", file.display()));
    }
    let results = scenario.with_file_name("results");
    lines.extend([
        format!(
            "{}: {}. To change a decision above, use the option in brackets after it",
            job.display(),
            drafted.summary
        ),
        format!("{}: {} agencies", scenario.display(), drafted.agencies),
        format!("next: tributary run {} --out {}", quoted(scenario), quoted(&results)),
    ]);
    lines
}

#[cfg(test)]
mod tests;
