//! The privacy guarantee of a whole job: the composition of its releases (noisy sums) against each adversary, after
//! deducting failure probabilities and approximation errors from delta.
//!
//! The result depends only on public parameters, not on which nodes survive, which records are sampled or which values
//! are released.

mod estimate;
mod job;
mod membership;
mod noise;
mod part;
mod running_total;
mod target;

use serde::{Deserialize, Serialize};

use crate::accountant::Epsilon;
use crate::mechanism::{NoiseScope, Release};

pub use membership::gaussian_membership_accuracy;
pub use noise::Accountant;
pub use part::Part;
pub use running_total::RunningEpsilon;

/// The adversary models. Every guarantee is stated against each of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Adversary {
    /// The public, which sees the sums, assuming that each round has only the minimum number of survivors for which
    /// nodes unmask a sum.
    Observer,
    /// The public, assuming that every node survives every round. Privacy statements of format 1 list this adversary
    /// instead of `Observer`.
    Public,
    /// The aggregator without colluders, assuming that each round has only the minimum number of survivors.
    Aggregator,
    /// The aggregator with the tolerated colluders among the survivors. The budget ledger charges the privacy loss
    /// against this adversary.
    Colluders,
    /// The aggregator and every node but the one that holds the targeted data. Only that node's noise share gives
    /// protection.
    EverybodyElse,
}

impl Adversary {
    /// The four adversaries that privacy statements of the current format list, strongest guarantee first.
    pub const ALL: [Self; 4] =
        [Self::Observer, Self::Aggregator, Self::Colluders, Self::EverybodyElse];

    /// Returns the description that is displayed with an epsilon.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Observer => "the public, however many agencies survive",
            Self::Public => "the public, if every agency survives",
            Self::Aggregator => "the aggregator alone, however many agencies survive",
            Self::Colluders => {
                "the aggregator with the tolerated colluders (charged to the budget)"
            }
            Self::EverybodyElse => "the aggregator and every other agency",
        }
    }

    /// Returns the description in the wording of Tributary versions up to 0.3.0, which
    /// `tributary node study show --json` keeps for jobs from those versions. "Budget book" means the privacy budget
    /// ledger.
    #[must_use]
    pub fn legacy_description(self) -> &'static str {
        match self {
            Self::Colluders => "the aggregator with the tolerated colluders (in the budget book)",
            _ => self.description(),
        }
    }

    /// Returns the adversaries that a statement of this format lists.
    pub(crate) fn for_format(format: u32) -> [Self; 4] {
        match format {
            1 => [Self::Public, Self::Aggregator, Self::Colluders, Self::EverybodyElse],
            _ => Self::ALL,
        }
    }

    /// Returns the number of nodes whose noise share in the sum is unknown to this adversary.
    pub fn honest_shares(self, release: &Release) -> u16 {
        match (release.parameters.noise, self) {
            (NoiseScope::Central, _) | (_, Self::Public) => release.parameters.cohort,
            (_, Self::Observer | Self::Aggregator) => release.parameters.min_survivors,
            (_, Self::Colluders) => release.honest_survivors,
            (_, Self::EverybodyElse) => 1,
        }
    }

    /// Whether the guarantee relies on secure aggregation. It does not if the adversary sees only the sum, if the
    /// adversary includes all other nodes and so knows every mask, or if the ledger counts only the noise of the node
    /// that holds the privacy unit's data.
    pub fn relies_on_masking(self, noise: NoiseScope) -> bool {
        match self {
            Self::Aggregator => noise != NoiseScope::Central,
            Self::Colluders => noise == NoiseScope::Distributed,
            Self::Observer | Self::Public | Self::EverybodyElse => false,
        }
    }
}

/// Releases of one kind that a job plans.
#[derive(Debug, Clone, PartialEq)]
pub struct ReleaseSeries {
    /// The caller's label for this kind of release. It appears in privacy statements and affects no computation.
    pub kind: String,
    /// The mechanism of each release.
    pub release: Release,
    /// Maximum number of charged releases, including retries.
    pub count: u32,
    /// The data partition (training, held-out or all privacy units) that these releases use.
    pub part: Part,
}

/// All planned releases of a job, grouped by kind.
#[derive(Debug, Clone, PartialEq)]
pub struct JobPrivacy {
    /// The auxiliary releases, whose noise stays unchanged when that of `main` is calibrated.
    pub others: Vec<ReleaseSeries>,
    /// The job's main releases. Their noise is calibrated to the target epsilon, if there is one.
    pub main: ReleaseSeries,
    /// Target delta of the whole job.
    pub delta: f64,
    /// The accountant that computes epsilon.
    pub accountant: Accountant,
}

/// The deductions from delta before conversion to epsilon. The four deductions and `remaining` sum to at most delta.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeltaTerms {
    /// Probability that rounding exceeds the sensitivity bound, summed over the releases. It is 0 unless a release uses
    /// the compact encoding (coarse quantisation).
    pub rounding: f64,
    /// The noise sampler's error: `(1 + e^epsilon) * sum over releases of h * d * TV`, for h honest noise shares, d
    /// coordinates and a total variation distance TV per sample.
    pub sampler: f64,
    /// Data-independent failure of the masking protocol.
    pub masking: f64,
    /// `(1 + e^epsilon)` times the cryptographic advantage.
    pub cryptography: f64,
    /// The epsilon at which the factor `1 + e^epsilon` was evaluated. It is at least the guarantee's epsilon.
    pub at_epsilon: f64,
    /// The delta that remains after the deductions. The accountant computes epsilon at this delta.
    pub remaining: f64,
}

/// A guarantee of the whole job against one adversary.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Guarantee {
    /// The epsilon that holds at the job's whole delta, which includes the deductions in `delta_terms`.
    pub epsilon: Epsilon,
    /// How delta was spent.
    pub delta_terms: DeltaTerms,
}

#[cfg(test)]
pub(crate) mod tests;
