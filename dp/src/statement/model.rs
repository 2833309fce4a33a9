//! The part of a privacy statement on a model that several jobs trained. The caller composes their guarantees.

use serde::{Deserialize, Serialize};

/// The guarantee of all stages of a model together.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModelClaim {
    /// The earlier stages, oldest first.
    pub earlier_stages: Vec<StageClaim>,
    /// For each dataset of which stages name periods: the groups of stages that have a period in common. Stages are counted
    /// from 1, and this job is the last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages_by_period: Vec<Vec<Vec<usize>>>,
    /// The [largest sum](Self::largest_sum) of the stages' epsilons, in which a shared plan counts once; absent if the stages have no guarantee together.
    pub epsilon: Option<f64>,
    /// The total with its delta and unit, or the reason why there is none.
    pub all_stages: String,
}

/// An earlier job that trained the model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StageClaim {
    /// The job's hash, hexadecimal.
    pub job_hash: String,
    /// The epsilon of its rounds in the model; absent without differential privacy.
    pub epsilon: Option<f64>,
    /// Present if the next stage goes on with this stage's plan: the epsilon of all stages of that plan together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan_epsilon: Option<f64>,
}

impl ModelClaim {
    /// Returns the largest sum of the stages' `costs` that one privacy unit can bear: that of the stages which are in no
    /// group, plus that of each dataset's costliest group.
    #[must_use]
    pub fn largest_sum(costs: &[f64], stages_by_period: &[Vec<Vec<usize>>]) -> f64 {
        let sum_of = |includes: &dyn Fn(usize) -> bool| -> f64 {
            (1..).zip(costs).filter(|(stage, _)| includes(*stage)).map(|(_, cost)| cost).sum()
        };
        let mut total =
            sum_of(&|stage| stages_by_period.iter().flatten().all(|group| !group.contains(&stage)));
        for groups in stages_by_period {
            total += groups
                .iter()
                .map(|group| sum_of(&|stage| group.contains(&stage)))
                .fold(0.0, f64::max);
        }
        total
    }

    /// Whether the total, in figures and in words, is the sum of the earlier stages and of the job's `own` epsilon.
    pub(super) fn adds_up(&self, own: Option<f64>) -> bool {
        let stages = self.earlier_stages.iter().map(|stage| (stage.epsilon, stage.plan_epsilon));
        let (mut costs, mut plan_so_far) = (Vec::new(), None);
        for (epsilon, plan) in stages.chain([(own, None)]) {
            let total = plan.or(plan_so_far).or(epsilon);
            // A plan costs at least as much as each of its stages, up to the accountant's discretisation.
            let total = total
                .filter(|total| epsilon.is_some_and(|part| (0.0..=total * 1.001).contains(&part)));
            costs.push(total.map(|total| if plan.is_some() { 0.0 } else { total }));
            plan_so_far = plan;
        }
        let costs: Option<Vec<f64>> = costs.into_iter().collect();
        let sum = costs.map(|costs| Self::largest_sum(&costs, &self.stages_by_period));
        let in_words = self
            .all_stages
            .strip_prefix("epsilon ")
            .and_then(|rest| rest.split(' ').next()?.parse().ok());
        // The text is rounded up to four decimals.
        let is_sum = |stated: f64| sum.is_some_and(|sum| (-1e-9..2e-4).contains(&(stated - sum)));
        [self.epsilon, in_words].into_iter().flatten().all(is_sum)
            && !self.all_stages.contains(char::is_control)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_below_the_sum_of_the_stages_is_rejected() {
        let claim = |earlier, epsilon, text: &str| ModelClaim {
            earlier_stages: vec![StageClaim {
                job_hash: "ab".into(),
                epsilon: earlier,
                plan_epsilon: None,
            }],
            stages_by_period: Vec::new(),
            epsilon,
            all_stages: text.into(),
        };
        assert!(claim(Some(2.0), Some(2.5), "epsilon 2.5000 at delta").adds_up(Some(0.5)));
        let mut shared = claim(Some(1.5), Some(2.0), "epsilon 2.0000 at delta");
        shared.earlier_stages[0].plan_epsilon = Some(2.0);
        assert!(shared.adds_up(Some(1.2)) && !shared.adds_up(Some(2.1)));
        let mut separate = claim(Some(2.0), Some(2.0), "epsilon 2.0000 at delta");
        separate.stages_by_period = vec![vec![vec![1], vec![2]]];
        assert!(separate.adds_up(Some(1.2)) && !separate.adds_up(Some(2.1)));
        assert!(claim(None, None, "none").adds_up(Some(0.5)));
        assert!(!claim(Some(2.0), Some(0.5), "epsilon 2.5000 at delta").adds_up(Some(0.5)));
        assert!(!claim(Some(2.0), Some(2.5), "epsilon 0.5000 at delta").adds_up(Some(0.5)));
        assert!(!claim(None, Some(0.5), "epsilon 0.5000 at delta").adds_up(Some(0.5)));
    }
}
