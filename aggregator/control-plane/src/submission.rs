//! Submitting a job or a study: the checks that span projects, studies and earlier jobs, and the write to the store.
//!
//! The caller's role has been checked before. The caller's [`View`] determines which jobs, studies and projects they
//! may refer to.

use bytes::Bytes;
use rand_core::RngCore;
use tributary_catalogue::{Study, StudyRequester};
use tributary_coordinator::Capacity;
use tributary_daemon::process::ErrorCode;
use tributary_dp::Unit;
use tributary_job::plan::Needs;
use tributary_job::spec::{BoundsFrom, PrivacyMode};
use tributary_job::{JobSpec, Plan, WrittenJob};
use tributary_messages::{Diagnostic, Level, note, warning};
use tributary_store::{Store, Topic};
use tributary_value::calendar::format_utc_date;

use crate::audit::{Actor, AuditEvent};
use crate::catalogue::wide_columns;
use crate::error::{OperationError, invalid};
use crate::jobs::job_names::find_by_id;
use crate::jobs::resource_estimate::ResourceEstimate;
use crate::jobs::{StoredJob, omitted_settings};
use crate::models::tensors;
use crate::models::{base, features, inheritance, lineage, predecessor, releases};
use crate::planning::forecast::{self, Allowance, Spending};
use crate::planning::selection::standing;
use crate::view::{View, stored_job};
use crate::{catalogue, projects, studies, unix_now};

/// A submitter is told of a job's traffic from this many bytes for each agency on.
const MIN_NOTED_BYTES: u64 = 10_000_000;

/// Maximum number of jobs per user, counting waiting and running jobs together.
const MAX_QUEUED_JOBS_PER_USER: usize = 100;

/// Maximum number of refusals in one error message.
pub const MAX_REFUSALS: usize = 20;

/// Maximum number of warnings about possible refusals. The protocol carries only a few notes, and the note that
/// summarises the job's plan has to be among them.
const MAX_WARNINGS: usize = 3;

/// Placeholder for an agency's record count while the real one is unknown.
const PLACEHOLDER_RECORDS: u64 = 10_000;

/// A queued job.
#[derive(Debug)]
pub struct Submission {
    /// The job's identifier.
    pub id: String,
    /// Which defaults were chosen, and why.
    pub default_notes: Vec<Diagnostic>,
    /// Other notes for the submitter.
    pub notes: Vec<Diagnostic>,
}

/// The predicted outcome of submitting a job now.
#[derive(Debug)]
pub struct Preview {
    /// The job with its defaults chosen.
    pub spec: JobSpec,
    /// The job's plan, with placeholders for the agencies' record counts.
    pub plan: Plan,
    /// Which defaults were chosen, and why.
    pub default_notes: Vec<Diagnostic>,
    /// Notes on the job's privacy cost and resource needs, and warnings that do not prevent submission.
    pub notes: Vec<Diagnostic>,
    /// Every foreseeable refusal, one line each. The job is only queued if there is none.
    pub refusals: Vec<String>,
    /// The code of the error that the refusals cause.
    pub refusal_code: ErrorCode,
}

/// Validates and queues a job. `from_job` names a finished job from whose model the new job starts.
///
/// # Errors
/// As [`preview`], and [`OperationError::Denied`] with a line for each foreseeable refusal.
pub async fn submit(
    store: &Store,
    spec: &WrittenJob,
    from_job: Option<&str>,
    submitter: &str,
    actor: &Actor,
) -> Result<Submission, OperationError> {
    submit_with_tensors(store, (spec, None), from_job, submitter, actor).await
}

