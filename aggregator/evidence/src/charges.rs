//! The privacy cost of the attempts in a job log: the charged releases (noisy sums) by kind of round, and epsilon after
//! each round.
//!
//! An attempt counts if any node may have charged it to its privacy budget, even if no sum was unmasked. This module
//! uses only the log's counts and the plan's releases, not states or models.

use std::collections::BTreeMap;

use tributary_dp::{Adversary, DpError, JobPrivacy};
use tributary_job::{Operation, Plan};

use crate::record::JobLog;

/// The number of charged attempts by operation (kind of round). Operations without attempts are omitted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Charges(BTreeMap<Operation, u32>);

impl Charges {
    /// Counts the attempts in a job log. An attempt that a crash left without an entry is counted too, because it shows
    /// as a gap in the attempt numbers.
    pub fn from_log(log: &JobLog, plan: &Plan) -> Self {
        let mut charges = Self::default();
        for (round, attempts) in (0..).zip(charged_attempts(log, plan)) {
            charges.add(round, attempts, plan);
        }
        // If the log's end entry states more attempts than were counted above, the remainder is charged to the job's
        // main operation.
        let total_attempts =
            log.end.as_ref().map_or(0, |end| end.attempts.saturating_sub(plan.first_round));
        charges.add_for_kind(plan.main().operation, total_attempts.saturating_sub(charges.total()));
        charges
    }

    /// Returns the number of charged attempts of all kinds.
    pub fn total(&self) -> u32 {
        self.0.values().sum()
    }

    /// Returns each kind with its number of attempts.
    pub fn by_kind(&self) -> impl Iterator<Item = (Operation, u32)> {
        self.0.iter().map(|(kind, attempts)| (*kind, *attempts))
    }

    /// Adds a round's attempts. If `round` is beyond the last planned round, they are counted under the job's main
    /// operation.
    fn add(&mut self, round: u32, attempts: u32, plan: &Plan) {
        let operation = plan.operation(round).unwrap_or_else(|| plan.main());
        self.add_for_kind(operation.operation, attempts);
    }

    fn add_for_kind(&mut self, kind: Operation, attempts: u32) {
        if attempts > 0 {
            *self.0.entry(kind).or_default() += attempts;
        }
    }

    /// Returns the number of attempts of the kind with this name.
    fn count_by_name(&self, kind: &str) -> u32 {
        Operation::from_name(kind).and_then(|kind| self.0.get(&kind)).copied().unwrap_or(0)
    }

    /// Returns the job's privacy accounting with these attempt counts, or `None` in privacy mode `none`.
    pub fn privacy(&self, plan: &Plan) -> Option<JobPrivacy> {
        plan.privacy.as_ref().map(|planned| planned.with_counts(|kind| self.count_by_name(kind)))
    }
}

/// Returns, for each certified round, the epsilon charged for this job up to and including that round. The list is
/// empty in privacy mode `none`.
///
/// Every epsilon is evaluated at the delta that the whole job's guarantee uses for its conversion to epsilon
/// (`delta_terms.remaining`), so that the last value matches the privacy statement.
///
/// # Errors
/// Fails if privacy accounting fails.
pub fn epsilon_by_round(log: &JobLog, plan: &Plan) -> Result<Vec<f64>, DpError> {
    let Some(job) = Charges::from_log(log, plan).privacy(plan) else { return Ok(Vec::new()) };
    let delta = job.guarantee(Adversary::Colluders)?.delta_terms.remaining;
    cumulative_epsilons(
        plan,
        &job,
        delta,
        charged_attempts(log, plan)
            .into_iter()
            .take(plan.first_round as usize + log.certified_rounds()),
    )
}

/// Estimates epsilon after each round of a job that has not started, assuming no retries. The result is approximate
/// because it is evaluated at the job's `delta` instead of the smaller `delta_terms.remaining`.
///
/// # Errors
/// Fails if privacy accounting fails.
pub fn planned_epsilon_by_round(plan: &Plan) -> Result<Vec<f64>, DpError> {
    let Some(job) = &plan.privacy else { return Ok(Vec::new()) };
    cumulative_epsilons(plan, job, job.delta, (0..plan.rounds).map(|_| 1))
}

