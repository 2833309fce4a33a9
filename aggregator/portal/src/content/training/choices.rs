//! The fields of the training form, and the job file that [`drafting`] writes from them and the agencies' dataset
//! cards.

use std::collections::BTreeMap;

use tributary_catalogue::ColumnCard;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::planning::drafting::{self, DraftRequest, Evaluations, Scope};
use tributary_control_plane::planning::forecast::Spending;
use tributary_control_plane::project_file::NO_PROJECT;
use tributary_control_plane::projects;
use tributary_drafting::{FAMILIES, JobOptions, TuningOptions};
use tributary_job::spec::{MAX_DESCRIPTION_CHARS, is_printable};
use tributary_messages::Diagnostic;
use tributary_settings::validation::check_name;

use super::{JobText, find_study, non_blank};
use crate::content::query_form::parse_choice;
use crate::request::error::{FieldError, PortalError, attribute_to_field};
use crate::request::visitor::Visitor;

/// The training form as the browser sent it to the portal, as pairs of field name and value. A group of checkboxes has
/// one pair per ticked box.
#[derive(Debug, Clone, Default)]
pub struct Choices(pub Vec<(String, String)>);

/// A drafted job file, with notes on the decisions made while drafting it.
pub struct DraftedJob {
    /// The job.
    pub job: JobText,
    /// Notes that name the positive class, and the agencies and columns that are left out.
    pub notes: Vec<Diagnostic>,
}

/// The columns of a dataset that some card describes as numbers, dates or categories, sorted by name.
pub fn usable_columns<'a>(entries: &'a [Entry], dataset: &str) -> Vec<(&'a str, &'a ColumnCard)> {
    columns_where(entries, dataset, |column| {
        column.has_type() && !column.messages && !column.is_wide()
    })
}

/// The columns that only a pretrained model reads: texts, conversations and pictures, sorted by name.
pub fn pretrained_columns<'a>(
    entries: &'a [Entry],
    dataset: &str,
) -> Vec<(&'a str, &'a ColumnCard)> {
    columns_where(entries, dataset, |column| {
        !column.has_type() || column.messages || column.as_pictures("").is_some()
    })
}

fn columns_where<'a>(
    entries: &'a [Entry],
    dataset: &str,
    filter: fn(&ColumnCard) -> bool,
) -> Vec<(&'a str, &'a ColumnCard)> {
    let cards = drafting::dataset_entries(entries, dataset).filter_map(|entry| entry.card.as_ref());
    let mut columns = BTreeMap::new();
    for (name, column) in cards.flat_map(|card| &card.columns) {
        if !column.hidden && filter(column) {
            columns.entry(name.to_lowercase()).or_insert((name.as_str(), column));
        }
    }
    columns.into_values().collect()
}

impl Choices {
    /// A field's value; empty if it is absent.
    pub fn value<'a>(&'a self, name: &'a str) -> &'a str {
        self.values(name).next().unwrap_or_default()
    }