/// As [`submit`], with the tensor file that was uploaded with the job.
pub(crate) async fn submit_with_tensors(
    store: &Store,
    (spec, uploaded): (&WrittenJob, Option<Bytes>),
    from_job: Option<&str>,
    submitter: &str,
    actor: &Actor,
) -> Result<Submission, OperationError> {
    let view = View::for_submitter(store, submitter);
    let (mut written, mut stage_warning) = (spec.clone(), None);
    if let Some(upload) = uploaded.clone().filter(|_| from_job.is_none()) {
        stage_warning = Box::pin(tensors::list_stages(&view, &mut written, upload)).await?;
    }
    let Preview { spec, plan, default_notes, notes, refusals, refusal_code } =
        Box::pin(preview(store, &written, from_job, submitter)).await?;
    let notes = stage_warning.into_iter().chain(notes).collect();
    if !refusals.is_empty() {
        return Err(OperationError::Denied(refusal_code, refusal_message(&refusals)));
    }
    let mut nonce = [0u8; 4];
    tributary_dp::SecretRng::from_os().map_err(invalid)?.fill_bytes(&mut nonce);
    let id = format!("{}-{}", spec.name, hex::encode(nonce));
    let text = spec.to_full_toml().map_err(invalid)?;
    if let Some(bytes) = Box::pin(tensors::admit(&view, &spec, from_job, uploaded)).await? {
        store.put_tensors(&id, &bytes).await?;
    }
    if let Some(project) = &spec.project {
        store.put_in_project(&id, project).await?;
    }
    store.submit(&id, &spec.name, &text, submitter, unix_now(), from_job).await?;
    tracing::info!(job = %id, %submitter, "job submitted");
    let epsilon = plan.epsilon().map_err(invalid)?.map(|planned_epsilon| planned_epsilon.epsilon);
    let from_job = from_job.map(str::to_owned);
    actor.log_event(store, AuditEvent::JobSubmitted { job: id.clone(), epsilon, from_job }).await?;
    Ok(Submission { id, default_notes, notes })
}

