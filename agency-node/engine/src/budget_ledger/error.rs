//! Errors of the budget ledger, with messages for the agency's own log.
//!
//! Messages with amounts are never sent to the aggregator, because the remaining budget is confidential to the agency.

use tributary_job::period::{Period, list};

use super::advice::BudgetAdvice;
use super::limits::{BudgetStatus, format_share};
use super::unit::ProtectedUnit;

/// An operation that the budget ledger rejects.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum BudgetError {
    /// The dataset has no budget.
    #[error("dataset {0} has no budget; register it with `tributary node dataset add`")]
    UnknownDataset(String),
    /// The dataset already has a budget.
    #[error(
        "dataset {0} already has a budget; its privacy unit, delta and limit stay as registered"
    )]
    AlreadyRegistered(String),
    /// The dataset's epsilon limit would be exceeded.
    #[error("{0}")]
    Exhausted(Box<BudgetShortfall>),
    /// The part of delta that is reserved for failures of masking, the noise sampler and cryptography would be
    /// exceeded.
    #[error(
        "dataset {dataset}: {jobs} jobs have used up the part of delta {delta:e} that is reserved for failures of \
         masking, the noise sampler and cryptography. The delta used per job grows with the epsilon limit, so a lower \
         limit allows more jobs (`tributary node budget tighten`)"
    )]
    DeltaExhausted {
        /// The dataset.
        dataset: String,
        /// The account's delta.
        delta: f64,
        /// Number of jobs on this budget that have ended.
        jobs: usize,
    },
    /// The ledger whose spending is being imported has incompatible accounting terms for this dataset.
    #[error(
        "dataset {0} was registered in the other ledger with other settings, so its spending cannot be added to this \
         ledger: register it here with that ledger's --epsilon-limit, --delta and --unit (`tributary node dataset unit` \
         changes the unit of an unused budget). If it shares a budget in that ledger, share the same budget here (`tributary node dataset share-budget`)"
    )]
    IncompatibleTerms(String),
    /// The new epsilon limit is not below the current one, or leaves nothing to spend.
    #[error(
        "the epsilon limit is {limit}: a new limit must be lower, and above {min_epsilon:.3}, the epsilon of the \
         smallest release"
    )]
    NotTighter {
        /// The current epsilon limit.
        limit: f64,
        /// The epsilon that the account would report for one noisy sum, however large its noise. A new limit must
        /// exceed this value.
        min_epsilon: f64,
    },
    /// The job's privacy unit does not cover the account's, as with a record-level job on a person-level budget.
    #[error(
        "dataset {dataset}: the budget's privacy unit is the {registered}, but this job's is the {job}: costs cannot be \
         converted between privacy units; the job needs a mode that protects a {registered}"
    )]
    UnitMismatch {
        /// The dataset.
        dataset: String,
        /// The account's privacy unit.
        registered: ProtectedUnit,
        /// The job's privacy unit.
        job: ProtectedUnit,
    },
    /// The privacy unit cannot change, because the account has been used.
    #[error(
        "dataset {dataset}: its budget has been used with the privacy unit {unit}, and costs cannot be converted \
         between privacy units, so the unit can no longer change. `tributary node dataset retire` bars further jobs"
    )]
    UnitFixed {
        /// The dataset.
        dataset: String,
        /// The account's privacy unit.
        unit: ProtectedUnit,
    },
    /// The privacy unit cannot change while a job holds a reservation.
    #[error(
        "dataset {dataset}: job {job} has reserved part of its budget, so the privacy unit cannot change. Wait for the \
         job, or end it here (`tributary node job abandon`)"
    )]
    UnitReserved {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// A charge exceeds the job's reservation, or the job has no reservation.
    #[error("job {0}: no budget reservation covers another attempt")]
    NotReserved(String),
    /// A reservation cannot be freed once an attempt is charged to it.
    #[error(
        "job {0} has charged an attempt, so its reservation cannot be freed until the job ends"
    )]
    InUse(String),
    /// A second charge for one attempt, or for one round of a job without noise.
    #[error(
        "job {job}: round {round}, attempt {attempt}: this node has already uploaded in that attempt, or has uploaded \
         a different vector in that round"
    )]
    AlreadyCharged {
        /// The job's hash, hex.
        job: String,
        /// The number of the secure aggregation round.
        round: u32,
        /// The attempt that is refused.
        attempt: u16,
    },
    /// An attempt cannot be marked as sent, because it is not charged or is already marked.
    #[error(
        "job {job}: round {round}, attempt {attempt}: the budget ledger has no matching attempt that is charged \
        but not yet sent"
    )]
    NotCharged {
        /// The job's hash, hex.
        job: String,
        /// The number of the secure aggregation round.
        round: u32,
        /// The attempt.
        attempt: u16,
    },
    /// A second reservation for one job.
    #[error("job {0} already has a reservation")]
    AlreadyReserved(String),
    /// The job has already ended.
    #[error("job {0} has ended at this node; it has to be submitted again as a new job")]
    Ended(String),
    /// A job of the plan that a continuation would complete is still open.
    #[error("job {0:.12}, or a job that continues it, has not ended at this node")]
    PlanInUse(String),
    /// The ledger cannot tell what is left of the plan that a continuation would complete.
    #[error(
        "this node's ledger does not show what is left of job {0:.12}: continue it without this agency, or use --from-job"
    )]
    UnknownPlan(String),
    /// A continuation would repeat rounds.
    #[error(
        "this node has charged later rounds of the plan of job {0:.12}: continue the job that ran them"
    )]
    PlanAdvanced(String),
    /// A rule about periods is violated.
    #[error(transparent)]
    Period(#[from] PeriodError),
    /// Two accounts cannot be merged.
    #[error(transparent)]
    Merge(#[from] MergeError),
    /// The privacy cost is invalid, or differs from the reserved cost.
    #[error(
        "a privacy cost must be finite, positive for a noisy release and zero otherwise, and equal to the reserved cost"
    )]
    BadCost,
    /// The stored ledger is inconsistent.
    #[error(
        "the budget ledger is damaged at entry {at}: {problem}; this node uploads nothing until the ledger is \
         restored from a backup"
    )]
    Damaged {
        /// Index of the entry.
        at: u64,
        /// Description of the problem.
        problem: String,
    },
}

