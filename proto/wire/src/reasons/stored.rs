//! Derives typed reasons from stored messages, because old database rows and signed log entries have no codes.
//!
//! This is the only module that may match the wording of a job's status, and **no literal in it may ever be reworded**.
//!
//! A job's *step* is its progress message. The less obvious literals mean:
//!
//! - "every agency is there": all agencies are connected, but no job slot is free.
//! - "not yet": the agencies listed after this prefix have deferred the job.
//! - "this job has ended here before": the job has already ended at this node.

use super::{AgencyRefusal, EndReason, RefusalReason, WaitReason};
use crate::session::{JobOutcome, RefusalCode, RefusalDetail};

/// Prefix of the status of a job that a user has put on hold.
const HELD: &str = "held back: ";
const MISSING: &str = "waiting for agencies with dataset ";
const OUTDATED: &str = "waiting for a newer agency-node at ";
const NOT_JOINED: (&str, &str) = ("waiting for ", " to join project ");
const NO_CAPACITY: &str = "every agency is there; ";

const CANCELLED: &str = "cancelled by ";
const REFUSES: &str = " refuses the job: ";
const NOT_ACCEPTED: &str = "not every agency accepted in time; missing: ";
const LOST: &str = "too few agencies came back in time; missing: ";

const DEFERRALS_PREFIX: &str = "not yet: ";
/// Returns the fixed text that a node sends with a refusal detail. A stored message identifies the detail by this
/// text alone.
pub const fn detail_text(detail: RefusalDetail) -> &'static str {
    match detail {
        RefusalDetail::DatasetUnreadable => "the dataset cannot be read now",
        RefusalDetail::ProjectRequired => "a job without a project",
        RefusalDetail::AlreadyEnded => "this job has ended here before",
        RefusalDetail::ModelMissing => "the pretrained model has not been fetched yet",
        RefusalDetail::PolicyInvalid => "the node's policy file is missing or invalid",
        RefusalDetail::PolicyChanged => "the node's current policy does not allow the job",
        RefusalDetail::StudyEnded => "the job's study has ended",
        RefusalDetail::ApprovalRevoked => "the approval was revoked",
        RefusalDetail::Preparing => "the node is preparing its records",
        RefusalDetail::BudgetReserved => "other jobs have reserved privacy budget",
        RefusalDetail::BudgetHeld => "held jobs have reserved privacy budget",
        RefusalDetail::NotResumed => "the stored state of this job cannot be resumed here",
    }
}

/// Parses the refusal detail from its fixed text.
pub fn parse_detail(text: &str) -> Option<RefusalDetail> {
    RefusalDetail::ALL.iter().copied().find(|detail| detail_text(*detail) == text)
}

/// Parses a refusal in the form that a job's status quotes: `code` or `code: text`.
pub fn parse_refusal(text: &str) -> RefusalReason {
    let (code, rest) = text.split_once(':').unwrap_or((text, ""));
    let (code, detail) = (RefusalCode::from_name(code.trim()), parse_detail(rest.trim()));
    RefusalReason { code, detail, text: text.to_owned() }
}

/// Parses the reason why a queued job waits. Returns `None` if the message is empty or unknown.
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

/// Formats the end of a job that `who` has cancelled. Signed logs show a cancellation only by this wording.
pub fn cancellation_text(who: &str) -> String {
    format!("{CANCELLED}{who}")
}

/// Parses the reason why a job failed.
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

/// Parses the agencies that have deferred a job, with their reasons, from the job's progress message.
pub fn parse_deferrals(step: &str) -> Vec<AgencyRefusal> {
    let Some((_, list)) = step.split_once(DEFERRALS_PREFIX) else { return Vec::new() };
    let entries = list.strip_suffix(')').unwrap_or(list).split("), ");
    let deferral = |(agency, text): (&str, &str)| AgencyRefusal {
        agency: agency.to_owned(),
        reason: parse_refusal(text),
    };
    entries.filter_map(|entry| entry.split_once(" (")).map(deferral).collect()
}

/// Parses a job's outcome from an entry `outcome: text` of a node's audit log. Returns `None` if the node itself ended
/// the job.
pub fn parse_outcome(text: &str) -> Option<JobOutcome> {
    JobOutcome::from_name(text.split(':').next()?)
}

/// Formats an outcome for a node's audit log.
pub fn outcome_text(outcome: JobOutcome, text: &str) -> String {
    format!("{outcome}: {text}")
}

/// The comma-separated names at the start of `text`, up to `end` or the end of the text.
fn names_before(text: &str, end: &str) -> Vec<String> {
    let names = text.split(end).next().unwrap_or_default().split(", ");
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}
