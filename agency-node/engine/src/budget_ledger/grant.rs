//! A job's maximum privacy cost, and its grant: the terms on which a budget account reserves that cost. A grant lists
//! each kind of release (invocation of the privacy mechanism), the number of releases, and their privacy cost (price).
//!
//! This module uses only the public parameters of the job's plan. It is independent of an account's spending and of
//! ledger entries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_dp::account::{Spent, UNPRICED, round_up};
use tributary_dp::{
    Adversary, CRYPTO_ADVANTAGE, DpError, JobPrivacy, MASKING_FAILURE, Part, Price, RdpCurve,
    ReleaseParameters, ReleaseSeries, SampledNoise,
};
use tributary_job::Operation;
use tributary_job::period::Period;
use tributary_secagg::MAX_COMPLETE_GRAPH;

use super::limits::BudgetLimit;
use super::plans::ContinuedJob;
use super::unit::ProtectedUnit;

/// Whether the parameters of all of a job's releases are fixed before the job starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PlanKind {
    /// The number and noise of all releases are fixed. All releases of one kind have the same Renyi curve, and the
    /// job's privacy statement may use the Renyi order that minimises epsilon.
    Static,
    /// Later releases depend on earlier results. Their costs are summed at the Renyi order that the account fixed in
    /// advance (Feldman and Zrnic 2021). No other order may be chosen afterwards, even for the privacy statement.
    Adaptive,
}

/// The delta that a job consumes in addition to the delta of its noise mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeltaCost {
    /// Sum of the probabilities that secure aggregation's masking fails and that randomised rounding exceeds the
    /// sensitivity bound.
    pub additive: f64,
    /// Statistical distance between the real and ideal distributions: the sampler's total variation distance over all
    /// releases, plus the cryptographic advantage. The delta that it consumes is `distance * (1 + e^epsilon)`.
    pub distance: f64,
}

/// Releases of one kind that a job plans.
#[derive(Debug, Clone, PartialEq)]
pub struct PlannedReleases {
    /// Renyi curve of one release. For an adaptive plan, this is the most expensive release.
    pub curve: RdpCurve,
    /// The noise and sampling that determine one release's privacy loss. `None` for an adaptive plan.
    pub noise: Option<SampledNoise>,
    /// Maximum number of releases, including all repeated attempts.
    pub count: u32,
    /// The number of attempts in `count` that are reserved for retries.
    pub spare: u32,
    /// The release parameters from which `curve` was computed, used to suggest a noise multiplier with which the job
    /// would fit the budget.
    pub parameters: Option<ReleaseParameters>,
    /// The subset of privacy units that the releases use.
    pub part: Part,
}

/// The maximum privacy cost of a job.
#[derive(Debug, Clone, PartialEq)]
pub struct JobCost {
    /// The total Renyi curve of an adaptive plan. `None` for a static plan, whose cost is the sum over its releases.
    pub adaptive_total: Option<RdpCurve>,
    /// The privacy unit that the job protects.
    pub unit: ProtectedUnit,
    /// The planned releases, by kind.
    pub releases: BTreeMap<Operation, PlannedReleases>,
    /// The delta consumed by masking, rounding, noise sampling and cryptography.
    pub delta: DeltaCost,
    /// The guarantee in the job's privacy statement, at the Renyi order that minimises epsilon. Static plans only.
    pub stated_guarantee: Option<StatedGuarantee>,
    /// The job whose plan this job completes.
    pub continues: Option<ContinuedJob>,
    /// The periods that the job names. Without any, it uses all open ones.
    pub periods: Vec<Period>,
}

/// An (epsilon, delta) guarantee.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StatedGuarantee {
    /// Epsilon.
    pub epsilon: f64,
    /// Delta.
    pub delta: f64,
    /// The Renyi order that gives this epsilon.
    pub order: u32,
}

/// The part of a grant for one kind of release.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantLine {
    /// Number of releases.
    pub releases: u32,
    /// Cost of one release at the account's Renyi order: exact for a static plan, and an upper bound for an adaptive
    /// one.
    pub each: f64,
    /// The price from which the cost of a number of these releases is computed in Gaussian differential privacy. Absent
    /// if the account or the releases do not support Gaussian accounting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaussian: Option<Price>,
    /// The subset of privacy units that the releases use. For two disjoint subsets, the job is charged the larger of
    /// their costs (parallel composition).
    #[serde(default, skip_serializing_if = "Part::is_all")]
    pub part: Part,
}