/// Runs all checks of [`submit`] and stores nothing.
///
/// # Errors
/// [`OperationError::Invalid`] for a job that cannot run anywhere, [`OperationError::Refused`] for one that cannot
/// continue from the model of `from_job`, and [`OperationError::Unknown`] for a study, a project or a dataset that the
/// submitter does not see.
pub async fn preview(
    store: &Store,
    spec: &WrittenJob,
    from_job: Option<&str>,
    submitter: &str,
) -> Result<Preview, OperationError> {
    let view = &View::for_submitter(store, submitter);
    let (mut written, mut default_notes, mut notes) = (spec.clone(), Vec::new(), Vec::new());
    written.use_current_query_methods();
    if spec.from_job.is_some() && from_job.is_none() {
        let problem = "from_job: submit a job that builds on a release with `tributary job submit`";
        return Err(OperationError::Invalid(problem.to_owned()));
    }
    if spec.continuation.is_some() && from_job.is_none() {
        let problem = "continuation: remove this section, which only `tributary job continue` sets";
        return Err(OperationError::Invalid(problem.to_owned()));
    }
    // A parent job without a manifest is rejected below, by `check_can_continue`.
    let parent = match from_job {
        Some(id) => predecessor::parse_manifest(&*find_model_job(view, id).await?).ok(),
        None => None,
    };
    if let Some(parent) = &parent
        && parent.spec().model.tunes_language_model()
    {
        written.data.inherit_first_separator(&parent.spec().data);
        if parent.spec().data.text != written.data.text {
            // Agencies accept other text settings only from a job that names its base in this way.
            written.from_job.get_or_insert_with(|| parent.hash().to_string());
        }
    }
    if let Some(parent) = &parent {
        // The model still derives from the earlier job's tensors, so it keeps their origin.
        written.model.set_tensor_file(parent.spec().model.tensor_file().cloned());
        written.data.unoffered_targets.clone_from(&parent.spec().data.unoffered_targets);
        notes.extend(features::keep_earlier(&mut written.data, &parent.spec().data));
    }
    Box::pin(predecessor::pin_compared(view, &mut written)).await?;
    let base_job = base::resolve_stages(store, &mut written).await?;
    if let Some(base_job) = &base_job {
        find_model_job(view, &base_job.id).await?;
    }
    releases::check_not_recalled(store, parent.as_ref(), Some(&written.outline())).await?;
    written.from_round = match from_job {
        Some(id) => store.summed_rounds(id).await?.last().map(|round| round + 1),
        None => None,
    };
    if let Some(parent) = parent.as_ref().map(|parent| parent.spec()) {
        notes.extend(inheritance::keep_pooling(&mut written, parent));
        written.inherit_split_from(parent.evaluation.map(|_| &parent.data));
        default_notes.extend(inheritance::keep_model_shape(&mut written, parent));
    }
    let entries = catalogue::dataset_entries(view, &spec.dataset).await?;
    notes.extend(catalogue::periods::apply_default(&mut written, &entries));
    let key_note = catalogue::job_cards::apply_cards(&mut written, &entries);
    notes.extend(catalogue::job_cards::apply_offers(&mut written, &entries).map_err(invalid)?);
    let offered = if written.has_omissions() { view.offered_datasets().await? } else { Vec::new() };
    let offered = offered.into_iter().map(|offer| (offer.agency, offer.dataset, offer.records));
    let (mut resolved_spec, chosen) = omitted_settings::choose_defaults(&written, offered);
    default_notes.extend(chosen);
    default_notes.extend(key_note);
    if let Some(parent) = &parent {
        resolved_spec.make_room_for_trees_of(parent.spec());
    }
    let mut plan = provisional_plan(&resolved_spec, from_job.is_some())?;
    if let Some(note) = standing::require_all_if_automatic(&mut resolved_spec, &plan, &entries) {
        default_notes.push(note);
        plan = provisional_plan(&resolved_spec, from_job.is_some())?;
    }
    let spec = &resolved_spec;
    spec.check_person_column(str::to_lowercase).map_err(invalid)?;
    if spec.has_name_of_another_query() {
        return Err(OperationError::Invalid(format!(
            "name: {} has the form that is reserved for the generated names of queries: choose another name",
            spec.name
        )));
    }
    if let Some(parent_job) = from_job {
        predecessor::check_can_continue(store, parent_job, spec).await?;
    }
    if let Some(parent_job) = from_job.filter(|_| spec.continuation.is_none()) {
        notes.push(note!(
            "costs_add_up",
            "the job continues from the model of {parent_job}; for records that are in both jobs the privacy \
             costs add up, and the plan covers only this job"
        ));
    }
    notes.extend(check_inherited_terms(view, spec, from_job, base_job.as_ref(), &entries).await?);
    if let Some((id, alone)) = Box::pin(predecessor::check_compared(view, spec)).await? {
        find_model_job(view, &id).await?;
        notes.extend(check_inherited_terms(view, &alone, Some(&id), None, &entries).await?);
        notes.extend(predecessor::warnings(store, Some(&id), None, &alone).await?);
    }
    notes.extend(predecessor::warnings(store, from_job, base_job, spec).await?);
    let revoked = store.agencies().await?.into_iter().filter(|agency| agency.revoked_at.is_some());
    let mut refusals = Vec::from_iter(refuse_revoked(spec, revoked.map(|agency| agency.name)));
    let project_check = projects::check_job(view, spec).await;
    for check_result in
        [project_check, studies::check_job(store, spec, &plan.kinds_to_permit(), submitter).await]
    {
        match check_result {
            Ok(check_notes) => notes.extend(check_notes),
            Err(error @ (OperationError::Unknown(..) | OperationError::Store(_))) => {
                return Err(error);
            }
            Err(error) => refusals.extend(error.to_string().lines().map(str::to_owned)),
        }
    }
    if let Some(hash) = &spec.study {
        let study = studies::status(view, hash).await?.study;
        let declared = declared_records(spec, &entries).unwrap_or_default();
        notes.extend(studies::deadline::deadline_warning(
            &study,
            (spec, &plan),
            &declared,
            unix_now(),
        ));
    }
    notes.extend(learning_warning(spec, &entries));
    refusals.extend(wide_columns::picture_refusals(spec, &entries));
    if let Some(parent_job) = from_job {
        let earlier = predecessor::codebooks(store, parent_job).await?;
        notes.extend(
            wide_columns::change_warnings(spec, &earlier, &entries).into_iter().take(MAX_WARNINGS),
        );
    }
    let findings = forecast::findings(spec, &plan, &entries, &allowances(view, spec).await?);
    let refusal_code = forecast::refusal_code(&findings, &refusals);
    refusals
        .extend(forecast::format_findings(findings.iter().filter(|finding| finding.is_certain)));
    let possible_refusals =
        forecast::format_findings(findings.iter().filter(|finding| !finding.is_certain));
    notes.extend(possible_refusals.iter().take(MAX_WARNINGS).map(|possible_refusal| {
        warning!("possible_refusal", "the job may be refused {possible_refusal}")
    }));
    notes
        .extend(describe_plan(spec, &plan)?.map(|text| Diagnostic::new(Level::Text, "plan", text)));
    let split = plan.describe_split(
        spec,
        &vec![PLACEHOLDER_RECORDS; spec.agencies.len()],
        from_job.is_some(),
    );
    notes.extend(split.map(|text| note!("budget_split", "{text}")));
    if let Some(parent_job) = from_job.filter(|_| !spec.only_evaluates()) {
        // A predecessor whose certificate is invalid fails the job when it starts, with that reason.
        let total = predecessor::describe_total(store, parent_job, spec, PLACEHOLDER_RECORDS).await;
        notes.extend(total.ok().flatten());
    }
    notes.extend(withdrawal_warning(view, spec).await?);
    notes.extend(outdated_warning(spec, &entries));
    if let Some(warning) = spec.data.bounds_from.warning() {
        // Use two notes, because the protocol limits the length of each.
        notes.extend([
            warning!("bounds_from_records", "{warning}"),
            note!("bounds_from_records", "{}", BoundsFrom::REMEDY),
        ]);
    }
    notes.extend(
        ResourceEstimate::from_plan(&plan, &spec.training, Capacity::default().uploads).to_note(),
    );
    let traffic = Some(plan.traffic()).filter(|traffic| traffic.total_bytes >= MIN_NOTED_BYTES);
    notes.extend(traffic.map(|traffic| note!("traffic", "{}", traffic.describe())));
    let enrolled_agencies: Vec<String> =
        store.agencies().await?.into_iter().map(|a| a.name).collect();
    let unenrolled_agencies = spec.agencies.iter().filter(|a| !enrolled_agencies.contains(a));
    let unenrolled_agencies: Vec<&str> = unenrolled_agencies.map(String::as_str).collect();
    if !unenrolled_agencies.is_empty() {
        notes.push(note!(
            "agency_not_enrolled",
            "not enrolled yet: {}; the job waits for them (`tributary aggregator enrol token`)",
            unenrolled_agencies.join(", ")
        ));
    }
    let disagreements = catalogue::job_cards::training_warnings(spec, &entries).into_iter();
    notes.extend(disagreements.take(MAX_WARNINGS).map(|text| warning!("cards_disagree", "{text}")));
    notes.extend(largest_needs(spec, &entries).map(needs_note));
    // The reply may cut off the other notes.
    let listed: Vec<_> = releases::Registry::load(store).await?.releases().cloned().collect();
    default_notes.extend(releases::forecast(spec, &listed));
    Ok(Preview { spec: resolved_spec, plan, default_notes, notes, refusals, refusal_code })
}

