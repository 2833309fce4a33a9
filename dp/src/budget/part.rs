//! Parallel composition over the training units and the units held out for evaluation.
//!
//! A privacy unit's own data determine which one of these two parts it belongs to, so a job costs the maximum over the
//! parts instead of their sum.
//!
//! Let two tables differ by one unit, which is in one part of the larger table. The other part is the same in both
//! tables, and so is the distribution of every release on that part, whatever was published before it: its privacy loss
//! is 0. The loss of the whole job is therefore that of the releases that use the unit's own part, each chosen
//! adaptively. A bound on their adaptive composition bounds the job for this unit, and the larger of the two bounds
//! holds for every unit. (For releases that are fixed in advance: McSherry, "Privacy integrated queries", 2009, theorem
//! 4.)
//!
//! This proof requires that a unit stays in its part from the job's first release to its last, because an unchanging key
//! decides the part or because the table does not change. The code that plans a job must ensure this, or use [`Part::All`].

use serde::{Deserialize, Serialize};

/// The subset of privacy units that a kind of release (invocation of the privacy mechanism) uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// All units.
    #[default]
    All,
    /// The training units.
    Trained,
    /// The units held out for evaluation.
    HeldOut,
}

impl Part {
    /// The disjoint parts. Each unit is in exactly one.
    pub const DISJOINT: [Self; 2] = [Self::Trained, Self::HeldOut];

    /// Whether releases on this part can depend on a unit in the part `unit_part`, which is one of [`Self::DISJOINT`].
    #[must_use]
    pub fn includes(self, unit_part: Self) -> bool {
        self == Self::All || self == unit_part
    }

    /// Whether one unit can affect both a release on `self` and a release on `other`.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        Self::DISJOINT
            .into_iter()
            .any(|unit_part| self.includes(unit_part) && other.includes(unit_part))
    }

    /// Whether this part contains all units. Serialisation omits this default.
    #[must_use]
    pub fn is_all(&self) -> bool {
        *self == Self::All
    }

    /// Returns the larger of the two disjoint parts' total costs. `add` combines two costs.
    pub fn max_total_cost(costs: &[(Self, f64)], add: impl Fn(f64, f64) -> f64) -> f64 {
        let sum = |unit_part: Self| {
            let applicable_costs = costs.iter().filter(|(part, _)| part.includes(unit_part));
            applicable_costs.fold(0.0, |sum, (_, cost)| add(sum, *cost))
        };
        Self::DISJOINT.map(sum).into_iter().fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_privacy_unit_is_charged_only_for_its_own_part() {
        let add = |sum: f64, cost: f64| sum + cost;
        let costs =
            [(Part::All, 1.0), (Part::HeldOut, 5.0), (Part::Trained, 3.0), (Part::All, 0.5)];
        assert_eq!(Part::max_total_cost(&costs, add), 6.5);
        assert_eq!(Part::max_total_cost(&costs[..1], add), 1.0);
        assert_eq!(Part::max_total_cost(&[], add), 0.0);
        let unpartitioned = costs.map(|(_, cost)| (Part::All, cost));
        assert_eq!(Part::max_total_cost(&unpartitioned, add), 9.5);
    }
}
