//! Secure rounds: choosing the cohort, carrying out the protocol's outputs, certifying the result.

use bytes::Bytes;
use tributary_job::{AttemptKind, AttemptPlan, StepError, Summands};
use tributary_secagg::{
    CHUNK_LANES, Digest, Fault, Limits, NodeIndex, NodeMessage, NodeSet, PackedSum, Party,
    ResultQc, RoundView, ServerOutput, ServerPhase, ServerRound,
};
use tributary_wire::reasons::{EndReason, HoldCause};

use super::{Attempt, Coordinator, Retries, Stage, TransferSizes, UploadTurns};
use crate::attempts::{AttemptError, NextAttempt};
use crate::event::{CertifiedOutcome, DurableUpdate, Effect, Now};
use crate::record::{KIND_ROUND, RoundEntry};

impl Coordinator {
    /// Starts the next attempt with all eligible nodes, or waits if they are too few.
    pub(super) fn begin_attempt(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let round = self.state.completed;
        let Some(operation) = self.job.plan().next(self.state.outline()).cloned() else {
            let reason = match self.attempt_policy.empty_rounds() {
                0 => self.completion_reason(),
                empty => format!(
                    "{}; training rounds that left the model unchanged: {empty}",
                    self.completion_reason()
                ),
            };
            return self.end(now, EndReason::Completed, reason, effects);
        };
        if let Some((_, why)) = self.hold.own.clone().filter(|_| !self.hold.is_patient) {
            return self.end(now, EndReason::Other, why, effects);
        }
        if self.draining || self.halted.is_some() {
            self.stage = Stage::Waiting { deadline: u64::MAX, not_before: u64::MAX };
            return;
        }
        if self.is_recovering() {
            self.await_agencies(now);
            return;
        }
        self.skip_used_attempts(&operation);
        if self.has_spent_attempts() {
            return self.end(now, EndReason::Other, self.describe_failures(), effects);
        }
        let plan = self.job.plan();
        let max_total_attempts = plan.rounds + self.job.spare_attempts();
        // A job without noise spends no privacy budget, so the plan's limit on total attempts does not apply to it.
        let is_limited = plan.privacy.is_some()
            && !plan.resends_vectors()
            && !self.attempt_policy.closes_evaluation(&operation);
        if is_limited && self.total_attempts >= max_total_attempts {
            let text = format!("all {max_total_attempts} attempts of the plan are spent");
            return self.end(now, EndReason::Other, text, effects);
        }
        let (cohort, needs_new_keys) = (self.cohort(), self.needs_new_keys());
        if !self.are_enough(&cohort) && !needs_new_keys {
            return self.wait_for_agencies(now, effects);
        }
        if self.lacks_turn || self.hold.awaits_user() {
            self.stage = Stage::Waiting { deadline: u64::MAX, not_before: u64::MAX };
            return;
        }
        if needs_new_keys {
            return self.start_epoch(now, effects);
        }
        let Some(facts) = self.epoch_facts.clone() else { return };
        if self.retries.interrupted.is_some() {
            let mut update = DurableUpdate::default();
            self.log_interrupted_attempt(&mut update, now);
            effects.push(self.persist(update));
        }
        // The hold of a round that keeps failing lasts until the round succeeds, so that it is announced only once.
        if !self.keeps_failing() {
            self.hold.since = None;
        }
        // Restarts of several parties in a row may cost several rounds, but do not show that the job is broken.
        if self.hold.is_patient && !self.retries.has_lasting_failure {
            self.attempt_policy.excuse_lost_attempt();
        }
        let attempt = self.next_attempt;
        // The number of possibly charged attempts beyond one per certified round.
        let repeated = self.total_attempts.saturating_sub(round);
        let next = NextAttempt {
            operation: &operation,
            number: attempt,
            cohort_size: cohort.len(),
            repeated,
        };
        let AttemptPlan { kind, operation, params_hash } = match self
            .attempt_policy
            .begin(&self.job, next)
        {
            Ok(chosen) => chosen,
            Err(error @ AttemptError::TooManyEmptyRounds(_)) if self.hold.is_patient => {
                self.hold_until_resumed(
                    now,
                    HoldCause::EmptyRounds,
                    self.with_last_failure(&error),
                    effects,
                );
                self.stage = Stage::Waiting { deadline: u64::MAX, not_before: u64::MAX };
                return effects.push(self.persist(DurableUpdate::default()));
            }
            Err(error) => {
                return self.end(now, EndReason::Other, self.with_last_failure(&error), effects);
            }
        };
        let view = RoundView {
            round,
            attempt,
            operation: operation.operation.code(),
            vector_len: operation.vector_len,
            lane_bits: operation.lanes(),
            state_hash: self.state.hash(),
            params_hash,
            previous: self.certificate.as_ref().map_or(Digest::ZERO, ResultQc::digest),
        };
        let bytes = u64::from(view.vector_len) * u64::from(view.lane_bits.bits()) / 8;
        let uploads = self.capacity.concurrent_uploads(bytes);
        let config = self.config.clone().with_uploads(uploads);
        let config = config.with_min_survivors(operation.min_survivors());
        let opened = ServerRound::open(&config, &facts, view, cohort.clone());
        let (server_round, outputs) = match opened {
            Ok(opened) => opened,
            Err(fault) => return self.end(now, EndReason::Other, fault.to_string(), effects),
        };
        self.next_attempt += 1;
        self.retries.uncounted += u16::from(self.is_free(kind));
        if self.job.plan().resends_vectors() {
            self.total_attempts = round + 1;
        } else {
            self.total_attempts += u32::from(kind != AttemptKind::Empty);
        }
        for member in &mut self.members {
            member.suspended_attempts = member.suspended_attempts.saturating_sub(1);
        }
        let roster_size = self.job.roster().size();
        self.stage = Stage::Running(Box::new(Attempt {
            round: server_round,
            attempt,
            kind,
            cohort: cohort.clone(),
            started: now.millis,
            phase: ServerPhase::Committing,
            phase_started: now.millis,
            deadline: now.millis + self.timeouts.train,
            sizes: TransferSizes {
                vector: bytes,
                chunk: operation.lanes().packed_bytes(CHUNK_LANES) as u64,
                state: self.job.state_bytes().1 as u64,
            },
            min_survivors: operation.min_survivors().max(self.job.plan().thresholds.u_min),
            quorum: self.job.plan().thresholds.quorum,
            costs_budget: operation.release().is_some() && kind != AttemptKind::Empty,
            bytes_up: 0,
            upload_granted: false,
            is_stored_as_unpaid: false,
            first_report: None,
            has_lasting_failure: false,
            cancelled_because: None,
            dropped: NodeSet::new(roster_size),
            left_after_grant: NodeSet::new(roster_size),
            late: NodeSet::new(roster_size),
            turns: UploadTurns::new(roster_size, uploads.get()),
            sent: Vec::new(),
            catching_up: NodeSet::new(roster_size),
            unmasked: None,
        }));
        self.persist_with_round(effects);
        self.bring_up_to_date(&cohort, effects);
        self.apply_round_outputs(now, outputs, effects);
    }

