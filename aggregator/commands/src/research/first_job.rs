//! The `tributary job new` command. It fetches the dataset cards, project and study from which [`drafting`] generates
//! a job file.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use tributary_arguments::{SharedOption as _, parse_epsilon};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::catalogue::job_cards::apply_cards;
use tributary_control_plane::planning::drafting::{self, DraftRequest, Evaluations, Scope};
use tributary_control_plane::project_file::NO_PROJECT;
use tributary_control_plane::studies::StudyStatus;
use tributary_control_plane::submission::declared_records;
use tributary_drafting::hours::{TimedDraft, parse_hours};
use tributary_drafting::{CodeList, EpsilonTarget, FAMILIES, Kind, describe_earlier_model};
use tributary_hub_client::HubError;
use tributary_job::{JobSpec, Operation, WrittenJob};
use tributary_messages::{Diagnostic, note, warning};
use tributary_model_files::release::Release;
use tributary_settings::edit::{self, Setting};
use tributary_wire::Text;
use tributary_wire::control::CatalogueSearch;

use super::agencies::AgencyArgs;
use super::submit::{PinFile, pin_draft};
use crate::client::Client;

/// Reads a list of codes. The program passes it in, because the aggregator's crates must not contain the code that reads
/// tables.
pub type ReadCodes = fn(&Path) -> anyhow::Result<CodeList>;

/// The options that describe the prediction task.
#[derive(Debug, Clone, clap::Args)]
pub struct JobOptions {
    /// The dataset's name at the agencies.
    pub dataset: String,
    /// The column to predict. With a language model as --base, the column of texts, answers or conversations to
    /// fine-tune on. With --base, --target may be omitted if the column has a conventional name: `text`, `messages` or
    /// `label`. Repeat the option, or write `a,b`, for several targets. Each of these must then be a multiclass, binary
    /// or multi-label column, and an agency may lack any of them.
    #[arg(long, value_name = "COLUMN", required_unless_present_any = ["base", "network"])]
    pub target: Vec<String>,
    /// Use a column of texts as a hashed bag of words, in addition to the other features. The model is then linear, and
    /// each class's initial weights favour the words of its title (see --codes) or name. May be repeated; name the most
    /// informative column first. If --base is a text encoder, the model also reads the texts' embedding.
    #[arg(long, value_name = "COLUMN")]
    pub text: Vec<String>,
    /// A public list of the target's classes, such as diagnosis codes: a table with the columns `code` (the class) and
    /// `title` (its description), and a column `target` if the job has several targets. This list replaces the values
    /// that the dataset cards list.
    #[arg(long, value_name = "FILE")]
    pub codes: Option<PathBuf>,
    /// A target whose cells list any number of codes, as in `0801;0850`, `a|b` or `["a", "b"]`. May be repeated.
    #[arg(long, value_name = "COLUMN")]
    pub multilabel: Vec<String>,
    /// Train your own network: FILE is what `tributary.export(...).save(FILE)` writes in Python for a module and
    /// its loss. The network names the columns that it reads.
    #[arg(long, value_name = "FILE", value_parser = |path: &str| std::fs::read_to_string(path), conflicts_with_all = [
        "target", "base", "duration", "exposure", "positive", "kind", "family", "keep", "keep_all", "ignore", "category",
        "text", "codes", "multilabel",
    ])]
    pub network: Option<String>,
    /// The column with each record's follow-up time. The --target column then states whether an event occurred, and the
    /// model learns the time to that event.
    #[arg(long, value_name = "COLUMN")]
    pub duration: Option<String>,
    /// With --duration, the value of the target that means that the event happened.
    #[arg(long, value_name = "VALUE", requires = "duration", allow_hyphen_values = true)]
    pub event: Option<String>,
    /// The class whose probability is predicted [default: the `event` on the dataset cards, the value that means yes,
    /// or else the second listed value]. All other classes count as negative.
    #[arg(long, value_name = "VALUE", conflicts_with = "event", allow_hyphen_values = true)]
    pub positive: Option<String>,
    /// The type of the target column. Use this option if the column's bounds or values on the dataset cards fit more
    /// than one type.
    #[arg(long, value_name = "KIND",
        value_parser = PossibleValuesParser::new(Kind::NAMES).try_map(|kind| kind.parse::<Kind>()))]
    pub kind: Option<Kind>,
    /// For a count target, the column with the exposure, such as the observation time.
    #[arg(long, value_name = "COLUMN")]
    pub exposure: Option<String>,
    /// The column with each record's person identifier, for data with several records per person. Differential privacy
    /// then protects all of a person's records together [default: the cards' `person`; `none` ignores it].
    #[arg(long, value_name = "COLUMN")]
    pub person: Option<String>,
    /// Derive features from this column of dates: the decimal year (such as 2021.5), month and weekday, and the hour if
    /// the dataset cards state that the values include a time of day. With --base, add this column to the prompt. May
    /// be repeated.
    #[arg(long, value_name = "COLUMN")]
    pub keep: Vec<String>,
    /// Apply --keep to every column of dates.
    #[arg(long)]
    pub keep_all: bool,
    /// Do not use this column as a feature or in the prompt. May be repeated.
    #[arg(long, value_name = "COLUMN")]
    pub ignore: Vec<String>,
    /// Treat a numeric column as categorical. The cards must list its values or state that they are whole numbers. May
    /// be repeated.
    #[arg(long, value_name = "COLUMN")]
    pub category: Vec<String>,
    /// Privacy parameter epsilon, or `none` for a model without differential privacy [default: 2, or less if the
    /// agencies' published limits or the study require it].
    #[arg(epsilon_option(), value_parser = |text: &str| parse_epsilon(text).map(EpsilonTarget))]
    pub epsilon: Option<EpsilonTarget>,
    /// The model family [default: trees; or mlp (cox with --duration) if more agencies allow that family than allow
    /// trees; mlp with --text or several targets].
    #[arg(long, value_name = "FAMILY", value_parser = PossibleValuesParser::new(FAMILIES))]
    pub family: Option<String>,
    /// Hold out 10 to 30 % of the records, and measure the trained model on them. This costs no extra epsilon.
    #[arg(long)]
    pub evaluate: bool,
    /// The job's agencies.
    #[command(flatten)]
    pub roster: AgencyArgs,
    /// Options for tuning a language model.
    #[command(flatten)]
    pub tuning: TuningOptions,
}