/// Returns the cumulative epsilon after each round, given each round's number of charged attempts.
fn cumulative_epsilons(
    plan: &Plan,
    job: &JobPrivacy,
    delta: f64,
    attempts: impl Iterator<Item = u32>,
) -> Result<Vec<f64>, DpError> {
    let running_epsilon = job.running_epsilon(delta)?;
    let mut charges = Charges::default();
    let mut epsilons = Vec::new();
    for (round, attempts) in (0..).zip(attempts) {
        charges.add(round, attempts, plan);
        epsilons.push(running_epsilon.epsilon(|kind| charges.count_by_name(kind))?);
    }
    Ok(epsilons)
}

/// Counts the possibly charged attempts of each certified round and of the round after the last certified one: the
/// highest logged attempt number plus one, minus those logged as uncharged (`unpaid`). The count is at most one for a
/// round in which only one attempt can be charged ([`Plan::pays_once`], [`Plan::resends_vectors`]). A lost round
/// counts as many attempts as the plan lets nodes charge.
fn charged_attempts(log: &JobLog, plan: &Plan) -> Vec<u32> {
    let rounds = log.rounds.iter().map(|r| (r.entry.round, r.entry.attempt));
    let aborts = log.aborts.iter().map(|a| (a.round, a.attempt));
    let mut counts =
        vec![0; (plan.first_round as usize + log.certified_rounds()).min(plan.rounds as usize) + 1];
    for (round, attempt) in rounds.chain(aborts) {
        if let Some(count) = counts.get_mut(round as usize) {
            *count = (u32::from(attempt) + 1).max(*count);
        }
    }
    for abort in log.aborts.iter().filter(|abort| abort.unpaid) {
        if let Some(attempts) = counts.get_mut(abort.round as usize) {
            *attempts = attempts.saturating_sub(1);
        }
    }
    let mut charged: BTreeMap<Operation, u32> = BTreeMap::new();
    for (round, attempts) in (0..).zip(&mut counts) {
        let Some(operation) = plan.operation(round) else { continue };
        if log.recoveries.iter().any(|lost| lost.rounds().contains(&round)) {
            *attempts = if plan.privacy.is_some() { plan.max_attempts.into() } else { 1 };
        }
        if plan.pays_once(operation) || plan.resends_vectors() {
            *attempts = 1.min(*attempts);
        }
        if plan.privacy.is_some() && !log.recoveries.is_empty() {
            let charged = charged.entry(operation.operation).or_default();
            *attempts = operation.attempts.saturating_sub(*charged).min(*attempts);
            *charged += *attempts;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{CertifiedRound, EndEntry};
    use tributary_coordinator::record::{AbortEntry, RoundEntry};
    use tributary_job::{AttemptKind, JobSpec};
    use tributary_ledger::Head;

    fn plan() -> Plan {
        plan_with(true)
    }

    fn plan_with(reserve_spare_attempts: bool) -> Plan {
        let mut spec =
            JobSpec::from_toml(include_str!("../../../simulations/scenarios/toy-job.toml"))
                .unwrap();
        spec.secure_aggregation.reserve_spare_attempts = reserve_spare_attempts;
        Plan::expected(&spec, &[1000; 5], false).unwrap()
    }

    /// Builds a job log from the zero-based index of each round's successful attempt. The round's earlier attempts were
    /// aborted. If `total_attempts` is given, the log has an end entry with that total.
    fn job_log(successful_attempts: &[u16], total_attempts: Option<u32>) -> JobLog {
        let entry = |(round, attempt): (usize, &u16)| RoundEntry {
            late: Vec::new(),
            gone: Vec::new(),
            round: round as u32,
            attempt: *attempt,
            attempt_kind: AttemptKind::Tolerant,
            operation: String::new(),
            cohort: Vec::new(),
            survivors: Vec::new(),
            dropped: Vec::new(),
            ctx: String::new(),
            sum_root: String::new(),
            state_hash: String::new(),
            certificate: String::new(),
            bytes_up: 0,
            millis: 0,
        };
        let rounds = successful_attempts.iter().enumerate().map(entry);
        let end =
            |attempts| EndEntry { complete: true, reason: String::new(), rounds: 0, attempts };
        JobLog {
            unmasked: false,
            rounds: rounds
                .map(|entry| CertifiedRound { entry, transcript: String::new() })
                .collect(),
            recoveries: Vec::new(),
            aborts: Vec::new(),
            incidents: Vec::new(),
            accusations: Vec::new(),
            end: total_attempts.map(end),
            last_entry_at: String::new(),
            head: Head::default(),
        }
    }

    fn charges(statistics: u32, training: u32) -> Charges {
        let mut charges = Charges::default();
        charges.add_for_kind(Operation::Statistics, statistics);
        charges.add_for_kind(Operation::Training, training);
        charges
    }

    #[test]
    fn every_attempt_is_accounted_for() {
        let plan = plan();
        let charges_of = |log: &JobLog| Charges::from_log(log, &plan);
        // Round 0 is the statistics round, and the others are training rounds. Attempts are numbered from 0.
        assert_eq!(charges_of(&job_log(&[0, 0, 0], None)), charges(1, 2));
        assert_eq!(charges_of(&job_log(&[1, 0, 2], None)), charges(2, 4));
        assert_eq!(charges_of(&job_log(&[0, 0], Some(5))), charges(1, 4));
        let mut unfinished_log = job_log(&[0, 0], None);
        let abort = |attempt| AbortEntry {
            gone: Vec::new(),
            round: 2,
            attempt,
            cohort: vec![],
            late: vec![],
            reason: String::new(),
            unpaid: false,
        };
        unfinished_log.aborts = vec![abort(0), abort(1)];
        assert_eq!(charges_of(&unfinished_log), charges(1, 3));
        unfinished_log.aborts[0].unpaid = true;
        assert_eq!(charges_of(&unfinished_log), charges(1, 2));
    }

    #[test]
    fn a_training_round_counts_once_unless_spare_attempts_are_reserved() {
        assert_eq!(Charges::from_log(&job_log(&[1, 0, 2], None), &plan_with(false)), charges(2, 2));
    }

    #[test]
    fn lost_rounds_count_as_many_attempts_as_nodes_may_have_charged() {
        let mut log = job_log(&[0, 0], None);
        log.recoveries.push(tributary_coordinator::record::RecoveryEntry {
            first_round: 2,
            completed: 12,
            source: String::new(),
            agencies: Vec::new(),
            certificate: String::new(),
            state_round: Some(11),
        });
        assert_eq!(Charges::from_log(&log, &plan_with(false)), charges(1, 11));
        let plan = plan();
        let most = plan.main().attempts.min(1 + 10 * u32::from(plan.max_attempts));
        assert_eq!(Charges::from_log(&log, &plan), charges(1, most));
        assert_eq!(epsilon_by_round(&log, &plan).unwrap().len(), 12);
    }

    #[test]
    fn a_repeated_statistics_round_increases_epsilon() {
        let plan = plan();
        let epsilon =
            |statistics| charges(statistics, 10).privacy(&plan).unwrap().epsilon().unwrap().epsilon;
        assert!(epsilon(0) < epsilon(1) && epsilon(1) < epsilon(3));
    }

    #[test]
    fn epsilon_is_monotonic_and_ends_at_the_privacy_statements_value() {
        let plan = plan();
        let log = job_log(&[0; 12], None);
        let curve = epsilon_by_round(&log, &plan).unwrap();
        assert_eq!(curve.len(), 12);
        assert!(curve.windows(2).all(|w| w[0] <= w[1]) && curve[0] > 0.0);
        let job = Charges::from_log(&log, &plan).privacy(&plan).unwrap();
        let stated = job.epsilon().unwrap().epsilon;
        assert!((curve[11] / stated - 1.0).abs() < 1e-9, "{} {stated}", curve[11]);
    }
}
