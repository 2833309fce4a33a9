//! The `/ask` page for SQL queries. It shows a query's cost and accuracy first, and then a button that submits it.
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
use tributary_control_plane::project_file::NONE;
use tributary_control_plane::query::driver::Reuse;
use tributary_control_plane::query::{USUAL_NOISE, agencies_in_words};
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_render::forms::{self, Field};
use tributary_render::one_of;

use super::{answer, offer, question};
use crate::content::asking::{self, ANY, New, Prepared, Typed};
use crate::pages::fields::{checked, hint, marked};
use crate::pages::projects;
use crate::request::page_content::{PageContent, Problem};
use crate::request::trouble::{Trouble, Wrong};
use crate::request::turns::in_turn;
use crate::request::visitor::Visitor;

/// Maximum length of a query in the form, so that it fits in a URL.
const MOST: u32 = 4000;

/// Renders the form, followed by the query's cost or its stored answer.
///
/// # Errors
/// From the store.
pub async fn page(
    visitor: Visitor,
    Query(fields): Query<Vec<(String, String)>>,
    Query(typed): Query<Typed>,
) -> Result<PageContent, Problem> {
    // An empty `study` parameter is an explicit choice of no study; an absent one is not.
    let is_open = !fields.iter().any(|(name, _)| name == "study");
    let (view, is_empty) = (visitor.view(), typed.sql.trim().is_empty());
    let studies = studies::all(&view).await?;
    let entries = Arc::new(if is_empty { Vec::new() } else { catalogue::all(&view).await? });
    let own = approved(&visitor, studies.clone());
    let typed = with_study(&own, &entries, typed, is_open);
    if is_empty {
        return sheet(&visitor, &own, &typed, None, &start()).await;
    }
    let (who, asked, known) = (visitor.clone(), typed.clone(), entries.clone());
    let prepared = in_turn(async move {
        let inquiry = asking::inquire(&who, &asked, &known).await?;
        asking::prepare(&who, inquiry, &known, Reuse::Allowed).await
    });
    let below = match prepared.await? {
        Ok(Prepared::Known { job, is_done: true }) => {
            let job = job_names::job(&visitor.view(), &job).await?;
            let again = answer::again(&visitor, &job.id, answer::AGAIN);
            let known = answer::shown(&visitor, job, &entries).await?;
            html! {
                p { "This was asked before: here is the answer, at no further cost." }
                (known)
                (again)
            }
        }
        Ok(Prepared::Known { job, .. }) => html! {
            p { "This query has been submitted already: " a href={ "/answers/" (job) } { "wait for its answer" } "." }
        },
        Ok(Prepared::New(new)) => {
            let offer = offer::before_asking(&visitor, &new.spec, &typed, &studies, &entries);
            html! { (offer) (costs(&new, &typed, visitor.person()?.1)) }
        }
        Err(Trouble::Wrong(wrong)) => {
            return sheet(&visitor, &own, &typed, Some(&wrong), &Markup::default()).await;
        }
        Err(Trouble::Other(problem)) => return Err(problem),
    };
    // The form's action scrolls to this anchor, which is below the fold in most windows.
    let below = html! { div id="costs" { (below) } };
    sheet(&visitor, &own, &typed, None, &below).await
}

/// Submits the query and redirects to its answer page.
///
/// # Errors
/// If the user's queue quota is reached, or from the store.
pub async fn ask(visitor: Visitor, Form(typed): Form<Typed>) -> Result<Response, Problem> {
    let (who, view, asked) = (visitor.clone(), visitor.view(), typed.clone());
    let done = in_turn(async move {
        let inquiry = asking::inquire(&who, &asked, &catalogue::all(&view).await?).await?;
        asking::ask(&who, inquiry, Reuse::Allowed).await
    });
    match done.await? {
        Ok(job) => Ok(Redirect::to(&format!("/answers/{job}")).into_response()),
        Err(Trouble::Wrong(wrong)) => {
            let own = approved(&visitor, studies::all(&visitor.view()).await?);
            let sheet = sheet(&visitor, &own, &typed, Some(&wrong), &Markup::default()).await?;
            Ok(PageContent { status: StatusCode::BAD_REQUEST, ..sheet }.into_response())
        }
        Err(Trouble::Other(problem)) => Err(problem),
    }
}

