//! The sentences that released software wrote and matches, in both directions.
//!
//! The parsers derive a typed reason from an old row, an old peer or a signed record, which have only a sentence. The
//! writers produce a sentence that those readers understand, however today's message is worded. This is the only module that
//! may match the wording of a job's status, and **no literal in it may ever be reworded**.

use super::{AgencyRefusal, EndReason, RefusalReason, WaitReason};
use crate::session::{JobOutcome, RefusalCode, RefusalDetail};

const HELD: &str = "held back: ";
const MISSING: &str = "waiting for agencies with dataset ";
const OUTDATED: &str = "waiting for a newer agency-node at ";
const NOT_JOINED: (&str, &str) = ("waiting for ", " to join project ");
const NO_CAPACITY: &str = "every agency is there; ";

const CANCELLED: &str = "cancelled by ";
const REFUSES: &str = " refuses the job: ";
const NOT_ACCEPTED: &str = "not every agency accepted in time; missing: ";
const LOST: &str = "too few agencies came back in time; missing: ";

const NOT_YET: &str = "not yet: ";
const STANDS_STILL: &str = "stands still";

/// The text that a node sends with a detail. Released aggregators recognise the case by this text alone.
pub const fn detail_text(detail: RefusalDetail) -> &'static str {
    match detail {
        RefusalDetail::DatasetUnreadable => "the dataset cannot be read now",
        RefusalDetail::ProjectRequired => "a job without a project",
        RefusalDetail::AlreadyEnded => "this job has ended here before",
        RefusalDetail::ModelMissing => "the pretrained model has not been fetched yet",
    }
}

/// The detail of a refusal from a node that sends only the text.
pub fn parse_detail(text: &str) -> Option<RefusalDetail> {
    RefusalDetail::ALL.iter().copied().find(|detail| detail_text(*detail) == text)
}

/// A refusal as a status quotes it: `code`, or `code: text`.
pub fn parse_refusal(text: &str) -> RefusalReason {
    let (code, rest) = text.split_once(':').unwrap_or((text, ""));
    let (code, detail) = (RefusalCode::from_name(code.trim()), parse_detail(rest.trim()));
    RefusalReason { code, detail, text: text.to_owned() }
}

/// Why a job in the queue waits; `None` if the sentence is empty or unknown.
pub fn parse_wait(text: &str) -> Option<WaitReason> {
    if let Some(rest) = text.strip_prefix(MISSING) {
        let (_dataset, rest) = rest.split_once(": ")?;
        return Some(WaitReason::AgenciesMissing { agencies: names_before(rest, " (") });
    }
    if let Some(rest) = text.strip_prefix(OUTDATED) {
        return Some(WaitReason::AgenciesOutdated { agencies: names_before(rest, ": ") });
    }
    if let Some(rest) = text.strip_prefix(NOT_JOINED.0).filter(|rest| rest.contains(NOT_JOINED.1)) {
        return Some(WaitReason::ProjectNotJoined { agencies: names_before(rest, NOT_JOINED.1) });
    }
    if text.starts_with(HELD) {
        return Some(WaitReason::Held);
    }
    text.starts_with(NO_CAPACITY).then_some(WaitReason::NoCapacity)
}

/// Why a job failed.
pub fn parse_failure(text: &str) -> EndReason {
    if text.starts_with(CANCELLED) {
        EndReason::Cancelled
    } else if let Some(rest) = text.strip_prefix(NOT_ACCEPTED) {
        EndReason::NotAccepted { agencies: names_before(rest, "; ") }
    } else if let Some(rest) = text.strip_prefix(LOST) {
        EndReason::AgenciesLost { agencies: names_before(rest, "; ") }
    } else if let Some((agency, refusal)) = text.split_once(REFUSES) {
        let (agency, reason) = (agency.to_owned(), parse_refusal(refusal));
        EndReason::Refused(AgencyRefusal { agency, reason })
    } else {
        EndReason::Other
    }
}

/// The agencies that a job's step lists as not taking part yet.
pub fn parse_deferrals(step: &str) -> Vec<AgencyRefusal> {
    let Some((_, list)) = step.split_once(NOT_YET) else { return Vec::new() };
    let entries = list.strip_suffix(')').unwrap_or(list).split("), ");
    let deferral = |(agency, text): (&str, &str)| AgencyRefusal {
        agency: agency.to_owned(),
        reason: parse_refusal(text),
    };
    entries.filter_map(|entry| entry.split_once(" (")).map(deferral).collect()
}