/// Returns a job whose model a new job builds on. The new job's results would reveal that model.
async fn find_model_job(view: &View, id: &str) -> Result<StoredJob, OperationError> {
    let job = find_by_id(view, id).await?;
    studies::check_results(view, &job).await?;
    Ok(job)
}

/// Stores the SQL of a queued query for display. The job runs without it, so a failure is only logged.
pub async fn keep_sql(store: &Store, job: &str, spec: &JobSpec, sql: &str) {
    if sql.is_empty() || !spec.is_query() {
        return;
    }
    // PostgreSQL stores no NUL, and terminals interpret other control characters.
    let sql = sql.replace(|letter: char| letter.is_control() && letter != '\n', " ");
    let topic = Topic { sql, ..stored_job::topic(spec) };
    if let Err(error) = store.put_topics(&[(job.to_owned(), topic)]).await {
        tracing::warn!(%job, %error, "the SQL of a query could not be stored");
    }
}

/// Returns a refusal if the job names any of the `revoked` agencies, for which it would wait in vain.
pub fn refuse_revoked(spec: &JobSpec, revoked: impl Iterator<Item = String>) -> Option<String> {
    let named: Vec<String> = revoked.filter(|name| spec.agencies.contains(name)).collect();
    (!named.is_empty()).then(|| {
        format!("the membership of {} is revoked: change the job's `agencies`", named.join(", "))
    })
}

