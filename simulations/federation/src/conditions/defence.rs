//! Defences against poisoning that work without inspecting any single agency's vector.
//!
//! They use only sums. In a real federation, each sum would be a separate secure aggregation. This module does not use
//! the code that simulates the attacks.

use serde::Deserialize;
use tributary_job::JobSpec;
use tributary_job::spec::PrivacyMode;

/// Minimum number of agencies in a group's sum, which is also the minimum for a job. With fewer, one agency could infer
/// another's contribution.
const MIN_GROUP_SIZE: usize = 3;

/// The `[defence]` section of a scenario.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Defence {
    /// Assigns agencies to random groups in each round, and updates the model by the coordinate-wise median of the
    /// group means (Velicheti, Xia and Koyejo 2021, "Secure Byzantine-robust distributed learning via clustering"; the
    /// median is that of Yin et al. 2018, "Byzantine-robust distributed learning: towards optimal statistical rates").
    /// The median is robust as long as fewer than half of the groups contain attackers.
    MedianOfGroups {
        /// Number of groups.
        groups: usize,
    },
    /// Like the median of groups, but with the coordinate-wise trimmed mean (Yin et al. 2018).
    TrimmedMeanOfGroups {
        /// Number of groups.
        groups: usize,
        /// Fraction of the groups trimmed from each end.
        trim: f64,
    },
    /// Clips every vector to the job's clip norm, as if each agency had to prove this bound. Tributary's secure
    /// aggregation has no such proofs (norm bounding: Sun, Kairouz, Suresh and McMahan 2019, "Can you really backdoor
    /// federated learning?"; with proofs under secure aggregation: Lycklama et al. 2023, "RoFL: robustness of secure
    /// federated learning").
    BoundedNorm {},
}

impl Defence {
    /// Returns the number of groups in a round, each of which has its own sum.
    pub fn groups(&self) -> usize {
        match self {
            Self::MedianOfGroups { groups } | Self::TrimmedMeanOfGroups { groups, .. } => *groups,
            Self::BoundedNorm {} => 1,
        }
    }

    /// Returns the number of groups trimmed from each end.
    fn trimmed_per_end(&self, groups: usize) -> usize {
        let middle = groups.saturating_sub(1) / 2;
        match self {
            Self::TrimmedMeanOfGroups { trim, .. } => {
                ((trim * groups as f64).round() as usize).max(1).min(middle)
            }
            _ => middle,
        }
    }

    /// Returns the coordinate-wise median or trimmed mean of the group means, multiplied by the total number of
    /// agencies in all groups. `members` lists the group sizes.
    pub(crate) fn combine(&self, sums: &[Vec<i64>], members: &[usize]) -> Vec<i64> {
        let groups = sums.iter().zip(members).filter(|(_, members)| **members > 0);
        let groups: Vec<(&[i64], f64)> = groups.map(|(sum, m)| (&sum[..], *m as f64)).collect();
        let agency_count: f64 = groups.iter().map(|(_, members)| members).sum();
        let trimmed_per_end = self.trimmed_per_end(groups.len());
        let kept_groups = groups.len() - 2 * trimmed_per_end;
        let mut means = Vec::with_capacity(groups.len());
        let length = groups.iter().map(|(sum, _)| sum.len()).min().unwrap_or_default();
        let robust_sum = |at: usize| {
            means.clear();
            means.extend(groups.iter().map(|(sum, members)| sum[at] as f64 / members));
            means.sort_unstable_by(f64::total_cmp);
            let mean = means.iter().skip(trimmed_per_end).take(kept_groups).sum::<f64>()
                / kept_groups as f64;
            (mean * agency_count).round() as i64
        };
        (0..length).map(robust_sum).collect()
    }