    /// Persists the attempt counters. If the previous round was just certified, they are written in the database
    /// transaction that stores that round's result.
    fn persist_with_round(&self, effects: &mut Vec<Effect>) {
        let newest = effects.iter_mut().rev().find_map(|effect| match effect {
            Effect::Persist(update) => Some(update),
            _ => None,
        });
        match newest.filter(|update| update.certified.is_some()) {
            Some(update) => self.complete_update(update),
            None => effects.push(self.persist(DurableUpdate::default())),
        }
    }

    /// Describes why the job is complete.
    fn completion_reason(&self) -> String {
        if self.job.plan().is_ended_by_fairness_verdict(self.state.outline()) {
            return "all rounds are certified except the attribution rounds, which the fairness verdict made unnecessary"
                .into();
        }
        if !self.job.plan().stops_early(self.state.outline()) {
            return crate::record::ALL_CERTIFIED.into();
        }
        let (rules, evaluations) =
            (self.job.plan().rules, self.state.outline().evaluations.as_ref());
        let evaluations_without_improvement =
            rules.zip(evaluations).map_or(0, |(rules, e)| rules.evaluate(&e.sums).stale);
        let metric = rules.map_or("the metric", |rules| rules.metric_name());
        let choice = self.job.plan().model_selection(self.state.outline());
        format!(
            "stopped early after {} of {} rounds: {metric} has not improved in {evaluations_without_improvement} \
             evaluations; the released model is the one after {} training rounds",
            self.state.completed,
            self.job.plan().rounds,
            choice.trained
        )
    }

