//! The reason codes of the session protocol. A node reports a problem only by one of these codes and public numbers,
//! never by text that depends on its data.
//!
//! A *study* is a data access request that is approved once for all jobs that name it. *Book* in a name means the
//! privacy budget ledger.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Declares a reason enum with a kebab-case name for logs and metrics.
macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[$variant_doc])* #[serde(rename = $text)] $variant,)+
        }

        impl $name {
            /// Every code, in declaration order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Stable kebab-case name.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)+ }
            }

            /// The code with this kebab-case name.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|code| code.as_str() == name)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

codes! {
    /// Why a node refuses a job.
    RefusalCode {
        /// The job costs more epsilon than the agency's policy allows.
        PolicyEpsilon = "policy-epsilon",
        /// The job's delta is above the policy's maximum.
        PolicyDelta = "policy-delta",
        /// The job allows unmasking a sum with fewer survivors than the policy's minimum.
        PolicySurvivors = "policy-survivors",
        /// The job tolerates fewer colluding nodes than the policy requires.
        PolicyCollusion = "policy-collusion",
        /// The policy does not allow this privacy mode.
        PolicyMode = "policy-mode",
        /// The policy does not allow this operation or model family.
        PolicyOperation = "policy-operation",
        /// The dataset's privacy budget is exhausted.
        BudgetSpent = "budget-spent",
        /// No dataset of this name is registered.
        UnknownDataset = "unknown-dataset",
        /// The dataset's columns do not fit the job.
        SchemaMismatch = "schema-mismatch",
        /// The manifest is not well formed.
        BadManifest = "bad-manifest",
        /// The manifest's signature does not verify.
        BadSignature = "bad-signature",
        /// The roster does not list this agency, or lists it with a different signing key.
        NotInRoster = "not-in-roster",
        /// A data steward has not yet approved the job.
        NotApproved = "not-approved",
        /// A data steward has refused the job.
        ApprovalRefused = "approval-refused",
        /// This software cannot run the job.
        Unsupported = "unsupported",
        /// The node is busy with another job.
        Busy = "busy",
        /// The budget ledger is locked until the agency has inspected it.
        BookLocked = "book-locked",
        /// The node cannot write its state.
        DiskError = "disk-error",
        /// The roster has signing keys that the agency has not pinned.
        PolicyRoster = "policy-roster",
        /// The agency's policy allows no rounds at this hour.
        OutsideHours = "outside-hours",
        /// The dataset's terms of use exclude the purpose of the job's study. This code is sent only for jobs that name
        /// a study.
        PolicyTerms = "policy-terms",
        /// The job names a study that the agency does not know, or that does not cover the job.
        UnknownStudy = "unknown-study",
        /// The dataset has changed since the job started, and the job cannot continue with different data. This code is
        /// sent only for jobs of manifest version 12 or later.
        DatasetChanged = "dataset-changed",
        /// The agency is not in the job's project, or the project does not cover the job. This code is sent only for
        /// jobs that name a project.
        OutsideProject = "outside-project",
    }
}

codes! {
    /// A special case of a [`RefusalCode`]. Aggregators reject unknown codes, so these cases reuse existing
    /// codes. Each special case has a [fixed text](crate::reasons::stored::detail_text) and reveals no more than
    /// that text.
    RefusalDetail {
        /// The node currently cannot read the dataset, for a reason unrelated to the job. With
        /// [`RefusalCode::SchemaMismatch`] the job goes on without the agency; with [`RefusalCode::NotApproved`] the
        /// job waits.
        DatasetUnreadable = "dataset-unreadable",
        /// With [`RefusalCode::PolicyOperation`]: the policy demands a project, and the job names none.
        ProjectRequired = "project-required",
        /// With [`RefusalCode::Unsupported`]: the job has already ended at this node, for example because of a restart.
        AlreadyEnded = "already-ended",
        /// With [`RefusalCode::NotApproved`]: the job waits until the node's operator has fetched the job's pretrained
        /// model or tokenizer.
        ModelMissing = "model-missing",
        /// With [`RefusalCode::NotApproved`]: the job waits because the node's policy file is missing or invalid.
        PolicyInvalid = "policy-invalid",
        /// With [`RefusalCode::NotApproved`]: the node has accepted the job, which waits because the current policy does
        /// not allow it.
        PolicyChanged = "policy-changed",
        /// With [`RefusalCode::NotApproved`]: the study of an accepted job has ended, and the job waits for a new approval.
        StudyEnded = "study-ended",
        /// With [`RefusalCode::NotApproved`]: the approval of an accepted job was revoked, and the job waits for a new one.
        ApprovalRevoked = "approval-revoked",
        /// With [`RefusalCode::Busy`]: other jobs may have reserved the privacy budget that the job needs.
        BudgetReserved = "budget-reserved",
        /// With [`RefusalCode::Busy`]: jobs that are on hold may have reserved the privacy budget that the job needs.
        BudgetHeld = "budget-held",
        /// With [`RefusalCode::Busy`]: the node could not resume a stored job, and waits for its operator.
        NotResumed = "not-resumed",
        /// With [`RefusalCode::NotApproved`]: the node is preparing the job's records, and accepts the job when they are ready.
        Preparing = "preparing",
    }
}

