//! The conditions that a scenario imposes on its agencies: faults, participation, attacks and defences.
//!
//! The code that runs the simulated rounds queries this module for each agency, and all answers are derived from a
//! seed. This module depends neither on the data tables nor on the code that runs the rounds.

pub mod attacks;
pub mod base_release;
pub mod canaries;
pub mod defence;
pub mod participation;

use std::sync::Arc;

use rand_core::RngCore;
use serde::Deserialize;
use tributary_job::{JobSpec, Plan, WrittenJob};
use tributary_secagg::MAX_ROSTER;

use crate::conditions::attacks::Attack;
use crate::conditions::base_release::BaseRelease;
use crate::conditions::defence::Defence;
use crate::conditions::participation::Participation;
use crate::draws::{permuted_index, stream};

/// The conditions of a simulated run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Conditions {
    /// The aggregation protocol.
    pub protocol: Protocol,
    /// Scheduled crashes of agencies.
    pub faults: Vec<Fault>,
    /// Cohort sampling and random dropouts.
    pub participation: Participation,
    /// Attacks on the model by some agencies.
    pub attacks: Vec<Attack>,
    /// The defence against attacks.
    pub defence: Option<Defence>,
    /// The released model that the job starts from, if its base is a release.
    pub start: Option<Arc<BaseRelease>>,
}

/// A scheduled crash of an agency's process, with an optional restart.
///
/// The process is killed, as by SIGKILL, during round `from_round`: after it has distributed its keys for the round and
/// before it sends its vector. Only durable state survives. It restarts in time for `to_round`, if that is set. Rounds
/// count from 0 and include the statistics round.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The agency.
    pub agency: String,
    /// The round in which the agency crashes.
    pub from_round: u32,
    /// The first round in which the agency participates again. If omitted, the crash is permanent.
    #[serde(default)]
    pub to_round: Option<u32>,
}

/// The aggregation protocol of a simulation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// Add the vectors without masks. Masks cancel in a sum, so the result is bit-identical to that of `full`.
    #[default]
    Sums,
    /// Run the full secure aggregation protocol, as real agencies do.
    Full,
}

impl Conditions {
    /// Applies the attacks to an agency's vector before aggregation, and returns whether any applied. `agency` is the
    /// agency's index, and `agencies` is the number of agencies. The vector's elements are integers at the plan's scale
    /// and stay within ±`clamp`. Call this only for training rounds, because attacks target the model.
    pub fn apply_attacks(
        &self,
        agencies: usize,
        agency: usize,
        round: u32,
        seed: u64,
        clamp: i64,
        vector: &mut [i64],
    ) -> bool {
        let mut is_attacked = false;
        for attack in &self.attacks {
            is_attacked |= attack.poison_vector((agencies, agency), round, seed, vector);
        }
        if is_attacked {
            // Apply the defence's norm bound to the attacker. Even without a defence, no vector element may exceed the
            // clamp.
            self.defence.iter().for_each(|defence| defence.bound_norm(clamp, vector));
            vector.iter_mut().for_each(|value| *value = (*value).clamp(-clamp, clamp));
        }
        is_attacked
    }

    /// Returns the index of the group of agencies to which the defence assigns `agency` in a training round, or 0 if
    /// the defence uses no groups. The groups differ in size by at most one, and are redrawn in each round.
    #[must_use]
    pub fn group(&self, cohort: &[usize], agency: usize, round: u32, seed: u64) -> usize {
        let groups = self.groups();
        match cohort.binary_search(&agency) {
            Ok(at) if groups > 1 => {
                let key = stream(seed, "groups", &[u64::from(round)]).next_u64();
                permuted_index(at, cohort.len(), key) % groups
            }
            _ => 0,
        }
    }

    /// Returns the number of groups in a training round, each of which has its own sum.
    #[must_use]
    pub fn groups(&self) -> usize {
        self.defence.as_ref().map_or(1, Defence::groups)
    }

    /// Combines the groups' sums into one vector, scaled like a sum over the agencies of all groups. `members` holds
    /// the number of agencies in each group.
    #[must_use]
    pub fn combine(&self, mut sums: Vec<Vec<i64>>, members: &[usize]) -> Vec<i64> {
        match &self.defence {
            Some(defence) if sums.len() > 1 => defence.combine(&sums, members),
            _ => sums.pop().unwrap_or_default(),
        }
    }

