//! Errors in a policy file.

use tributary_settings::SettingsError;
use tributary_wire::limits::MAX_TRAINING_JOBS;

/// An invalid policy file: its first invalid setting, or all of its syntax and type errors.
#[derive(Debug, thiserror::Error)]
pub enum PolicyError {
    /// The text is not TOML, or does not have the keys and types of a policy.
    #[error(transparent)]
    Syntax(#[from] SettingsError),
    /// The value of this key is not a positive number.
    #[error("{0} must be finite and positive")]
    NotPositive(&'static str),
    /// `max_delta` is out of range.
    #[error("max_delta must be in (0, 0.01)")]
    Delta,
    /// `approval.roster_corrupt_fraction` is out of range.
    #[error("approval.roster_corrupt_fraction must be at least 0 and below 0.5")]
    RosterCorruptFraction,
    /// `min_corrupt_fraction` is out of range.
    #[error("min_corrupt_fraction must be at least 0 and below 1")]
    CorruptFraction,
    /// `modes` lists `central`, which only simulations support.
    #[error(
        "modes: \"central\" trusts the aggregator with every contribution and exists in simulations only"
    )]
    CentralMode,
    /// `min_survivors` is too small.
    #[error("min_survivors below 3 would let the aggregator unmask sums of too few agencies")]
    TooFewSurvivors,
    /// `max_training_jobs` is out of range.
    #[error("max_training_jobs must be from 1 to {MAX_TRAINING_JOBS}")]
    TrainingJobs,
    /// `publish_budget` is set without `publish_limits`.
    #[error(
        "publish_budget needs publish_limits = true: the remaining budget is published with the limits"
    )]
    BudgetWithoutLimits,
    /// This entry of `graphs` is not a hash.
    #[error(
        "graphs: {0:?} is not the hash of a custom network: expected 64 lowercase hex digits, as `tributary node study show` \
         prints them"
    )]
    GraphHash(String),
    /// The transformers trainer is allowed, but `transformers_model_types` is empty.
    #[error(
        "model_families has \"transformers\": list the model types that this trainer may load, such as \
         transformers_model_types = [\"llama\"]"
    )]
    NoModelTypes,
    /// `approval.max_days` is 0.
    #[error("approval.max_days and approval.max_study_days must be at least 1")]
    ApprovalDays,
    /// `approval.people` is 0.
    #[error("approval.people must be at least 1; `required = false` turns approval off")]
    ApprovalPeople,
    /// A data steward is assigned a dataset that the policy does not list.
    #[error(
        "approval.stewards: {steward} may approve jobs on {dataset:?}, which is not one of `datasets`"
    )]
    UnlistedStewardDataset {
        /// The data steward.
        steward: String,
        /// The dataset.
        dataset: String,
    },
    /// Automatic approval names this dataset, which the policy does not list.
    #[error("approval.auto: {0:?} is not one of `datasets`")]
    UnlistedAutomaticDataset(String),
}

/// Why a window of permitted hours is invalid.
#[derive(Debug, thiserror::Error)]
pub enum HoursError {
    /// The window names no day.
    #[error("hours.days: name at least one of mon, tue, wed, thu, fri, sat, sun")]
    NoDays,
    /// This text is not a weekday.
    #[error("hours.days: {0:?} is not one of mon, tue, ..., sun")]
    Day(String),
    /// This text is not a time of day.
    #[error("hours: {0:?} is not a time of day; write it as \"HH:MM\", in UTC")]
    Time(String),
    /// The window is empty.
    #[error(
        "hours: from {from:?} to {to:?} is not a time span; a whole day is \"00:00\" to \"24:00\""
    )]
    EmptySpan {
        /// The window's start time, as written.
        from: String,
        /// The window's end time, as written.
        to: String,
    },
}
