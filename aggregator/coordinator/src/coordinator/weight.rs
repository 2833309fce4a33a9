//! Keeps a job from spending its rounds and privacy budget without the agencies that have most of its weight, or without all
//! that offer one of its targets.
//!
//! An attempt begins only with the required share of the weight, and is cancelled if it loses that share before anybody has
//! paid. A paid attempt always finishes. Weights and offers are in the manifest, and must not depend on anything private.
//! The driver states the requirement. A simulation states none, and so goes on.

use tributary_job::{AttemptKind, RunnableJob};
use tributary_secagg::{NodeIndex, NodeSet, ServerOutput, ServerRound};
use tributary_wire::reasons::HoldCause;

use super::{Coordinator, Stage};
use crate::event::{Effect, Now};
use crate::progress::MissingWeight;

/// The number of consecutive paid rounds with too little weight after which a user must resume the job. Only another paid round
/// could show that uploads work again.
const MAX_UNDERWEIGHT_ROUNDS: u32 = 3;

/// Lets a share that equals the required one pass despite rounding.
const SHARE_TOLERANCE: f64 = 1e-9;

/// The reason for excluding an agency that had not accepted the job.
const EXCUSED_REASON: &str = "a user let the job begin without it";

/// The weight that a job's rounds need, and how they have recently lacked it.
#[derive(Debug)]
pub(super) struct WeightRule {
    /// By roster index.
    weights: Vec<f64>,
    min_share: f64,
    /// Each of several targets, with the agencies whose cards offered it.
    targets: Vec<(String, NodeSet)>,
    /// The agencies without which a user has let the job go on. They count only while they take part.
    excused: NodeSet,
    /// The agencies that the latest attempt lost, if that left too little weight.
    pub(super) dropouts: NodeSet,
    underweight_rounds: u32,
    /// Since when no attempt can begin for lack of weight, in monotonic milliseconds.
    lacking_since: Option<u64>,
}

impl WeightRule {
    pub(super) fn for_job(job: &RunnableJob) -> Self {
        let (roster, training) = (&job.manifest().roster, &job.spec().training);
        Self {
            weights: roster
                .iter()
                .map(|entry| training.agency_weight(entry.declared_records))
                .collect(),
            min_share: 0.0,
            targets: list_offers(job),
            excused: NodeSet::new(job.roster().size()),
            dropouts: NodeSet::new(job.roster().size()),
            underweight_rounds: 0,
            lacking_since: None,
        }
    }

    /// Whether these agencies have the required share of the weight, and offer every target that the job waits for.
    pub(super) fn is_met_by(&self, nodes: &NodeSet) -> bool {
        self.has_share(nodes) && self.targets_without(nodes).next().is_none()
    }

    fn has_share(&self, nodes: &NodeSet) -> bool {
        self.share_of(nodes) + SHARE_TOLERANCE >= self.min_share
    }

    /// Returns the targets that none of these agencies offers, unless all that do are excused. A job that needs no weight waits
    /// for no target either.
    fn targets_without(&self, nodes: &NodeSet) -> impl Iterator<Item = &(String, NodeSet)> {
        self.targets.iter().filter(move |(_, offering)| {
            self.min_share > 0.0
                && offering.intersection(nodes).is_empty()
                && !offering.is_subset(&self.excused)
        })
    }

    /// Returns the agencies that a user would have to excuse. If only targets are lacking, these are the ones that offer them.
    fn awaited_by(&self, nodes: &NodeSet) -> NodeSet {
        let missing = self.missing_from(nodes);
        if !self.has_share(nodes) {
            return missing;
        }
        let none = NodeSet::new(nodes.roster_size());
        let offering = self.targets_without(nodes).fold(none, |all, (_, own)| all.union(own));
        missing.intersection(&offering)
    }

    fn share_of(&self, nodes: &NodeSet) -> f64 {
        let total = |set: &NodeSet| -> f64 {
            set.iter().filter_map(|node| self.weights.get(usize::from(node.0))).sum()
        };
        let (present, missing) = (total(nodes), total(&self.missing_from(nodes)));
        if missing > 0.0 { present / (present + missing) } else { 1.0 }
    }

