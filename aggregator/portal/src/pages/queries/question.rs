//! Shows what a submitted query asks: its SQL with a button to edit it, and the description that data stewards read.

use maud::{Markup, html};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::project_file::NO_PROJECT;
use tributary_job::{JobSpec, period};

use crate::request::visitor::Visitor;

/// Renders the section. An analysis has no SQL.
pub fn section(visitor: &Visitor, spec: &JobSpec, status: &JobStatus) -> Markup {
    html! {
        section {
            h2 { "Query description" }
            @if !status.sql.is_empty() {
                pre.text { (status.sql) }
                @if visitor.may_open("/ask") { (edit_button(spec, &status.sql)) }
            }
            @for line in spec.describe_query() { p { (line) } }
        }
    }
}

/// Renders the button that opens the query form with a job's settings. The agencies are chosen anew.
fn edit_button(spec: &JobSpec, sql: &str) -> Markup {
    let query = spec.query.as_ref();
    let person = query.and_then(|query| query.person.as_ref());
    let fields = [
        ("sql", sql.to_owned()),
        ("noise", query.map(|query| query.noise_multiplier.to_string()).unwrap_or_default()),
        ("person", person.map(|person| person.column.clone()).unwrap_or_default()),
        ("records_per_person", person.map(|person| person.records.to_string()).unwrap_or_default()),
        ("study", spec.study.clone().unwrap_or_default()),
        ("project", spec.project.as_deref().unwrap_or(NO_PROJECT).to_owned()),
        ("periods", period::list(&spec.periods)),
    ];
    html! {
        form action="/ask" {
            @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
            button type="submit" { "Edit this query" }
        }
    }
}