/// Whether a job's step says that the aggregator cannot write its state.
pub fn parse_stalled(step: &str) -> bool {
    step.starts_with(STANDS_STILL)
}

/// The outcome that a node's audit log states for an ended job, `outcome: text`; `None` if the node ended it.
pub fn parse_outcome(text: &str) -> Option<JobOutcome> {
    JobOutcome::from_name(text.split(':').next()?)
}

/// Formats an outcome for a node's audit log.
pub fn outcome_text(outcome: JobOutcome, text: &str) -> String {
    format!("{outcome}: {text}")
}

/// The sentence about a waiting job for released clients: `text`, with a prefix if they would not understand it.
pub fn wait_text(reason: &WaitReason, dataset: &str, text: &str) -> String {
    match reason {
        _ if parse_wait(text).as_ref() == Some(reason) => text.to_owned(),
        WaitReason::AgenciesMissing { agencies } => {
            format!("{MISSING}{dataset}: {} ({text})", agencies.join(", "))
        }
        WaitReason::AgenciesOutdated { agencies } => {
            format!("{OUTDATED}{}: {text}", agencies.join(", "))
        }
        // Released clients only display these.
        WaitReason::Held
        | WaitReason::ProjectNotJoined { .. }
        | WaitReason::NoCapacity
        | WaitReason::Damaged => text.to_owned(),
    }
}

/// The sentence about an ended job for released clients and for the aggregator's signed log, which has no field for a
/// code: `text` if they understand it.
pub fn end_text(reason: &EndReason, text: &str) -> String {
    match (reason, parse_failure(text)) {
        (EndReason::Refused(refusal), parsed) => match parsed {
            EndReason::Refused(parsed) if is_same_refusal(refusal, &parsed) => text.to_owned(),
            _ => format!("{}{REFUSES}{}", refusal.agency, refusal_text(&refusal.reason)),
        },
        (_, parsed) if parsed == *reason => text.to_owned(),
        (EndReason::Cancelled, _) => format!("{CANCELLED}request: {text}"),
        (EndReason::NotAccepted { agencies }, _) => {
            format!("{NOT_ACCEPTED}{}; {text}", agencies.join(", "))
        }
        (EndReason::Completed | EndReason::AgenciesLost { .. } | EndReason::Other, _) => {
            text.to_owned()
        }
    }
}

/// A job's step for released clients: `step`, with the agencies that take no part yet if they would not find them in it.
pub fn step_text(deferrals: &[AgencyRefusal], step: &str) -> String {
    let parsed = parse_deferrals(step);
    let is_understood = parsed.len() == deferrals.len()
        && deferrals
            .iter()
            .zip(&parsed)
            .all(|(intended, parsed)| is_same_refusal(intended, parsed));
    if is_understood {
        return step.to_owned();
    }
    let entry = |one: &AgencyRefusal| format!("{} ({})", one.agency, refusal_text(&one.reason));
    let entries: Vec<String> = deferrals.iter().map(entry).collect();
    let before = step.split(NOT_YET).next().unwrap_or_default();
    match entries.as_slice() {
        [] => before.to_owned(),
        _ => format!("{before}; {NOT_YET}{}", entries.join(", ")),
    }
}

/// Whether released clients treat both refusals the same.
fn is_same_refusal(left: &AgencyRefusal, right: &AgencyRefusal) -> bool {
    left.agency == right.agency
        && left.reason.cause() == right.reason.cause()
        && left.reason.detail == right.reason.detail
}

fn refusal_text(reason: &RefusalReason) -> String {
    let code = reason.cause().map_or("technical problem there", RefusalCode::as_str);
    format!("{code}: {}", reason.detail.map_or(reason.text.as_str(), |detail| detail_text(detail)))
}

/// The comma-separated names at the start of `text`, up to `end` or the end of the text.
fn names_before(text: &str, end: &str) -> Vec<String> {
    let names = text.split(end).next().unwrap_or_default().split(", ");
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}