    /// With norm bounding, clips a vector to the norm `max_norm`, which is the agency-level clip norm in integer units.
    pub fn bound_norm(&self, max_norm: i64, vector: &mut [i64]) {
        if *self != (Self::BoundedNorm {}) {
            return;
        }
        let norm = vector.iter().map(|value| (*value as f64).powi(2)).sum::<f64>().sqrt();
        let factor = max_norm as f64 / norm;
        if factor < 1.0 {
            // Truncate towards zero, so that rounding cannot increase the norm.
            vector.iter_mut().for_each(|value| *value = (*value as f64 * factor) as i64);
        }
    }

    /// Describes the defence for users.
    pub fn describe(&self, job: &JobSpec) -> String {
        match self {
            Self::BoundedNorm {} => {
                let limit = job.privacy.clip_norm;
                format!(
                    "each vector's norm is clipped to {limit}, which is the job's privacy.clip_norm"
                )
            }
            Self::MedianOfGroups { groups } => format!("median of {groups} groups a round"),
            Self::TrimmedMeanOfGroups { groups, trim } => {
                format!(
                    "mean of {groups} groups a round, trimming a fraction {trim} of the groups from each end"
                )
            }
        }
    }

    /// Validates the defence against a job with `cohort_size` agencies per round.
    ///
    /// # Errors
    /// If a setting is invalid, or the defence would break the job's privacy guarantee.
    pub fn check(&self, job: &JobSpec, cohort_size: usize) -> Result<(), String> {
        let (mode, local) = (job.privacy.mode, job.training.local);
        if let Self::TrimmedMeanOfGroups { trim, .. } = self
            && !(*trim > 0.0 && *trim < 0.5)
        {
            return Err(
                "defence.trim: the fraction of groups to trim from each end must be between 0 and 0.5".into(),
            );
        }
        if *self == (Self::BoundedNorm {}) {
            if !mode.is_private() && job.privacy.clip_norm >= job.encoding_range() {
                return Err("defence: \"bounded-norm\" needs a bound, and training without noise clips nothing by itself: set \
                    privacy.clip_norm"
                    .into());
            }
            return match (mode, local) {
                (PrivacyMode::None, Some(_)) => Ok(()),
                (PrivacyMode::None, None) => Err(
                    "defence: \"bounded-norm\" applies only to a job with [training.local]: without that section, \
                     clip_norm bounds one record's gradient, not an agency's update"
                        .into(),
                ),
                _ => Err(
                    "defence: \"bounded-norm\" applies only to mode \"none\": noise makes an honest vector's norm \
                     exceed clip_norm"
                        .into(),
                ),
            };
        }
        if job.training.strategy.as_ref().is_some_and(|strategy| strategy.aggregate) {
            return Err("defence: both the groups and the strategy's `aggregate` would combine the updates: remove one".into());
        }
        let (groups, limit) = (self.groups(), cohort_size / MIN_GROUP_SIZE);
        if !(3..=limit).contains(&groups) {
            return Err(format!(
                "defence.groups: {groups}: at least 3 groups are needed, with {MIN_GROUP_SIZE} agencies in each; a \
                 cohort of {cohort_size} allows at most {limit}"
            ));
        }
        // With differential privacy, a sum can be unmasked only if it covers more than half of all agencies, so no two
        // disjoint groups can both be large enough.
        if mode.is_private() {
            return Err(format!(
                "defence: mode {:?} relies on the noise of more than half of all agencies in every unmasked sum, but \
                 a group has {} of {cohort_size} agencies: the privacy guarantee would not hold. Use mode \"none\", \
                 or no groups",
                mode.name(),
                cohort_size / groups
            ));
        }
        if local.is_some_and(|local| local.scaffold) {
            let problem = "its control variates need the unmodified sum of all updates";
            return Err(format!(
                "defence: cannot be combined with training.local.scaffold: {problem}"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::{LocalSpec, OptimiserKind};

    use super::*;

    fn read(text: &str) -> Defence {
        toml::from_str(text).unwrap()
    }

    fn median(groups: usize) -> Defence {
        Defence::MedianOfGroups { groups }
    }

    /// One of five groups is poisoned with very large values.
    #[test]
    fn median_and_trimmed_mean_resist_a_poisoned_group() {
        let honest = [[40, -8], [44, -8], [36, -12], [40, -4]].map(|sum| sum.to_vec());
        let sums = [&honest[..], &[vec![1_000_000, 1_000_000]]].concat();
        let members = [4; 5];
        assert_eq!(median(5).combine(&sums, &members), [200, -40]);
        let trimmed = read("kind = \"trimmed-mean-of-groups\"\ngroups = 5\ntrim = 0.2");
        // After trimming, the group means are 10, 10 and 11 in the first coordinate, and -2, -2 and -1 in the second.
        // Their averages are multiplied by the 20 agencies.
        assert_eq!(trimmed.combine(&sums, &members), [207, -33]);
        let undefended_sum: i64 = sums.iter().map(|sum| sum[0]).sum();
        assert!(undefended_sum > 1_000_000);
    }

    #[test]
    fn combine_uses_group_means_and_skips_empty_groups() {
        let sums = [vec![10], vec![40], vec![60], vec![0]];
        // The group means are 10, 20 and 20. Their median is multiplied by the 6 agencies.
        assert_eq!(median(4).combine(&sums, &[1, 2, 3, 0]), [120]);
        // For an even number of groups, the median is the mean of the two middle values.
        assert_eq!(median(4).combine(&sums, &[1, 2, 3, 1]), [105]);
        assert_eq!(median(3).combine(&[vec![7, 8]], &[2]), [7, 8]);
        assert!(median(3).combine(&[], &[]).is_empty());
    }

    #[test]
    fn a_bounded_vector_keeps_its_direction() {
        let (bounded, mut vector) = (read("kind = \"bounded-norm\""), vec![300, -400]);
        bounded.bound_norm(500, &mut vector);
        assert_eq!(vector, [300, -400]);
        bounded.bound_norm(50, &mut vector);
        assert_eq!(vector, [30, -40]);
        median(3).bound_norm(5, &mut vector);
        assert_eq!(vector, [30, -40]);
    }

    #[test]
    fn invalid_defence_is_rejected_with_a_reason() {
        let job = JobSpec::from_toml(include_str!("../../../scenarios/toy-job.toml")).unwrap();
        let mut non_private = job.clone();
        non_private.privacy.mode = PrivacyMode::None;
        assert_eq!(median(3).check(&non_private, 9), Ok(()));
        let assert_rejected = |defence: Defence, job: &JobSpec, expected: &str| {
            let error = defence.check(job, 30).unwrap_err();
            assert!(error.contains(expected), "{error}");
        };
        assert_rejected(median(11), &non_private, "allows at most 10");
        assert_rejected(median(2), &non_private, "at least 3");
        assert_rejected(median(3), &job, "the privacy guarantee would not hold");
        let trimmed = |trim| Defence::TrimmedMeanOfGroups { groups: 5, trim };
        assert_rejected(trimmed(0.5), &non_private, "defence.trim");
        assert_rejected(Defence::BoundedNorm {}, &job, "mode \"none\"");
        assert_rejected(Defence::BoundedNorm {}, &non_private, "[training.local]");
        non_private.training.local = Some(LocalSpec {
            epochs: 1,
            steps: None,
            batch_size: 8,
            learning_rate: 0.1,
            momentum: 0.0,
            optimiser: OptimiserKind::Sgd,
            decay: 1.0,
            proximal: 0.0,
            scaffold: true,
        });
        assert_eq!(Defence::BoundedNorm {}.check(&non_private, 30), Ok(()));
        non_private.privacy.clip_norm = 0.3;
        let description = Defence::BoundedNorm {}.describe(&non_private);
        assert_eq!(
            description,
            "each vector's norm is clipped to 0.3, which is the job's privacy.clip_norm"
        );
        assert_eq!(median(3).describe(&non_private), "median of 3 groups a round");
        assert_rejected(median(3), &non_private, "scaffold");
        assert!(toml::from_str::<Defence>("kind = \"bounded-norm\"\ngroups = 3").is_err());
        assert!(toml::from_str::<Defence>("kind = \"median-of-groups\"\ngroup = 3").is_err());
    }
}
