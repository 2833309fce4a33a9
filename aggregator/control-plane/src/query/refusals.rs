//! Explains an agency's refusal of a query, with the remedy.

use std::fmt;

use tributary_daemon::process::ErrorCode;
use tributary_wire::reasons::{AgencyRefusal, EndReason, RefusalReason};
use tributary_wire::session::{RefusalCode, RefusalDetail};

use crate::jobs::status::JobStatus;
use crate::planning::selection::OmittedAgency;

/// The explanation of a refusal that concerns the project. The text follows the agency's name, so "it" means the
/// agency.
pub const OUTSIDE_PROJECT: &str = "it is not in the project, or the project has ended or has spent its epsilon at that agency; `tributary project \
 show` lists the agencies that have joined";

/// Returns the agency whose node restart ended a waiting query job, if any. That agency can still answer the same query
/// in a new job.
pub(super) fn restarted_agency(status: &JobStatus) -> Option<&str> {
    let refusal = final_refusal(status)?;
    (refusal.reason.detail == Some(RefusalDetail::AlreadyEnded)).then_some(&refusal.agency)
}

fn final_refusal(status: &JobStatus) -> Option<&AgencyRefusal> {
    match &status.end_reason {
        Some(EndReason::Refused(refusal)) => Some(refusal),
        _ => None,
    }
}

/// An agency's refusal of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryRefusal {
    /// The agency.
    pub agency: String,
    /// The refusal code, with any public details.
    pub reason: RefusalReason,
}

impl QueryRefusal {
    /// Returns the refusal that ended a job, if any.
    pub fn from_status(status: &JobStatus) -> Option<Self> {
        if restarted_agency(status).is_some() {
            return None;
        }
        let AgencyRefusal { agency, reason } = final_refusal(status)?.clone();
        Some(Self { agency, reason })
    }

    /// Returns whether the agency has not pinned the key of another agency in the job. The cause may then lie with that
    /// other agency.
    pub fn is_about_keys(&self) -> bool {
        self.reason.cause() == Some(RefusalCode::PolicyRoster)
    }

    /// Leaves out the agency that refused a query of `asked` agencies.
    pub fn to_omission(&self, asked: usize) -> OmittedAgency {
        let is_about_size = self.reason.cause() == Some(RefusalCode::PolicySurvivors);
        // The text of that refusal ends in the policy's minimum. The number is only displayed.
        let minimum = self.reason.text.rsplit(' ').next().and_then(|word| word.parse().ok());
        match minimum.filter(|minimum: &usize| is_about_size && *minimum > asked) {
            Some(minimum) => OmittedAgency::needing(&self.agency, minimum),
            None => OmittedAgency::new(&self.agency, self.to_string())
                .with_code(ErrorCode::from_refusal(&self.reason)),
        }
    }

    /// Returns whether the refusal concerns the job's study or project, so that the agency might accept the same query
    /// under another study or project.
    pub fn is_about_study(&self) -> bool {
        matches!(
            self.reason.cause(),
            Some(
                RefusalCode::PolicyTerms | RefusalCode::UnknownStudy | RefusalCode::OutsideProject
            )
        )
    }
}

/// Formats the refusal without the agency's name.
impl fmt::Display for QueryRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it refuses ({})", self.reason)?;
        if self.reason.detail == Some(RefusalDetail::ProjectRequired) {
            return f.write_str(": its policy requires a project that it has joined (--project)");
        }
        match self.reason.cause().map(advice) {
            Some(advice) => write!(f, ": {advice}"),
            None => Ok(()),
        }
    }
}

/// Returns the explanation and remedy for a refusal code. The text follows the agency's name, so a leading "it" or
/// "its" means the agency. The options that it names exist for queries and for analyses.
fn advice(code: RefusalCode) -> &'static str {
    match code {
        RefusalCode::PolicyOperation => {
            "its policy allows no queries, or this one exceeds its resource limits; its operator can add \"query\" to \
             `operations`"
        }
        RefusalCode::BudgetSpent => {
            "its remaining budget is too small for this query, and that of other agencies may be too; twice the noise, which is \
             half the epsilon, costs about a quarter as much"
        }
        RefusalCode::PolicyEpsilon => {
            "the query costs more than the agency's policy allows for one job: choose more noise, which is a smaller epsilon"
        }
        RefusalCode::PolicySurvivors => {
            "its policy requires more agencies in the sum: run the query again when more are connected"
        }
        RefusalCode::PolicyMode => {
            "its policy does not allow this privacy unit or this person column"
        }
        RefusalCode::UnknownDataset => "its policy does not name this dataset",
        RefusalCode::SchemaMismatch => {
            "its table has no such column, although its card lists it; the contact on the card can help"
        }
        RefusalCode::PolicyRoster => {
            "it has not pinned the keys of all other agencies: their operators must exchange fingerprints"
        }
        RefusalCode::PolicyTerms => {
            "the terms of its dataset exclude the study's purpose; `tributary catalogue show` lists the terms"
        }
        RefusalCode::UnknownStudy => {
            "it has no record of the study, or this query would take the study over its epsilon limit at that \
             agency; see `tributary study status`"
        }
        RefusalCode::OutsideProject => OUTSIDE_PROJECT,
        RefusalCode::ApprovalRefused => "the agency's data steward has refused the query",
        RefusalCode::Unsupported => {
            "the agency's software cannot answer the query, and needs an update"
        }
        RefusalCode::BookLocked | RefusalCode::DiskError => "its operator has to check the node",
        _ => "ask the central team",
    }
}