/// The releases and prices that an account grants to a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// How the job's releases are priced.
    pub plan: PlanKind,
    /// The privacy unit that the job protects.
    pub unit: ProtectedUnit,
    /// Total Renyi divergence, at the account's order.
    pub rdp: f64,
    /// The granted releases, by kind.
    pub lines: BTreeMap<Operation, GrantLine>,
    /// The delta consumed by masking, rounding, noise sampling and cryptography.
    pub delta: DeltaCost,
    /// The guarantee of this job alone, for comparison with its privacy statement.
    pub stated: Option<StatedGuarantee>,
    /// The job whose plan this job completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<ContinuedJob>,
}

impl DeltaCost {
    /// The default delta cost of a job, which consists only of the masking failure probability and the cryptographic
    /// advantage.
    pub const DEFAULT_PER_JOB: Self =
        Self { additive: MASKING_FAILURE, distance: CRYPTO_ADVANTAGE };

    /// The sum, rounded up.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        let additive = round_up(self.additive + other.additive);
        Self { additive, distance: round_up(self.distance + other.distance) }
    }

    fn is_valid(&self) -> bool {
        let valid = |v: f64| v.is_finite() && v >= 0.0;
        valid(self.additive) && valid(self.distance)
    }
}

impl JobCost {
    /// Computes the maximum cost of a job as a static plan. `spare` is the number of its training or query releases
    /// that are reserved for retries.
    ///
    /// # Errors
    /// Returns errors of the privacy accountant.
    pub fn from_privacy(
        privacy: &JobPrivacy,
        unit: ProtectedUnit,
        spare: u32,
    ) -> Result<Self, DpError> {
        let planned = |release: &tributary_dp::Release, count, spare, part| {
            let parameters = Some(release.parameters.clone());
            let (curve, noise) = (release.rdp()?, Some(release.continuous()?));
            Ok::<_, DpError>(PlannedReleases { curve, noise, count, spare, parameters, part })
        };
        let mut releases = BTreeMap::new();
        for ReleaseSeries { kind, release, count, part } in privacy.releases() {
            let operation = Operation::from_name(kind).ok_or_else(|| DpError::Mismatch {
                field: "release kind".to_owned(),
                stated: kind.clone(),
                derived: "none that the budget ledger supports".to_owned(),
            })?;
            // The `spare` argument applies to the main kind of release (training or the query). For other kinds, every
            // release after the first counts as spare.
            let spare = if *kind == privacy.main.kind { spare } else { count.saturating_sub(1) };
            releases.insert(operation, planned(release, *count, spare, *part)?);
        }
        let guarantee = privacy.guarantee(Adversary::Colluders)?;
        let terms = guarantee.delta_terms;
        // Remove the factor 1 + e^epsilon that the guarantee applied at the job's own epsilon.
        let distance = (terms.sampler + terms.cryptography) / (1.0 + terms.at_epsilon.exp());
        // In the complete masking graph, every node shares masks with all others, so masking cannot fail by chance.
        let is_complete_graph = privacy.main.release.parameters.cohort <= MAX_COMPLETE_GRAPH;
        let additive = terms.rounding + if is_complete_graph { 0.0 } else { terms.masking };
        // A small relative margin keeps these values upper bounds despite floating-point rounding.
        let add_margin = |v: f64| v * (1.0 + 1e-9);
        let bound = guarantee.epsilon;
        let stated =
            StatedGuarantee { epsilon: bound.epsilon, delta: bound.delta, order: bound.order };
        Ok(Self {
            adaptive_total: None,
            unit,
            releases,
            delta: DeltaCost { additive: add_margin(additive), distance: add_margin(distance) },
            stated_guarantee: Some(stated),
            continues: None,
            periods: Vec::new(),
        })
    }

    /// Returns the job's main kind of release: training, or the answer to a query.
    pub fn main_operation(&self) -> Option<Operation> {
        self.releases.keys().copied().find(|kind| kind.is_training() || kind.is_query())
    }