/// Returns the URL of the form, prefilled with `sql`.
pub fn address(sql: &str) -> String {
    let written = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' | b'.' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    format!("/ask?sql={}", sql.bytes().map(written).collect::<String>())
}

/// The visitor's own studies that some agency has approved.
fn approved(visitor: &Visitor, mut own: Vec<StudyStatus>) -> Vec<StudyStatus> {
    own.retain(|study| {
        !study.is_over && visitor.owns(&study.submitter) && !study.approved().is_empty()
    });
    own
}

/// Preselects the study that covers the query, unless the user has made a choice.
fn with_study(own: &[StudyStatus], entries: &[Entry], typed: Typed, is_open: bool) -> Typed {
    if !is_open && typed.study != ANY {
        return typed;
    }
    let study = if own.is_empty() {
        String::new()
    } else if typed.sql.trim().is_empty() {
        ANY.to_owned()
    } else {
        asking::covering(own, &typed, entries).map(|study| study.hash.clone()).unwrap_or_default()
    };
    Typed { study, ..typed }
}

async fn sheet(
    visitor: &Visitor,
    own: &[StudyStatus],
    typed: &Typed,
    wrong: Option<&Wrong>,
    below: &Markup,
) -> Result<PageContent, Problem> {
    let problem =
        wrong.filter(|wrong| wrong.field == "project").map(|wrong| wrong.problem.as_str());
    let project = projects::field(&visitor.view(), &typed.project, problem).await?;
    Ok(PageContent::new("Run a query", html! { (form(typed, wrong, own, &project)) (below) }))
}

fn start() -> Markup {
    html! {
        p.note {
            "The page of each dataset in the " a href="/catalogue" { "catalogue" }
            " has its columns and an example query."
        }
    }
}

fn form(typed: &Typed, wrong: Option<&Wrong>, own: &[StudyStatus], project: &Markup) -> Markup {
    let problem = |field: &str| {
        let wrong = wrong.filter(|wrong| wrong.field == field);
        wrong.map(|wrong| wrong.problem.as_str())
    };
    let sql = Field {
        name: "sql",
        label: "Question",
        hint: "One SELECT over one dataset: counts, sums, means and more, by groups. Single rows are never shown.",
        value: &typed.sql,
    };
    let within = Field {
        name: "within",
        label: "Accuracy in rows",
        hint: "A count is this accurate with 95 % probability. Leave it empty for the default noise.",
        value: &typed.within,
    };
    let usual = format!(
        "{USUAL_NOISE} if both are empty. Twice the noise costs a quarter as much and doubles the error."
    );
    let noise =
        Field { name: "noise", label: "Or noise multiplier", hint: &usual, value: &typed.noise };
    let person = Field {
        name: "person",
        label: "Column with the person identifier",
        hint: "The contact on the dataset's card knows it.",
        value: &typed.person,
    };
    html! {
        // This form changes nothing, so it needs no CSRF token.
        form action="/ask#costs" {
            (checked(sql, problem("sql"), |field| field.short_lines(6, MOST)))
            (wrong.and_then(|wrong| place(&typed.sql, wrong.at?)).unwrap_or_default())
            (checked(within, problem("within"), |field| field.line()))
            (checked(noise, problem("noise"), |field| field.line()))
            @if !typed.person.is_empty() || problem("person").is_some() {
                (checked(person, problem("person"), |field| field.line()))
            }
            (project)
            @if !own.is_empty() || !typed.study.is_empty() {
                (study(&typed.study, problem("study"), own))
            }
            button type="submit" { "See what it costs" }
        }
    }
}