codes! {
    /// An agency's decision on a study.
    StudyAnswer {
        /// A data steward has not yet decided.
        Waits = "waits",
        /// Jobs of the study may run, within its epsilon limit and until its end date.
        Approved = "approved",
        /// A data steward has refused the study or withdrawn the approval.
        Refused = "refused",
        /// The dataset's terms of use exclude the study's purpose.
        Terms = "terms",
        /// The agency has no such dataset any more.
        UnknownDataset = "unknown-dataset",
    }
}

impl RefusalDetail {
    /// Whether the agency's consent to an accepted job has lapsed.
    pub const fn is_lapsed_consent(self) -> bool {
        matches!(self, Self::StudyEnded | Self::ApprovalRevoked)
    }

    /// Whether this detail is a special case of `code`. A detail is ignored if it arrives with a code that it does not
    /// refine.
    pub const fn refines(self, code: RefusalCode) -> bool {
        match self {
            Self::DatasetUnreadable => {
                matches!(code, RefusalCode::SchemaMismatch | RefusalCode::NotApproved)
            }
            Self::ProjectRequired => matches!(code, RefusalCode::PolicyOperation),
            Self::AlreadyEnded => matches!(code, RefusalCode::Unsupported),
            Self::BudgetReserved | Self::BudgetHeld | Self::NotResumed => {
                matches!(code, RefusalCode::Busy)
            }
            Self::ModelMissing
            | Self::PolicyInvalid
            | Self::PolicyChanged
            | Self::StudyEnded
            | Self::ApprovalRevoked
            | Self::Preparing => {
                matches!(code, RefusalCode::NotApproved)
            }
        }
    }

    /// Returns whether this detail replaces its code as the cause. The code then only determines whether the job waits,
    /// and displaying it would wrongly blame the schema or a data steward.
    pub const fn replaces_code(self) -> bool {
        matches!(
            self,
            Self::DatasetUnreadable
                | Self::ModelMissing
                | Self::PolicyInvalid
                | Self::PolicyChanged
                | Self::Preparing
        )
    }
}

impl RefusalCode {
    /// Returns whether the refusal only defers the job, pending approval or the policy's permitted hours.
    pub const fn is_temporary(self) -> bool {
        matches!(self, Self::NotApproved | Self::OutsideHours)
    }
}

codes! {
    /// Why a node has dropped out of a job, or out of one attempt at a round.
    ReportCode {
        /// The dataset's budget does not cover another attempt.
        BudgetSpent = "budget-spent",
        /// The node does not hold the pairwise keys of the current key epoch.
        NoEpochState = "no-epoch-state",
        /// Training failed.
        TrainingFailed = "training-failed",
        /// The model has infinite or NaN parameters.
        NonFinite = "non-finite",
        /// A message broke the secure-aggregation protocol.
        ProtocolFault = "protocol-fault",
        /// The training state that the node computed differs from the one that the aggregator announced.
        StateMismatch = "state-mismatch",
        /// The node has missed rounds and needs the latest certified training state.
        StateMissing = "state-missing",
        /// The node cannot write its state.
        DiskError = "disk-error",
        /// The node is still busy with earlier work.
        Busy = "busy",
        /// The node has already uploaded a masked vector in this attempt, or in an earlier attempt of a round that the
        /// node may not repeat.
        AttemptSpent = "attempt-spent",
        /// The dataset is not the one that was approved.
        DatasetChanged = "dataset-changed",
        /// An operator at the agency stopped the job.
        OperatorStopped = "operator-stopped",
        /// The budget ledger is locked until the agency has inspected it.
        BookLocked = "book-locked",
    }
}

codes! {
    /// Why the aggregator ends a session.
    SessionRefusalCode {
        /// The protocol versions do not agree.
        Version = "version",
        /// The first frame was not a valid `Hello`.
        BadHello = "bad-hello",
        /// A frame after the `Hello` violated the wire format.
        BadFrame = "bad-frame",
        /// The client certificate is valid, but the agency is not enrolled.
        UnknownAgency = "unknown-agency",
        /// The agency is revoked.
        Revoked = "revoked",
        /// The agency has opened a newer session.
        Replaced = "replaced",
        /// The aggregator has too many sessions.
        Busy = "busy",
        /// The aggregator is stopping; connect again later.
        ShuttingDown = "shutting-down",
    }
}

codes! {
    /// How a job ended.
    JobOutcome {
        /// All rounds are done and certified.
        Completed = "completed",
        /// The job stopped because it had too few survivors, reached no quorum, or exhausted its attempts or privacy
        /// budget.
        Stopped = "stopped",
        /// Agencies refused the job before it started.
        Refused = "refused",
        /// The job was cancelled at the aggregator, for example by its submitter or an operator.
        Cancelled = "cancelled",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn code_names_are_distinct() {
        let names: BTreeSet<_> = RefusalCode::ALL.iter().map(|c| c.as_str()).collect();
        assert_eq!(names.len(), RefusalCode::ALL.len());
        let names: BTreeSet<_> = ReportCode::ALL.iter().map(|c| c.as_str()).collect();
        assert_eq!(names.len(), ReportCode::ALL.len());
    }
}