    pub(super) fn on_round_frame(
        &mut self,
        now: Now,
        node: NodeIndex,
        frame: &[u8],
        effects: &mut Vec<Effect>,
    ) {
        let is_excluded = self.member(node).is_none_or(|m| m.excluded.is_some());
        let Stage::Running(attempt) = &mut self.stage else { return };
        if is_excluded {
            return;
        }
        let takes_part = attempt.cohort.contains(node) && !attempt.dropped.contains(node);
        if takes_part {
            attempt.bytes_up += frame.len() as u64;
        }
        // Decode first: a malformed frame is a fault even from a node outside the attempt.
        let limits = Limits::for_members(self.job.plan().thresholds.n);
        let message = match NodeMessage::decode(frame, &limits) {
            Ok(message) => message,
            Err(error) => {
                let what = format!("sent a frame that cannot be read: {error}");
                let fault = Fault::PeerMisbehaved { who: Party::Node(node), what };
                return self.on_fault(now, node, &fault, effects);
            }
        };
        // Ignore messages from nodes outside the attempt.
        if !takes_part {
            return;
        }
        // A frame of an earlier attempt is stale, not a fault.
        if message.context() != attempt.round.ctx() {
            return;
        }
        // Upload progress extends the deadline up to a hard limit, so that slow links are not cut off. A repeated
        // chunk is not progress.
        let next_chunk = attempt.round.upload_progress(node);
        let handled = attempt.round.handle(node, message);
        if next_chunk.is_some() && attempt.round.upload_progress(node) != next_chunk {
            attempt.on_chunk_received(now, node, self.timeouts);
        }
        match handled {
            Ok(outputs) => self.apply_round_outputs(now, outputs, effects),
            Err(Fault::Stale { .. }) => {}
            Err(fault) => self.on_fault(now, node, &fault, effects),
        }
    }

    pub(super) fn apply_round_outputs(
        &mut self,
        now: Now,
        outputs: Vec<ServerOutput>,
        effects: &mut Vec<Effect>,
    ) {
        self.renew_deadline(now);
        self.store_upload_grant(effects);
        let certified = outputs.iter().any(|o| matches!(o, ServerOutput::Certified(_)));
        // Persist the certified state before any node receives the certificate, and send the end of an attempt before
        // the start of the next.
        for output in &outputs {
            if let ServerOutput::Certified(round_certificate) = output {
                self.on_certified(now, round_certificate.clone(), effects);
            }
        }
        let mut aborted = None;
        for output in outputs {
            match output {
                ServerOutput::Send(..) | ServerOutput::SendAll(..) => self.send(output, effects),
                ServerOutput::Opened { sum, .. } => self.on_sum_unmasked(now, sum, effects),
                ServerOutput::Certified(_) => {}
                ServerOutput::Aborted(abort) => aborted = Some(abort),
                ServerOutput::Evicted { node, why, evidence } => {
                    self.on_evicted(now, node, &why, evidence.as_ref(), effects);
                }
            }
        }
        if let Some(abort) = aborted {
            self.on_aborted(now, &abort, effects);
        } else if certified {
            self.begin_attempt(now, effects);
        }
    }

