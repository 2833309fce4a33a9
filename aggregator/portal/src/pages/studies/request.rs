//! The `/studies/new` page, which requests a study: access to a dataset that agencies approve once for many jobs.

use axum::Form;
use axum::extract::Query;
use axum::http::StatusCode;
use maud::{Markup, html};
use serde::Deserialize;
use tributary_catalogue::{Study, StudyRequester};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::error::{OperationError, invalid};
use tributary_control_plane::studies::SubmittedStudy;
use tributary_control_plane::studies::proposal::{Proposal, excluded_everywhere, propose};
use tributary_control_plane::view::View;
use tributary_control_plane::{catalogue, submission, unix_now};
use tributary_job::Operation;
use tributary_render::forms::{self, Field};
use tributary_render::{checkboxes, radio_buttons};
use tributary_settings::SettingError;
use tributary_value::calendar::format_utc_date;

use crate::content::study_form::StudyForm;
use crate::pages::fields::{
    agencies_field, dataset_field, field_with_error, form_message, hint, mark_invalid, names_field,
};
use crate::pages::projects;
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::visitor::Visitor;

/// The path of the form and of its action.
const FORM_PATH: &str = "/studies/new";

const TITLE: &str = "Request access to a dataset";

/// The kinds of research, with their labels.
const RESEARCH: [(&str, &str); 5] = [
    ("general", "General research"),
    ("health", "Health and medicine"),
    ("disease", "One disease, identified below"),
    ("ancestry", "Origins and ancestry of populations"),
    ("methods", "Development of general methods, such as algorithms"),
];

/// The keys of a study file, with the labels of their fields.
const LABELS: [(&str, &str); 13] = [
    ("agencies", "Agencies"),
    ("columns", "Columns"),
    ("commercial", "Will the results be used commercially?"),
    ("dataset", "Dataset"),
    ("disease", "Disease identifier"),
    ("epsilon", "Maximum epsilon"),
    ("ethics", "Approval of an ethics committee"),
    ("operations", "What the study computes"),
    ("project", "Project"),
    ("purpose", "Purpose"),
    ("research", "Kind of research"),
    ("title", "Title"),
    ("until", "End date"),
];

fn label_of(key: &str) -> &str {
    LABELS.iter().find(|(known, _)| *known == key).map_or(key, |(_, label)| label)
}

/// The query parameters that prefill the form.
#[derive(Debug, Default, Deserialize)]
pub struct FormParams {
    /// The dataset.
    #[serde(default)]
    dataset: String,
}

/// Renders the form, or the list of datasets if none is chosen yet.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(
    visitor: Visitor,
    Query(params): Query<FormParams>,
) -> Result<PageContent, ErrorPage> {
    let (_, token) = visitor.require_member()?;
    let view = visitor.view();
    let entries = catalogue::dataset_entries(&view, &params.dataset).await?;
    if entries.is_empty() {
        let main = dataset_step(&catalogue::all(&view).await?, &params.dataset);
        return Ok(PageContent::new(TITLE, main));
    }
    let Proposal { research, until } = propose(&entries);
    let research = research.unwrap_or_default();
    let (research, disease) = research.split_once(':').unwrap_or((&research, ""));
    let (research, disease) = (research.to_owned(), disease.to_owned());
    render_page(
        &view,
        &StudyForm { research, disease, until, ..StudyForm::for_dataset(params.dataset) },
        &[],
        token,
    )
    .await
}

