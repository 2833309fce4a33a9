//! The `tributary job new` command. It fetches the dataset cards, project and study from which [`drafting`] generates
//! a job file.

use std::path::Path;

use anyhow::Context as _;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::catalogue::job_cards::apply_cards;
use tributary_control_plane::planning::drafting::{self, DraftRequest, Evaluations, Scope};
use tributary_control_plane::project_file::NO_PROJECT;
use tributary_control_plane::studies::StudyStatus;
use tributary_control_plane::submission::declared_records;
use tributary_drafting::arguments::{Changes, DraftArgs};
use tributary_drafting::hours::TimedDraft;
use tributary_drafting::{CodeList, describe_earlier_model};
use tributary_hub_client::HubError;
use tributary_job::{JobSpec, Operation, WrittenJob};
use tributary_messages::{Diagnostic, note, warning};
use tributary_model_files::release::Release;
use tributary_settings::edit;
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
    /// What the job learns.
    #[command(flatten)]
    pub draft: DraftArgs,
    /// Hold out 10 to 30 % of the records, and measure the trained model on them. This costs no extra epsilon.
    #[arg(long)]
    pub evaluate: bool,
    /// The job's agencies.
    #[command(flatten)]
    pub roster: AgencyArgs,
    /// With --base, read the target column and its prompt as lists of messages [default: on if the cards say so, or if
    /// the target column is called "messages"].
    #[arg(long, requires = "base")]
    pub conversations: bool,
}

/// Applies the changes to a job file, and checks that the result is a valid job.
fn apply_changes(changes: &Changes, draft: &str) -> anyhow::Result<String> {
    let text = edit::apply(draft, &changes.settings, &changes.unset)?;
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
    changes: &Changes,
    draft: String,
    entries: &[Entry],
    pin: Option<PinFile>,
) -> anyhow::Result<String> {
    let Some(hours) = changes.hours else { return Ok(draft) };
    let mut job = WrittenJob::from_toml(&pin_draft(&draft, pin)?).context("the drafted job")?;
    apply_cards(&mut job, entries);
    let declared = declared_records(&job.outline(), entries)
        .context("--hours needs every agency's declared records: leave out the agencies that do not offer the dataset yet")?;
    let timed = TimedDraft {
        job: &job.to_toml()?,
        stated: &changes.settings,
        declared: &declared,
        tables: &[],
    };
    let fit = timed.fit(hours).map_err(anyhow::Error::msg)?;
    note!("time", "{}", fit.decision.text).emit();
    Ok(edit::apply(&draft, &fit.settings, &[])?)
}

impl JobOptions {
    /// Converts the options, and reads the list of codes that they name.
    pub(super) fn into_request(
        self,
        read_codes: Option<ReadCodes>,
    ) -> anyhow::Result<DraftRequest> {
        let codes = match &self.draft.codes {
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
        // A request names its family apart from the options, because the agencies' policies decide the default.
        let mut choices =
            tributary_drafting::JobOptions { family: None, ..options.draft.to_options() };
        choices.tuning.conversations = options.conversations;
        Self {
            agencies: options.roster.to_choice(),
            dataset: options.dataset,
            options: choices,
            epsilon: options.draft.epsilon,
            family: options.draft.family,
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
        later_changes: settings.settings.clone(),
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
    let text = apply_changes(settings, &text)?;
    notes.iter().for_each(Diagnostic::emit);
    let text = fit_to_hours(settings, text, &entries, pin)?;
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