    /// Sends a message to its connected recipients, encoding it only once.
    pub(super) fn send(&mut self, output: ServerOutput, effects: &mut Vec<Effect>) {
        let (nodes, message) = match output {
            ServerOutput::Send(node, message) => {
                (NodeSet::from_nodes(self.job.roster().size(), [node]), message)
            }
            ServerOutput::SendAll(nodes, message) => (nodes, message),
            _ => return,
        };
        let frame = message.frame();
        if let Stage::Running(attempt) = &mut self.stage {
            attempt.remember(&nodes, &message, &frame);
        }
        // Nodes that left during the key agreement receive none of its messages, even if they have reconnected.
        let left = match &self.stage {
            Stage::Keying { left, .. } => left.clone(),
            _ => NodeSet::new(self.job.roster().size()),
        };
        let nodes = nodes.difference(&left);
        let connected = |n: &NodeIndex| {
            self.member(*n).is_some_and(|m| m.connected && m.paused_since.is_none())
        };
        effects.extend(nodes.iter().filter(connected).map(|n| Effect::Secagg(n, frame.clone())));
    }

    /// Handles the unmasked sum by computing the next model state, which every survivor must also compute.
    fn on_sum_unmasked(&mut self, now: Now, sum: PackedSum, effects: &mut Vec<Effect>) {
        let Stage::Running(attempt) = &self.stage else { return };
        let Some(survivors) = attempt.round.survivors() else { return };
        let summands = self.job.summands(attempt.kind, survivors.iter().map(|node| node.0.into()));
        match self.job.apply_spooled(&self.state, &sum, summands, &self.scratch) {
            Ok(next) => {
                let Stage::Running(attempt) = &mut self.stage else { return };
                let hash = next.hash();
                attempt.unmasked = Some((sum, next));
                let outputs = attempt.round.provide_state(hash);
                self.apply_round_outputs(now, outputs, effects);
            }
            Err(StepError::Scratch(error)) => self.halt_on_scratch_error(&error, effects),
            Err(error) => self.end(now, EndReason::Other, error.to_string(), effects),
        }
    }

    fn on_certified(&mut self, now: Now, round_certificate: ResultQc, effects: &mut Vec<Effect>) {
        let Some(attempt) = self.take_attempt(now) else { return };
        let survivors = attempt.round.survivors().cloned();
        let (Some((sum, next)), Some(survivors)) = (attempt.unmasked, survivors) else { return };
        let round = self.state.completed;
        let Some(operation) = self.job.plan().operation(round) else { return };
        if operation.may_have_remarks() {
            let summands = Summands::new(attempt.kind, survivors.len());
            let remarks = operation.remarks(self.job.spec(), &sum.unpack(), summands);
            effects.extend(remarks.into_iter().map(Effect::Note));
        }
        let operation = operation.operation;
        let certificate = round_certificate.encode();
        let dropped = attempt.cohort.iter().filter(|n| !survivors.contains(*n));
        let entry = RoundEntry {
            round,
            attempt: attempt.attempt,
            attempt_kind: attempt.kind,
            operation: operation.name().to_owned(),
            cohort: self.names(&attempt.cohort),
            survivors: self.names(&survivors),
            dropped: dropped.map(|n| self.name(n)).collect(),
            ctx: round_certificate.context.to_string(),
            sum_root: round_certificate.sum_root.to_string(),
            state_hash: round_certificate.state_hash.to_string(),
            certificate: hex::encode(&certificate),
            bytes_up: attempt.bytes_up,
            millis: now.millis.saturating_sub(attempt.started),
            late: self.names(&attempt.late),
            gone: self.names(&attempt.left_after_grant),
        };
        self.suspend(&attempt.late.union(&attempt.left_after_grant));
        self.attempt_policy.record_certified(&entry);
        if attempt.kind == AttemptKind::Empty {
            let outcome = if entry.is_lost_evaluation() { "unmeasured" } else { "unchanged" };
            let text = format!(
                "round {round} leaves the model {outcome}: its attempt failed after privacy budget may have been charged"
            );
            effects.push(Effect::Note(text));
        }
        self.state = next;
        self.certificate = Some(round_certificate);
        (self.next_attempt, self.retries, self.hold.since) = (0, Retries::default(), None);
        self.hold_if_weight_drops_out(now, (attempt.kind, &attempt.cohort), &survivors, effects);
        self.hold_if_records_are_lost(now, effects);
        self.hold_if_rows_do_not_fit(now, effects);
        self.recovery.is_current = true;
        self.survivors_last = entry.survivors.clone();
        for (index, member) in (0..).zip(&mut self.members) {
            member.missed_rounds += u32::from(!survivors.contains(NodeIndex(index)));
        }
        for node in survivors.iter().filter(|n| !attempt.dropped.contains(*n)) {
            if let Some(member) = self.members.get_mut(usize::from(node.0)) {
                member.resume.completed = Some(self.state.completed);
            }
        }
        let mut update = DurableUpdate {
            certified: Some(CertifiedOutcome {
                round,
                sum: sum.packed(),
                state: self.state.bytes(),
                certificate,
            }),
            ..DurableUpdate::default()
        };
        self.append_entry(
            &mut update,
            now,
            KIND_ROUND,
            serde_json::to_value(&entry).unwrap_or_default(),
        );
        self.checkpoint = Some(self.chain.head().clone());
        effects.push(self.persist(update));
    }