/// The options of a job that tunes a pretrained language model.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct TuningOptions {
    /// Fine-tune this pretrained language model on the text in the target column or, if it is an encoder of texts or
    /// pictures, train a classifier on it. MODEL is a name on the Hugging Face hub, a folder, or an earlier job or the
    /// folder of its release, whose model is then trained further.
    #[arg(long, value_name = "MODEL", conflicts_with_all = ["duration", "exposure", "keep_all", "category", "family"])]
    pub base: Option<String>,
    /// With --base, the prompt for each record; the target column holds the answer. A column name in braces is replaced
    /// by the record's value, as in "Summarize: {report}" [default: the columns with conventional names, such as
    /// `question`]. An empty TEXT means no prompt.
    #[arg(long, value_name = "TEXT", requires = "base")]
    pub prompt: Option<String>,
    /// With --base, read the target column and its prompt as lists of messages [default: on if the cards say so, or if
    /// the target column is called "messages"].
    #[arg(long, requires = "base")]
    pub conversations: bool,
    /// With --base, the maximum number of tokens per record [default: derived from the length of the texts on the cards].
    #[arg(long, value_name = "TOKENS", requires = "base")]
    pub context: Option<u32>,
}

/// The options that change single settings of the drafted job file.
#[derive(Debug, Clone, clap::Args)]
pub struct Changes {
    /// Change a setting of the job file, as in `--set training.rounds=25` or `--set name=returns`. VALUE is TOML or
    /// plain text. May be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<Setting>,
    /// Remove a setting or a section of the job file. May be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Limit the job's estimated time, on one processor core of the largest agency, to this many hours. If necessary,
    /// the command lowers the held-out share, the sampling rate or the number of rounds, and reports by what factor the
    /// noise in the mean update grows.
    #[arg(long, value_name = "HOURS", value_parser = parse_hours, allow_negative_numbers = true)]
    hours: Option<f64>,
}

