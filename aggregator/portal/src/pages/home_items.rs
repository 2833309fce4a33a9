//! The list items of the home page: required actions, pending decisions and recent changes.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, Render, html};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::projects::ProjectStatus;
use tributary_control_plane::studies::{ApprovalState, StudyStatus};
use tributary_control_plane::text::join_truncated;
use tributary_model_files::release_list::page::badges;
use tributary_render::{Tone, badge, message};
use tributary_store::JobState;
use tributary_value::calendar::{SECONDS_PER_DAY, format_utc_date};

use crate::content::overview::{Overview, Product};
use crate::pages::jobs::progress;

/// The window in days for recent changes and upcoming expiries.
pub const RECENT_DAYS: i64 = 14;

/// Maximum number of agencies named in an item.
const MAX_NAMED_AGENCIES: usize = 8;

/// The approval states in which an agency's decision is pending.
pub(super) const UNDECIDED: [ApprovalState; 4] = [
    ApprovalState::Waits,
    ApprovalState::Unanswered,
    ApprovalState::Away,
    ApprovalState::NotJoined,
];

/// One entry of a list on the home page.
#[derive(Debug, Clone)]
pub struct Item {
    badges: Markup,
    title: String,
    /// The link target; may be empty.
    address: String,
    /// The explanatory note.
    note: String,
}

impl Render for Item {
    fn render(&self) -> Markup {
        html! {
            (self.badges) " "
            @if self.address.is_empty() { (self.title) } @else { a href=(self.address) { (self.title) } }
            @if !self.note.is_empty() { p.note { (message(&self.note)) } }
        }
    }
}

impl Item {
    /// Creates the item for a job, with its product if it has ended. A successfully completed job links to that product,
    /// and a released model has the badges of its state.
    pub fn job(job: &JobStatus, product: Option<&Product>) -> Self {
        let (query_title, release) = match product {
            Some(Product::Answer(title)) => (Some(title.as_str()), None),
            Some(Product::Model(release)) => (None, release.as_deref()),
            Some(Product::Evaluation) | None => (None, None),
        };
        let (badge_label, section) = match job.state {
            JobState::Done if query_title.is_some() => ("answer", "answers"),
            JobState::Done if matches!(product, Some(Product::Evaluation)) => {
                ("evaluation", "jobs")
            }
            JobState::Done => ("not released", "models"),
            JobState::Failed if job.is_cancelled() => ("cancelled", "jobs"),
            JobState::Failed => ("failed", "jobs"),
            JobState::Waiting if job.held => ("on hold", "jobs"),
            JobState::Waiting => ("waiting", "jobs"),
            JobState::Training if job.stalled || job.summary().stands_still => ("stalled", "jobs"),
            JobState::Training if job.held => ("on hold", "jobs"),
            JobState::Training if !job.deferrals.is_empty() => ("waiting", "jobs"),
            JobState::Training => ("running", "jobs"),
        };
        let why = match job.state {
            JobState::Done => String::new(),
            JobState::Training => delay_reason(job).unwrap_or_default(),
            JobState::Waiting if job.reason.is_empty() && !job.before.is_empty() => {
                format!("jobs ahead in the queue: {}", job.before.len())
            }
            _ => job.reason.clone(),
        };
        let why = if why.is_empty() { why } else { format!(": {why}") };
        let purpose = if job.purpose.is_empty() { &job.name } else { &job.purpose };
        // Also show the job's name, because jobs that differ only in their settings often have the same purpose.
        let needs_no_name = query_title.is_some() || *purpose == job.name;
        let name = match release {
            Some(release) => format!("{}: ", release.address()),
            None if needs_no_name => String::new(),
            None => format!("{}: ", job.name),
        };
        Self {
            badges: html! {
                @if release.is_none() || job.state != JobState::Done { (badge(progress::tone(job), badge_label)) }
                @if let Some(release) = release { (badges(release)) }
            },
            title: query_title.unwrap_or(purpose).to_owned(),
            address: format!("/{section}/{}", job.id),
            note: format!("{name}{}, by {}{why}", job.dataset, job.describe_submission()),
        }
    }

