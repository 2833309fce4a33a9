//! `/train`: the guided form. It asks for the dataset first, and then for target, columns and epsilon.
//!
//! The choices are part of the URL, so that a researcher can return to them or pass them on.

use std::collections::BTreeSet;

use axum::Extension;
use axum::extract::Query;
use maud::{Markup, html};
use tributary_catalogue::ColumnCard;
use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::planning::drafting;
use tributary_control_plane::studies::StudyStatus;
use tributary_job::Operation;
use tributary_job::spec::MAX_DESCRIPTION_CHARS;
use tributary_render::checkboxes;
use tributary_render::forms::Field;

use super::{FILE, FORM, problem_of, review, scope_fields};
use crate::content::training::choices::{Choices, pretrained_columns, usable_columns};
use crate::content::training::{self, own_studies};
use crate::pages::fields::{
    LARGEST_GROUP, agencies_field, dataset_field, field_with_error, form_message, hint,
    mark_invalid, periods_field,
};
use crate::request::error::{FieldError, PortalError};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::upload::{self, Upload};
use crate::request::visitor::Visitor;

const TITLE: &str = "Train a model";

/// If the column names total more bytes than this, the form uses POST, because they may not fit in a URL once
/// percent-encoded.
const MAX_NAME_BYTES_IN_URL: usize = 4096;

/// The fields under "Further settings", which is collapsed by default.
const FURTHER_FIELDS: [&str; 7] =
    ["agencies", "family", "kind", "positive", "duration", "exposure", "person"];

/// Renders the form, and below it the preview of the drafted job and its cost once the form has been submitted.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(
    visitor: Visitor,
    Query(fields): Query<Vec<(String, String)>>,
) -> Result<PageContent, ErrorPage> {
    run_throttled(async move { show(&visitor, Choices(fields)).await }).await?
}

/// Renders the same page for a POST request, which the form uses if there are many columns. Although it is a POST, the
/// request changes no stored state.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn posted(
    visitor: Visitor,
    Extension(form): Extension<Upload>,
) -> Result<PageContent, ErrorPage> {
    page(visitor, Query(form.pairs())).await
}

async fn show(visitor: &Visitor, mut choices: Choices) -> Result<PageContent, ErrorPage> {
    let entries = catalogue::all(&visitor.view()).await?;
    let dataset = choices.value("dataset").to_owned();
    let columns = usable_columns(&entries, &dataset);
    let for_base = pretrained_columns(&entries, &dataset);
    if columns.is_empty() && for_base.is_empty() {
        return Ok(PageContent::new(TITLE, dataset_step(&entries, &choices)));
    }
    let mut studies = own_studies(visitor).await?;
    studies.retain(|status| status.study.dataset.eq_ignore_ascii_case(&dataset));
    let csrf_token = visitor.require_member()?.1;
    let (mut field_error, mut outcome) = (None, Markup::default());
    if choices.is_sent() {
        match draft_and_review(visitor, &choices, &entries).await {
            Ok(review) => outcome = review,
            Err(PortalError::Field(mistake)) => {
                let problem = form_message(&mistake.problem);
                outcome = review::error_section(mistake.field, &problem);
                field_error = Some(mistake);
            }
            Err(PortalError::Other(problem)) => return Err(problem),
        }
    } else {
        preselect(&mut choices, &columns, &studies);
    }
    let scope = (choices.value("project"), choices.value("study"));
    let scope = scope_fields(visitor, scope, &studies, "None", field_error.as_ref()).await?;
    let form = Form {
        choices: &choices,
        columns: &columns,
        for_base: &for_base,
        field_error: field_error.as_ref(),
    };
    let offering: Vec<&Entry> = drafting::dataset_entries(&entries, &dataset).collect();
    let mut cards = offering.iter().filter_map(|entry| entry.card.as_ref());
    let needs_person = cards.any(|card| card.facts.unit == "person" && card.person.is_none());
    let fields = html! {
        input type="hidden" name="dataset" value=(dataset);
        (form.main_fields())
        (periods_field(&offering, choices.value("periods"), problem_of(field_error.as_ref(), "periods")))
        (scope)
        (form.further_fields(&offering, needs_person))
    };
    let name_bytes: usize = columns.iter().map(|(name, _)| name.len()).sum();
    let (action, button) = (format!("{FORM}#{}", review::ANCHOR), "Preview cost");
    let main = html! {
        p {
            "On the dataset " strong { (dataset) } ". You can also " a href=(FORM) { "choose another dataset" }
            " or " a href=(FILE) { "upload a job file" } "."
        }
        @if name_bytes > MAX_NAME_BYTES_IN_URL {
            (upload::form(&action, csrf_token, &fields, button))
        } @else {
            form action=(action) { (fields) button type="submit" { (button) } }
        }
        (outcome)
    };
    Ok(PageContent::new(TITLE, main))
}