/// Checks a job against the terms of the model that its weights come from: that of `from_job`, or else of `base_job`.
async fn check_inherited_terms(
    view: &View,
    spec: &JobSpec,
    from_job: Option<&str>,
    base_job: Option<&StoredJob>,
    entries: &[catalogue::Entry],
) -> Result<Option<Diagnostic>, OperationError> {
    let continued = match from_job {
        Some(id) => Some(find_by_id(view, id).await?),
        None => None,
    };
    let Some(earlier) = continued.as_ref().or(base_job) else { return Ok(None) };
    let study = match &spec.study {
        Some(hash) => Some(studies::status(view, hash).await?.study),
        None => None,
    };
    let own: Vec<_> = entries
        .iter()
        .filter(|entry| spec.agencies.iter().any(|agency| agency == entry.report.agency.as_str()))
        .filter_map(|entry| Some(&entry.card.as_ref()?.terms))
        .collect();
    lineage::terms::check(view.store(), earlier, study.as_ref(), &own).await
}

/// Returns a warning if the job's noise is too large for the records that its agencies declare in `entries`, or larger
/// than its epsilon suggests. Returns `None` if an agency has not declared any yet.
pub fn learning_warning(spec: &JobSpec, entries: &[catalogue::Entry]) -> Option<Diagnostic> {
    let declared = declared_records(spec, entries)?;
    let plan = Plan::expected(spec, &declared, false).ok()?;
    let warning = plan.epsilon_warning(spec).or_else(|| plan.learning_warning(spec))?;
    Some(warning!("noise_too_large", "{warning}"))
}

/// Estimates what a training job needs at the largest of its agencies in `entries`. Returns `None` for a query, and if an
/// agency has not declared any records yet.
pub fn largest_needs(spec: &JobSpec, entries: &[catalogue::Entry]) -> Option<Needs> {
    let declared = declared_records(spec, entries).filter(|_| !spec.is_query())?;
    Needs::of_largest(spec, &Plan::expected(spec, &declared, false).ok()?, &declared, &[])
}

/// Returns a note with the largest agency's time, memory and disk.
pub fn needs_note(needs: Needs) -> Diagnostic {
    note!(
        "expected_time",
        "on one processor core of the largest agency, the job is expected to take {}; it needs {}",
        needs.describe_time(),
        needs.describe_space()
    )
}

/// Returns the records that each of the job's agencies declares in `entries`, if all do.
pub fn declared_records(spec: &JobSpec, entries: &[catalogue::Entry]) -> Option<Vec<u64>> {
    let declared = |agency: &String| {
        let is_own = |entry: &&catalogue::Entry| {
            entry.agency() == agency && entry.report.dataset.as_str() == spec.dataset
        };
        entries.iter().find(is_own).map(|entry| entry.report.declared_records)
    };
    spec.agencies.iter().map(declared).collect()
}

/// Summarises a job's privacy cost and rounds in one line. Returns `None` for a job without differential privacy.
///
/// # Errors
/// [`OperationError::Invalid`] if the cost cannot be computed.
pub fn describe_plan(spec: &JobSpec, plan: &Plan) -> Result<Option<String>, OperationError> {
    let Some(epsilon) = plan.epsilon().map_err(invalid)? else { return Ok(None) };
    let unit = match spec.unit() {
        Unit::Record => "record",
        Unit::Person => "person",
        Unit::Silo => "agency",
    };
    Ok(Some(format!(
        "plan: epsilon {:.3} at delta {:e} per {unit}, noise multiplier {:.3}, {} secure rounds, \
         sums of at least {} agencies",
        epsilon.epsilon,
        epsilon.delta,
        plan.main().release().map_or(0.0, |r| r.parameters.noise_multiplier),
        plan.rounds.saturating_sub(plan.first_round),
        plan.thresholds.u_min
    )))
}