    fn study((tone, label): (Tone, &str), status: &StudyStatus, note: String) -> Self {
        let (title, address) = (status.study.title.clone(), format!("/studies/{}", status.hash));
        Self { badges: badge(tone, label), title, address, note }
    }

    /// Creates an item without a link.
    fn plain((tone, label): (Tone, &str), title: String, note: &str) -> Self {
        Self { badges: badge(tone, label), title, address: String::new(), note: note.to_owned() }
    }
}

/// Describes any unusual cause of delay in a running job.
fn delay_reason(job: &JobStatus) -> Option<String> {
    if job.stalled {
        return Some(job.step.clone());
    }
    let waits = job.summary().waits;
    // A hold is the first cause, and names no agency.
    if let Some(wait) = waits.iter().find(|wait| job.held || !wait.agencies.is_empty()) {
        return Some(format!("waiting for {}", wait.describe()));
    }
    let absent = names(job.missing.iter().chain(job.sits_out.keys()).map(String::as_str))?;
    Some(format!("without {absent}"))
}

/// Formats a truncated list of agency names, or returns `None` if there are none.
fn names<'a>(all: impl Iterator<Item = &'a str>) -> Option<String> {
    join_truncated(all, MAX_NAMED_AGENCIES)
}

/// Names the agencies at which a study has one of these states.
fn agencies_in_states(status: &StudyStatus, states: &[ApprovalState]) -> Option<String> {
    let matching = status.agencies.iter().filter(|one| states.contains(&one.standing));
    names(matching.map(|one| one.agency.as_str()))
}

/// Returns the items that need the visitor's action: disconnected agencies and stalled jobs for an operator, and, for a
/// study's owner, studies that end soon and approvals that end soon or have ended. `now` is in Unix seconds, and `owns`
/// tests whether a submitter is the visitor.
pub fn attention(overview: &Overview, now: i64, owns: impl Fn(&str) -> bool) -> Vec<Item> {
    let mut items = Vec::new();
    if let Some(agencies) = &overview.agencies {
        for (has_certificate, badge_label, remedy) in [
            (
                false,
                "locked out",
                "No valid certificate is known: `tributary aggregator enrol token` creates a token for a new certificate.",
            ),
            (
                true,
                "not connected",
                "Jobs continue without these agencies if enough others remain. `tributary node status` at the agency shows the cause.",
            ),
        ] {
            let disconnected = agencies.iter().filter(|(_, is_connected)| !is_connected);
            let disconnected =
                disconnected.filter(|(one, _)| one.certificate.is_some() == has_certificate);
            let disconnected = names(disconnected.map(|(one, _)| one.agency.as_str()));
            items.extend(disconnected.map(|disconnected| {
                Item::plain((Tone::Failure, badge_label), disconnected, remedy)
            }));
        }
        let stalled =
            overview.running.jobs.iter().filter(|job| job.stalled || job.summary().stands_still);
        items.extend(
            stalled.map(|job| Item {
                badges: badge(Tone::Failure, "stalled"),
                ..Item::job(job, None)
            }),
        );
    }
    let soon = now + RECENT_DAYS * SECONDS_PER_DAY;
    for status in overview.studies.iter().filter(|one| !one.is_over && owns(&one.submitter)) {
        let ending = status.agencies.iter().filter(|one| {
            one.standing == ApprovalState::Approved && one.until.is_some_and(|until| until <= soon)
        });
        let note = if status.study.until <= format_utc_date(soon) {
            Some(format!("The study's last day is {}.", status.study.until))
        } else {
            let ending = names(ending.map(|one| one.agency.as_str()));
            ending.map(|agency_names| {
                format!(
                    "Approvals end within {RECENT_DAYS} days at {agency_names}: data stewards can renew them."
                )
            })
        };
        items.extend(note.map(|note| Item::study((Tone::Waiting, "ends soon"), status, note)));
        let ended = agencies_in_states(status, &[ApprovalState::Ended]);
        let note = ended.map(|agency_names| {
            format!("Approvals have ended at {agency_names}: data stewards can renew them.")
        });
        items.extend(note.map(|note| Item::study((Tone::Failure, "ended"), status, note)));
    }
    items
}