async fn draft_and_review(
    visitor: &Visitor,
    choices: &Choices,
    entries: &[Entry],
) -> Result<Markup, PortalError> {
    let drafted = choices.draft(visitor, entries).await?;
    let checked = training::review(visitor, &drafted.job).await?;
    let csrf_token = visitor.require_member()?.1;
    Ok(html! {
        (review::section(&checked, &drafted.notes, csrf_token))
        (review::job_file(&drafted.job, csrf_token))
    })
}

/// Sets the defaults of a new form. It selects the study named in the URL, or else the study approved by the most
/// agencies among those that allow training. It ticks the checkbox for a final evaluation, and the checkboxes of that
/// study's columns, or of all columns if no study restricts them. Columns of dates are never ticked.
fn preselect(choices: &mut Choices, columns: &[(&str, &ColumnCard)], studies: &[StudyStatus]) {
    let requested_study = choices.value("study");
    let fits = |status: &&StudyStatus| {
        if !requested_study.is_empty() {
            return status.hash == requested_study;
        }
        let project = choices.value("project");
        status.study.operations.contains(&Operation::MAIN)
            && !status.approved().is_empty()
            && (project.is_empty()
                || status
                    .study
                    .project
                    .as_deref()
                    .is_none_or(|study_project| study_project == project))
    };
    let study = studies.iter().filter(fits).max_by_key(|status| status.approved().len());
    let allowed = study.map(|status| status.study.columns.as_slice()).unwrap_or_default();
    let is_allowed = |name: &&str| {
        let covers = |study_column: &String| match study_column.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => study_column.eq_ignore_ascii_case(name),
        };
        allowed.is_empty() || allowed.iter().any(covers)
    };
    let without_dates = columns.iter().filter(|(_, column)| column.date.is_none());
    let ticked =
        without_dates.map(|(name, _)| *name).filter(is_allowed).map(|name| ("columns", name));
    let study = study.map(|status| ("study", status.hash.as_str()));
    let fields = ticked.chain(study).chain([("curve", "final")]);
    choices.0.extend(fields.map(|(name, value)| (name.to_owned(), value.to_owned())));
}

/// The first step: the datasets that have a dataset card, each with the number of agencies that publish a card for it.
fn dataset_step(entries: &[Entry], choices: &Choices) -> Markup {
    let value = choices.value("dataset");
    let problem = format!("no dataset card lists usable columns for the dataset {value:?}");
    let problem = (!value.is_empty()).then_some(problem.as_str());
    let hint = "A job needs at least three agencies that describe the dataset in a card.";
    let field = Field { name: "dataset", label: "Dataset", hint, value };
    html! {
        @if let Some(list) = dataset_field(entries.iter().filter(|entry| entry.card.is_some()), field, problem) {
            form action=(FORM) {
                (list)
                @for name in ["project", "study"] {
                    @if !choices.value(name).is_empty() { input type="hidden" name=(name) value=(choices.value(name)); }
                }
                button type="submit" { "Choose the columns" }
            }
        } @else {
            p { "No agency has published a card for a dataset yet, so there are no columns to choose from." }
        }
        p {
            "The " a href="/catalogue" { "catalogue" } " describes each dataset. For custom neural networks \
             and all other settings, " a href=(FILE) { "upload a job file" } "."
        }
    }
}

/// The fields of the second step.
struct Form<'a> {
    choices: &'a Choices,
    columns: &'a [(&'a str, &'a ColumnCard)],
    /// The columns that only a pretrained model reads.
    for_base: &'a [(&'a str, &'a ColumnCard)],
    field_error: Option<&'a FieldError>,
}