/// Returns a warning if some of the job's agencies have withdrawn its dataset.
async fn withdrawal_warning(
    view: &View,
    spec: &JobSpec,
) -> Result<Option<Diagnostic>, OperationError> {
    let mut withdrawals = view.withdrawals().await?;
    withdrawals.retain(|one| one.dataset == spec.dataset && spec.agencies.contains(&one.agency));
    let agencies: Vec<&str> = withdrawals.iter().map(|one| one.agency.as_str()).collect();
    Ok((!agencies.is_empty()).then(|| {
        warning!(
            "data_withdrawn",
            "the dataset {} was withdrawn by {}, so no job can use it there again: change the job's `agencies`",
            spec.dataset,
            omitted_settings::short_list(&agencies)
        )
    }))
}

/// Returns the epsilon limits of the job's study and project, with the spending of their other jobs.
async fn allowances(view: &View, spec: &JobSpec) -> Result<Vec<Allowance>, OperationError> {
    let mut all = Vec::new();
    // Only the budget ledgers know how much of a continuation's cost its plan has already paid.
    if spec.continuation.is_some() {
        return Ok(all);
    }
    if let Some(hash) = &spec.study {
        let status = studies::status(view, hash).await?;
        let (name, epsilon) = (format!("study {}", status.short_hash()), status.study.epsilon);
        all.push(Allowance {
            name,
            epsilon,
            spending: Spending::for_study(view, &status.hash, &spec.periods).await?,
        });
    }
    if let Some(name) = &spec.project {
        let epsilon = projects::status(view, name).await?.project.epsilon;
        let spending = Spending::for_project(view, name, &spec.dataset, &spec.periods).await?;
        all.push(Allowance { name: format!("project {name}"), epsilon, spending });
    }
    Ok(all)
}

/// Formats a single refusal unchanged, or several under a heading. The message travels in an HTTP header, so the number
/// and the length of its lines are limited.
fn refusal_message(refusals: &[String]) -> String {
    if let [only] = refusals {
        return only.clone();
    }
    let mut message = format!("the job was not submitted, for {} reasons:", refusals.len());
    for refusal in refusals.iter().take(MAX_REFUSALS) {
        message += &format!("\n- {}", tributary_wire::Text::clipped(refusal));
    }
    if refusals.len() > MAX_REFUSALS {
        message += &format!("\n- and {} more", refusals.len() - MAX_REFUSALS);
    }
    message
}

/// Validates a study file and stores the study for its agencies. An identical request by the same user on the same day
/// yields the same study.
///
/// # Errors
/// [`OperationError::Invalid`] with all errors in the file, or if no agency has the dataset.
/// [`OperationError::Refused`] if the submitter has reached the limit on open studies or on study requests per day.
pub async fn request_study(
    store: &Store,
    study_toml: &str,
    submitter: &str,
    actor: &Actor,
) -> Result<studies::SubmittedStudy, OperationError> {
    let now = unix_now();
    let requester = StudyRequester { by: submitter.to_owned(), on: format_utc_date(now) };
    let study = Study::from_toml(study_toml, requester).map_err(invalid)?;
    let view = &View::for_submitter(store, submitter);
    let requested_end_date = study.until.clone();
    let study = projects::check_study(view, study).await?;
    let end_date_note = (study.until != requested_end_date).then(|| {
        note!(
            "study",
            "the study ends with its project on {}, and not on {requested_end_date}",
            study.until
        )
    });
    let mut submitted_study = studies::store_study(view, study, submitter, now, actor).await?;
    submitted_study.submission_notes.extend(end_date_note);
    Ok(submitted_study)
}