/// Returns the items for studies that await an agency's decision.
pub fn pending_studies(overview: &Overview) -> Vec<Item> {
    let pending_item = |status: &StudyStatus| {
        let agency_names = agencies_in_states(status, &UNDECIDED)?;
        let note = format!("Waiting for {agency_names}; {}.", status.summary());
        Some(Item::study((Tone::Waiting, "study"), status, note))
    };
    overview.studies.iter().filter(|status| !status.is_over).filter_map(pending_item).collect()
}

/// Returns the items for projects that await an agency's decision.
pub fn pending_projects(overview: &Overview) -> Vec<Item> {
    let pending_item = |status: &ProjectStatus| {
        let all = status.charters.iter().flat_map(|charter| &charter.agencies);
        let all = all.filter(|one| UNDECIDED.contains(&one.standing));
        let all: BTreeSet<&str> = all.map(|one| one.agency.as_str()).collect();
        let note = format!("Waiting for {}; {}.", names(all.into_iter())?, status.summary());
        let (title, address) =
            (status.project.title.clone(), format!("/projects/{}", status.name()));
        Some(Item { badges: badge(Tone::Waiting, "project"), title, address, note })
    };
    overview.projects.iter().filter_map(pending_item).collect()
}

/// Returns the agencies' decisions on studies, published dataset cards and dataset withdrawals of the last
/// [`RECENT_DAYS`] days, newest first.
pub fn recent_changes(overview: &Overview, now: i64) -> Vec<Item> {
    let earliest = format_utc_date(now - RECENT_DAYS * SECONDS_PER_DAY);
    let mut all: Vec<(String, Item)> = Vec::new();
    for status in &overview.studies {
        for (kind, states) in [
            ((Tone::Failure, "refused"), &[ApprovalState::Refused, ApprovalState::Terms][..]),
            ((Tone::Success, "approved"), &[ApprovalState::Approved]),
        ] {
            let decisions = status.agencies.iter().filter(|one| states.contains(&one.standing));
            let decisions = decisions
                .filter_map(|one| Some((format_utc_date(one.since?), one.agency.as_str())));
            let Some((day, by)) = summarise_since(decisions, &earliest) else { continue };
            all.push((day.clone(), Item::study(kind, status, format!("By {by}, on {day}."))));
        }
    }
    let mut cards: BTreeMap<&str, Vec<(String, &str)>> = BTreeMap::new();
    for facts in overview.datasets.iter().filter_map(|entry| Some(&entry.card.as_ref()?.facts)) {
        cards.entry(&facts.dataset).or_default().push((facts.date.clone(), &facts.agency));
    }
    for (dataset, published) in cards {
        let Some((day, by)) = summarise_since(published.into_iter(), &earliest) else { continue };
        let note = format!("New or changed dataset cards from {by}, on {day}.");
        let item = Item::plain((Tone::Plain, "dataset"), dataset.to_owned(), &note);
        all.push((day, Item { address: format!("/catalogue?words={dataset}"), ..item }));
    }
    for withdrawal in
        overview.withdrawals.iter().filter(|withdrawal| format_utc_date(withdrawal.at) >= earliest)
    {
        let (day, name) = (
            format_utc_date(withdrawal.at),
            format!("{}/{}", withdrawal.agency, withdrawal.dataset),
        );
        let note = format!(
            "On {day}. `tributary model lineage` lists the models and answers that used the dataset."
        );
        all.push((day, Item::plain((Tone::Failure, "withdrawn"), name, &note)));
    }
    all.sort_by(|a, b| b.0.cmp(&a.0));
    all.into_iter().map(|(_, item)| item).collect()
}

/// Selects the `(date, agency)` pairs dated `earliest` or later, and returns their latest date and a formatted list of
/// their agencies.
fn summarise_since<'a>(
    all: impl Iterator<Item = (String, &'a str)>,
    earliest: &str,
) -> Option<(String, String)> {
    let (days, agencies): (Vec<String>, Vec<&str>) =
        all.filter(|(day, _)| day.as_str() >= earliest).unzip();
    days.into_iter().max().zip(names(agencies.into_iter()))
}