    /// Computes the grant under an account's terms. Returns `None` if a cost is not finite or a Renyi curve lacks the
    /// account's order.
    pub(super) fn grant(&self, limit: &BudgetLimit) -> Option<Grant> {
        let (terms, mut lines) = (limit.terms(), BTreeMap::new());
        for (kind, planned) in &self.releases {
            let noise = planned.noise.as_ref().filter(|_| self.adaptive_total.is_none());
            let (each, gaussian) = terms.price(&planned.curve, noise, planned.count)?;
            let (releases, part) = (planned.count, planned.part);
            lines.insert(*kind, GrantLine { releases, each, gaussian, part });
        }
        let sum = total_rdp(lines.values().map(|line| (line, line.releases)));
        let (plan, rdp, stated) = match &self.adaptive_total {
            None => (PlanKind::Static, sum, self.stated_guarantee),
            Some(total_curve) => {
                let rdp = total_curve.at(limit.order)?;
                let total = Spent { rdp, gaussian: UNPRICED };
                let (epsilon, delta) = (limit.epsilon_at(&total), limit.delta);
                let stated = StatedGuarantee { epsilon, delta, order: limit.order };
                (PlanKind::Adaptive, rdp, Some(stated))
            }
        };
        let grant = Grant {
            plan,
            unit: self.unit,
            rdp,
            lines,
            delta: self.delta,
            stated,
            continues: self.continues.clone(),
        };
        grant.is_valid().then_some(grant)
    }
}

impl Grant {
    /// Converts a reservation written by Tributary 0.1, in which each charge entry stated its own cost. That version
    /// compared the total charges to the reservation with a tolerance, so the reservation is slightly enlarged here.
    pub(super) fn from_v1(rdp: f64, lines: BTreeMap<Operation, u32>) -> Self {
        let rdp = rdp * (1.0 + 1e-9);
        Self {
            plan: PlanKind::Adaptive,
            unit: ProtectedUnit::Record,
            rdp,
            lines: lines
                .into_iter()
                .map(|(kind, releases)| {
                    (kind, GrantLine { releases, each: rdp, gaussian: None, part: Part::All })
                })
                .collect(),
            delta: DeltaCost::DEFAULT_PER_JOB,
            stated: None,
            continues: None,
        }
    }

    /// Returns the privacy budget that the grant reserves for the whole job.
    pub(super) fn reserved(&self) -> Spent {
        Spent { rdp: self.rdp, gaussian: self.gaussian_cost(|_, line| line.releases) }
    }

    /// Returns the cost in Gaussian differential privacy of the given number of releases of each kind.
    pub(super) fn gaussian_cost(&self, releases: impl Fn(&Operation, &GrantLine) -> u32) -> f64 {
        let cost =
            |(kind, line): (&Operation, &GrantLine)| match (releases(kind, line), &line.gaussian) {
                (0, _) => (line.part, 0.0),
                (_, None) => (line.part, UNPRICED),
                (releases, Some(price)) => (line.part, price.total_for(releases)),
            };
        let costs: Vec<_> = self.lines.iter().map(cost).collect();
        Part::max_total_cost(&costs, |sum, cost| round_up(sum + cost))
    }

    /// Returns whether all numbers are valid and, for a static plan, `rdp` is at least the composed cost of all granted
    /// releases.
    pub(super) fn is_valid(&self) -> bool {
        let valid = |v: f64| v.is_finite() && v > 0.0;
        let lines = self.lines.values();
        let covers_releases = self.plan == PlanKind::Adaptive
            || self.rdp >= total_rdp(lines.clone().map(|line| (line, line.releases)));
        let has_valid_price = |line: &GrantLine| line.gaussian.is_none_or(|price| price.is_valid());
        valid(self.rdp)
            && self.delta.is_valid()
            && covers_releases
            && lines.clone().all(|line| valid(line.each) && has_valid_price(line))
    }
}

/// Returns the total Renyi divergence, rounded up. `lines` pairs each `GrantLine` (one kind of release) with a number
/// of releases. The total never decreases when one of these numbers grows.
pub(super) fn total_rdp<'a>(lines: impl Iterator<Item = (&'a GrantLine, u32)>) -> f64 {
    let costs: Vec<_> =
        lines.map(|(line, count)| (line.part, round_up(line.each * f64::from(count)))).collect();
    Part::max_total_cost(&costs, |sum, cost| round_up(sum + cost))
}
