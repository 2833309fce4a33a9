//! `/jobs/JOB`: where a job stands, who takes part, what it costs, and how good its model is so far.

use axum::Extension;
use axum::extract::{Path, Query, State};
use maud::{Markup, PreEscaped, html};
use serde::Deserialize;
use tributary_job::EvaluationPoint;
use tributary_job::JobSpec;
use tributary_job::evaluation::{Interval, Measured, SQUARED_ERROR};
use tributary_model::card::Fairness;
use tributary_pages::rounds::{self, Reading};
use tributary_pages::{Table, facts, scrolling};
use tributary_store::JobState;

use super::Here;
use super::cancel::may_cancel;
use crate::operations::OperationError;
use crate::portal::figures::Figures;
use crate::portal::gate::Visitor;
use crate::portal::page_content::{PageContent, Problem};
use crate::portal::turns::in_turn;
use crate::status::JobStatus;
use crate::{arrange, fairness, operations};

/// Seconds between two looks at a job that trains, and at one that waits.
const LOOKS: (u32, u32) = (10, 30);

/// How the page is wanted.
#[derive(Debug, Default, Deserialize)]
pub struct Choice {
    /// `no` for a page that stays as it is.
    #[serde(default)]
    reload: String,
}

impl Choice {
    /// Whether the page is not read again by itself.
    pub fn stays(&self) -> bool {
        self.reload == "no"
    }
}

/// The page; it is read again by itself until the job is over.
///
/// # Errors
/// For a job that there is not, or from the store.
pub async fn page(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path(id): Path<String>,
    Query(choice): Query<Choice>,
) -> Result<PageContent, Problem> {
    let (store, who) = (portal.store.clone(), visitor.member().cloned());
    let records = portal.records.clone();
    let looked = in_turn(async move {
        let job = operations::job(&store, &id).await?;
        let status = arrange::status(&store, &id).await?;
        let figures = Figures::of(&store, &records, &job).await;
        let groups = fairness::known_to(&store, &job, who.as_ref()).await?;
        Ok::<_, OperationError>((job, status, figures, groups))
    });
    let (job, status, figures, groups) = looked.await??;
    let spec = JobSpec::from_toml(&job.specification).ok();
    let is_question = spec.as_ref().is_some_and(|spec| spec.query.is_some());
    let main = html! {
        // A question is described below.
        @if let Some(spec) = spec.as_ref().filter(|_| !is_question) { p.lead { (spec.description) } }
        section { h2 { "Where it stands" } (progress(&status)) }
        @if let Some(spec) = &spec {
            @if let Some(question) = &spec.query {
                section { h2 { "What it asks" } @for line in question.in_words() { p { (line) } } }
            }
            section { h2 { "Agencies" } (agencies(spec, &status)) }
            section { h2 { "What it costs" } (costs(spec, &figures)) }
        }
        @if let Ok(figures) = &figures { (quality(figures)) }
        @for part in groups.iter().flat_map(Fairness::sections) { (part) }
        p {
            @if is_question {
                a href={ "/answers/" (status.id) } { "Its answer" }
            } @else {
                a href={ "/models/" (status.id) } { "Its model" }
            }
        }
        @if may_cancel(&portal, &visitor, &job) {
            form action={ "/jobs/" (status.id) "/cancel" } { button type="submit" { "Cancel this job" } }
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

fn progress(status: &JobStatus) -> Markup {
    let step = match status.state {
        JobState::Training => format!("{}, attempt {}", status.step, status.attempt),
        _ => String::new(),
    };
    facts(&[
        ("state", status.stands()),
        ("step", step),
        ("reason", status.reason.clone()),
        ("before it", status.before.join(", ")),
        ("hash at agencies", status.short_hash()),
        ("submitted by", status.submitted()),
        ("goes on from", status.from_job.clone().unwrap_or_default()),
    ])
}

fn agencies(spec: &JobSpec, status: &JobStatus) -> Markup {
    let is_in = |all: &[String], agency: &String| all.contains(agency);
    let stands = |agency: &String| match status.sits_out.get(agency) {
        Some(why) => format!("sits out: {why}"),
        None if is_in(&status.missing, agency) => "not connected".to_owned(),
        None if is_in(&status.asked, agency) => "has not answered the offer".to_owned(),
        None if is_in(&status.waiting_for, agency) => "is waited for".to_owned(),
        None if is_in(&status.survivors_last, agency) => "in the last sum".to_owned(),
        None => String::new(),
    };
    let rows = spec.agencies.iter().map(|agency| [agency.clone(), stands(agency)]);
    let table = Table::of_words("Agencies of the job", ["agency", "stands"]).rows(rows);
    html! { p.note { "Each with its dataset " (spec.dataset) "." } (table) }
}

fn costs(spec: &JobSpec, figures: &anyhow::Result<Figures>) -> Markup {
    let figures = match figures {
        Ok(figures) => figures,
        Err(error) => return html! { p.problem { (format!("This cannot be said: {error:#}")) } },
    };
    let Some(reserved) = figures.reserved else {
        return html! { p { "No budget, since no noise is added: it " (spec.privacy.mode.promise()) "." } };
    };
    let (most, delta) = (reserved.epsilon, reserved.delta);
    let spent = figures.spent.last().map(|spent| format!("{spent:.3} of it, by the record"));
    html! {
        p { "It " (spec.privacy.mode.promise()) "." }
        (facts(&[
            ("epsilon", format!("at most {most:.3} at delta {delta:e}, of every agency's budget")),
            ("spent", spent.unwrap_or_default()),
        ]))
        @if !figures.spent.is_empty() && figures.rounds > 1 {
            (drawing("Privacy spent by round", rounds::spent(&figures.spent, most, figures.rounds)))
        }
    }
}

/// What evaluations have said: the AUC of a binary model, what is explained where the label is a number or a count, the
/// squared error where other numbers are learned, otherwise the accuracy. Above them is said what the model may see less of and which figures may be wrong, also where nothing is
/// evaluated.
fn quality(figures: &Figures) -> Markup {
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
        @if !readings.is_empty() || !figures.remarks.is_empty() {
            section {
                h2 { "How good its model is" }
                @for line in &figures.remarks { p.problem { (line) } }
                @if !readings.is_empty() {
                    p.note { "On records that the agencies hold out, with 95 % intervals: records and noise." }
                }
                @if readings.len() > 1 {
                    (drawing("Quality by round", rounds::held_out(&readings, measure, figures.rounds)))
                    details { summary { "The same as a table" } (table) }
                } @else if !readings.is_empty() {
                    (table)
                }
            }
        }
    }
}

fn drawing(label: &str, svg: String) -> Markup {
    scrolling(label, &PreEscaped(svg))
}