    pub(super) fn take_attempt(&mut self, now: Now) -> Option<Attempt> {
        let waiting = Stage::Waiting { deadline: u64::MAX, not_before: 0 };
        match std::mem::replace(&mut self.stage, waiting) {
            Stage::Running(attempt) => {
                // `last_attempt_millis` sets how much time other jobs get before this job's next turn. Ignore attempts
                // with dropouts, whose duration may include waiting for a silent agency.
                if attempt.late.is_empty() && attempt.dropped.is_empty() {
                    self.last_attempt_millis = now.millis.saturating_sub(attempt.started);
                }
                Some(*attempt)
            }
            other => {
                self.stage = other;
                None
            }
        }
    }

    /// Sends the newest certified state to cohort members that missed rounds. Before the first certified round, sends
    /// the predecessor's model instead, if this job continues another job.
    pub(super) fn bring_up_to_date(&mut self, cohort: &NodeSet, effects: &mut Vec<Effect>) {
        let completed = self.state.completed;
        let certificate = self.certificate.as_ref().map(ResultQc::encode);
        if certificate.is_none() && self.job.manifest().start.is_none() {
            return;
        }
        // Encode the state once and share it among all recipients.
        let mut encoded = None;
        for node in cohort.iter() {
            let Some(member) = self.members.get_mut(usize::from(node.0)) else { continue };
            if member.resume.completed == Some(completed) {
                continue;
            }
            member.resume.completed = Some(completed);
            let received = member.resume.state.take();
            if let Stage::Running(attempt) = &mut self.stage {
                attempt.catching_up.insert(node);
            }
            let Some(certificate) = certificate.clone() else {
                effects.push(Effect::Start(node, received));
                continue;
            };
            let state =
                match encoded.get_or_insert_with(|| self.state.bytes().to_vec().map(Bytes::from)) {
                    Ok(state) => state.clone(),
                    Err(error) => return self.halt_on_scratch_error(error, effects),
                };
            effects.push(Effect::State { node, completed, state, certificate, received });
        }
    }

    /// Ends the job if too few agencies could ever take part again. Returns whether it did.
    pub(super) fn end_if_too_few(&mut self, now: Now, effects: &mut Vec<Effect>) -> bool {
        let u_min = usize::from(self.job.plan().thresholds.u_min);
        let can_return = |n: &NodeIndex| self.member(*n).is_some_and(|m| m.excluded.is_none());
        let candidates = if self.can_renew_keys() {
            NodeSet::full(self.job.roster().size())
        } else {
            self.epoch_members()
        };
        if candidates.iter().filter(can_return).count() >= u_min {
            return false;
        }
        let mut text = format!("fewer than {u_min} agencies are left that could take part");
        let exclusions = self.describe_exclusions();
        if !exclusions.is_empty() {
            text += &format!(" ({exclusions})");
        }
        self.end(now, EndReason::Other, text, effects);
        true
    }
}