    fn missing_from(&self, nodes: &NodeSet) -> NodeSet {
        NodeSet::full(nodes.roster_size()).difference(nodes).difference(&self.excused)
    }
}

/// Returns each target of a job that accounts for its targets, with the agencies that offer it.
fn list_offers(job: &RunnableJob) -> Vec<(String, NodeSet)> {
    let (spec, roster) = (job.spec(), &job.manifest().roster);
    let with_agencies = |target: &String| {
        let entries = (0..).map(NodeIndex).zip(roster);
        let offering = entries.filter(|(_, entry)| spec.data.is_offered_by(target, &entry.agency));
        (target.clone(), NodeSet::from_nodes(job.roster().size(), offering.map(|(node, _)| node)))
    };
    let targets = spec.data.label.columns().filter(|_| job.accounts_for_targets());
    targets.map(with_agencies).collect()
}

impl Coordinator {
    /// Makes every further attempt need `min_share` of the weight, but not the `excused` agencies. The driver stores both,
    /// and calls this again after a restart or a change. A waiting job goes on at the next tick.
    pub fn require_weight(&mut self, now: Now, min_share: f64, excused: &[String]) {
        let excused = excused.iter().filter_map(|name| self.manifest().index_of(name));
        let excused = NodeSet::from_nodes(self.job.roster().size(), excused.map(NodeIndex));
        if let Stage::Waiting { not_before, .. } = &mut self.stage
            && excused != self.weight.excused
        {
            *not_before = now.millis;
        }
        (self.weight.min_share, self.weight.excused) = (min_share, excused);
    }

    /// Returns the agencies whose weight or targets the job lacks, provided that the others are numerous enough to go on alone.
    pub fn missing_weight(&self) -> Option<MissingWeight> {
        let u_min = usize::from(self.job.plan().thresholds.u_min);
        let is_failing = self.keeps_failing() || self.hold_cause() == Some(HoldCause::Dropouts);
        let mut available = match &self.stage {
            Stage::Offering { .. } if self.can_exclude(0) => self.present(),
            // Agencies without usable keys would agree on new ones.
            Stage::Waiting { .. } if self.lacks_usable_keys() => self.present(),
            Stage::Waiting { .. } => self.cohort(),
            Stage::Running(attempt) => attempt.cohort.clone(),
            Stage::Offering { .. } | Stage::Keying { .. } | Stage::Ended { .. } => return None,
        };
        if is_failing {
            available = available.difference(&self.weight.dropouts);
        }
        if available.len() < u_min || self.weight.is_met_by(&available) {
            return None;
        }
        let expected = self.with_preparing(&available);
        Some(MissingWeight {
            agencies: self.names(&self.weight.awaited_by(&expected)),
            available_share: self.weight.share_of(&available),
            required_share: self.weight.min_share,
            targets: self.weight.targets_without(&expected).map(|(name, _)| name.clone()).collect(),
        })
    }

    /// Adds the agencies that prepare an offered job's records but cannot supply the missing weight, beginning with the
    /// lightest. A user who goes on without the missing agencies would otherwise exclude these too, for the whole job.
    fn with_preparing(&self, available: &NodeSet) -> NodeSet {
        let members = (0..).map(NodeIndex).zip(&self.members).zip(&self.weight.weights);
        let mut preparing: Vec<_> = members
            .filter(|((_, member), _)| self.is_offered() && member.is_preparing())
            .map(|((node, _), weight)| (node, *weight))
            .collect();
        preparing.sort_by(|one, other| one.1.total_cmp(&other.1));
        let mut expected = available.clone();
        for (node, _) in preparing {
            expected.insert(node);
            if self.weight.is_met_by(&expected) {
                expected.remove(node);
                break;
            }
        }
        expected
    }