impl Changes {
    /// Applies the changes to a job file, and checks that the result is a valid job.
    fn apply(&self, draft: &str) -> anyhow::Result<String> {
        let text = edit::apply(draft, &self.set, &self.unset)?;
        // A job that names only its base model is incomplete, and is validated when the base is pinned.
        let file: toml::Table = toml::from_str(&text)?;
        let is_unpinned = file.get("model").is_some_and(|model| model.get("family").is_none());
        if text != draft && !is_unpinned {
            JobSpec::from_toml(&text).context("with --set the job is not valid")?;
        }
        Ok(text)
    }

    /// Shortens a job file as far as `--hours` requires, and prints what that costs.
    fn fit_to_hours(
        &self,
        draft: String,
        entries: &[Entry],
        pin: Option<PinFile>,
    ) -> anyhow::Result<String> {
        let Some(hours) = self.hours else { return Ok(draft) };
        let mut job = WrittenJob::from_toml(&pin_draft(&draft, pin)?).context("the drafted job")?;
        apply_cards(&mut job, entries);
        let declared = declared_records(&job.outline(), entries)
            .context("--hours needs every agency's declared records: leave out the agencies that do not offer the dataset yet")?;
        let timed = TimedDraft {
            job: &job.to_toml()?,
            stated: &self.set,
            declared: &declared,
            tables: &[],
        };
        let fit = timed.fit(hours).map_err(anyhow::Error::msg)?;
        note!("time", "{}", fit.decision.text).emit();
        Ok(edit::apply(&draft, &fit.settings, &[])?)
    }
}

impl JobOptions {
    /// Converts the options, and reads the list of codes that they name.
    pub(super) fn into_request(
        self,
        read_codes: Option<ReadCodes>,
    ) -> anyhow::Result<DraftRequest> {
        let codes = match &self.codes {
            Some(path) => {
                let read = read_codes.context(
                    "this program reads no tables: for --codes, run `tributary job new`",
                )?;
                read(path).context("--codes")?
            }
            None => CodeList::default(),
        };
        let mut request = DraftRequest::from(self);
        request.options.codes = codes;
        Ok(request)
    }
}

impl From<JobOptions> for DraftRequest {
    fn from(options: JobOptions) -> Self {
        let TuningOptions { base, prompt, conversations, context } = options.tuning;
        let mut targets = options.target.into_iter();
        Self {
            agencies: options.roster.to_choice(),
            dataset: options.dataset,
            options: tributary_drafting::JobOptions {
                target: targets.next(),
                more_targets: targets.collect(),
                multilabel: options.multilabel,
                lists: Default::default(),
                family: None,
                text: options.text,
                duration: options.duration,
                event: options.event,
                positive: options.positive,
                kind: options.kind,
                exposure: options.exposure,
                person: options.person,
                keep: options.keep,
                keep_all: options.keep_all,
                ignore: options.ignore,
                category: options.category,
                network: options.network,
                tuning: tributary_drafting::TuningOptions {
                    base,
                    is_encoder: false,
                    is_evaluation: false,
                    prompt,
                    conversations,
                    context,
                },
                ..tributary_drafting::JobOptions::default()
            },
            epsilon: options.epsilon,
            family: options.family,
            evaluation: options.evaluate.then_some(Evaluations::Final),
            later_changes: Vec::new(),
        }
    }
}

/// How a draft finds its study.
#[derive(Debug, Clone, Copy)]
pub(super) struct StudyChoice<'a> {
    /// A study's hash, or `none` to ignore the caller's studies (`--study` shares the reserved word [`NO_PROJECT`] with
    /// `--project`).
    pub named: Option<&'a str>,
    /// Whether the job runs under the caller's newest study if none is named. Otherwise it only keeps within its epsilon.
    pub joins_own: bool,
}

