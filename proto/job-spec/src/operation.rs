//! The operations that a round can compute, and their properties. Their vectors and state updates are in `round_kinds/`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_dp::Part;

/// The computation that a round performs.
///
/// Add new variants at the end: budget ledgers add costs in the order of the variants, rounding each partial sum
/// upwards, so stored ledgers verify only in this order.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// One step of training.
    Training,
    /// Means and variances of the numeric features.
    Statistics,
    /// Counts and losses on held-out records.
    Evaluation,
    /// The aggregates of a query, in a job that trains no model.
    Query,
    /// Counts of held-out records by group, label and prediction.
    Fairness,
    /// The gradient and curvature from which the influence of training data on a fairness gap between two groups is
    /// estimated.
    Direction,
    /// The influence of each agency's records on that fairness gap. The results identify each agency by name.
    Attribution,
}

/// The static properties of an operation.
struct Properties {
    /// The name in JSON, policies and privacy statements: the variant's name in lower case.
    name: &'static str,
    /// The unique byte that identifies the operation in a round's context, the hash of everything that an attempt
    /// depends on.
    code: u8,
    /// Which privacy units the operation sums over if the job holds some out: the training units, the held-out units,
    /// or all. This choice determines the nodes' inputs, the job's privacy cost and its privacy statement.
    part: Part,
    /// Whether this is a fairness operation, which runs after the last evaluation.
    compares_groups: bool,
}

impl Operation {
    /// Names the operation in a few words, for people who request or approve a study.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Training => "training of models",
            Self::Statistics => "column statistics before training",
            Self::Evaluation => "evaluation of models",
            Self::Query => "queries and statistical analyses",
            Self::Fairness => "comparison of a model's results between groups of people",
            Self::Direction => "preparation for tracing a gap between groups",
            Self::Attribution => "tracing a gap between groups to named agencies",
        }
    }

    /// All operations, in the order used by model cards, plans and policies.
    pub const ALL: [Self; 7] = [
        Self::Statistics,
        Self::Training,
        Self::Evaluation,
        Self::Query,
        Self::Fairness,
        Self::Direction,
        Self::Attribution,
    ];

    /// The operation that produces a model. Code that cannot read the main operation from a job's plan, such as a
    /// budget estimate, uses this constant.
    pub const MAIN: Self = Self::Training;

    const fn properties(self) -> Properties {
        let (name, code, part, compares_groups) = match self {
            Self::Statistics => ("statistics", 1, Part::All, false),
            Self::Training => ("training", 2, Part::Trained, false),
            Self::Evaluation => ("evaluation", 3, Part::HeldOut, false),
            Self::Query => ("query", 4, Part::All, false),
            Self::Fairness => ("fairness", 5, Part::HeldOut, true),
            Self::Direction => ("direction", 6, Part::All, true),
            Self::Attribution => ("attribution", 7, Part::Trained, true),
        };
        Properties { name, code, part, compares_groups }
    }

    /// Returns the name used in JSON, policies and privacy statements.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.properties().name
    }

    /// Looks up an operation by name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns the byte that identifies the operation in a round's context.
    #[must_use]
    pub fn code(self) -> u8 {
        self.properties().code
    }

    /// Returns which privacy units the operation sums over if the job holds some out for evaluation.
    #[must_use]
    pub fn part(self) -> Part {
        self.properties().part
    }

    /// Whether the operation updates the model's parameters.
    #[must_use]
    pub fn is_training(self) -> bool {
        self == Self::Training
    }

    /// Whether the operation evaluates the model.
    #[must_use]
    pub fn is_evaluation(self) -> bool {
        self == Self::Evaluation
    }

    /// Whether the operation answers a query.
    #[must_use]
    pub fn is_query(self) -> bool {
        self == Self::Query
    }

    /// Whether this is a fairness operation, which runs after the last evaluation. Fairness operations are excluded
    /// from `allowed_by_default`.
    #[must_use]
    pub fn compares_groups(self) -> bool {
        self.properties().compares_groups
    }

    /// Whether the sum contains per-agency values.
    #[must_use]
    pub fn is_by_agency(self) -> bool {
        self == Self::Attribution
    }

    /// Returns the operations that a study allows by default: all except the fairness operations.
    #[must_use]
    pub fn allowed_by_default() -> Vec<Self> {
        Self::ALL.into_iter().filter(|kind| !kind.compares_groups()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_has_a_unique_name_and_code() {
        for (i, kind) in Operation::ALL.into_iter().enumerate() {
            assert_eq!(Operation::from_name(kind.name()), Some(kind));
            assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
            assert!(Operation::ALL[..i].iter().all(|other| other.code() != kind.code()));
        }
        assert_eq!(Operation::from_name("gossip"), None);
    }
}
