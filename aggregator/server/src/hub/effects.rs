//! Carrying out what the coordinator wants, in order: durable first, then sent.

use std::time::{Duration, Instant};

use tributary_job::Slot;
use tributary_round::bridge::frame_bytes;
use tributary_round::record::KIND_ABORT;
use tributary_round::{DurableUpdate, Effect};
use tributary_secagg::NodeIndex;
use tributary_store::{CertifiedState, Commit, JobState};
use tributary_wire::session::{SessionRefusalCode, ToNode};

use super::Hub;
use super::scratch::StoredBlob;
use crate::audit::Act;

/// How old the progress that `status` shows may be while a round runs.
const PROGRESS_AGE: Duration = Duration::from_secs(1);

impl Hub {
    pub(super) async fn carry_out(
        &mut self,
        slot: Slot,
        effects: Vec<Effect>,
    ) -> anyhow::Result<()> {
        for effect in effects {
            let Some(job) = self.jobs.get(slot) else { return Ok(()) };
            if let Some((node, mut frames)) = job.bridge.frames(&effect) {
                // An agency that has yet to hear of the job's study would refuse the job for good.
                if matches!(effect, Effect::Offer(_))
                    && let Some(study) = self.studies.offer_for(&job.coordinator.manifest().spec)
                {
                    frames.insert(0, study);
                }
                self.send(slot, node, frames);
                continue;
            }
            match effect {
                Effect::Persist(update) => self.persist(slot, *update).await?,
                Effect::Disconnect(node, reason) => {
                    if let Some(agency) = self.agency(slot, node) {
                        tracing::warn!(%agency, %reason, "session closed");
                        if let Some(session) = self.sessions.remove(&agency) {
                            session.refuse(SessionRefusalCode::BadFrame, &reason);
                            self.metrics.session_closed(&agency);
                            // The other job has to hear of it.
                            self.broken.push(agency);
                        }
                    }
                }
                Effect::Finished { complete, reason } => {
                    let state = job_state(complete);
                    tracing::info!(job = %job.id, %state, %reason, "job is over");
                    self.forget(slot, complete);
                }
                Effect::Note(text) => tracing::warn!(job = %job.id, "{text}"),
                _ => {}
            }
        }
        Ok(())
    }

    /// Empties the slot of a job that is over.
    pub(super) fn forget(&mut self, slot: Slot, complete: bool) {
        let Some(job) = self.jobs.slot(slot).take() else { return };
        match slot {
            Slot::Training => self.metrics.job_over(complete),
            Slot::Question => {
                self.question_over = true;
                self.metrics.question_over(complete, job.began.elapsed());
            }
        }
    }

    /// Makes a step durable; then every agency that is there gets the new head of the record, if the
    /// step is one that nobody may take back.
    async fn persist(&mut self, slot: Slot, update: DurableUpdate) -> anyhow::Result<()> {
        let Some(job) = self.jobs.get_mut(slot) else { return Ok(()) };
        let checkpoint = update.checkpoint.as_ref().and_then(|head| job.bridge.checkpoint(head));
        let aborted = update.entries.iter().any(|entry| entry.kind == KIND_ABORT);
        let certified = update.certified.is_some();
        if update.progress.is_some() {
            job.progress_at = Instant::now();
        }
        let id = job.id.clone();
        let ended = update.finished.clone().map(|(complete, reason)| Act::JobEnded {
            job: id.clone(),
            complete,
            reason,
        });
        let sources = std::mem::take(&mut job.sources.new);
        if let Err(error) = self.commit(&id, &Commit { sources, ..commit_of(update)? }).await {
            return self.cannot_store(&id, error).await;
        }
        if let Some(event) = ended {
            self.note(event).await?;
        }
        let Some(job) = self.jobs.get_mut(slot) else { return Ok(()) };
        if certified {
            if slot == Slot::Training {
                self.metrics.round_certified(job.since_round.elapsed());
            }
            job.since_round = Instant::now();
            job.bridge.begun();
        }
        if aborted && slot == Slot::Training {
            self.metrics.attempt_failed();
        }
        if let Some(frame) = checkpoint {
            for node in 0..job.coordinator.manifest().roster.len() as u16 {
                self.send(slot, NodeIndex(node), vec![frame.clone()]);
            }
        }
        Ok(())
    }

    /// What `status` shows follows the phases of a round; not being written at once costs nothing.
    pub(super) async fn show_progress(&mut self, slot: Slot) -> anyhow::Result<()> {
        let Some(job) = self.jobs.get_mut(slot) else { return Ok(()) };
        if job.progress_at.elapsed() < PROGRESS_AGE {
            return Ok(());
        }
        job.progress_at = Instant::now();
        let text = serde_json::to_string(&job.coordinator.progress())?;
        if job.progress_said == text {
            return Ok(());
        }
        job.progress_said.clone_from(&text);
        let (id, commit) = (job.id.clone(), Commit { progress: Some(text), ..Commit::default() });
        match self.commit(&id, &commit).await {
            Ok(()) => Ok(()),
            Err(error) => self.cannot_store(&id, error).await,
        }
    }

    /// Tells the metrics where the job stands that trains.
    pub(super) fn watch(&mut self) {
        let Some(job) = &mut self.jobs.training else { return self.metrics.no_job() };
        let stage = job.coordinator.stage();
        if stage != job.stage {
            self.metrics.phase_over(job.stage, job.since_stage.elapsed());
            (job.stage, job.since_stage) = (stage, Instant::now());
        }
        let (round, planned) = (job.coordinator.state().completed, job.coordinator.job().plan());
        self.metrics.job(&job.id, round, planned.rounds);
    }

    pub(super) fn send(&mut self, slot: Slot, node: NodeIndex, frames: Vec<ToNode>) {
        let Some(agency) = self.agency(slot, node) else { return };
        let Some(session) = self.sessions.get(&agency) else { return };
        for frame in frames {
            self.metrics.sent(frame_bytes(&frame));
            if session.frames.try_send(frame).is_err() {
                // Gone, or too slow to be waited for: its session task ends when the queue goes.
                tracing::warn!(%agency, "the agency does not take its frames; session closed");
                self.sessions.remove(&agency);
                self.metrics.session_closed(&agency);
                self.broken.push(agency);
                return;
            }
        }
    }

    fn agency(&self, slot: Slot, node: NodeIndex) -> Option<String> {
        let roster = &self.jobs.get(slot)?.coordinator.manifest().roster;
        Some(roster.get(usize::from(node.0))?.agency.clone())
    }
}

fn job_state(complete: bool) -> JobState {
    if complete { JobState::Done } else { JobState::Failed }
}

/// A coordinator's step as the store takes it.
pub fn commit_of(update: DurableUpdate) -> anyhow::Result<Commit<StoredBlob>> {
    let record = update
        .entries
        .iter()
        .map(|e| Ok((e.sequence, e.to_line()?)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let progress = update.progress.as_ref().map(serde_json::to_string).transpose()?;
    let (sum, certified) = match update.certified {
        Some(c) => {
            let sum = (c.round, StoredBlob(c.sum));
            let bytes = StoredBlob(c.state);
            (Some(sum), Some(CertifiedState { round: c.round, bytes, certificate: c.certificate }))
        }
        None => (None, None),
    };
    let state = update.finished.map(|(complete, reason)| (job_state(complete), reason));
    Ok(Commit {
        state,
        progress,
        snapshot: update.snapshot,
        record,
        sum,
        certified,
        ..Commit::default()
    })
}