    /// Validates the conditions against a job, and rescales its learning rates so that the aggregator's model update
    /// uses the mean over the cohort. Call this only once per job, as `Scenario::parse` does, because every call
    /// rescales the rates again.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the field and its requirement.
    pub fn apply_to_job(&self, job: &mut JobSpec) -> Result<(), String> {
        self.check_protocol()?;
        if self.protocol == Protocol::Full && job.agencies.len() > usize::from(MAX_ROSTER) {
            return Err(format!(
                "protocol: \"full\" supports up to {MAX_ROSTER} agencies; use \"sums\" for {}",
                job.agencies.len()
            ));
        }
        self.participation.check(job)?;
        // The protocol's thresholds do not depend on record counts, so 1000 is a placeholder.
        let plan = || Plan::expected(job, &vec![1000; job.agencies.len()], false).ok();
        let max_colluders =
            || plan().map_or(usize::MAX, |plan| usize::from(plan.thresholds.corrupt));
        self.attacks.iter().try_for_each(|attack| attack.check(job, max_colluders))?;
        if self.attacks.iter().filter(|attack| attack.is_backdoor()).count() > 1 {
            return Err("attacks: at most one \"backdoor\" is allowed, because a run measures only one success rate".into());
        }
        let cohort_size = self.participation.cohort_size(job.agencies.len());
        self.defence.iter().try_for_each(|defence| defence.check(job, cohort_size))?;
        self.participation.average_over_cohort(job);
        Ok(())
    }

    /// Resolves a job for the agencies' declared record counts, and rescales its learning rates as [`Self::apply_to_job`] does.
    #[must_use]
    pub fn resolve_job(&self, written: &WrittenJob, declared: &[u64]) -> JobSpec {
        let mut job = written.resolve(declared);
        self.participation.average_over_cohort(&mut job);
        job
    }

    /// Checks that the protocol supports these conditions.
    ///
    /// # Errors
    /// If the full protocol is combined with conditions that exist only in simulations.
    pub fn check_protocol(&self) -> Result<(), String> {
        if self.protocol == Protocol::Full && self.start.is_some() {
            return Err("protocol: \"full\" starts only from a state that agencies have certified, which a release \
                does not contain: use \"sums\", which gives the same model"
                .into());
        }
        let supports_full_protocol =
            self.participation.is_full() && self.attacks.is_empty() && self.defence.is_none();
        if self.protocol == Protocol::Sums || supports_full_protocol {
            return Ok(());
        }
        Err("protocol: \"full\" is what real agencies run, and it does not support [participation], [[attacks]] or \
         [defence]: remove these sections, or use \"sums\""
            .into())
    }

    /// Returns one line of description per condition.
    #[must_use]
    pub fn describe(&self, job: &JobSpec) -> Vec<String> {
        let fault = |Fault { agency, from_round, to_round }: &Fault| match to_round {
            Some(to) => {
                format!("fault: {agency} crashes in round {from_round} and rejoins in round {to}")
            }
            None => format!("fault: {agency} crashes in round {from_round} and does not restart"),
        };
        let (agencies, mut lines) =
            (&job.agencies, self.faults.iter().map(fault).collect::<Vec<String>>());
        lines.extend(self.survivor_warning(job));
        let Participation { cohort, drop_out } = &self.participation;
        lines.extend(cohort.map(|cohort_size| {
            format!("cohort per round: {cohort_size} of {} agencies", agencies.len())
        }));
        lines.extend(
            (*drop_out > 0.0).then(|| format!("dropout rate per round: {:.0} %", 100.0 * drop_out)),
        );
        lines.extend(
            self.attacks.iter().map(|attack| format!("attack: {}", attack.describe(agencies))),
        );
        lines.extend(
            self.defence.iter().map(|defence| format!("defence: {}", defence.describe(job))),
        );
        lines
    }

