//! `/studies/new`: asks agencies for access to a dataset, once for many jobs.

use axum::Form;
use axum::extract::Query;
use axum::http::StatusCode;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_control_plane::error::{OperationError, invalid};
use tributary_control_plane::studies::Requested;
use tributary_control_plane::studies::proposal::{Proposal, excluded_everywhere, propose};
use tributary_control_plane::view::View;
use tributary_control_plane::{catalogue, submission, unix_now};
use tributary_job::Operation;
use tributary_job::catalogue::{Asked, Study};
use tributary_render::forms::{self, Field};
use tributary_render::{boxes, one_of};
use tributary_settings::Mistake;
use tributary_value::calendar::utc_day;

use crate::content::draft::Draft;
use crate::pages::fields::{checked, hint, marked};
use crate::pages::projects;
use crate::request::page_content::{PageContent, Problem};
use crate::request::visitor::Visitor;

/// The path of the form and of its action.
const HERE: &str = "/studies/new";

/// The kinds of research, with their labels.
const RESEARCH: [(&str, &str); 5] = [
    ("general", "Anything"),
    ("health", "Health and medicine"),
    ("disease", "One disease, by its number below"),
    ("ancestry", "Origins and ancestry of populations"),
    ("methods", "General methods"),
];

/// The query parameters that prefill the form.
#[derive(Debug, Default, Deserialize)]
pub struct About {
    /// The dataset.
    #[serde(default)]
    dataset: String,
}

/// Renders the form.
///
/// # Errors
/// From the store.
pub async fn page(visitor: Visitor, Query(about): Query<About>) -> Result<PageContent, Problem> {
    let (_, token) = visitor.person()?;
    let view = visitor.view();
    let Proposal { research, until } =
        propose(&catalogue::of_dataset(&view, &about.dataset).await?);
    let research = research.unwrap_or_default();
    let (research, disease) = research.split_once(':').unwrap_or((&research, ""));
    let (research, disease) = (research.to_owned(), disease.to_owned());
    sheet(&view, &Draft { research, disease, until, ..Draft::about(about.dataset) }, &[], token)
        .await
}

/// Submits the study, or shows the form again with all errors.
///
/// # Errors
/// If the user's study quota is reached, or from the store.
pub async fn send(
    visitor: Visitor,
    Form(typed): Form<Vec<(String, String)>>,
) -> Result<PageContent, Problem> {
    let (member, token) = visitor.person()?;
    let (draft, who) = (Draft::of(typed), member.to_string());
    let (view, asked) = (visitor.view(), Asked { by: who.clone(), on: utc_day(unix_now()) });
    let file = match draft.file(asked.clone()) {
        Ok(file) => file,
        Err(mistakes) => return sheet(&view, &draft, &mistakes, token).await,
    };
    let actor = visitor.actor()?;
    let requested = async {
        let file = projects::study_in(&view, &draft.project, &file, asked).await?;
        check_terms(&view, &file, &who).await?;
        submission::request_study(&visitor.portal.store, &file, &who, &actor).await
    };
    match requested.await {
        Ok(done) => {
            visitor.portal.submitted.notify_one();
            Ok(sent(&done))
        }
        // These errors concern agencies and their datasets, which only the store can check.
        Err(OperationError::InvalidField { field, problem, .. }) => {
            let mistake = Mistake { field: field.to_owned(), problem };
            sheet(&view, &draft, &[mistake], token).await
        }
        Err(OperationError::Invalid(problem)) => {
            let mistake = Mistake { field: "agencies".to_owned(), problem };
            sheet(&view, &draft, &[mistake], token).await
        }
        Err(error) => Err(error.into()),
    }
}

/// A study that every agency's terms exclude stays in the form, where it can be corrected.
async fn check_terms(view: &View, file: &str, by: &str) -> Result<(), OperationError> {
    let asked = Asked { by: by.to_owned(), on: utc_day(unix_now()) };
    let study = Study::from_toml(file, asked).map_err(invalid)?;
    let entries = catalogue::of_dataset(view, &study.dataset).await?;
    let Some(terms) = excluded_everywhere(&study, &entries) else { return Ok(()) };
    let problem = format!("the terms of every agency exclude this study: {terms}");
    Err(OperationError::InvalidField { field: "research", problem, option: None })
}