    /// Whether these agencies are enough for an attempt, in number and in weight, and no other is about to return.
    pub(super) fn are_enough(&self, nodes: &NodeSet) -> bool {
        nodes.len() >= usize::from(self.job.plan().thresholds.u_min)
            && self.weight.is_met_by(nodes)
            && !self.awaits_refresh()
    }

    /// Holds a job that has waited for weight for one protocol step. A node's restart thus notifies nobody.
    pub(super) fn hold_if_weight_is_missing(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let is_blocked = !self.is_offered() && self.lacks_agencies();
        let Some(missing) = self.missing_weight().filter(|_| is_blocked) else {
            self.weight.lacking_since = None;
            return;
        };
        if now.millis >= *self.weight.lacking_since.get_or_insert(now.millis) + self.timeouts.step {
            self.begin_hold(now, &missing.to_string(), effects);
        }
    }

    /// Begins the job if its offer waits only for excused agencies.
    pub(super) fn begin_without_excused(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.is_offered() || self.halted.is_some() {
            return;
        }
        let settled = self.present().union(&self.excluded());
        let awaited = NodeSet::full(self.job.roster().size()).difference(&settled);
        if !awaited.is_empty()
            && awaited.is_subset(&self.weight.excused)
            && self.can_exclude(awaited.len())
        {
            self.begin_without_absent(now, awaited.iter(), EXCUSED_REASON, effects);
        }
    }

    /// Tells the protocol of a dropout or a deadline through `proceed`, after which it may permit the uploads. Cancels the
    /// attempt instead if it is still unpaid, and would go on with too little weight.
    pub(super) fn go_on_without_dropouts(
        &mut self,
        now: Now,
        proceed: impl FnOnce(&mut ServerRound) -> Vec<ServerOutput>,
        effects: &mut Vec<Effect>,
    ) {
        let (can_repeat, u_min) = (self.has_extra_attempts(), self.job.plan().thresholds.u_min);
        let awaits_refresh = self.awaits_refresh();
        let Stage::Running(attempt) = &mut self.stage else { return };
        let dropouts = attempt.dropped.union(&attempt.late);
        let remaining = attempt.cohort.difference(&dropouts);
        let lacks_only_weight =
            remaining.len() >= usize::from(u_min) && !self.weight.is_met_by(&remaining);
        let outputs = if lacks_only_weight && can_repeat && !attempt.upload_granted {
            // Even a lasting failure must not end a job that a user could let go on.
            attempt.has_lasting_failure = false;
            attempt.cancelled_because = Some("too little weight remained without");
            self.weight.dropouts = dropouts;
            attempt.round.cancel()
        } else if awaits_refresh && can_repeat && !attempt.upload_granted {
            attempt.cancelled_because =
                Some("records are being prepared, so the attempt did not go on without");
            attempt.round.cancel()
        } else {
            proceed(&mut attempt.round)
        };
        self.apply_round_outputs(now, outputs, effects);
    }

    /// Holds the job if the round that was just certified is one of too many that lost their weight after they were paid for.
    pub(super) fn hold_if_weight_drops_out(
        &mut self,
        now: Now,
        (kind, cohort): (AttemptKind, &NodeSet),
        survivors: &NodeSet,
        effects: &mut Vec<Effect>,
    ) {
        if self.weight.is_met_by(survivors) {
            self.weight.dropouts = NodeSet::new(survivors.roster_size());
            if kind != AttemptKind::Empty {
                self.weight.underweight_rounds = 0;
            }
            return;
        }
        self.weight.dropouts = cohort.difference(survivors);
        self.weight.underweight_rounds += 1;
        let has_rounds_left = self.job.plan().next(self.state.outline()).is_some();
        if self.weight.underweight_rounds >= MAX_UNDERWEIGHT_ROUNDS && has_rounds_left {
            let why = format!(
                "{} rounds in a row had too little weight, because the upload of {} failed",
                self.weight.underweight_rounds,
                self.names(&self.weight.dropouts).join(", ")
            );
            self.hold_until_resumed(now, HoldCause::Dropouts, why, effects);
        }
    }
}
