//! Composes the privacy costs of a model's stages for each dataset.
//!
//! Epsilons and deltas are added (basic composition; Dwork and Roth 2014, theorem 3.16). A tighter total at the best
//! Renyi order would not be valid, because a later stage is planned after the results of the earlier ones are known.
//! Consecutive stages that share one plan, which was fixed before the first of them, count once with its epsilon.
//!
//! A privacy unit lies in exactly one period of an agency's dataset, so the total is the largest sum of any period (Lécuyer
//! et al. 2019). Two datasets may give the same record different dates, so their totals add up whatever their periods.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use tributary_dp::ModelClaim;

use super::{Guarantee, Stage};
use crate::period::{self, Period};

/// What a model's stages together guarantee for the records of one dataset, at the agencies that took part in the same
/// stages.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DatasetTotal {
    /// The dataset's name.
    pub dataset: String,
    /// The number of these agencies; absent if it is unknown.
    pub agencies: Option<u32>,
    /// The stages that read their records, counted from 1.
    pub stages: Vec<u32>,
    /// The guarantee of these stages together.
    pub composed: Composed,
}

/// The guarantee of several stages together, or the reason why there is none.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Composed {
    /// The sum of the stages' guarantees, in the period in which it is largest.
    Guarantee(Guarantee),
    /// A stage trained without differential privacy.
    Unprotected,
    /// The stages protect different units. A guarantee for a person does not hold at the same epsilon for a record.
    MixedUnits,
    /// The first listed stage continues jobs that are not listed.
    Incomplete,
}

/// Returns the totals of all datasets, in the order of their stages. `stages` lists the oldest first. A stage whose
/// agencies are unknown counts for every agency, and one whose dataset is unknown for every dataset.
#[must_use]
pub fn totals_by_dataset(stages: &[Stage]) -> Vec<DatasetTotal> {
    let mut members: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for stage in stages {
        let agencies = stage.agencies.iter().map(String::as_str);
        members.entry(&stage.dataset).or_default().extend(agencies);
    }
    let mut totals = Vec::new();
    for (dataset, agencies) in members {
        let numbers = |includes: &dyn Fn(&Stage) -> bool| -> Vec<u32> {
            let numbered = (1..).zip(stages);
            let chosen =
                numbered.filter(|(_, stage)| stage.may_have_read(dataset) && includes(stage));
            chosen.map(|(number, _)| number).collect()
        };
        let mut groups: BTreeMap<Vec<u32>, Option<u32>> = BTreeMap::new();
        for agency in &agencies {
            let count = groups.entry(numbers(&|stage| stage.may_include(agency))).or_default();
            *count = Some(count.unwrap_or(0) + 1);
        }
        if agencies.is_empty() {
            groups.insert(numbers(&|_| true), None);
        }
        totals.extend(groups.into_iter().map(|(numbers, agencies)| DatasetTotal {
            dataset: dataset.to_owned(),
            agencies,
            composed: compose(stages, &numbers),
            stages: numbers,
        }));
    }
    totals.sort_by(|one, other| one.stages.cmp(&other.stages));
    totals
}

impl Composed {
    /// Returns the guarantee, if the stages have one together.
    #[must_use]
    pub fn guarantee(&self) -> Option<&Guarantee> {
        match self {
            Self::Guarantee(guarantee) => Some(guarantee),
            Self::Unprotected | Self::MixedUnits | Self::Incomplete => None,
        }
    }
}

/// Verification compares stored cards with this text, so its wording must not change.
impl fmt::Display for Composed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Guarantee(guarantee) => return guarantee.fmt(f),
            Self::Unprotected => "none, because a stage had no differential privacy",
            Self::MixedUnits => "no sum, because the stages protect different units",
            Self::Incomplete => "unknown, because stage 1 continues jobs that are not listed",
        })
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Round epsilon up, because it is an upper bound.
        let epsilon = (self.epsilon * 1e4).ceil() / 1e4;
        write!(f, "epsilon {epsilon:.4} at delta {:.2e} for {}", self.delta, self.unit)
    }
}

/// Returns a model's total: the guarantee for a record that is in every stage's dataset, which holds for all others too.
#[must_use]
pub fn compose_all(stages: &[Stage]) -> Composed {
    compose(stages, &(1..).take(stages.len()).collect::<Vec<_>>())
}

/// Composes those of a model's `stages` that have these `numbers`, counted from 1.
#[must_use]
pub fn compose(stages: &[Stage], numbers: &[u32]) -> Composed {
    let chosen = (1..).zip(stages).filter(|(number, _)| numbers.contains(number));
    let guarantees: Option<Vec<&Guarantee>> =
        chosen.clone().map(|(_, stage)| stage.guarantee.as_ref()).collect();
    let Some(all @ [first, ..]) = guarantees.as_deref() else { return Composed::Unprotected };
    if stages.first().is_some_and(|stage| stage.continues) {
        return Composed::Incomplete;
    }
    if all
        .iter()
        .any(|other| other.unit != first.unit || other.person_column != first.person_column)
    {
        return Composed::MixedUnits;
    }
    let (mut epsilons, mut deltas) = (vec![0.0; stages.len()], vec![0.0; stages.len()]);
    let mut plan_so_far = None;
    for ((number, stage), own) in chosen.zip(all) {
        let has_next = number < stages.len() as u32 && numbers.contains(&(number + 1));
        if has_next && stage.plan_epsilon.is_some() {
            plan_so_far = stage.plan_epsilon;
        } else {
            // A plan's last stage bears its cost. All its stages have the same dataset and periods.
            epsilons[number as usize - 1] = plan_so_far.take().unwrap_or(own.epsilon);
            deltas[number as usize - 1] = own.delta;
        }
    }
    let groups = group_by_period(stages);
    let [epsilon, delta] = [epsilons, deltas].map(|costs| ModelClaim::largest_sum(&costs, &groups));
    Composed::Guarantee(Guarantee { epsilon, delta, ..(*first).clone() })
}

/// Returns [`ModelClaim::stages_by_period`]. A stage whose dataset or periods are unknown is in no group, and so always counts.
#[must_use]
pub fn group_by_period(stages: &[Stage]) -> Vec<Vec<Vec<usize>>> {
    let mut divided: BTreeMap<&str, Vec<(usize, &[Period])>> = BTreeMap::new();
    for (number, stage) in (1..).zip(stages) {
        if !stage.periods.is_empty() && !stage.dataset.is_empty() {
            divided.entry(&stage.dataset).or_default().push((number, stage.periods.as_slice()));
        }
    }
    let groups_of = |stages: Vec<(usize, &[Period])>| -> Vec<Vec<usize>> {
        let readers_of = |month: Period| -> Vec<usize> {
            let readers =
                stages.iter().filter(|(_, periods)| period::may_share_records(periods, &[month]));
            readers.map(|(number, _)| *number).collect()
        };
        let months = period::deciding_months(stages.iter().flat_map(|(_, periods)| *periods));
        let groups: BTreeSet<Vec<usize>> = months.into_iter().map(readers_of).collect();
        groups.into_iter().collect()
    };
    divided.into_values().map(groups_of).collect()
}
