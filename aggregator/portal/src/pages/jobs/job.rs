//! The `/jobs/JOB` page: a finished job's model, or else its progress, followed by its participants and privacy cost.

use axum::extract::{Path, Query};
use maud::{Markup, html};
use serde::Deserialize;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::recovery::Recovery;
use tributary_control_plane::jobs::{job_names, queue};
use tributary_control_plane::models::fairness;
use tributary_control_plane::studies;
use tributary_job::JobSpec;
use tributary_model_files::card::Fairness;
use tributary_model_files::release_list::page::{badges, state_line};
use tributary_render::{Section, folded, message, rounds};
use tributary_store::JobState;
use tributary_wire::summary::Cause;

use super::result::{ModelResult, card_warnings};
use super::{hold, model, progress, waiting};
use crate::content::job_metrics::JobMetrics;
use crate::pages::queries::question;
use crate::pages::{models, training};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// The refresh intervals in seconds for a running and for a waiting job.
const REFRESH_SECONDS: (u32, u32) = (10, 30);

/// The query parameters of a page that refreshes itself.
#[derive(Debug, Default, Deserialize)]
pub struct RefreshParams {
    /// `no` disables the automatic refresh.
    #[serde(default)]
    reload: String,
}

impl RefreshParams {
    /// Whether the automatic refresh is disabled.
    pub fn is_refresh_disabled(&self) -> bool {
        self.reload == "no"
    }
}

/// Renders the page, which refreshes itself until the job ends.
///
/// # Errors
/// If the job is unknown, or on a store error.
pub async fn page(
    visitor: Visitor,
    Path(id): Path<String>,
    Query(params): Query<RefreshParams>,
) -> Result<PageContent, ErrorPage> {
    let (store, member) = (visitor.portal.store.clone(), visitor.member().cloned());
    let (view, job_logs) = (visitor.view(), visitor.portal.job_logs.clone());
    let loaded = run_throttled(async move {
        let job = job_names::find_by_id(&view, &id).await?;
        let status = queue::status_of(&view, &job).await?;
        let mut metrics = JobMetrics::load(&store, &job_logs, &job).await;
        let has_results = studies::may_have_results(&view, &job).await?;
        if !has_results {
            metrics = metrics.map(JobMetrics::without_results);
        }
        let fairness_results = fairness::results_visible_to(&store, &job, member.as_ref()).await?;
        let recovery = Recovery::load(&store, &job).await?.filter(|_| has_results);
        Ok::<_, OperationError>((job, status, metrics, fairness_results, recovery, has_results))
    });
    let (job, status, metrics, fairness_results, recovery, has_results) = loaded.await??;
    let (spec, is_query) = (job.spec(), job.is_known_query());
    let is_unfinished = matches!(status.state, JobState::Waiting | JobState::Training);
    let awaits_evaluation =
        is_unfinished && has_results && spec.as_ref().is_ok_and(|spec| spec.evaluation.is_some());
    let controls = hold::controls(&visitor, &job, &status);
    let is_trained = status.state == JobState::Done && !is_query;
    let card = if is_trained { model::exportable_card(&visitor, &status.id).await } else { None };
    let is_evaluation = spec.as_ref().is_ok_and(|spec| spec.only_evaluates());
    let release = if is_unfinished || is_query {
        None
    } else {
        models::load_releases(&visitor, &status.id).await?.pop()
    };
    let known = metrics.as_ref().ok();
    let mut warnings = card.as_ref().map(card_warnings).unwrap_or_default();
    for remark in known.iter().flat_map(|metrics| &metrics.remarks) {
        if !warnings.iter().any(|warning| warning.contains(remark)) {
            warnings.push(remark.clone());
        }
    }
    let result = ModelResult {
        id: &status.id,
        evaluations: known.map_or(&[][..], |metrics| metrics.evaluations.as_slice()),
        card: card.as_ref(),
        warnings,
        awaits_evaluation,
    };
    let progress = progress::section(&status, is_query);
    let awaits_steward = status.summary().waits.iter().any(|wait| wait.cause == Cause::Approval);
    let reviewed = spec.as_ref().ok().filter(|_| awaits_steward && has_results);
    let reviews = Vec::from_iter(reviewed.into_iter().flat_map(|spec| studies::note_reviews(spec)));
    // The page's title already names the job.
    let facts = status.section().with_subject(&status.describe_state());
    let main = html! {
        @if !is_query && !status.purpose.is_empty() { p.lead { (status.purpose) } }
        @if let Some(release) = release.as_ref().filter(|release| release.needs_attention()) {
            (state_line(release, &Markup::default()))
        }
        @if is_trained && is_evaluation {
            p { "The evaluation is finished. It has measured an existing model, and adds no version." }
        } @else if is_trained {
            p {
                "Training is finished"
                @if has_results { ": " a href={ "/models/" (status.id) } { "see the model's card" } }
                "."
                @if let Some(release) = release.as_ref().filter(|release| !release.needs_attention()) {
                    " " (release.address()) " " (badges(release))
                }
            }
        } @else {
            @if status.state == JobState::Failed { p.problem { "The job has ended: " (message(&status.reason)) } }
            @if let Some(recovery) = &recovery { (kept_work(&status.id, recovery)) }
            (waiting::section(&status, &html! { @for note in &reviews { p { (message(&note.text)) "." } } (controls) }))
            (progress)
        }
        @if !status.lost_objects.is_empty() { p.problem { "Stored data of this job are lost: ask an operator." } }
        @if let Err(parse_error) = &spec { p.problem.text { (parse_error.to_string()) } }
        (result.section(&visitor))
        @for part in fairness_results.iter().flat_map(Fairness::sections) { (part.for_page()) }
        @if let Ok(spec) = spec {
            @if spec.is_query() && has_results { (question::section(&visitor, spec, &status)) }
            @if !is_trained { (progress::agencies(&spec.agencies, &status, known)) }
        }
        section {
            h2 { "Details" }
            (facts.folded())
            @if let Ok(spec) = spec {
                (costs(spec, &metrics).folded())
                @if is_trained { (folded("Agencies", &progress::agency_table(&spec.agencies, &status, known))) }
            }
            @if let Some(rows) = known.and_then(|metrics| metrics.rows.as_ref()) {
                (folded("Rows", &html! { p { (message(rows)) } }))
            }
        }
        p {
            @if !has_results {
                "Only " (status.submitter) ", operators and auditors see this job's purpose and results."
            } @else if is_query {
                a href={ "/answers/" (status.id) } { "View answer" }
            } @else {
                a href={ "/models/" (status.id) } { @if is_evaluation { "View evaluation" } @else { "View model" } }
            }
        }
        @if !is_query {
            (training::button(&visitor, &[("dataset", &status.dataset)], "Train another model"))
        }
    };
    let reload = match status.state {
        _ if params.is_refresh_disabled() => None,
        JobState::Training => Some(REFRESH_SECONDS.0),
        JobState::Waiting => Some(REFRESH_SECONDS.1),
        JobState::Done | JobState::Failed => None,
    };
    Ok(PageContent { reload, ..PageContent::new(status.id.clone(), main) })
}

