//! The review that a user sees before submitting a job: what it costs, why it would be refused, and the button that
//! submits it.

use maud::{Markup, html};
use tributary_control_plane::project_file::NO_PROJECT;
use tributary_control_plane::query::format_agency_count;
use tributary_control_plane::text::join_truncated;
use tributary_job::spec::FeatureSpec;
use tributary_messages::{Diagnostic, Level};
use tributary_render::{facts, for_operators};

use super::{FILE, SUBMIT};
use crate::content::training::{JobText, Review};
use crate::pages::fields::{diagnostic, form_message};
use crate::pages::models::describe_target;
use crate::request::upload;

/// The HTML `id` of the review, to which the browser scrolls after a form is sent.
pub const ANCHOR: &str = "review";

/// Maximum number of agencies or columns that the summary names. The job file lists all of them.
const MAX_NAMES: usize = 30;

/// Renders a field's validation error in place of the review.
pub fn error_section(field: &str, problem: &Markup) -> Markup {
    html! {
        section.attention id=(ANCHOR) {
            h2 { "Nothing was submitted" }
            p.text { (problem) }
            @if field != "job" { p { a href={ "#" (field) } { "Go to the field" } } }
        }
    }
}

/// Renders the review. `draft_notes` are the choices that were made automatically when the job was drafted, and `token`
/// is the form's CSRF token.
pub fn section(review: &Review, draft_notes: &[Diagnostic], token: &str) -> Markup {
    let (preview, spec) = (&review.preview, &review.preview.spec);
    let is_refused = !preview.refusals.is_empty() && review.duplicate.is_none();
    // Put the project and study that this review shows into the form. Otherwise submission would choose them again, and
    // might choose different ones.
    let shown = JobText {
        toml: review.toml.clone(),
        project: spec.project.as_deref().unwrap_or(NO_PROJECT).to_owned(),
        study: spec.study.clone().unwrap_or_default(),
    };
    let button = format!("Submit to {}", format_agency_count(spec.agencies.len()));
    let (warnings, default_notes): (Vec<_>, Vec<_>) =
        preview.default_notes.iter().partition(|note| note.level == Level::Warning);
    let notes = draft_notes.iter().chain(warnings).chain(&preview.notes);
    html! {
        div id=(ANCHOR) {
            @if is_refused {
                section.attention {
                    h2 { "Why the job would be refused" }
                    ul { @for refusal in &preview.refusals { li { (form_message(refusal)) } } }
                    p { "Nothing was submitted and no privacy budget was spent. Change the job above and check it again." }
                }
            }
            section {
                h2 { "Privacy cost" }
                p { (cost(review)) }
                (summary(review))
                h3 { "Notes" }
                ul { @for note in notes { li { (diagnostic(note)) } } }
                // These notes name the settings of the job file.
                @for note in default_notes { (for_operators(&html! { p { (note.to_string()) } })) }
                @if let Some(id) = &review.duplicate {
                    p { "You have submitted this job already: " a href={ "/jobs/" (id) } { "view its status" } "." }
                } @else if !is_refused {
                    p.note { "No refusal is expected. Agencies may have limits that they do not publish, and decide for themselves." }
                    (upload::form(SUBMIT, token, &hidden_fields(&shown), &button))
                }
            }
        }
    }
}

/// The text of a drafted job, and a button that opens it for editing.
pub fn job_file(job: &JobText, token: &str) -> Markup {
    html! {
        details {
            summary { "The job file" }
            pre.text { (job.toml) }
            (upload::form(FILE, token, &hidden_fields(job), "Edit the job file"))
        }
    }
}

fn hidden_fields(job: &JobText) -> Markup {
    html! {
        @for (name, value) in [("job", &job.toml), ("project", &job.project), ("study", &job.study)] {
            input type="hidden" name=(name) value=(value);
        }
    }
}

fn cost(review: &Review) -> String {
    let guarantee = review.preview.spec.privacy.mode.guarantee();
    match review.preview.plan.epsilon() {
        Ok(Some(cost)) => format!(
            "At most epsilon {:.3} at delta {:e} of each agency's budget. The job {guarantee}.",
            cost.epsilon, cost.delta
        ),
        Ok(None) => {
            format!("No privacy budget is spent, since no noise is added: the job {guarantee}.")
        }
        Err(error) => format!("The cost cannot be computed: {error}."),
    }
}

fn summary(Review { preview, study, .. }: &Review) -> Markup {
    let spec = &preview.spec;
    let columns = spec.data.features.iter().map(|feature| match feature {
        FeatureSpec::Numeric { column, .. }
        | FeatureSpec::Category { column, .. }
        | FeatureSpec::Vector { column, .. }
        | FeatureSpec::Words { column, .. }
        | FeatureSpec::Array { column, .. } => column.clone(),
        FeatureSpec::Block { prefix, count, .. } => format!("{count} columns {prefix}*"),
    });
    let study =
        study.as_ref().map(|status| format!("{}: {}", status.study.title, status.summary()));
    let project = spec.project.as_ref().map(|name| format!("{name}, whose members see the job"));
    facts(&[
        ("purpose", spec.description.clone()),
        ("model name", spec.name.clone()),
        ("dataset", spec.dataset.clone()),
        ("periods", tributary_job::period::list(&spec.periods)),
        ("pretrained model", spec.model.base_name().unwrap_or_default().to_owned()),
        ("target", describe_target(spec)),
        ("columns", join_truncated(columns, MAX_NAMES).unwrap_or_default()),
        ("agencies", join_truncated(&spec.agencies, MAX_NAMES).unwrap_or_default()),
        ("secure rounds", preview.plan.rounds.to_string()),
        (
            "study",
            study.unwrap_or_else(|| "none: data stewards may have to approve this job".to_owned()),
        ),
        (
            "project",
            project.unwrap_or_else(|| {
                "none: only you, operators and auditors see the results".to_owned()
            }),
        ),
    ])
}
