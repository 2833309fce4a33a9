//! The `/ask` page for SQL queries. It shows a query's cost and accuracy first, and then a button that submits the
//! query.
//!
//! The form's input is part of the URL, so that users can return to it and edit it.

use std::sync::Arc;

use axum::Form;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::jobs::job_names;
use tributary_control_plane::planning::drafting::dataset_entries;
use tributary_control_plane::project_file::NO_PROJECT;
use tributary_control_plane::query::driver::Reuse;
use tributary_control_plane::query::{DEFAULT_NOISE, format_agency_count};
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_job::period;
use tributary_render::forms::{self, Field};
use tributary_render::radio_buttons;
use tributary_value::calendar::format_utc_date;

use super::{answer, dataset_picker, preview, study_hint};
use crate::content::query_form::{self, ANY_STUDY, NewQuery, QueryForm, QueryPreview};
use crate::pages::fields::{
    LARGEST_GROUP, agencies_field, field_with_error, hint, mark_invalid, periods_field,
};
use crate::pages::projects;
use crate::request::error::{FieldError, PortalError};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// Maximum length of a query in the form, so that it fits in a URL.
const MAX_SQL_CHARS: u32 = 4000;

/// Renders the form, followed by the query's privacy cost or, if the same query was run before, by a link to that run's answer.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(
    visitor: Visitor,
    Query(fields): Query<Vec<(String, String)>>,
) -> Result<PageContent, ErrorPage> {
    // An empty `study` parameter is an explicit choice of no study; an absent one is not.
    let is_study_unset = !fields.iter().any(|(name, _)| name == "study");
    let input = QueryForm::from_fields(&fields);
    let (view, is_empty) = (visitor.view(), input.sql.trim().is_empty());
    let studies = studies::all(&view).await?;
    let entries = Arc::new(catalogue::all(&view).await?);
    let own_studies = approved_studies(&visitor, studies.clone());
    let input = with_study(&own_studies, &entries, input, is_study_unset);
    if is_empty {
        let input = QueryForm { sql: dataset_picker::example(&entries, &input.dataset), ..input };
        return render_page(&visitor, &entries, &own_studies, &input, None, &Markup::default())
            .await;
    }
    let (task_visitor, task_input, task_entries) =
        (visitor.clone(), input.clone(), entries.clone());
    let prepared = run_throttled(async move {
        let prepared_query =
            query_form::prepare_query(&task_visitor, &task_input, &task_entries).await?;
        query_form::preview_query(&task_visitor, prepared_query, &task_entries, Reuse::Allowed)
            .await
    });
    let preview_markup = match prepared.await? {
        Ok(QueryPreview::AlreadySubmitted { job, is_done: true }) => {
            let job = job_names::find_by_id(&visitor.view(), &job).await?;
            let repeat_button = answer::repeat_button(&visitor, &job.id, answer::REPEAT_LABEL);
            html! {
                p {
                    "This query was run on " (format_utc_date(job.submitted_at)) ". Agencies do not reveal whether their \
                    tables have changed since, so " a href={ "/answers/" (job.id) } { "the answer of that day" }
                    ", which costs nothing, may be outdated."
                }
                (repeat_button)
            }
        }
        Ok(QueryPreview::AlreadySubmitted { job, .. }) => html! {
            p { "This query has been submitted already: " a href={ "/answers/" (job) } { "wait for its answer" } "." }
        },
        Ok(QueryPreview::New(new_query)) => {
            let study_suggestion = study_hint::before_submission(
                &visitor,
                &new_query.spec,
                &input,
                &studies,
                &entries,
            );
            html! { (study_suggestion) (costs(&new_query, &input, visitor.require_member()?.1)) }
        }
        Err(PortalError::Field(field_error)) => {
            return render_page(
                &visitor,
                &entries,
                &own_studies,
                &input,
                Some(&field_error),
                &Markup::default(),
            )
            .await;
        }
        Err(PortalError::Other(problem)) => return Err(problem),
    };
    // The form's action scrolls to this anchor, which would otherwise be below the visible part of most windows.
    let preview_markup = html! { div id="costs" { (preview_markup) } };
    render_page(&visitor, &entries, &own_studies, &input, None, &preview_markup).await
}

/// Submits the query and redirects to its answer page.
///
/// # Errors
/// If the user's queue quota is reached, or on a store error.
pub async fn submit(
    visitor: Visitor,
    Form(fields): Form<Vec<(String, String)>>,
) -> Result<Response, ErrorPage> {
    let input = QueryForm::from_fields(&fields);
    let (task_visitor, view, task_input) = (visitor.clone(), visitor.view(), input.clone());
    let done = run_throttled(async move {
        let prepared_query =
            query_form::prepare_query(&task_visitor, &task_input, &catalogue::all(&view).await?)
                .await?;
        query_form::submit_query(&task_visitor, prepared_query, Reuse::Allowed, &task_input.sql)
            .await
    });
    match done.await? {
        Ok(job) => Ok(Redirect::to(&format!("/answers/{job}")).into_response()),
        Err(PortalError::Field(field_error)) => {
            let own_studies = approved_studies(&visitor, studies::all(&visitor.view()).await?);
            let entries = catalogue::all(&visitor.view()).await?;
            let content = render_page(
                &visitor,
                &entries,
                &own_studies,
                &input,
                Some(&field_error),
                &Markup::default(),
            )
            .await?;
            Ok(PageContent { status: StatusCode::BAD_REQUEST, ..content }.into_response())
        }
        Err(PortalError::Other(problem)) => Err(problem),
    }
}