/// Offers a failed job's last certified model, and the command that trains the rest.
fn kept_work(id: &str, recovery: &Recovery) -> Markup {
    html! {
        section.attention {
            h2 { "The work so far is kept" }
            p {
                a href={ "/models/" (id) } { "Get the last certified model" }
                ", after " (recovery.trained_rounds) " of " (recovery.planned_rounds) " training rounds."
            }
            p { "To finish it: " (message(&recovery.describe_remainder(id))) "." }
        }
    }
}

fn costs(spec: &JobSpec, metrics: &anyhow::Result<JobMetrics>) -> Section {
    let (section, guarantee) = (Section::new("Privacy cost"), spec.privacy.mode.guarantee());
    let metrics = match metrics {
        Ok(metrics) => metrics,
        Err(error) => return section.warn([format!("The cost is not available: {error:#}")]),
    };
    let Some(reserved) = metrics.reserved else {
        return section.paragraph(format!(
            "No privacy budget is spent, since no noise is added: the job {guarantee}."
        ));
    };
    let (max_epsilon, delta) = (reserved.epsilon, reserved.delta);
    let spent = metrics.spent.last().map(|spent| {
        format!("{spent:.3}, according to the job log; an agency's ledger uses a looser bound")
    });
    let drawing = (metrics.spent.len() > 1)
        .then(|| rounds::spent_chart(&metrics.spent, max_epsilon).html("spent"));
    section
        .paragraph(format!("The job {guarantee}."))
        .facts([
            (
                "epsilon",
                format!("at most {max_epsilon:.3} at delta {delta:e}, charged to each agency's privacy budget"),
            ),
            ("spent", spent.unwrap_or_default()),
            ("model", metrics.model_total.as_ref().map(|total| format!("all stages: {total}")).unwrap_or_default()),
        ])
        .drawings(drawing.map(|svg| ("Privacy budget spent by round".to_owned(), svg)))
}
