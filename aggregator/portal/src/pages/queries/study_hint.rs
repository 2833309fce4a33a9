//! Suggests a study for a query that is not assigned to one. Such a query may need a separate approval, even where data
//! stewards have already approved a study that covers it.

use maud::{Markup, html};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::studies::{self, ApprovalState, StudyStatus, catalogue_text as text};
use tributary_job::JobSpec;
use tributary_wire::session::RefusalCode;

use crate::content::query_form::{self, QueryForm};
use crate::request::page_content::ErrorPage;
use crate::request::visitor::Visitor;

/// Renders the hint above a query's cost: the visitor's study that covers it, or the reason why none does.
pub fn before_submission(
    visitor: &Visitor,
    spec: &JobSpec,
    form_values: &QueryForm,
    studies: &[StudyStatus],
    entries: &[Entry],
) -> Markup {
    if spec.study.is_some() {
        return Markup::default();
    }
    let (approved, pending) = own_studies(visitor, spec, studies.to_vec());
    let dataset_entries =
        entries.iter().filter(|entry| entry.report.dataset.as_str() == spec.dataset);
    let requiring_study = dataset_entries.filter(|entry| text::needs_study(entry));
    let requiring_study = requiring_study.map(|entry| entry.report.agency.to_string());
    let requiring_study: Vec<String> =
        requiring_study.filter(|agency| spec.agencies.contains(agency)).collect();
    let QueryForm {
        sql,
        within,
        noise,
        person,
        records_per_person,
        project,
        agencies,
        periods,
        ..
    } = form_values;
    let hint = if let Some(study) = query_form::covering_study(&approved, form_values, entries) {
        html! {
            p { "Your study " (link(study)) " covers this query (" (study.summary()) "). Under the study, the query needs no further approval." }
            form action="/ask#costs" {
                @for (name, value) in [("sql", sql), ("within", within), ("noise", noise), ("person", person), ("records_per_person", records_per_person), ("project", project), ("agencies", agencies), ("periods", periods), ("study", &study.hash)] {
                    input type="hidden" name=(name) value=(value);
                }
                button type="submit" { "Use this study" }
            }
        }
    } else if let Some(study) = approved.first() {
        html! { p { "Your study " (link(study)) " does not cover this query: either the study allows no queries, or \
        it does not list all columns that the query reads." } }
    } else if let Some(study) = pending.first() {
        html! { p { "No agency has approved your study " (link(study)) " yet. Until then data stewards may have to review this query separately." } }
    } else if !requiring_study.is_empty() && visitor.may_open("/studies/new") {
        html! {
            p { "The terms of use at " (requiring_study.join(", ")) " require a study, and you have none for this dataset." }
            form action="/studies/new" {
                input type="hidden" name="dataset" value=(spec.dataset);
                button type="submit" { "Request access" }
            }
        }
    } else {
        return Markup::default();
    };
    html! { section.attention { h2 { "This query names no study" } (hint) } }
}

/// Renders a hint below the visitor's own query if it waits for a data steward although the visitor has an approved
/// study.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn while_waiting(
    visitor: &Visitor,
    spec: &JobSpec,
    job: &JobStatus,
) -> Result<Markup, ErrorPage> {
    let waits_for_steward =
        job.deferrals.iter().any(|one| one.reason.cause() == Some(RefusalCode::NotApproved));
    if spec.study.is_some() || !visitor.owns(&job.submitter) || !waits_for_steward {
        return Ok(Markup::default());
    }
    let (approved, _) = own_studies(visitor, spec, studies::all(&visitor.view()).await?);
    let allows_queries =
        |status: &&StudyStatus| status.study.operations.iter().any(|kind| kind.is_query());
    Ok(html! {
        @if let Some(study) = approved.iter().find(allows_queries) {
            section.attention {
                h2 { "This query names no study" }
                p {
                    "Your study " (link(study)) " is about this dataset (" (study.summary()) "). Queries that it covers need no further approval: "
                    a href={ "/jobs/" (job.id) "/cancel" } { "cancel this query" } " and "
                    a href={ "/ask?study=" (study.hash) } { "run it under the study" } "."
                }
            }
        }
    })
}

/// Returns the user's studies of a job's dataset in two lists: those that at least one agency has approved, and those
/// that have no approval but still await a decision.
fn own_studies(
    visitor: &Visitor,
    spec: &JobSpec,
    mut own: Vec<StudyStatus>,
) -> (Vec<StudyStatus>, Vec<StudyStatus>) {
    own.retain(|status| {
        let is_open = status.agencies.iter().any(|one| {
            one.standing == ApprovalState::Approved
                || crate::pages::home_items::UNDECIDED.contains(&one.standing)
        });
        let is_relevant = status.study.dataset == spec.dataset && visitor.owns(&status.submitter);
        is_relevant && is_open && !status.is_over
    });
    own.into_iter().partition(|status| !status.approved().is_empty())
}

fn link(status: &StudyStatus) -> Markup {
    html! { a href={ "/studies/" (status.hash) } { (status.study.title) } }
}
