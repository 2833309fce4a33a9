//! Explains why a queued or running job is waiting and who can unblock it, from the reason codes in its status.

use std::collections::BTreeMap;

use maud::{Markup, html};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::text::join_truncated;
use tributary_render::message;
use tributary_store::JobState;
use tributary_wire::reasons::{PauseReason, WaitReason};
use tributary_wire::session::RefusalCode;

/// Maximum number of agencies named in one sentence, and of free-text deferral reasons shown. The table of agencies
/// lists every agency.
const MAX_NAMES: usize = 12;

/// The page section for a queued or running job, followed by `actions`; empty for a job that is over.
pub fn section(job: &JobStatus, actions: &Markup) -> Markup {
    let reasons = match job.state {
        JobState::Waiting => vec![in_queue(job)],
        JobState::Training => while_running(job),
        JobState::Done | JobState::Failed => return Markup::default(),
    };
    html! {
        section.attention[!reasons.is_empty()] {
            h2 { "What the job is waiting for" }
            @if reasons.is_empty() { p { "Nothing: the agencies are working on it." } }
            @for reason in reasons { p { (message(&reason)) } }
            (actions)
        }
    }
}

fn names<T: AsRef<str>>(agencies: &[T]) -> String {
    join_truncated(agencies, MAX_NAMES).unwrap_or_else(|| "some agencies".to_owned())
}

fn in_queue(job: &JobStatus) -> String {
    match &job.wait_reason {
        _ if job.held => held(),
        Some(WaitReason::Held) => held(),
        Some(WaitReason::AgenciesMissing { agencies }) => format!(
            "The job waits for {} to connect and offer the dataset {}, and then starts automatically. An operator can \
             contact them.",
            names(agencies),
            job.dataset
        ),
        Some(WaitReason::AgenciesOutdated { agencies }) => format!(
            "The job waits for a software update at {}, because the job uses features that the installed node version \
             lacks.",
            names(agencies)
        ),
        Some(WaitReason::ProjectNotJoined { agencies }) => {
            format!("The job waits for a data steward at {} to join the job's project.", names(agencies))
        }
        Some(WaitReason::NoCapacity) => {
            "The job waits for other jobs to end, because the aggregator has no free slot. It then starts automatically."
                .to_owned()
        }
        Some(WaitReason::Damaged) => damaged(),
        None if job.reason.is_empty() => {
            "The job waits for the aggregator to take it from the queue, which usually takes a few seconds.".to_owned()
        }
        None => format!("The job is in the queue: {}.", job.reason),
    }
}

fn while_running(job: &JobStatus) -> Vec<String> {
    if job.held {
        return vec![held()];
    }
    let mut reasons = deferrals(job);
    // Drops the agencies that have deferred the job, because `reasons` already names them.
    let unexplained = |agencies: &[String]| -> Vec<String> {
        let has_deferred = |name: &&String| job.deferrals.iter().any(|one| one.agency == **name);
        agencies.iter().filter(|name| !has_deferred(name)).cloned().collect()
    };
    match &job.pause_reason {
        // `Held` is out of date, because the job has just been resumed.
        None | Some(PauseReason::Held) => {}
        Some(PauseReason::NotAccepted { agencies } | PauseReason::AgenciesBusy { agencies })
            if unexplained(agencies).is_empty() => {}
        Some(PauseReason::NotAccepted { agencies }) => {
            let (absent, unanswered): (Vec<_>, Vec<_>) =
                unexplained(agencies).into_iter().partition(|name| job.missing.contains(name));
            if !absent.is_empty() {
                reasons.push(format!("The job waits for {} to connect. An operator can contact them.", names(&absent)));
            }
            if !unanswered.is_empty() {
                reasons.push(format!(
                    "The job waits for {} to accept it. Nodes first check the job and read their table.",
                    names(&unanswered)
                ));
            }
        }
        Some(PauseReason::AgenciesBusy { agencies }) => reasons.push(busy(&unexplained(agencies))),
        Some(PauseReason::TooFewAgencies { agencies }) => reasons.push(format!(
            "The job waits for {} to take part again, because a secure round needs more agencies.",
            names(agencies)
        )),
        Some(PauseReason::Turn) => reasons
            .push("The job takes turns with another job at the same agencies, and continues automatically.".to_owned()),
        Some(PauseReason::NextAttempt) if job.is_held() => {
            reasons.push(format!("The job waits for {}: {}.", names(&job.waiting_for), job.step));
        }
        Some(PauseReason::NextAttempt) => {
            reasons.push("The job waits a moment before the next attempt at this round.".to_owned());
        }
        Some(PauseReason::Handover) => reasons
            .push("The job waits for a process of the aggregator to take it over, and continues automatically.".to_owned()),
        Some(PauseReason::Halted) => {
            reasons.push("The job waits for an operator: the aggregator has halted it.".to_owned());
        }
        Some(PauseReason::StoreUnavailable) => reasons.push(
            "The job waits for the aggregator's storage, which an operator can repair. It then continues automatically."
                .to_owned(),
        ),
        Some(PauseReason::Damaged) => reasons.push(damaged()),
    }
    reasons.extend(job.describe_hold().map(|hold| format!("Held {hold}.")));
    reasons
}

