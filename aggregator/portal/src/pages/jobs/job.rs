//! The `/jobs/JOB` page: a job's status, participants, privacy cost and model quality.

use axum::extract::{Path, Query};
use maud::{Markup, PreEscaped, html};
use serde::Deserialize;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::{arrange, job_names};
use tributary_control_plane::models::fairness;
use tributary_job::EvaluationPoint;
use tributary_job::JobSpec;
use tributary_job::evaluation::{Interval, Measured, SQUARED_ERROR};
use tributary_model_files::card::Fairness;
use tributary_render::rounds::{self, Reading};
use tributary_render::{Section, Table};
use tributary_store::JobState;

use super::cancel::may_cancel;
use super::{progress, waiting};
use crate::content::figures::Figures;
use crate::pages::training;
use crate::request::page_content::{PageContent, Problem};
use crate::request::turns::in_turn;
use crate::request::visitor::Visitor;

/// The refresh intervals in seconds for a running and for a waiting job.
const LOOKS: (u32, u32) = (10, 30);

/// The query parameters of a page that refreshes itself.
#[derive(Debug, Default, Deserialize)]
pub struct Choice {
    /// `no` disables the automatic refresh.
    #[serde(default)]
    reload: String,
}

impl Choice {
    /// Whether the automatic refresh is disabled.
    pub fn stays(&self) -> bool {
        self.reload == "no"
    }
}

/// Renders the page, which refreshes itself until the job ends.
///
/// # Errors
/// If the job is unknown, or from the store.
pub async fn page(
    visitor: Visitor,
    Path(id): Path<String>,
    Query(choice): Query<Choice>,
) -> Result<PageContent, Problem> {
    let (store, who) = (visitor.portal.store.clone(), visitor.member().cloned());
    let (view, records) = (visitor.view(), visitor.portal.records.clone());
    let looked = in_turn(async move {
        let job = job_names::job(&view, &id).await?;
        let status = arrange::status_of(&view, &job).await?;
        let figures = Figures::of(&store, &records, &job).await;
        let groups = fairness::known_to(&store, &job, who.as_ref()).await?;
        Ok::<_, OperationError>((job, status, figures, groups))
    });
    let (job, status, figures, groups) = looked.await??;
    let (spec, is_question) = (job.spec(), job.is_known_question());
    let is_open = matches!(status.state, JobState::Waiting | JobState::Training);
    let awaits_curve = is_open && spec.as_ref().is_ok_and(|spec| spec.evaluation.is_some());
    let cancel = html! {
        @if may_cancel(&visitor, &job) {
            form action={ "/jobs/" (status.id) "/cancel" } { button type="submit" { "Cancel this job" } }
        }
    };
    let main = html! {
        (waiting::section(&status, &cancel))
        @if status.state == JobState::Done && !is_question {
            p.lead { "Training is finished: " a href={ "/models/" (status.id) } { "see the model and download it" } "." }
        }
        (progress::section(&status, figures.as_ref().ok(), is_question))
        // The page's title already names the job.
        (status.section().about(&status.stands()))
        @if let Err(damage) = &spec { p.problem.text { (damage.to_string()) } }
        @if let Ok(spec) = spec {
            @if spec.is_question() { (Section::new("What it asks").say_all(spec.describe_question())) }
            (progress::agencies(&spec.agencies, &status, figures.as_ref().ok()))
            (costs(spec, &figures))
        }
        @if let Ok(figures) = &figures { (quality(figures, awaits_curve)) }
        @for part in groups.iter().flat_map(Fairness::sections) { (part) }
        p {
            @if is_question {
                a href={ "/answers/" (status.id) } { "Its answer" }
            } @else {
                a href={ "/models/" (status.id) } { "Its model" }
            }
        }
        @if !is_question {
            (training::button(&visitor, &[("dataset", &status.dataset)], "Train another model"))
        }
    };
    let reload = match status.state {
        _ if choice.stays() => None,
        JobState::Training => Some(LOOKS.0),
        JobState::Waiting => Some(LOOKS.1),
        JobState::Done | JobState::Failed => None,
    };
    Ok(PageContent { reload, ..PageContent::new(status.id.clone(), main) })
}

fn costs(spec: &JobSpec, figures: &anyhow::Result<Figures>) -> Section {
    let (section, promise) = (Section::new("What it costs"), spec.privacy.mode.promise());
    let figures = match figures {
        Ok(figures) => figures,
        Err(error) => return section.warn([format!("The cost is not available: {error:#}")]),
    };
    let Some(reserved) = figures.reserved else {
        return section.say(format!("No budget, since no noise is added: it {promise}."));
    };
    let (most, delta) = (reserved.epsilon, reserved.delta);
    let spent = figures.spent.last().map(|spent| format!("{spent:.3} of it, by the job log"));
    let drawing =
        (figures.spent.len() > 1).then(|| rounds::spent(&figures.spent, most).html("spent"));
    section
        .say(format!("It {promise}."))
        .facts([
            ("epsilon", format!("at most {most:.3} at delta {delta:e}, of every agency's budget")),
            ("spent", spent.unwrap_or_default()),
        ])
        .drawings(drawing.map(|svg| ("Privacy spent by round".to_owned(), svg)))
}

/// Renders the learning curve with the first available metric of AUC, accuracy, share explained, mean absolute error
/// and squared error. Warnings about features and unreliable figures appear above it, even without evaluations.
fn quality(figures: &Figures, awaits_curve: bool) -> Markup {
    let measured = || figures.evaluations.iter().filter_map(|point| point.measured.as_ref());
    let has = |figure: fn(&Measured) -> Option<Interval>| measured().any(|m| figure(m).is_some());
    let (measure, figure): (&str, fn(&Measured) -> Option<Interval>) = if has(|measured| {
        measured.auc
    }) {
        ("AUC", |measured| measured.auc)
    } else if has(|measured| measured.accuracy) {
        ("accuracy", |measured| measured.accuracy)
    } else if has(|measured| measured.misses?.explained) {
        ("share explained", |measured| measured.misses?.explained)
    } else if has(|measured| Some(measured.misses?.absolute)) {
        ("mean absolute error, in standard deviations", |measured| Some(measured.misses?.absolute))
    } else {
        (SQUARED_ERROR, |measured| Some(measured.log_loss))
    };
    let reading = |point: &EvaluationPoint| {
        let Interval { value, low, high } = figure(point.measured.as_ref()?)?;
        Some(Reading { round: point.round + 1, value, low, high, released: false })
    };
    let readings: Vec<Reading> = figures.evaluations.iter().filter_map(reading).collect();
    let rows = readings.iter();
    let rows =
        rows.map(|one| [one.round.to_string(), rounds::within(one.value, one.low, one.high)]);
    let table = Table::of_numbers("Quality by round", ["after round", measure]).rows(rows);
    html! {
        @if !readings.is_empty() || !figures.remarks.is_empty() || awaits_curve {
            section {
                h2 { "Model quality" }
                @for line in &figures.remarks { p.problem { (line) } }
                @if !readings.is_empty() {
                    p.note { "Measured on the agencies' held-out records. The 95 % intervals cover sampling error and noise." }
                }
                @if readings.len() > 1 {
                    @let chart = rounds::held_out(&readings, measure);
                    h3 { (chart.title) }
                    (PreEscaped(chart.html("quality")))
                    details { summary { "Show as a table" } (table) }
                } @else if !readings.is_empty() {
                    (table)
                } @else if awaits_curve {
                    p { "The learning curve appears here after the first evaluation." }
                }
            }
        }
    }
}
