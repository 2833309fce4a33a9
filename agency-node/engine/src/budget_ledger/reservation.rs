//! One job's reservation in a privacy budget account, and its charges so far.
//!
//! This module uses only the job's grant, which has one *line* per kind of release, with the number of releases and the
//! cost of one release (`each`). The module is independent of other jobs and of the account's limit.

use std::collections::{BTreeMap, BTreeSet};

use tributary_dp::Part;
use tributary_dp::account::{Spent, round_up};
use tributary_job::Operation;

use super::entry::ChargeEntry;
use super::error::BudgetError;
use super::grant::{Grant, GrantLine, PlanKind, total_rdp};
use super::plans::PlanBalance;

/// The budget reserved for one job.
#[derive(Debug, Clone, PartialEq)]
pub struct Reservation {
    /// The terms of the reservation. `None` in privacy mode `none`, where only one distinct vector may be uploaded per
    /// round, and rounds have no numeric cost.
    pub grant: Option<Grant>,
    /// The identifiers under which the account totals the spending of the job's study and project.
    pub scope_keys: Vec<String>,
    /// Charged attempts, by round and attempt number.
    pub attempts: BTreeMap<(u32, u16), ChargedAttempt>,
    /// The kinds of the charged attempts that were not empty, each with its [`ChargeEntry::table`].
    pub(super) tables: BTreeSet<(Operation, String)>,
    /// What earlier jobs have left of the plan that this job completes.
    pub(super) plan: Option<PlanBalance>,
    /// Whether another ledger, which may have charged this job too, was absorbed while the job was open.
    pub(super) may_lack_charges: bool,
    /// Number of charged releases of each kind.
    used: BTreeMap<Operation, u32>,
    /// Renyi divergence charged under an adaptive plan, in which each release has its own cost.
    adaptive_rdp: f64,
}

/// A charged attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChargedAttempt {
    /// The kind of release.
    pub kind: Operation,
    /// Hash of the masked vector, hex.
    pub payload: String,
    /// Whether the vector was sent completely.
    pub sent: bool,
    /// Keyed digest of the unmasked vector; see [`ChargeEntry::vector`].
    pub vector: String,
}

impl Reservation {
    pub(super) fn new(grant: Option<Grant>) -> Self {
        let (attempts, tables, used) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        Self {
            grant,
            scope_keys: Vec::new(),
            attempts,
            tables,
            used,
            plan: None,
            may_lack_charges: false,
            adaptive_rdp: 0.0,
        }
    }

    /// Returns whether some releases are restricted to a fixed subset of the privacy units, as in parallel composition.
    pub(super) fn uses_data_subsets(&self) -> bool {
        self.grant.iter().flat_map(|grant| grant.lines.values()).any(|line| !line.part.is_all())
    }

    /// Returns the total reserved amount.
    pub fn reserved(&self) -> Spent {
        self.grant.as_ref().map_or_else(Spent::default, Grant::reserved)
    }

    /// Returns the amount charged so far.
    pub fn charged(&self) -> Spent {
        let Some(grant) = &self.grant else { return Spent::default() };
        let rdp = match grant.plan {
            PlanKind::Adaptive => self.adaptive_rdp,
            // Multiply each release's cost by the number used, as the reservation did. Summing the charges one by one
            // could round to more than the reservation.
            PlanKind::Static => {
                total_rdp(grant.lines.iter().map(|(kind, line)| (line, self.used(*kind))))
            }
        };
        Spent { rdp, gaussian: grant.gaussian_cost(|kind, _| self.used(*kind)) }
    }

    /// Returns [`Self::reserved`] without the credit of a continuation's plan.
    pub(super) fn net_reserved(&self) -> Spent {
        self.net_cost(|kind, line| self.allowed(kind, line)).unwrap_or_else(|| self.reserved())
    }

    /// Returns [`Self::charged`] without the credit of a continuation's plan.
    pub(super) fn net_charged(&self) -> Spent {
        self.net_cost(|kind, _| self.used(kind)).unwrap_or_else(|| self.charged())
    }

    /// Whether the credit of a continuation's plan counts for the study or project with this key.
    pub(super) fn has_credit_with(&self, key: &str) -> bool {
        self.plan.as_ref().is_some_and(|plan| plan.was_charged_to(key))
    }

    /// Returns what the reservation adds to the study or project with this key.
    pub(super) fn reserved_for(&self, key: &str) -> Spent {
        if self.has_credit_with(key) { self.net_reserved() } else { self.reserved() }
    }

    fn net_cost(&self, releases: impl Fn(Operation, &GrantLine) -> u32) -> Option<Spent> {
        Some(self.plan.as_ref()?.increase(self.part_costs(releases)))
    }

    /// Returns the cost of this many releases of each kind to the training units and to the held-out units.
    pub(super) fn part_costs(&self, releases: impl Fn(Operation, &GrantLine) -> u32) -> [Spent; 2] {
        let Some(grant) = &self.grant else { return Default::default() };
        Part::DISJOINT.map(|part| {
            let count = |kind: &Operation, line: &GrantLine| {
                if line.part.includes(part) { releases(*kind, line) } else { 0 }
            };
            let rdp = total_rdp(grant.lines.iter().map(|(kind, line)| (line, count(kind, line))));
            Spent { rdp, gaussian: grant.gaussian_cost(count) }
        })
    }

    /// Returns the number of releases of a kind that the job may make.
    fn allowed(&self, kind: Operation, line: &GrantLine) -> u32 {
        self.plan.as_ref().map_or(line.releases, |plan| plan.left(kind).min(line.releases))
    }

