//! The codes by which scripts tell the errors of commands apart.
//!
//! A code follows from the type of an error, and never from its text. This module knows the types that both daemons
//! share, and each program adds its own through a [`Classifier`].

use std::error::Error;
use std::io::ErrorKind;

use tributary_transport::TransportError;
use tributary_wire::reasons::RefusalReason;
use tributary_wire::session::RefusalCode;

use crate::database::space;
use crate::waiting::TimedOut;

/// Returns the code of one error of a program's own types, without regard to its sources.
pub type Classifier = fn(&(dyn Error + 'static)) -> Option<ErrorCode>;

/// Declares the codes with their names, which never change once they are released.
macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)+) => {
        /// Why a command has failed, as far as its caller can act on the difference.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ErrorCode {
            $($(#[$doc])* $variant,)+
        }

        impl ErrorCode {
            /// Every code.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// The `code` of the error's event.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }
        }
    };
}

error_codes! {
    /// No dataset that the caller may see has this name.
    UnknownDataset = "unknown_dataset",
    /// The dataset has no such column.
    UnknownColumn = "unknown_column",
    /// No job that the caller may see has this name.
    UnknownJob = "unknown_job",
    /// No released model has this name or address.
    UnknownModel = "unknown_model",
    /// Something else does not exist, or an older aggregator does not say what.
    NotFound = "not_found",
    /// The request costs more privacy budget than a limit allows.
    BudgetExceeded = "budget_exceeded",
    /// A data steward has not decided yet.
    AwaitingApproval = "awaiting_approval",
    /// An agency, a study or a project does not accept the request.
    Refused = "refused",
    /// Too few agencies are connected or eligible.
    TooFewAgencies = "too_few_agencies",
    /// The job was cancelled.
    JobCancelled = "job_cancelled",
    /// The job has failed for a reason without a code of its own.
    JobFailed = "job_failed",
    /// The result may be wrong, so it is not shown.
    ResultWithheld = "result_withheld",
    /// The model, or one that it builds on, is recalled.
    ModelRecalled = "model_recalled",
    /// The caller's identity is not accepted, or does not permit the request.
    NotAuthorised = "not_authorised",
    /// The aggregator does not run, cannot be reached, or cannot reach its own database.
    AggregatorUnreachable = "aggregator_unreachable",
    /// A disk or a quota is full.
    DiskFull = "disk_full",
    /// `--timeout` has passed.
    TimedOut = "timed_out",
    /// Any other error.
    Failed = "failed",
}

/// An error that consists of its code and its message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct CodedError {
    /// The code.
    pub code: ErrorCode,
    /// The problem and its remedy.
    pub text: String,
}

impl ErrorCode {
    /// Creates an error with this code.
    pub fn error(self, text: impl Into<String>) -> CodedError {
        CodedError { code: self, text: text.into() }
    }

    /// Returns the code with this name, or `None` for a code of newer software.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// Returns the code of the outermost error in a chain that has one.
    pub fn from_chain(error: &(dyn Error + 'static), classify_own: Classifier) -> Self {
        std::iter::successors(Some(error), |error| (*error).source())
            .filter_map(|cause| classify_own(cause).or_else(|| Self::from_shared_type(cause)))
            .find(|code| *code != Self::Failed)
            .unwrap_or(Self::Failed)
    }

    /// Returns the code of an agency's refusal.
    pub fn from_refusal(reason: &RefusalReason) -> Self {
        match reason.cause() {
            Some(RefusalCode::BudgetSpent | RefusalCode::PolicyEpsilon) => Self::BudgetExceeded,
            Some(RefusalCode::NotApproved) => Self::AwaitingApproval,
            Some(RefusalCode::UnknownDataset) => Self::UnknownDataset,
            Some(RefusalCode::PolicySurvivors) => Self::TooFewAgencies,
            _ => Self::Refused,
        }
    }

    fn from_shared_type(error: &(dyn Error + 'static)) -> Option<Self> {
        if let Some(coded) = error.downcast_ref::<CodedError>() {
            Some(coded.code)
        } else if error.is::<tributary_messages::withheld::Withheld>() {
            Some(Self::ResultWithheld)
        } else if let Some(transport) = error.downcast_ref::<TransportError>() {
            Self::from_transport(transport)
        } else if let Some(io) = error.downcast_ref::<std::io::Error>() {
            matches!(io.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
                .then_some(Self::DiskFull)
        } else if let Some(database) = error.downcast_ref::<sqlx::Error>() {
            space::is_disk_full(database).then_some(Self::DiskFull)
        } else {
            error.is::<TimedOut>().then_some(Self::TimedOut)
        }
    }

    fn from_transport(error: &TransportError) -> Option<Self> {
        match error {
            TransportError::OwnCertificateExpired { .. }
            | TransportError::OwnCertificateForeign { .. }
            | TransportError::OwnCertificateNotAnAgency { .. }
            | TransportError::Revoked { .. } => Some(Self::NotAuthorised),
            // A server with the wrong certificate is not merely unreachable, and no script should retry it.
            other => other.is_transient().then_some(Self::AggregatorUnreachable),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(error: impl Into<anyhow::Error>) -> ErrorCode {
        ErrorCode::from_chain(error.into().context("while working").as_ref(), |_| None)
    }

    #[test]
    fn the_type_of_a_cause_decides_and_its_text_does_not() {
        let endpoint = || "host:1".to_owned();
        assert_eq!(code(ErrorCode::UnknownJob.error("disk full")), ErrorCode::UnknownJob);
        assert_eq!(code(anyhow::anyhow!("no job a: connection refused")), ErrorCode::Failed);
        assert_eq!(code(std::io::Error::from(ErrorKind::StorageFull)), ErrorCode::DiskFull);
        assert_eq!(code(std::io::Error::from(ErrorKind::NotFound)), ErrorCode::Failed);
        for (error, expected) in [
            (TransportError::Closed { endpoint: endpoint() }, ErrorCode::AggregatorUnreachable),
            (TransportError::Revoked { endpoint: endpoint() }, ErrorCode::NotAuthorised),
            (TransportError::ForeignServer { endpoint: endpoint() }, ErrorCode::Failed),
        ] {
            assert_eq!(code(error), expected);
        }
    }

    #[test]
    fn the_reference_lists_exactly_these_codes() {
        let page = include_str!("../../../../docs/reference/commands.md");
        let (_, section) = page.split_once("## Error codes").unwrap();
        let lines = section.lines().take_while(|line| !line.starts_with('#'));
        let listed = lines.filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        let names = ErrorCode::ALL.iter().map(|code| code.name());
        assert_eq!(Vec::from_iter(listed), Vec::from_iter(names));
    }
}