    /// The values of a group of checkboxes.
    pub fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(field, _)| field == name).map(|(_, value)| value.as_str())
    }

    /// The ticked agencies, separated by commas.
    pub fn agencies(&self) -> String {
        self.values("agencies").collect::<Vec<_>>().join(",")
    }

    /// Whether the form was submitted, rather than opened through a link. A submitted form is recognised by its
    /// `epsilon` field.
    pub fn is_sent(&self) -> bool {
        self.values("epsilon").next().is_some()
    }

    /// Drafts the text of the job file.
    ///
    /// # Errors
    /// A validation error for one field (`job` if the choices do not match the dataset cards), or a store error.
    pub async fn draft(
        &self,
        visitor: &Visitor,
        entries: &[Entry],
    ) -> Result<DraftedJob, PortalError> {
        let (view, mut request) = (visitor.view(), self.draft_request()?);
        let tuning = &mut request.options.tuning;
        if let Some(base) = &tuning.base {
            let is_encoder = visitor.portal.pinner.is_encoder(base);
            tuning.is_encoder = is_encoder.map_err(|problem| FieldError::new("base", problem))?;
        }
        let study = find_study(visitor, non_blank(self.value("study"))).await?;
        let study_project = study.as_ref().and_then(|status| status.study.project.as_deref());
        let (all, wanted) =
            (projects::all(&view).await?, non_blank(self.value("project")).or(study_project));
        let project = projects::choose_project(&all, wanted, &request.dataset, &[])
            .map_err(attribute_to_field("project"))?;
        let spending = match &study {
            Some(status) => Some(
                Spending::for_study(&view, &status.hash, &request.agencies.periods)
                    .await
                    .map_err(OperationError::from)?,
            ),
            None => None,
        };
        let scope = Scope {
            entries,
            project,
            study: study.as_ref(),
            spending: spending.as_ref(),
            ..Scope::default()
        };
        // The portal cannot prompt interactively, so a choice that needs a prompt becomes an error that lists the
        // options.
        let written = drafting::write(&request, &scope, &mut |_| None);
        let (toml, notes) = written.map_err(|error| FieldError::new("job", error.text))?;
        let job = JobText {
            toml: self.with_purpose(self.with_name(toml)?)?,
            project: project.map_or(NO_PROJECT, |project| project.name()).to_owned(),
            study: study.map(|status| status.hash).unwrap_or_default(),
        };
        Ok(DraftedJob { job, notes })
    }

    fn draft_request(&self) -> Result<DraftRequest, FieldError> {
        let text = |name| non_blank(self.value(name)).map(str::to_owned);
        let (target, base) = (text("target"), text("base"));
        // White space at the end of a prompt is part of it.
        let prompt = text("prompt").map(|_| self.value("prompt").to_owned());
        let context = text("context").map(|tokens| tokens.parse::<u32>()).transpose();
        let context = context
            .map_err(|_| FieldError::new("context", "enter a whole number, such as 2048"))?;
        let columns = if base.is_some() {
            let for_tables = ["family", "duration", "exposure"];
            if let Some(field) = for_tables.into_iter().find(|&field| text(field).is_some()) {
                return Err(FieldError::new(field, "leave this empty for a pretrained model"));
            }
            Vec::new()
        } else {
            self.feature_columns(target.as_deref())?
        };
        let epsilon = text("epsilon").map(|epsilon| epsilon.parse()).transpose().map_err(|_| {
            FieldError::new(
                "epsilon",
                "enter a positive number, such as 1 or 0.5 (not 0,5), or the word none to train without noise",
            )
        })?;
        let kind = text("kind").map(|kind| kind.parse()).transpose();
        let family = text("family");
        if family.as_deref().is_some_and(|family| !FAMILIES.contains(&family)) {
            return Err(FieldError::new(
                "family",
                format!("choose one of {}", FAMILIES.join(", ")),
            ));
        }
        let duration = text("duration");
        // A duration column makes this a survival model, for which the field `positive` is the value that marks the
        // event.
        let (event, positive) =
            if duration.is_some() { (text("positive"), None) } else { (None, text("positive")) };
        let options = JobOptions {
            target,
            columns,
            // Ticking a column of dates is the request to use it.
            keep_all: base.is_none(),
            kind: kind.map_err(|problem| FieldError::new("kind", format!("the kind {problem}")))?,
            duration,
            event,
            positive,
            exposure: text("exposure"),
            person: text("person"),
            tuning: TuningOptions { base, prompt, context, ..TuningOptions::default() },
            ..JobOptions::default()
        };
        let is_ticked = |wanted: &str| self.values("curve").any(|value| value == wanted);
        let evaluation = if is_ticked("yes") {
            Some(Evaluations::Curve)
        } else {
            is_ticked("final").then_some(Evaluations::Final)
        };
        let dataset = self.value("dataset").to_owned();
        let agencies = parse_choice(&self.agencies(), self.value("periods"))?;
        Ok(DraftRequest {
            dataset,
            options,
            epsilon,
            evaluation,
            family,
            agencies,
            later_changes: Vec::new(),
        })
    }

    /// Returns the ticked features of a job without a pretrained model.
    fn feature_columns(&self, target: Option<&str>) -> Result<Vec<String>, FieldError> {
        if non_blank(self.value("prompt")).is_some() {
            return Err(FieldError::new("base", "name the model that continues the prompt"));
        }
        if non_blank(self.value("context")).is_some() {
            return Err(FieldError::new("context", "leave this empty without a pretrained model"));
        }
        let target =
            target.ok_or_else(|| FieldError::new("target", "choose the column to predict"))?;
        let columns: Vec<String> = self.values("columns").map(str::to_owned).collect();
        if columns.iter().all(|column| column == target) {
            return Err(FieldError::new("columns", "tick at least one column besides the target"));
        }
        Ok(columns)
    }

    /// Replaces the draft's name with the form's `name` field unless that is blank.
    fn with_name(&self, draft: String) -> Result<String, FieldError> {
        let Some(name) = non_blank(self.value("name")) else { return Ok(draft) };
        check_name("name", name).map_err(|error| FieldError::new("name", error.to_string()))?;
        tributary_settings::edit::set(&draft, &["name"], Some(name.into()))
            .map_err(|error| FieldError::new("name", error.problem))
    }

    /// Replaces the draft's description with the form's `purpose` field unless that is blank, and keeps the draft's
    /// comments.
    fn with_purpose(&self, draft: String) -> Result<String, FieldError> {
        let Some(purpose) = non_blank(self.value("purpose")) else { return Ok(draft) };
        if purpose.chars().count() > MAX_DESCRIPTION_CHARS || !purpose.chars().all(is_printable) {
            let problem =
                format!("enter one line of at most {MAX_DESCRIPTION_CHARS} printable characters");
            return Err(FieldError::new("purpose", problem));
        }
        tributary_settings::edit::set(&draft, &["description"], Some(purpose.into()))
            .map_err(|error| FieldError::new("purpose", error.problem))
    }
}