/// Renders the study selector, with the visitor's approved studies, any study named in the request, and none.
fn study(typed: &str, problem: Option<&str>, own: &[StudyStatus]) -> Markup {
    let mut choices = vec![("", "None".to_owned())];
    if typed == ANY {
        choices.insert(0, (ANY, "The one that covers the query".to_owned()));
    }
    choices.extend(own.iter().map(|study| {
        let (title, about, stands) = (&study.study.title, &study.study.dataset, study.in_short());
        (study.hash.as_str(), format!("{title}, about {about}: {stands}"))
    }));
    if !choices.iter().any(|(hash, _)| *hash == typed) {
        choices.push((typed, format!("Study {typed}")));
    }
    let choices: Vec<(&str, &str, bool)> =
        choices.iter().map(|(hash, words)| (*hash, words.as_str(), *hash == typed)).collect();
    let said =
        hint(problem, "Without a study, only agencies whose policies require no approval will answer.");
    marked(problem, &one_of("study", "Study", &said, &choices))
}

/// Renders the SQL line that has an error, with the offending word highlighted.
fn place(sql: &str, (line, character): (u64, u64)) -> Option<Markup> {
    let line = sql.lines().nth(usize::try_from(line).ok()?.checked_sub(1)?)?;
    let before = usize::try_from(character).ok()?.checked_sub(1)?;
    let start = line.char_indices().nth(before).map_or(line.len(), |(at, _)| at);
    let (before, rest) = line.split_at(start);
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let end = rest.find(|letter: char| !is_word(letter)).unwrap_or(rest.len());
    // A symbol is highlighted by itself.
    let end = if end == 0 { rest.chars().next().map_or(0, char::len_utf8) } else { end };
    let (word, after) = rest.split_at(end);
    Some(html! {
        p.note { "The error is at the marked position:" }
        pre.text { (before) mark { (if word.is_empty() { "(the end)" } else { word }) } (after) }
    })
}

/// Renders a query's cost and the submit button.
fn costs(new: &New, typed: &Typed, token: &str) -> Markup {
    let Typed { sql, within, noise, person, study, .. } = typed;
    let fields =
        [("sql", sql), ("within", within), ("noise", noise), ("person", person), ("study", study)];
    let hidden = html! {
        @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
        // Submit to the project that the preview showed.
        input type="hidden" name="project" value=(new.spec.project.as_deref().unwrap_or(NONE));
    };
    let button = format!("Ask {}", agencies_in_words(new.spec.agencies.len()));
    html! {
        section {
            h2 { "What it costs" }
            (question::costs(new))
            @if let Some(project) = &new.spec.project { p { "It is asked in project " (project) ", whose members see the answer." } }
            (forms::post("/ask", token, &hidden, &button))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_word_is_marked_that_something_is_about() {
        let marked = |sql: &str, at| place(sql, at).map(Markup::into_string).unwrap_or_default();
        let sql = "SELECT port,\r\n  AVG(delya) <b FROM flights";
        assert!(marked(sql, (2, 7)).contains("  AVG(<mark>delya</mark>) &lt;b FROM"));
        assert!(marked(sql, (2, 14)).contains("<mark>&lt;</mark>b FROM"));
        assert!(marked("SELECT \u{e4}", (1, 8)).contains("<mark>\u{e4}</mark>"));
        assert!(marked("SELECT", (1, 99)).contains("SELECT<mark>(the end)</mark>"));
        assert_eq!(marked(sql, (9, 1)) + &marked(sql, (0, 0)), "");
    }

    #[test]
    fn any_text_has_room_in_an_address() {
        let sql = "SELECT \"a&b\", 100% FROM x_1";
        assert_eq!(address(sql), "/ask?sql=SELECT%20%22a%26b%22%2C%20100%25%20FROM%20x_1");
    }
}
