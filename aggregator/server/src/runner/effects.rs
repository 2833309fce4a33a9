//! Applies the effects (database writes, outgoing frames and log messages) that a job's coordinator returns. They are
//! applied in order, so that state is durable before frames are sent.

use std::time::{Duration, Instant};

use tributary_control_plane::audit::AuditEvent;
use tributary_control_plane::jobs::reasons;
use tributary_coordinator::bridge::frame_bytes;
use tributary_coordinator::record::KIND_ABORT;
use tributary_coordinator::{DurableUpdate, Effect};
use tributary_secagg::NodeIndex;
use tributary_store::{CertifiedState, Commit, FailureCause, JobState, StoreError};
use tributary_wire::session::ToNode;

use super::Runner;
use super::messages::Report;
use super::scratch::StoredBlob;

/// Maximum age of the stored progress that `tributary aggregator status` shows while a round runs.
const MAX_PROGRESS_AGE: Duration = Duration::from_secs(1);

impl Runner {
    pub(super) async fn apply_effects(&mut self, effects: Vec<Effect>) -> anyhow::Result<()> {
        for effect in effects {
            if self.is_over {
                break;
            }
            if let Some((node, mut frames)) = self.bridge.frames(&effect) {
                if let (Effect::Offer(_), Some(agency)) = (&effect, self.agency_name(node))
                    && let Some(link) = self.links.get(agency)
                {
                    frames.splice(..0, link.study_offers.iter().cloned());
                }
                self.send(node, frames);
                continue;
            }
            match effect {
                Effect::Persist(update) => self.persist(*update).await?,
                Effect::Disconnect(node, reason) => self.abort_session(node, Some(reason)),
                Effect::Finished { complete, reason } => {
                    let state = job_state(complete);
                    tracing::info!(job = %self.id, %state, %reason, "job is over");
                    self.finish(complete);
                }
                Effect::Note(text) => tracing::warn!(job = %self.id, "{text}"),
                _ => {}
            }
        }
        self.update_metrics();
        Ok(())
    }

    fn finish(&mut self, complete: bool) {
        self.is_over = true;
        let metrics = &self.context.writer.metrics;
        if self.is_query() {
            metrics.query_ended(complete, self.started_at.elapsed())
        } else {
            metrics.job_ended(complete)
        }
    }

    /// Makes a step (one update of the job's state by its coordinator) durable. If the coordinator attached a
    /// checkpoint of the job log, which it does for steps that cannot be undone, also sends that checkpoint to all
    /// connected agencies.
    async fn persist(&mut self, mut update: DurableUpdate) -> anyhow::Result<()> {
        update.progress =
            update.progress.map(|now| self.pace.measure(self.started_at.elapsed(), now));
        let (head, has_lost_rounds) =
            (update.checkpoint.as_ref(), self.coordinator.has_lost_rounds());
        let checkpoint = head.and_then(|head| self.bridge.checkpoint(head, has_lost_rounds));
        let is_recovery = update.recovered.is_some();
        let aborted = update.entries.iter().any(|entry| entry.kind == KIND_ABORT);
        let (certified, finished) = (update.certified.is_some(), update.finished.clone());
        let was_held = std::mem::replace(&mut self.is_own_hold_stored, update.has_own_hold);
        let commit = Commit {
            holds: update.has_own_hold && !was_held,
            sources: std::mem::take(&mut self.sources.pending),
            ..commit_from_update(update)?
        };
        if let Some(progress) = &commit.progress {
            self.stored_progress.clone_from(progress);
            self.progress_stored_at = Instant::now();
        }
        if !self.commit(commit).await? {
            return Ok(());
        }
        if let Some((complete, reason)) = finished {
            self.audit(AuditEvent::JobEnded { job: self.id.clone(), complete, reason }).await?;
        }
        let (metrics, is_training) = (&self.context.writer.metrics, !self.is_query());
        if certified && is_training && !is_recovery {
            metrics.round_certified(self.round_started_at.elapsed());
        }
        if aborted && is_training {
            metrics.attempt_failed();
        }
        if certified {
            self.round_started_at = Instant::now();
            self.bridge.drop_start_state();
        }
        if let Some(frame) = checkpoint {
            self.node_indices().for_each(|node| self.send(node, vec![frame.clone()]));
        }
        Ok(())
    }

    /// Writes one update of the job's state to the store, and returns whether the update is durable. If the commit
    /// fails for a reason that affects only this job, marks the job as failed and notifies its agencies that the job
    /// has ended.
    ///
    /// # Errors
    /// If the store fails in a way that is not specific to this job, or another process owns the job.
    pub(super) async fn commit(&mut self, commit: Commit<StoredBlob>) -> anyhow::Result<bool> {
        self.clock.begin_wait();
        let stored = self.context.writer.commit(&self.id, commit).await;
        self.clock.end_store_wait();
        let reason = match stored {
            Ok(()) => return Ok(true),
            Err(error @ StoreError::NotOwner(_)) => return Err(error.into()),
            Err(error) if error.failure_cause() != FailureCause::Operation => {
                return Err(error.into());
            }
            Err(error) => format!("an update of this job's state cannot be stored: {error}"),
        };
        self.context.writer.fail(&self.id, reason.clone()).await?;
        for node in self.node_indices() {
            let end =
                Effect::End { node, complete: false, reason: reason.clone(), certificate: None };
            if let Some((node, frames)) = self.bridge.frames(&end) {
                self.send(node, frames);
            }
        }
        self.finish(false);
        Ok(false)
    }

