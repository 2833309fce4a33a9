//! Conversions between reason codes and their protobuf enum numbers. Unknown numbers and 0 (unspecified) are rejected.

use crate::control::JobAction;
use crate::error::WireError;
use crate::session::{
    JobOutcome, RefusalCode, RefusalDetail, ReportCode, SessionRefusalCode, StudyAnswer,
};
use crate::v1;

/// Defines the conversions between a domain enum and the generated protobuf enum. A variant that exists in only one of
/// them is a compile error.
macro_rules! code {
    ($domain:ident, $wire:ident, [$($variant:ident),+ $(,)?]) => {
        impl $domain {
            pub(crate) fn parse(field: &'static str, value: i32) -> Result<Self, WireError> {
                match v1::$wire::try_from(value) {
                    $(Ok(v1::$wire::$variant) => Ok(Self::$variant),)+
                    Ok(v1::$wire::Unspecified) | Err(_) => {
                        Err(WireError::UnknownCode { field, value })
                    }
                }
            }

            pub(crate) fn to_wire(self) -> i32 {
                match self { $(Self::$variant => v1::$wire::$variant as i32,)+ }
            }
        }
    };
}

code!(
    RefusalDetail,
    JobRefusalDetail,
    [
        DatasetUnreadable,
        ProjectRequired,
        AlreadyEnded,
        ModelMissing,
        PolicyInvalid,
        PolicyChanged,
        StudyEnded,
        ApprovalRevoked,
        Preparing,
        BudgetReserved,
        BudgetHeld,
        NotResumed
    ]
);
code!(
    RefusalCode,
    JobRefusalCode,
    [
        PolicyEpsilon,
        PolicyDelta,
        PolicySurvivors,
        PolicyCollusion,
        PolicyMode,
        PolicyOperation,
        BudgetSpent,
        UnknownDataset,
        SchemaMismatch,
        BadManifest,
        BadSignature,
        NotInRoster,
        NotApproved,
        ApprovalRefused,
        Unsupported,
        Busy,
        BookLocked,
        DiskError,
        PolicyRoster,
        OutsideHours,
        PolicyTerms,
        UnknownStudy,
        DatasetChanged,
        OutsideProject,
    ]
);
code!(StudyAnswer, StudyAnswer, [Waits, Approved, Refused, Terms, UnknownDataset]);
code!(
    ReportCode,
    ReportCode,
    [
        BudgetSpent,
        NoEpochState,
        TrainingFailed,
        NonFinite,
        ProtocolFault,
        StateMismatch,
        StateMissing,
        DiskError,
        Busy,
        AttemptSpent,
        DatasetChanged,
        OperatorStopped,
        BookLocked,
    ]
);
code!(
    SessionRefusalCode,
    SessionRefusalCode,
    [Version, BadHello, BadFrame, UnknownAgency, Revoked, Replaced, Busy, ShuttingDown]
);
code!(JobOutcome, JobOutcome, [Completed, Stopped, Refused, Cancelled]);
code!(JobAction, JobArrangement, [Hold, Release, First, Retire, AcceptFewerRecords]);

#[cfg(test)]
mod tests {
    use super::*;

    fn check<T: Copy + PartialEq + std::fmt::Debug>(
        all: &[T],
        to: fn(T) -> i32,
        from: fn(&'static str, i32) -> Result<T, WireError>,
    ) {
        // Numbers rise from 1, and skip only those that the schema reserves.
        let numbers: Vec<i32> = all.iter().map(|code| to(*code)).collect();
        assert!(numbers[0] == 1 && numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
        for (number, code) in numbers.iter().zip(all) {
            assert_eq!(from("code", *number), Ok(*code));
        }
        let unused = (-1..=numbers[numbers.len() - 1] + 1).filter(|value| !numbers.contains(value));
        for value in unused.chain([i32::MAX, i32::MIN]) {
            assert_eq!(from("code", value), Err(WireError::UnknownCode { field: "code", value }));
        }
    }

    #[test]
    fn codes_round_trip_and_unknown_numbers_are_rejected() {
        check(RefusalCode::ALL, RefusalCode::to_wire, RefusalCode::parse);
        check(RefusalDetail::ALL, RefusalDetail::to_wire, RefusalDetail::parse);
        check(ReportCode::ALL, ReportCode::to_wire, ReportCode::parse);
        check(SessionRefusalCode::ALL, SessionRefusalCode::to_wire, SessionRefusalCode::parse);
        check(StudyAnswer::ALL, StudyAnswer::to_wire, StudyAnswer::parse);
        check(JobOutcome::ALL, JobOutcome::to_wire, JobOutcome::parse);
        check(&JobAction::ALL, JobAction::to_wire, JobAction::parse);
    }
}