/// Returns the job file, and prints notes about the job on standard error.
pub(super) async fn draft(
    mut client: Client,
    request: &DraftRequest,
    project: Option<&str>,
    study: StudyChoice<'_>,
    settings: &Changes,
    pin: Option<PinFile>,
) -> anyhow::Result<String> {
    let search_for = |words: &str| CatalogueSearch::Words(Text::clipped(words));
    let mut entries = client.find_datasets(search_for(&request.dataset)).await?;
    if drafting::dataset_entries(&entries, &request.dataset).next().is_none() {
        // Fetch all datasets, to suggest one with a similar name.
        entries = client.find_datasets(search_for("")).await?;
    }
    let is_study_implied = study.named.is_none() && !study.joins_own;
    let study = match study.named {
        None if is_study_implied => {
            newest_own_study(&mut client, &request.dataset, Operation::is_training).await
        }
        named => choose_study(&mut client, named, &request.dataset, Operation::is_training).await?,
    };
    let explicit_study = study.as_ref().filter(|_| !is_study_implied);
    let project = project.or(explicit_study.and_then(|status| status.study.project.as_deref()));
    let project = client.choose_project(project, &request.dataset, &[]).await?;
    let spending = match &study {
        Some(study) => client.study_spending(&study.hash, &request.agencies.periods).await?,
        None => None,
    };
    let scope = Scope {
        entries: &entries,
        project: project.as_ref(),
        study: study.as_ref(),
        is_study_implied,
        spending: spending.as_ref(),
    };
    let request = &with_kind_of_base(DraftRequest {
        later_changes: settings.set.clone(),
        ..request.clone()
    })?;
    let (text, notes) = drafting::write(request, &scope, &mut |question| {
        tributary_process::prompt::choose(&question.text, &question.choices)
    })?;
    let is_classifier = request.options.tuning.base.is_some()
        && tributary_drafting::is_classifier(&request.options);
    tributary_messages::events::emit(
        "draft",
        serde_json::json!({ "is_classifier": is_classifier }),
    );
    let text = settings.apply(&text)?;
    notes.iter().for_each(Diagnostic::emit);
    let text = settings.fit_to_hours(text, &entries, pin)?;
    if request.evaluation.is_none() && !text.contains("\n[evaluation]") {
        note!(
            "no_evaluation",
            "the job trains on all records; to measure the model's quality, add --evaluate"
        )
        .emit();
    }
    Ok(text)
}

/// Records whether the request's base model is an encoder, or the model of an earlier job.
fn with_kind_of_base(mut request: DraftRequest) -> anyhow::Result<DraftRequest> {
    if let Some(base) = &request.options.tuning.base
        && let Ok(Some(Release { description, .. })) = Release::open(Path::new(base))
    {
        let earlier = describe_earlier_model(&description.model, &description.data)
            .map_err(anyhow::Error::msg)?;
        request.options.tuning.is_encoder = !description.data.is_language_model();
        request.options.earlier = Some(earlier);
        return Ok(request);
    }
    let is_decided = tributary_drafting::is_classifier(&request.options);
    let tuning = &mut request.options.tuning;
    match tuning.base.as_deref().map(tributary_hub_client::is_encoder) {
        Some(Ok(is_encoder)) => tuning.is_encoder = is_encoder,
        Some(Err(error @ HubError::Unsupported { .. })) => return Err(error.into()),
        // A folder without a configuration holds a tuned language model, or is reported when the job is pinned.
        None | Some(Err(HubError::File { .. })) => {}
        Some(Err(_)) if is_decided => {}
        Some(Err(error)) => warning!(
            "base_kind_assumed",
            "unless the dataset has pictures, the base model is assumed to generate text, because its \
             configuration is not available ({error}); for a classifier on an encoder, add --kind classes"
        ).emit(),
    }
    Ok(request)
}

/// Returns the study that `--study` names, or by default the caller's newest one that allows the work.
pub(super) async fn choose_study(
    client: &mut Client,
    named: Option<&str>,
    dataset: &str,
    is_needed: fn(Operation) -> bool,
) -> anyhow::Result<Option<StudyStatus>> {
    Ok(match named {
        Some(NO_PROJECT) => None,
        Some(hash) => Some(client.study(hash).await?),
        None => newest_own_study(client, dataset, is_needed).await.inspect(|status| {
            note!(
                "study_chosen",
                "using your study {} ({}); --study names another, or none",
                status.short_hash(),
                status.study.title
            )
            .emit();
        }),
    })
}

/// Returns the caller's newest study on `dataset` that has not ended and allows a needed operation, or `None` if there is
/// none or the aggregator does not support studies.
async fn newest_own_study(
    client: &mut Client,
    dataset: &str,
    is_needed: fn(Operation) -> bool,
) -> Option<StudyStatus> {
    client.studies().await.ok()?.into_iter().find(|status| {
        !status.is_over
            && status.submitter == client.member
            && status.study.dataset.eq_ignore_ascii_case(dataset)
            && status.study.operations.iter().copied().any(is_needed)
    })
}