/// Returns a warning if the job will wait because agencies have not upgraded their nodes.
fn outdated_warning(spec: &JobSpec, entries: &[catalogue::Entry]) -> Option<Diagnostic> {
    let outdated = entries.iter().filter(|entry| entry.is_outdated()).map(catalogue::Entry::agency);
    let outdated: Vec<_> =
        outdated.filter(|name| spec.agencies.iter().any(|own| own == name)).collect();
    (!outdated.is_empty()).then(|| {
        warning!(
            "agency_outdated",
            "the job waits until the node of {} is upgraded to release {}; to go on without it, leave it out of the job",
            omitted_settings::short_list(&outdated),
            env!("CARGO_PKG_VERSION")
        )
    })
}

/// Checks that a user may queue another job. The limit stops one user from filling the shared queue.
///
/// # Errors
/// [`OperationError::Refused`] if the limit is reached.
pub async fn check_queue_quota(store: &Store, submitter: &str) -> Result<(), OperationError> {
    let queue = store.queue().await?;
    if queue.iter().filter(|job| job.submitter == submitter).count() < MAX_QUEUED_JOBS_PER_USER {
        return Ok(());
    }
    Err(OperationError::Refused(format!(
        "{MAX_QUEUED_JOBS_PER_USER} jobs of {submitter} are already in the queue: wait for one to end, or cancel one \
         (`tributary job cancel`)"
    )))
}

/// Derives a job's plan with placeholder record counts, so that inconsistent settings are rejected at submission and
/// not after all agencies have connected. `continues_job` states whether the job starts from another job's model.
pub fn provisional_plan(spec: &JobSpec, continues_job: bool) -> Result<Plan, OperationError> {
    if spec.privacy.mode == PrivacyMode::Central {
        return Err(OperationError::Invalid(
            "privacy.mode: \"central\" trusts the aggregator with every contribution and exists in simulations only; \
             real federations support \"record\", \"person\", \"record-local\", \"silo\" and \"none\""
                .to_owned(),
        ));
    }
    if let Some(refusal) = spec.refusal_at_nodes() {
        return Err(OperationError::Invalid(refusal.to_string()));
    }
    Plan::expected(spec, &vec![PLACEHOLDER_RECORDS; spec.agencies.len()], continues_job).map_err(
        |e| OperationError::Invalid(format!("the job cannot run with these settings: {e}")),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::view::LOCAL;
    use tributary_secagg::Identity;
    use tributary_store::{Commit, JobState};

    const JOB: &str = include_str!("../../../simulations/scenarios/toy-job.toml");

    #[tokio::test]
    async fn person_column_cannot_be_a_feature_in_any_letter_case() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        spec.privacy.mode = PrivacyMode::Person;
        spec.data.person_column = Some("X1".to_owned());
        let error = submit(&store, &spec.clone().into(), None, LOCAL, &actor)
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains("X1 identifies persons, and x1 is read"), "{error}");
    }

    #[tokio::test]
    async fn queue_quota_and_reserved_query_names_are_enforced() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        spec.name = "query-0123456789ab".to_owned();
        let error =
            submit(&store, &spec.clone().into(), None, "researcher/eve", &actor).await.unwrap_err();
        assert!(error.to_string().contains("choose another name"), "{error}");
        spec.name = "query-of-mine".to_owned();
        submit(&store, &spec.clone().into(), None, "researcher/eve", &actor).await.unwrap();

        for i in 1..MAX_QUEUED_JOBS_PER_USER {
            check_queue_quota(&store, "researcher/eve").await.unwrap();
            store.submit(&i.to_string(), "toy", JOB, "researcher/eve", 1, None).await.unwrap();
        }
        let error = check_queue_quota(&store, "researcher/eve").await.unwrap_err().to_string();
        assert!(error.contains("100 jobs of researcher/eve"), "{error}");
        check_queue_quota(&store, "researcher/ada").await.unwrap();
        let failed_state = Some((JobState::Failed, String::new()));
        store.commit("1", &Commit { state: failed_state, ..Commit::default() }).await.unwrap();
        check_queue_quota(&store, "researcher/eve").await.unwrap();
    }
}