/// The amounts by which a job would exceed a dataset's privacy budget.
#[derive(Debug, Clone, PartialEq)]
pub struct BudgetShortfall {
    /// The dataset.
    pub dataset: String,
    /// The share of the whole budget that the job needs.
    pub needed_share: f64,
    /// The budget's status without the job.
    pub status: BudgetStatus,
    /// Job settings that would fit into the remaining budget, or `None` if they were not computed.
    pub advice: Option<BudgetAdvice>,
}

impl std::fmt::Display for BudgetShortfall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { dataset, needed_share, status, advice } = self;
        // The job's share is unknown if the spending has exceeded a limit that was lowered later.
        let is_unknown = status.share_left <= 0.0 && *needed_share > 1.0;
        write!(
            f,
            "dataset {dataset}: the job needs {} of the budget (epsilon {} at delta {:e}), but {} is left",
            if is_unknown { "some".to_owned() } else { format_share(*needed_share) },
            status.limit,
            status.delta,
            format_share(status.share_left)
        )?;
        if status.share > status.share_spent {
            let reserved = format_share(status.share - status.share_spent);
            write!(
                f,
                "; {reserved} is only reserved, and its unused part is freed when the running job ends"
            )?;
        }
        match advice {
            Some(advice) => write!(f, ". {advice}"),
            None => Ok(()),
        }
    }
}

/// The reason why two accounts cannot be merged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MergeError {
    /// The datasets already share an account.
    #[error("datasets {0} and {1} already share one budget")]
    AlreadyShared(String, String),
    /// One of the accounts holds a reservation for a job that has not ended.
    #[error(
        "job {job} is in progress on the budget of {dataset}: wait until it ends, or end it here (`tributary node job \
         abandon`)"
    )]
    JobOpen {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// The accounts have different privacy units.
    #[error(
        "the budgets have different privacy units ({0} and {1}), and costs cannot be converted between these units: the \
         budgets cannot be merged. Retire one of the datasets (`tributary node dataset retire`)"
    )]
    DifferentUnits(ProtectedUnit, ProtectedUnit),
    /// The account that would be removed has periods.
    #[error(
        "the budget of {0} has periods, so it cannot be merged into another: name the two datasets in the opposite order. \
         If both have periods, retire one (`tributary node dataset retire`)"
    )]
    HasPeriods(String),
    /// The limits in a `Joined` ledger entry, which records a merge, are less strict than those of one of the accounts.
    #[error("the merged budget's limits are weaker than those of one of the original budgets")]
    LooserTerms,
}

/// A violated rule about periods. No message has an amount or depends on a row.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeriodError {
    /// A job names periods of a dataset without a date.
    #[error("this agency's dataset has no periods: leave out --periods, or this agency")]
    Undivided,
    /// A job's periods do not consist of these open ones.
    #[error("a job can use only whole periods that the agency has opened, which are: {}", list_or_none(.0))]
    NotOpen(Vec<Period>),
    /// A continuation names other periods than these.
    #[error("a continuation keeps the periods of its plan, which are {}", list(.0))]
    OtherThanPlanned(Vec<Period>),
    /// A period is opened before the declaration.
    #[error(
        "declare the date of first entry before you open a period (`tributary node dataset period --help`)"
    )]
    NoDate,
    /// A job has relied on the declaration.
    #[error(
        "jobs have used the declared date, so it cannot change: records would move to another period's budget"
    )]
    DateFixed,
    /// The first period overlaps the second, which is open.
    #[error(
        "{0} overlaps the open period {1}, and a record must have only one budget: choose other months"
    )]
    Overlap(Period, Period),
    /// The period lies in the future.
    #[error(
        "{0} has not begun, so no record can have been entered in it: open it on its first day or later"
    )]
    NotBegun(Period),
    /// This job reads rows of any date.
    #[error(
        "job {0:.12} reads rows of any date: wait until it ends, or end it here (`tributary node job abandon`)"
    )]
    JobOpen(String),
    /// The privacy unit spans all periods.
    #[error(
        "this budget protects the agency's data as a whole (unit silo), so it cannot have periods"
    )]
    Silo,
    /// The declaration dates records although the budget protects persons, or the reverse.
    #[error(
        "the date was declared for another privacy unit: the agency must declare it again (`tributary node dataset period`)"
    )]
    OtherUnit,
    /// The ledger that is being absorbed has charged this dataset's period.
    #[error(
        "the other ledger has charged the period {1} of {0}: declare the same date and open the same periods here first \
         (`tributary node dataset period`)"
    )]
    OnlyInOtherLedger(String, Period),
}

fn list_or_none(periods: &[Period]) -> String {
    if periods.is_empty() { "none".to_owned() } else { list(periods) }
}