fn sent(Requested { hash, notes }: &Requested) -> PageContent {
    let main = html! {
        p { "A data steward at each agency decides about it, once for all jobs that name it." }
        ul {
            @for note in notes { li { (note.strip_prefix("note: ").unwrap_or(note)) } }
        }
        p { a href={ "/studies/" (hash.to_string()) } { "See what the agencies say" } }
    };
    PageContent::new("The study has been sent", main)
}

async fn sheet(
    view: &View,
    draft: &Draft,
    mistakes: &[Mistake],
    token: &str,
) -> Result<PageContent, Problem> {
    let problem = mistakes.iter().find(|mistake| mistake.field == "project");
    let problem = problem.map(|mistake| mistake.problem.as_str());
    let project = projects::field(view, &draft.project, problem).await?;
    let main = html! {
        @if !mistakes.is_empty() {
            div.problem {
                p { "Nothing was sent:" }
                ul {
                    @for Mistake { field, problem } in mistakes {
                        li { a href={ "#" (field) } { (field) } ": " (problem) }
                    }
                }
            }
        }
        (forms::post(HERE, token, &html! { (fields(draft, mistakes)) (project) }, "Send to the agencies"))
    };
    let status = if mistakes.is_empty() { StatusCode::OK } else { StatusCode::BAD_REQUEST };
    Ok(PageContent { status, ..PageContent::new("Ask for access to a dataset", main) })
}

fn fields(draft: &Draft, mistakes: &[Mistake]) -> Markup {
    let problem = |name: &str| {
        let own = mistakes.iter().find(|mistake| mistake.field == name);
        own.map(|mistake| mistake.problem.as_str())
    };
    let line = |name, label, hint, value| {
        checked(Field { name, label, hint, value }, problem(name), |field| field.line())
    };
    let purpose = Field {
        name: "purpose",
        label: "Purpose",
        hint: "What the study aims to find out, and why. A data steward at each agency reads all of it.",
        value: &draft.purpose,
    };
    html! {
        (line("title", "Title", "What the study is called, in a few words.", &draft.title))
        (checked(purpose, problem("purpose"), |field| field.lines(5)))
        (line("dataset", "Dataset", "Its name in the catalogue without the agency, as in flights.", &draft.dataset))
        (line(
            "columns",
            "Columns",
            "The columns that its jobs read, separated by commas. Leave empty for those on each agency's card.",
            &draft.columns
        ))
        (line(
            "agencies",
            "Agencies",
            "Names separated by commas. Leave empty to ask all agencies that have the dataset.",
            &draft.agencies
        ))
        (research(&draft.research, problem("research")))
        (line(
            "disease",
            "Number of the disease",
            "In MONDO, as in MONDO:0005148. Only for research on a single disease.",
            &draft.disease
        ))
        (commercial(&draft.commercial))
        (line(
            "ethics",
            "Approval of an ethics committee",
            "Its number, if there is one, as in IRB 2026-114. The terms of some datasets ask for it.",
            &draft.ethics
        ))
        (operations(&draft.operations, problem("operations")))
        (line(
            "epsilon",
            "Maximum epsilon",
            "The total that the study's jobs may spend of each dataset's privacy budget.",
            &draft.epsilon
        ))
        (line("until", "Last day", "Year, month and day, as in 2027-06-30.", &draft.until))
    }
}

fn research(typed: &str, problem: Option<&str>) -> Markup {
    let choices = RESEARCH.map(|(value, words)| (value, words, value == typed));
    let said = hint(problem, "Some datasets may be used for only one kind of research.");
    marked(problem, &one_of("research", "Kind of research", &said, &choices))
}

fn commercial(typed: &str) -> Markup {
    let choices = [("no", "No"), ("yes", "Yes")];
    let choices = choices.map(|(value, words)| (value, words, value == typed));
    one_of("commercial", "Will the results be used commercially?", "", &choices)
}

fn operations(typed: &[String], problem: Option<&str>) -> Markup {
    let is_ticked = |name: &str| typed.iter().any(|one| one == name);
    let choices = Operation::ALL.map(|kind| (kind.name(), kind.name(), is_ticked(kind.name())));
    let about = "An SQL query needs query. A model needs training, usually statistics for its columns, and evaluation if it is \
     measured during training. Comparing groups of people needs fairness, and tracing a gap to agencies needs \
     direction and attribution. Jobs that compute anything else are refused.";
    marked(
        problem,
        &boxes("operations", "What its jobs may compute", &hint(problem, about), &choices),
    )
}