/// Returns the URL of the form, prefilled with `sql`.
pub fn form_url(sql: &str) -> String {
    let percent_encode = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' | b'.' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    format!("/ask?sql={}", sql.bytes().map(percent_encode).collect::<String>())
}

/// Returns the visitor's own studies that have not ended and that at least one agency has approved.
fn approved_studies(visitor: &Visitor, mut own_studies: Vec<StudyStatus>) -> Vec<StudyStatus> {
    own_studies.retain(|study| {
        !study.is_over && visitor.owns(&study.submitter) && !study.approved().is_empty()
    });
    own_studies
}

/// Preselects the study that covers the query, unless the user has made a choice.
fn with_study(
    own_studies: &[StudyStatus],
    entries: &[Entry],
    input: QueryForm,
    is_study_unset: bool,
) -> QueryForm {
    if !is_study_unset && input.study != ANY_STUDY {
        return input;
    }
    let study = if own_studies.is_empty() {
        String::new()
    } else if input.sql.trim().is_empty() {
        ANY_STUDY.to_owned()
    } else {
        query_form::covering_study(own_studies, &input, entries)
            .map(|study| study.hash.clone())
            .unwrap_or_default()
    };
    QueryForm { study, ..input }
}

async fn render_page(
    visitor: &Visitor,
    entries: &[Entry],
    own_studies: &[StudyStatus],
    input: &QueryForm,
    field_error: Option<&FieldError>,
    preview_markup: &Markup,
) -> Result<PageContent, ErrorPage> {
    let problem = |field: &str| {
        let field_error = field_error.filter(|field_error| field_error.field == field);
        field_error.map(|field_error| field_error.problem.as_str())
    };
    let project = projects::field(&visitor.view(), &input.project, problem("project")).await?;
    let dataset = input.dataset();
    let offering: Vec<&Entry> = dataset_entries(entries, &dataset).collect();
    let candidates = if offering.is_empty() { entries.iter().collect() } else { offering.clone() };
    let scope = html! {
        (periods_field(&candidates, &input.periods, problem("periods")))
        (agencies_field(candidates, &input.agencies, LARGEST_GROUP, problem("agencies")))
        (project)
    };
    let main = html! {
        (dataset_picker::render(entries, &offering, input))
        (form(input, field_error, own_studies, &scope))
        (preview_markup)
    };
    Ok(PageContent::new("Run a query", main))
}

fn form(
    input: &QueryForm,
    field_error: Option<&FieldError>,
    own_studies: &[StudyStatus],
    scope: &Markup,
) -> Markup {
    let problem = |field: &str| {
        let field_error = field_error.filter(|field_error| field_error.field == field);
        field_error.map(|field_error| field_error.problem.as_str())
    };
    let sql = Field {
        name: "sql",
        label: "Query",
        hint: "One SELECT over one dataset: counts, sums, means and more, by groups. Single rows are never shown.",
        value: &input.sql,
    };
    let within = Field {
        name: "within",
        label: "Accuracy in rows",
        hint: "The noise changes a count by at most this many rows, with 95 % probability. Leave empty for the \
            default noise.",
        value: &input.within,
    };
    let noise_hint = format!(
        "The default is {DEFAULT_NOISE} if this field and the accuracy are both empty. Twice the noise doubles the \
         error, and lets about four times as many queries fit into a privacy budget."
    );
    let noise = Field {
        name: "noise",
        label: "Or noise multiplier",
        hint: &noise_hint,
        value: &input.noise,
    };
    let person = Field {
        name: "person",
        label: "Column with the person identifier",
        hint: "Ask the contact on the dataset card for the column's name.",
        value: &input.person,
    };
    let row_limit = Field {
        name: "records_per_person",
        label: "Most rows of one person",
        hint: "A person's further rows are left out. Twice this number doubles the noise.",
        value: &input.records_per_person,
    };
    html! {
        // This form changes nothing, so it needs no CSRF token.
        form action="/ask#costs" {
            @if !input.dataset.is_empty() { input type="hidden" name="dataset" value=(input.dataset); }
            (field_with_error(sql, problem("sql"), |field| field.limited_text_area(6, MAX_SQL_CHARS)))
            (field_error.and_then(|field_error| highlight_error(&input.sql, field_error.position?)).unwrap_or_default())
            (field_with_error(within, problem("within"), |field| field.text_input()))
            (field_with_error(noise, problem("noise"), |field| field.text_input()))
            @if !input.person.is_empty() || problem("person").is_some() {
                (field_with_error(person, problem("person"), |field| field.text_input()))
            }
            @if !input.records_per_person.is_empty() || problem("records_per_person").is_some() {
                (field_with_error(row_limit, problem("records_per_person"), |field| field.text_input()))
            }
            (scope)
            @if !own_studies.is_empty() || !input.study.is_empty() {
                (study(&input.study, problem("study"), own_studies))
            }
            button type="submit" { "Preview cost" }
        }
    }
}