/// Submits the study, or shows the form again with all errors.
///
/// # Errors
/// On a store error.
pub async fn send(
    visitor: Visitor,
    Form(input): Form<Vec<(String, String)>>,
) -> Result<PageContent, ErrorPage> {
    let (member, token) = visitor.require_member()?;
    let (draft, who) = (StudyForm::from_fields(input), member.to_string());
    let (view, requester) =
        (visitor.view(), StudyRequester { by: who.clone(), on: format_utc_date(unix_now()) });
    let file = match draft.to_toml(requester.clone()) {
        Ok(file) => file,
        Err(mistakes) => return render_page(&view, &draft, &mistakes, token).await,
    };
    let actor = visitor.actor()?;
    let requested = async {
        let file = projects::add_project_to_study(&view, &draft.project, &file, requester).await?;
        check_terms(&view, &file, &who).await?;
        submission::request_study(&visitor.portal.store, &file, &who, &actor).await
    };
    match requested.await {
        Ok(done) => {
            visitor.portal.submitted.notify_one();
            Ok(confirmation_page(&done))
        }
        // These errors concern agencies and their datasets, which only the store can check.
        Err(OperationError::InvalidField { field, problem, .. }) => {
            let mistake = SettingError { field: field.to_owned(), problem };
            render_page(&view, &draft, &[mistake], token).await
        }
        Err(OperationError::Invalid(problem)) => {
            let mistake = SettingError { field: "agencies".to_owned(), problem };
            render_page(&view, &draft, &[mistake], token).await
        }
        Err(error @ OperationError::Store(_)) => Err(error.into()),
        Err(refusal) => {
            let mistake = SettingError { field: "title".to_owned(), problem: refusal.to_string() };
            render_page(&view, &draft, &[mistake], token).await
        }
    }
}

/// Rejects a study that every agency's terms of use exclude, so that the user can correct the study in the form.
async fn check_terms(view: &View, file: &str, by: &str) -> Result<(), OperationError> {
    let requester = StudyRequester { by: by.to_owned(), on: format_utc_date(unix_now()) };
    let study = Study::from_toml(file, requester).map_err(invalid)?;
    let entries = catalogue::dataset_entries(view, &study.dataset).await?;
    let Some(terms) = excluded_everywhere(&study, &entries) else { return Ok(()) };
    let problem = format!("the terms of every agency exclude this study: {terms}");
    let otherwise_allowed = |changed: Study| excluded_everywhere(&changed, &entries).is_none();
    let field = if otherwise_allowed(Study { commercial: false, ..study.clone() }) {
        "commercial"
    } else if otherwise_allowed(Study { until: study.asked.on.clone(), ..study }) {
        "until"
    } else {
        "research"
    };
    Err(OperationError::InvalidField { field, problem, option: None })
}

fn confirmation_page(
    SubmittedStudy { hash, submission_notes: notes }: &SubmittedStudy,
) -> PageContent {
    let main = html! {
        p { "A data steward at each agency decides about the study, once for all jobs that name it." }
        ul {
            @for note in notes { li { (form_message(&note.text)) } }
        }
        p { a href={ "/studies/" (hash.to_string()) } { "View agency decisions" } }
    };
    PageContent::new("The study has been sent", main)
}

async fn render_page(
    view: &View,
    draft: &StudyForm,
    mistakes: &[SettingError],
    token: &str,
) -> Result<PageContent, ErrorPage> {
    let problem = mistakes.iter().find(|mistake| mistake.field == "project");
    let problem = problem.map(|mistake| mistake.problem.as_str());
    let project = projects::field(view, &draft.project, problem).await?;
    let entries = catalogue::dataset_entries(view, &draft.dataset).await?;
    let main = html! {
        p id="dataset" {
            "To the dataset " strong { (draft.dataset) } ". You can also " a href=(FORM_PATH) { "choose another dataset" } "."
        }
        @if !mistakes.is_empty() {
            div.problem {
                p { "Nothing was sent:" }
                ul {
                    @for SettingError { field, problem } in mistakes {
                        li { a href={ "#" (field) } { (label_of(field)) } ": " (form_message(problem)) }
                    }
                }
            }
        }
        (forms::post(FORM_PATH, token, &html! { (fields(draft, &entries, mistakes)) (project) }, "Send to the agencies"))
    };
    let status = if mistakes.is_empty() { StatusCode::OK } else { StatusCode::BAD_REQUEST };
    Ok(PageContent { status, ..PageContent::new(TITLE, main) })
}

/// The first step: the list of datasets. `unknown` is a name that no agency offers, or empty.
fn dataset_step(entries: &[Entry], unknown: &str) -> Markup {
    let problem =
        (!unknown.is_empty()).then(|| format!("no agency offers the dataset {unknown:?}"));
    let field = Field { name: "dataset", label: "Dataset", hint: "", value: "" };
    html! {
        @if let Some(list) = dataset_field(entries, field, problem.as_deref()) {
            form action=(FORM_PATH) { (list) button type="submit" { "Describe the study" } }
            p { "The " a href="/catalogue" { "catalogue" } " describes each dataset." }
        } @else {
            p { "No agency offers a dataset yet." }
        }
    }
}

