//! Renders the brief of a job or study: the summary that a data steward reads before approving it. The terminal and the
//! desk (the stewards' web interface) share these sections.

mod job;
mod requester;
mod study;

use tributary_render::Section;

use crate::consent::{ANY_VERSION, ApprovalSummary, Decision};

pub use job::{describe_cost, describe_speed, job_sections};
pub use study::{describe_research, describe_study_budget, study_sections, terms_section};

/// What a data steward must know about an approval of one version.
pub const REVEALS_CHANGE: &str = "An approval of one version ends if a single record in the dataset's files changes, \
    and so reveals that change to the other parties";

/// Renders a request's status and the time at which this node first received the request from the aggregator.
/// `warnings` describe problems with the dataset's table.
pub fn status_section(state: &str, why: &str, first_offered: &str, warnings: &[String]) -> Section {
    let facts = [("state", state), ("why", why), ("first offered", first_offered)];
    Section::new("Status").facts(facts).warn(warnings)
}

/// Renders the approvals of a job or study and the number still needed, or the latest `decision` if it has cancelled them.
fn approvals_section(
    approvals: &[ApprovalSummary],
    required_approvals: u32,
    decision: Option<&Decision>,
) -> Section {
    let line = |approval: &ApprovalSummary| {
        let ApprovalSummary { steward, issued, expires, dataset_version, problem } = approval;
        let version = match dataset_version.as_str() {
            ANY_VERSION => "every version".to_owned(),
            version => format!("version {version}"),
        };
        match problem {
            Some(problem) => format!("an approval by {steward} does not count: {problem}"),
            None => format!(
                "approved by {steward} at {issued} until {expires}, for {version} of the dataset"
            ),
        }
    };
    let valid = approvals.iter().filter(|approval| approval.problem.is_none()).count();
    let missing = match (required_approvals as usize).saturating_sub(valid) {
        0 => None,
        _ if required_approvals < 2 => None,
        1 => Some("one more approval is needed".to_owned()),
        missing => Some(format!("{missing} more approvals are needed")),
    };
    let missing = missing.map(|more| {
        format!("{valid} of {required_approvals} required data stewards have approved: {more}")
    });
    let undecided = || approvals.is_empty().then(|| "no decision has been made yet".to_owned());
    let history = decision.and_then(Decision::withdrawal).or_else(undecided);
    let section = Section::new("Approvals");
    match decision.and_then(Decision::refusal) {
        Some(refusal) => section.warn([refusal]),
        None => section.list(approvals.iter().map(line).chain(history).chain(missing)),
    }
}

/// Returns the hash prefix that identifies a request.
fn short_hash(hash: &str) -> &str {
    hash.get(..12).unwrap_or(hash)
}