impl Form<'_> {
    fn field(
        &self,
        name: &str,
        label: &str,
        hint: &str,
        input: impl Fn(&Field<'_>) -> Markup,
    ) -> Markup {
        let field = Field { name, label, hint, value: self.choices.value(name) };
        field_with_error(field, problem_of(self.field_error, name), input)
    }

    /// A list of the columns that pass `filter`, after an empty choice whose label is `empty_label`.
    fn column_list(
        &self,
        empty_label: &'static str,
        filter: fn(&ColumnCard) -> bool,
    ) -> Vec<(&str, &str)> {
        let columns = self.columns.iter().filter(|(_, column)| filter(column));
        [("", empty_label)].into_iter().chain(columns.map(|(name, _)| (*name, *name))).collect()
    }

    fn main_fields(&self) -> Markup {
        let mut targets = self.column_list("Choose a column", |column| column.date.is_none());
        let texts = self.for_base.iter().filter(|(_, column)| !column.is_wide());
        targets.extend(texts.map(|(name, _)| (*name, *name)));
        let label = |(name, column): &(&str, &ColumnCard)| {
            if column.about.is_empty() {
                (*name).to_owned()
            } else {
                format!("{name}: {}", column.about)
            }
        };
        let labels: Vec<String> = self.columns.iter().map(label).collect();
        let is_ticked =
            |name: &str| self.choices.values("columns").any(|ticked_column| ticked_column == name);
        let features = self.columns.iter().zip(&labels);
        let features: Vec<_> =
            features.map(|((name, _), label)| (*name, label.as_str(), is_ticked(name))).collect();
        let problem = problem_of(self.field_error, "columns");
        let about = hint(
            problem,
            "The target is left out even if ticked. Untick columns whose values are unknown at prediction time.",
        );
        let curve = [
            ("final", "Evaluate the finished model"),
            ("yes", "Draw a learning curve, with wider intervals"),
        ]
        .map(|(value, text)| (value, text, self.choices.values("curve").any(|one| one == value)));
        let epsilon = "The privacy budget that the job spends at each agency: more gives a better model. Leave it empty for the \
         maximum that the published limits and the study allow, up to 2.";
        html! {
            (self.field("target", "Target", "The column that the model predicts.", |field| field.select(&targets)))
            @if !self.for_base.is_empty() { (self.base_fields()) }
            @if !features.is_empty() { (mark_invalid(problem, &checkboxes("columns", "Feature columns", &about, &features))) }
            (self.field(
                "name",
                "Name of the model",
                "Leave it empty to use the dataset's name. If the name is in use, the model becomes its next version, which \
                 agencies use only after an operator has promoted it.",
                |field| field.text_input()
            ))
            (self.field("epsilon", "Epsilon", epsilon, |field| field.text_input()))
            (self.field(
                "purpose",
                "Purpose",
                "What the model is for, in one sentence that data stewards read. Optional.",
                |field| field.limited_text_input(MAX_DESCRIPTION_CHARS)
            ))
            (checkboxes("curve", "Evaluation", "Up to 30 % of the records are held out of training. The \
                evaluation costs no extra epsilon.", &curve))
        }
    }

    fn base_fields(&self) -> Markup {
        let base = "For texts or pictures: a model's name on the Hugging Face hub. A language model is fine-tuned on the \
            target, and an encoder classifies it. Feature columns are then not used.";
        let prompt = "For a language model: the text that the target answers, with column names in braces, as in \
            Summarize: {report}. Leave it empty to use the columns with conventional names, such as question.";
        let context = "For texts: how many tokens the model reads at once, at about four characters each. Leave it empty to \
            use the length that the dataset's cards give.";
        html! {
            (self.field("base", "Pretrained model", base, |field| field.text_input()))
            (self.field("prompt", "Prompt", prompt, |field| field.text_input()))
            (self.field("context", "Context", context, |field| field.text_input()))
        }
    }

    /// Offers the target's values once the target is chosen, if the cards list them.
    fn positive_input(&self, field: &Field<'_>, offering: &[&Entry]) -> Markup {
        let cards = offering.iter().filter_map(|entry| entry.card.as_ref());
        let targets = cards.filter_map(|card| card.columns.get(self.choices.value("target")));
        let values = targets.filter_map(|column| column.category.as_ref());
        let mut values: BTreeSet<&str> =
            values.flat_map(|category| &category.values).map(String::as_str).collect();
        if values.is_empty() {
            return field.text_input();
        }
        values.extend(Some(field.value).filter(|value| !value.is_empty()));
        let automatic = [("", "Inferred from the dataset cards")].into_iter();
        field.select(&automatic.chain(values.into_iter().map(|one| (one, one))).collect::<Vec<_>>())
    }

    fn further_fields(&self, offering: &[&Entry], needs_person: bool) -> Markup {
        let is_used = |name: &&str| !self.choices.value(name).is_empty();
        // An error about the job as a whole can often be fixed with one of these fields.
        let is_open = needs_person
            || FURTHER_FIELDS.iter().any(is_used)
            || problem_of(self.field_error, "job").is_some();
        let families = [
            ("", "Boosted trees, unless more agencies allow another model family"),
            ("mlp", "Neural network"),
            ("cox", "Cox model, for time-to-event data"),
        ];
        let kinds = [
            ("", "Inferred from the dataset cards"),
            ("classes", "Classes"),
            ("number", "A number"),
            ("count", "A count"),
        ];
        let numbers = self.column_list("None", |column| column.number.is_some());
        let positive =
            "The target's value whose probability is predicted, or that marks the event.";
        let duration = "For a survival model: the column with each record's follow-up time.";
        let exposure = "For a count target: the column with the time or amount over which events were counted.";
        let person = "Needed if the dataset's privacy unit is a person and its cards do not name the column. Ask the \
         contact on the dataset card.";
        html! {
            details open[is_open] {
                summary { "Further settings" }
                (agencies_field(offering.iter().copied(), &self.choices.agencies(), LARGEST_GROUP, problem_of(self.field_error, "agencies")))
                (self.field("family", "Model", "", |field| field.select(&families)))
                (self.field("kind", "Kind of target", "", |field| field.select(&kinds)))
                (self.field("positive", "Positive value", positive, |field| self.positive_input(field, offering)))
                (self.field("duration", "Duration", duration, |field| field.select(&numbers)))
                (self.field("exposure", "Exposure", exposure, |field| field.select(&numbers)))
                (self.field("person", "Column with the person identifier", person, |field| field.text_input()))
            }
        }
    }
}