/// Renders the columns on the agencies' cards, and a field for others.
fn columns(draft: &StudyForm, entries: &[Entry], problem: Option<&str>) -> Markup {
    let cards = entries.iter().filter_map(|entry| entry.card.as_ref());
    let shown = cards.flat_map(|card| &card.columns).filter(|(_, column)| !column.hidden);
    let hint =
        "The columns that the study's jobs read. Tick none for all columns on each agency's card.";
    let field = Field { name: "columns", label: "Columns", hint, value: "" };
    let others = Field {
        name: "other_columns",
        label: "Other columns",
        hint: "Names separated by commas. Data stewards see that their card does not list them.",
        value: &draft.other_columns,
    };
    html! {
        (names_field(field, shown.map(|(name, _)| name.as_str()), &draft.columns, problem))
        details.columns open[!draft.other_columns.is_empty()] {
            summary { "Ask for columns that no card lists" }
            (others.text_input())
        }
    }
}

fn fields(draft: &StudyForm, entries: &[Entry], mistakes: &[SettingError]) -> Markup {
    let problem = |name: &str| {
        let own = mistakes.iter().find(|mistake| mistake.field == name);
        own.map(|mistake| mistake.problem.as_str())
    };
    let line = |name, hint, value| {
        field_with_error(
            Field { name, label: label_of(name), hint, value },
            problem(name),
            |field| field.text_input(),
        )
    };
    let purpose = Field {
        name: "purpose",
        label: "Purpose",
        hint: "What the study aims to find out, and why. A data steward at each agency reads all of it.",
        value: &draft.purpose,
    };
    html! {
        (line("title", "What the study is called, in a few words.", &draft.title))
        (field_with_error(purpose, problem("purpose"), |field| field.text_area(5)))
        input type="hidden" name="dataset" value=(draft.dataset);
        (columns(draft, entries, problem("columns")))
        (agencies_field(entries, &draft.agencies, "Tick none to ask all agencies that have the dataset.", problem("agencies")))
        (research(&draft.research, problem("research")))
        (line(
            "disease",
            "The identifier in the MONDO disease ontology, such as MONDO:0005148. Only for research on a single disease.",
            &draft.disease
        ))
        (commercial(&draft.commercial, problem("commercial")))
        (line(
            "ethics",
            "The approval's number, if any, as in IRB 2026-114. The terms of some datasets require an approval.",
            &draft.ethics
        ))
        (operations(&draft.operations, problem("operations")))
        (line(
            "epsilon",
            "The total that the study's jobs may spend of the dataset's privacy budget at each agency.",
            &draft.epsilon
        ))
        (line("until", "Year, month and day, as in 2027-06-30.", &draft.until))
    }
}

fn research(input: &str, problem: Option<&str>) -> Markup {
    let choices = RESEARCH.map(|(value, words)| (value, words, value == input));
    let full_hint = hint(problem, "Some datasets may be used for only one kind of research.");
    mark_invalid(problem, &radio_buttons("research", label_of("research"), &full_hint, &choices))
}

fn commercial(input: &str, problem: Option<&str>) -> Markup {
    let choices = [("no", "No"), ("yes", "Yes")];
    let choices = choices.map(|(value, words)| (value, words, value == input));
    mark_invalid(
        problem,
        &radio_buttons("commercial", label_of("commercial"), &hint(problem, ""), &choices),
    )
}

fn operations(input: &[String], problem: Option<&str>) -> Markup {
    let is_ticked = |name: &str| input.iter().any(|one| one == name);
    let choices = Operation::ALL.map(|kind| (kind.name(), kind.label(), is_ticked(kind.name())));
    let about = "A model usually needs the first three, and tracing a gap needs the last three. Jobs that compute \
        anything else are refused.";
    mark_invalid(
        problem,
        &checkboxes("operations", label_of("operations"), &hint(problem, about), &choices),
    )
}