    pub(super) async fn audit(&mut self, event: AuditEvent) -> anyhow::Result<()> {
        self.clock.begin_wait();
        self.context.writer.audit(event).await?;
        self.clock.end_store_wait();
        Ok(())
    }

    /// Stores the progress that `tributary aggregator status` shows. Writes are throttled, because a delay is harmless.
    pub(super) async fn store_progress(&mut self) -> anyhow::Result<()> {
        // Measure at every tick, so that the pace also sees waits that are shorter than the interval between writes.
        let progress = self.pace.measure(self.started_at.elapsed(), self.coordinator.progress());
        if self.is_over || self.progress_stored_at.elapsed() < MAX_PROGRESS_AGE {
            return Ok(());
        }
        self.progress_stored_at = Instant::now();
        let text = serde_json::to_string(&progress)?;
        if self.stored_progress != text {
            self.stored_progress.clone_from(&text);
            self.commit(Commit { progress: Some(text), ..Commit::default() }).await?;
        }
        Ok(())
    }

    /// Updates the metrics of a training job.
    fn update_metrics(&mut self) {
        if self.is_query() || self.is_over {
            return;
        }
        let (metrics, stage) = (&self.context.writer.metrics, self.coordinator.stage());
        if stage != self.stage {
            metrics.phase_ended(self.stage, self.stage_started_at.elapsed());
            (self.stage, self.stage_started_at) = (stage, Instant::now());
        }
        let (round, plan) = (self.coordinator.state().completed, self.coordinator.job().plan());
        metrics.job(&self.id, round, plan.rounds);
        metrics.job_paused(&self.id, self.coordinator.pause().as_ref());
    }

    pub(super) fn send(&mut self, node: NodeIndex, frames: Vec<ToNode>) {
        let link = self.agency_name(node).and_then(|agency| self.links.get(agency));
        let Some(queue) = link.and_then(|link| link.frames.upgrade()) else { return };
        for frame in frames {
            self.context.writer.metrics.sent(frame_bytes(&frame));
            if queue.try_send(frame).is_err() {
                // The node has disconnected or is too slow.
                return self.abort_session(node, None);
            }
        }
    }

    /// Asks the hub to close an agency's session. The hub, which owns all sessions, then notifies all of the agency's
    /// jobs, including this one.
    fn abort_session(&mut self, node: NodeIndex, why: Option<String>) {
        let agency = self.agency_name(node).map(str::to_owned);
        if let Some(link) = agency.and_then(|agency| self.links.remove(&agency)) {
            self.context.report(Report::AbortSession {
                agency: link.agency,
                session: link.session,
                why,
            });
        }
    }

    fn agency_name(&self, node: NodeIndex) -> Option<&str> {
        Some(&self.coordinator.manifest().roster.get(usize::from(node.0))?.agency)
    }

    fn node_indices(&self) -> impl Iterator<Item = NodeIndex> + use<> {
        (0..self.coordinator.manifest().roster.len() as u16).map(NodeIndex)
    }
}

fn job_state(complete: bool) -> JobState {
    if complete { JobState::Done } else { JobState::Failed }
}

/// Converts a coordinator's update to a store commit.
pub(super) fn commit_from_update(update: DurableUpdate) -> anyhow::Result<Commit<StoredBlob>> {
    let log_entries = update
        .entries
        .iter()
        .map(|e| Ok((e.sequence, e.to_line()?)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let progress = update.progress.as_ref().map(serde_json::to_string).transpose()?;
    let (sum, certified) = match update.certified {
        Some(c) => {
            let sum = match &update.recovered {
                Some(lost) => lost.state_round.map(|round| (round, StoredBlob(c.state.clone()))),
                None => Some((c.round, StoredBlob(c.sum))),
            };
            let bytes = StoredBlob(c.state);
            (sum, Some(CertifiedState { round: c.round, bytes, certificate: c.certificate }))
        }
        None => (None, None),
    };
    let state = update.finished.map(|(complete, reason)| (job_state(complete), reason));
    Ok(Commit {
        state,
        reason_code: update.end_reason.as_ref().and_then(reasons::encode),
        progress,
        snapshot: update.snapshot,
        log_entries,
        sum,
        small_sums: update.recovered.into_iter().flat_map(|lost| lost.sums).collect(),
        certified,
        ..Commit::default()
    })
}