/// Renders the study selector, with the visitor's approved studies, any study named in the HTTP request, and the option
/// "None".
fn study(input: &str, problem: Option<&str>, own_studies: &[StudyStatus]) -> Markup {
    let mut choices = vec![("", "None".to_owned())];
    if input == ANY_STUDY {
        choices.insert(0, (ANY_STUDY, "Whichever of my studies covers the query".to_owned()));
    }
    choices.extend(own_studies.iter().map(|study| {
        let (title, dataset, summary) = (&study.study.title, &study.study.dataset, study.summary());
        (study.hash.as_str(), format!("{title}, about {dataset}: {summary}"))
    }));
    if !choices.iter().any(|(hash, _)| *hash == input) {
        choices.push((input, format!("Study {input}")));
    }
    let choices: Vec<(&str, &str, bool)> =
        choices.iter().map(|(hash, label)| (*hash, label.as_str(), *hash == input)).collect();
    let full_hint = hint(
        problem,
        "Without a study, each agency's policy decides whether a data steward must approve the query.",
    );
    mark_invalid(problem, &radio_buttons("study", "Study", &full_hint, &choices))
}

/// Renders the SQL line that has an error, with the offending word highlighted. `line` and `character` are counted
/// from 1.
fn highlight_error(sql: &str, (line, character): (u64, u64)) -> Option<Markup> {
    let line = sql.lines().nth(usize::try_from(line).ok()?.checked_sub(1)?)?;
    let before = usize::try_from(character).ok()?.checked_sub(1)?;
    let start = line.char_indices().nth(before).map_or(line.len(), |(at, _)| at);
    let (before, rest) = line.split_at(start);
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let end = rest.find(|letter: char| !is_word(letter)).unwrap_or(rest.len());
    // If the error is at an operator or punctuation mark instead of a word, highlight that one character.
    let end = if end == 0 { rest.chars().next().map_or(0, char::len_utf8) } else { end };
    let (word, after) = rest.split_at(end);
    Some(html! {
        p.note { "The error is at the marked position:" }
        pre.text { (before) mark { (if word.is_empty() { "(end of query)" } else { word }) } (after) }
    })
}

/// Renders a query's cost and the submit button.
fn costs(new_query: &NewQuery, form_values: &QueryForm, csrf_token: &str) -> Markup {
    let QueryForm { sql, within, noise, person, records_per_person, study, agencies, .. } =
        form_values;
    let fields = [
        ("sql", sql),
        ("within", within),
        ("noise", noise),
        ("person", person),
        ("records_per_person", records_per_person),
        ("study", study),
        ("agencies", agencies),
    ];
    let hidden = html! {
        @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
        // Submit with the periods and the project that the preview showed.
        @if !new_query.spec.periods.is_empty() { input type="hidden" name="periods" value=(period::list(&new_query.spec.periods)); }
        input type="hidden" name="project" value=(new_query.spec.project.as_deref().unwrap_or(NO_PROJECT));
    };
    let button = format!("Run query at {}", format_agency_count(new_query.spec.agencies.len()));
    html! {
        section {
            h2 { "Privacy cost" }
            (preview::costs(new_query))
            @match &new_query.spec.project {
                Some(project) => p { "The query runs in project " (project) ", whose members see the answer." },
                None => p { "Only you, operators and auditors see the answer." },
            }
            (forms::post("/ask", csrf_token, &hidden, &button))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_at_the_error_position_is_highlighted() {
        let marked =
            |sql: &str, at| highlight_error(sql, at).map(Markup::into_string).unwrap_or_default();
        let sql = "SELECT port,\r\n  AVG(delya) <b FROM flights";
        assert!(marked(sql, (2, 7)).contains("  AVG(<mark>delya</mark>) &lt;b FROM"));
        assert!(marked(sql, (2, 14)).contains("<mark>&lt;</mark>b FROM"));
        assert!(marked("SELECT \u{e4}", (1, 8)).contains("<mark>\u{e4}</mark>"));
        assert!(marked("SELECT", (1, 99)).contains("SELECT<mark>(end of query)</mark>"));
        assert_eq!(marked(sql, (9, 1)) + &marked(sql, (0, 0)), "");
    }

    #[test]
    fn form_url_percent_encodes_the_sql() {
        let sql = "SELECT \"a&b\", 100% FROM x_1";
        assert_eq!(form_url(sql), "/ask?sql=SELECT%20%22a%26b%22%2C%20100%25%20FROM%20x_1");
    }
}