    /// Returns a warning if too few agencies remain after the permanent crashes.
    fn survivor_warning(&self, job: &JobSpec) -> Option<String> {
        let crashed = self.faults.iter().filter(|fault| fault.to_round.is_none()).count();
        // A non-private run with sampled cohorts has no minimum number of survivors.
        if crashed == 0 || !(job.privacy.mode.is_private() || self.participation.is_full()) {
            return None;
        }
        // `u_min` does not depend on record counts, so 1000 is a placeholder.
        let plan = Plan::expected(job, &vec![1000; job.agencies.len()], false).ok()?;
        let min_survivors = usize::from(plan.thresholds.u_min);
        let remaining = job.agencies.len().saturating_sub(crashed);
        let text = format!(
            "fault: {remaining} agencies are left, and a round needs {min_survivors}: the run will stop"
        );
        (remaining < min_survivors).then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::PrivacyMode;

    use super::*;
    use crate::conditions::attacks::AttackKind;

    fn job(agencies: usize) -> JobSpec {
        let mut job = JobSpec::from_toml(include_str!("../../../scenarios/toy-job.toml")).unwrap();
        job.agencies = (0..agencies).map(|at| format!("a{at}")).collect();
        (job.privacy.mode, job.privacy.epsilon) = (PrivacyMode::None, None);
        job
    }

    fn attacked(kind: AttackKind) -> Conditions {
        Conditions { attacks: vec![Attack { kind, agencies: vec![1] }], ..Conditions::default() }
    }

    #[test]
    fn poisoned_vector_is_clamped_to_the_lane_range() {
        let scaled = attacked(AttackKind::Scale { factor: Some(1e9) });
        let mut vector = vec![3, -1, 0];
        assert!(!scaled.apply_attacks(5, 0, 1, 1, 100, &mut vector));
        assert!(scaled.apply_attacks(5, 1, 1, 1, 100, &mut vector));
        assert_eq!(vector, [100, -100, 0]);
        // With enforced norm bounds, the attacker controls only the vector's direction.
        let bounded = Conditions { defence: Some(Defence::BoundedNorm {}), ..scaled };
        let mut vector = vec![3, -4, 0];
        assert!(bounded.apply_attacks(5, 1, 1, 1, 50, &mut vector));
        assert_eq!(vector, [30, -40, 0]);
        // Rounding can push an honest vector slightly over the bound. Such a vector is left unchanged.
        let mut honest = vec![51, 0, 0];
        assert!(!bounded.apply_attacks(5, 2, 1, 1, 50, &mut honest));
        assert_eq!(honest, [51, 0, 0]);
    }

    #[test]
    fn groups_are_balanced_and_redrawn_each_round() {
        let defence = Some(Defence::MedianOfGroups { groups: 4 });
        let grouped = Conditions { defence, ..Conditions::default() };
        let cohort: Vec<usize> = (0..42).step_by(2).collect();
        let groups_in_round = |round| {
            let group = |agency: &usize| grouped.group(&cohort, *agency, round, 5);
            cohort.iter().map(group).collect::<Vec<_>>()
        };
        let mut sizes = [0; 4];
        groups_in_round(1).iter().for_each(|group| sizes[*group] += 1);
        assert_eq!(sizes, [6, 5, 5, 5]);
        assert!(
            groups_in_round(1) == groups_in_round(1) && groups_in_round(1) != groups_in_round(2)
        );
        assert_eq!(Conditions::default().group(&cohort, 2, 1, 5), 0);
    }

    #[test]
    fn too_many_permanent_crashes_give_a_warning() {
        let lines = |to_round| {
            let fault = |at| Fault { agency: format!("a{at}"), from_round: 2, to_round };
            let faults = (0..3).map(fault).collect();
            Conditions { faults, ..Conditions::default() }.describe(&job(5)).join("\n")
        };
        assert!(lines(None).contains("2 agencies are left, and a round needs"), "{}", lines(None));
        assert!(!lines(Some(4)).contains("are left"));
    }

    #[test]
    fn combine_returns_a_single_sum_unchanged() {
        let no_defence = Conditions::default();
        assert_eq!(
            (no_defence.groups(), no_defence.combine(vec![vec![5, 7]], &[3])),
            (1, vec![5, 7])
        );
    }

    #[test]
    fn apply_to_job_validates_and_rescales_learning_rates() {
        let sampled = Participation { cohort: Some(5), drop_out: 0.0 };
        let sampled = Conditions { participation: sampled, ..Conditions::default() };
        let mut job = job(20);
        sampled.apply_to_job(&mut job).unwrap();
        // The job's learning rate of 1 is multiplied by 20 / 5, the number of agencies divided by the cohort size.
        assert_eq!(job.training.learning_rate, 4.0);
        let full = Conditions { protocol: Protocol::Full, ..sampled.clone() };
        assert!(full.apply_to_job(&mut job).unwrap_err().contains("protocol: \"full\""));
        let defence = Some(Defence::MedianOfGroups { groups: 3 });
        let small_cohort = Conditions { defence, ..sampled };
        assert!(small_cohort.apply_to_job(&mut job).unwrap_err().contains("a cohort of 5 allows"));
        let full_protocol = Conditions { protocol: Protocol::Full, ..Conditions::default() };
        assert_eq!(full_protocol.apply_to_job(&mut job), Ok(()));
    }
}