/// One sentence for each reason that agencies have given for not taking part yet.
fn deferrals(job: &JobStatus) -> Vec<String> {
    let (mut awaiting_approval, mut outside_hours, mut occupied) =
        (Vec::new(), Vec::new(), Vec::new());
    let mut others = BTreeMap::<&str, Vec<&str>>::new();
    for deferral in &job.deferrals {
        let group = match deferral.reason.cause() {
            Some(RefusalCode::NotApproved) => &mut awaiting_approval,
            Some(RefusalCode::OutsideHours) => &mut outside_hours,
            Some(RefusalCode::Busy) => &mut occupied,
            _ => others.entry(&deferral.reason.text).or_default(),
        };
        group.push(deferral.agency.as_str());
    }
    let mut sentences = Vec::new();
    if !awaiting_approval.is_empty() {
        sentences.push(format!(
            "The job waits for a data steward at {} to approve it. Stewards see it as request {}; the dataset's page \
             names each agency's contact.",
            names(&awaiting_approval),
            job.short_hash()
        ));
    }
    if !outside_hours.is_empty() {
        sentences.push(format!(
            "The job waits for the operating hours that are set in the policy of {}.",
            names(&outside_hours)
        ));
    }
    if !occupied.is_empty() {
        sentences.push(busy(&occupied));
    }
    let other = |(text, agencies): (&str, Vec<&str>)| {
        format!("The job waits for {}: {text}.", names(&agencies))
    };
    sentences.extend(others.into_iter().take(MAX_NAMES).map(other));
    sentences
}

fn busy<T: AsRef<str>>(agencies: &[T]) -> String {
    format!(
        "The job waits for other jobs at {} to free a slot, and then starts automatically.",
        names(agencies)
    )
}

fn held() -> String {
    "The job is on hold until its submitter or an operator resumes it (`tributary job resume`)."
        .to_owned()
}

fn damaged() -> String {
    "The job waits for an operator, because stored data that it needs is damaged.".to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn page(state: &str, fields: &Value) -> String {
        let mut status = json!({"id": "a", "hash": "603fdff3de6a00", "name": "a", "dataset": "flights",
            "submitter": "local", "state": state, "reason": "", "round": 0, "rounds": 9, "attempt": 0, "step": "",
            "waiting_for": [], "missing": [], "sits_out": {}, "survivors_last": []});
        status.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        section(&serde_json::from_value(status).unwrap(), &html! { "ACTIONS" }).into_string()
    }

    #[test]
    fn a_queued_job_names_its_cause() {
        let reason = |code: &str| json!({"wait_reason": {"code": code, "agencies": ["nih", "va"]}});
        for (fields, expected) in [
            (json!({}), "take it from the queue"),
            (json!({"held": true}), "on hold"),
            (json!({"reason": "<new cause>"}), "queue: &lt;new cause&gt;"),
            (reason("agencies-missing"), "nih, va to connect and offer the dataset flights"),
            (reason("agencies-outdated"), "software update at nih, va"),
            (reason("project-not-joined"), "steward at nih, va to join"),
            (reason("no-capacity"), "other jobs to end"),
        ] {
            let page = page("waiting", &fields);
            assert!(page.contains(expected) && page.contains("ACTIONS"), "{expected}: {page}");
        }
        assert_eq!(page("done", &json!({})) + &page("failed", &json!({})), "");
    }

    #[test]
    fn each_agency_is_named_once_with_its_own_cause() {
        let fields = json!({
            "pause_reason": {"code": "not-accepted", "agencies": ["cdc", "doe", "ed", "nih", "va"]},
            "missing": ["ed"],
            "deferrals": [
                {"agency": "nih", "refusal": "not-approved", "text": "any"},
                {"agency": "va", "refusal": "not-approved", "text": "other"},
                {"agency": "cdc", "refusal": "from-newer-software", "text": "<why>"},
            ],
        });
        let waits = page("training", &fields);
        for expected in [
            "steward at nih, va to approve it. Stewards see it as request 603fdff3de6a;",
            "for cdc: &lt;why&gt;",
            "for ed to connect",
            "for doe to accept",
        ] {
            assert!(waits.contains(expected), "{expected}: {waits}");
        }
        assert!(page("training", &json!({})).contains("Nothing: the agencies are working"));
        let turn = page("training", &json!({"pause_reason": {"code": "turn"}}));
        assert!(turn.contains("takes turns") && !turn.contains("waits for a"), "{turn}");
    }
}
