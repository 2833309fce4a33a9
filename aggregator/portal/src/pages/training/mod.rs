//! `/train`: lets a user submit a training job from the browser. The user fills in a form or uploads a job file, and
//! then submits the job from a review page.
//!
//! All forms that are posted here are multipart, because a job file can exceed the size limit of ordinary forms.

pub mod file;
pub mod form;
mod review;

use maud::{Markup, html};
use tributary_control_plane::studies::StudyStatus;
use tributary_render::radio_buttons;

use super::fields::{hint, mark_invalid};
use super::projects;
use crate::request::error::FieldError;
use crate::request::page_content::ErrorPage;
use crate::request::visitor::Visitor;

/// The guided form.
pub const FORM: &str = "/train";
/// The page for job files.
pub const FILE: &str = "/train/file";
/// The route to which the review's submit button posts.
pub const SUBMIT: &str = "/train/submit";

/// A button that opens the training form with these fields set; empty for a visitor who may not submit jobs.
pub fn button(visitor: &Visitor, fields: &[(&str, &str)], label: &str) -> Markup {
    html! {
        @if visitor.may_open(FORM) {
            form action=(FORM) {
                @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
                button type="submit" { (label) }
            }
        }
    }
}

/// Returns the error message if the error belongs to this field.
fn problem_of<'a>(field_error: Option<&'a FieldError>, field: &str) -> Option<&'a str> {
    field_error
        .filter(|field_error| field_error.field == field)
        .map(|field_error| field_error.problem.as_str())
}

/// Renders the fields `project` and `study`, each only if there is something to choose. `no_study` is the label of the
/// option to submit the job without a study.
async fn scope_fields(
    visitor: &Visitor,
    (project, study): (&str, &str),
    studies: &[StudyStatus],
    no_study: &str,
    field_error: Option<&FieldError>,
) -> Result<Markup, ErrorPage> {
    let project =
        projects::field(&visitor.view(), project, problem_of(field_error, "project")).await?;
    let mut choices = vec![("", no_study.to_owned())];
    choices.extend(studies.iter().map(|status| {
        let (title, epsilon, state) = (&status.study.title, status.study.epsilon, status.summary());
        (status.hash.as_str(), format!("{title}, up to epsilon {epsilon}: {state}"))
    }));
    if !choices.iter().any(|(hash, _)| *hash == study) {
        choices.push((study, format!("Study {study}")));
    }
    let choices: Vec<_> =
        choices.iter().map(|(hash, words)| (*hash, words.as_str(), *hash == study)).collect();
    let problem = problem_of(field_error, "study");
    let about = hint(
        problem,
        "Under an approved study, data stewards need not approve each job. The preview names any exception.",
    );
    Ok(html! {
        (project)
        @if choices.len() > 1 { (mark_invalid(problem, &radio_buttons("study", "Study", &about, &choices))) }
    })
}