    /// Returns the cost, as mu squared in Gaussian differential privacy, of one more release of the kind `next`.
    pub(super) fn marginal_gaussian_cost(&self, next: Operation) -> f64 {
        let Some(grant) = &self.grant else { return 0.0 };
        if let Some(total) = self.net_cost(|kind, _| self.used(kind) + u32::from(kind == next)) {
            return (total.gaussian - self.net_charged().gaussian).max(0.0);
        }
        let cost_with_release =
            grant.gaussian_cost(|kind, _| self.used(*kind) + u32::from(*kind == next));
        (cost_with_release - grant.gaussian_cost(|kind, _| self.used(*kind))).max(0.0)
    }

    /// Returns the number of remaining releases of each kind, or `None` in mode `none`.
    pub fn remaining_releases(&self) -> Option<BTreeMap<Operation, u32>> {
        let lines = &self.grant.as_ref()?.lines;
        let remaining = |kind: &Operation, releases: u32| releases.saturating_sub(self.used(*kind));
        Some(
            lines
                .iter()
                .map(|(kind, line)| (*kind, remaining(kind, self.allowed(*kind, line))))
                .collect(),
        )
    }

    /// Returns whether any attempt of a round has been charged.
    pub fn is_round_charged(&self, round: u32) -> bool {
        self.round_attempts(round).next().is_some()
    }

    /// Returns a release's cost at the account's Renyi order: the grant's cost per release of this `kind` in a static
    /// plan, or `release_rdp` in an adaptive plan.
    pub(super) fn price(
        &self,
        job: &str,
        kind: Operation,
        release_rdp: Option<f64>,
    ) -> Result<f64, BudgetError> {
        match (&self.grant, release_rdp) {
            (None, None) => Ok(0.0),
            (Some(grant), Some(release_rdp)) => {
                let line = grant.lines.get(&kind);
                let line = line.ok_or_else(|| BudgetError::NotReserved(job.to_owned()))?;
                match grant.plan {
                    _ if release_rdp > line.each => Err(BudgetError::NotReserved(job.to_owned())),
                    PlanKind::Static => Ok(line.each),
                    PlanKind::Adaptive => Ok(release_rdp),
                }
            }
            // A release has a cost if and only if it has noise. A mismatch means that the caller did not compute the
            // cost for the job's privacy mode.
            _ => Err(BudgetError::BadCost),
        }
    }

    /// Returns whether an attempt uses no reserved release: it sends only zeros, or the noisy vector for which its round
    /// has already been charged.
    pub(super) fn is_free(&self, charge: &ChargeEntry) -> bool {
        let is_resent = self.is_round_charged(charge.round) && self.repeats_vector(charge);
        charge.empty || (self.grant.is_some() && is_resent)
    }

    /// Charges an attempt. A rejected charge changes nothing.
    pub(super) fn charge_attempt(
        &mut self,
        charge: &ChargeEntry,
        rdp: f64,
    ) -> Result<(), BudgetError> {
        let not_reserved = || BudgetError::NotReserved(charge.job.clone());
        let (round, attempt) = (charge.round, charge.attempt);
        let is_duplicate = match self.grant {
            Some(_) if charge.vector.is_empty() => self.attempts.contains_key(&(round, attempt)),
            // Without noise, the difference between two sums of a round would reveal the vector of an agency that is
            // in only one sum, or a change in the data. Only an identical vector may be sent again. The same rule holds
            // for an analysis with noise, whose reservation covers one vector per round.
            _ => self.attempts.contains_key(&(round, attempt)) || !self.repeats_vector(charge),
        };
        if is_duplicate {
            return Err(BudgetError::AlreadyCharged { job: charge.job.clone(), round, attempt });
        }
        // The cost must be positive if and only if the job has noise and the attempt uses a reserved release.
        let is_free = self.is_free(charge);
        if (self.grant.is_some() && !is_free) != (rdp > 0.0) {
            return Err(BudgetError::BadCost);
        }
        let used = self.used(charge.kind);
        if let Some(grant) = self.grant.as_ref().filter(|_| !is_free) {
            let line = grant.lines.get(&charge.kind).ok_or_else(not_reserved)?;
            let spent = round_up(self.adaptive_rdp + rdp);
            if used >= self.allowed(charge.kind, line) {
                return Err(not_reserved());
            }
            match grant.plan {
                PlanKind::Static if rdp != line.each => return Err(BudgetError::BadCost),
                PlanKind::Adaptive if rdp > line.each || spent > grant.rdp => {
                    return Err(not_reserved());
                }
                PlanKind::Static => {}
                PlanKind::Adaptive => self.adaptive_rdp = spent,
            }
        }
        self.used.insert(charge.kind, used + u32::from(!is_free));
        if !charge.empty {
            self.tables.insert((charge.kind, charge.table.clone()));
        }
        let (kind, payload, vector) = (charge.kind, charge.payload.clone(), charge.vector.clone());
        self.attempts
            .insert((round, attempt), ChargedAttempt { kind, payload, sent: false, vector });
        Ok(())
    }

    pub(super) fn used(&self, kind: Operation) -> u32 {
        self.used.get(&kind).copied().unwrap_or(0)
    }

    /// Whether every earlier attempt of a charge's round had the same vector.
    fn repeats_vector(&self, charge: &ChargeEntry) -> bool {
        let has_same_vector =
            |attempt: &ChargedAttempt| !charge.vector.is_empty() && attempt.vector == charge.vector;
        self.round_attempts(charge.round).all(has_same_vector)
    }

    pub(super) fn round_attempts(&self, round: u32) -> impl Iterator<Item = &ChargedAttempt> {
        self.attempts.range((round, 0)..=(round, u16::MAX)).map(|(_, attempt)| attempt)
    }
}
