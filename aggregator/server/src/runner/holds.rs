//! Keeps the stored hold of a job consistent with its coordinator. This module must stay independent of why a job
//! holds itself.

use tributary_control_plane::audit::AuditEvent;
use tributary_store::StoreError;
use tributary_store::access::revoked_members::is_detached;

use super::Runner;
use crate::blocking;

impl Runner {
    /// Tells the coordinator how much weight its rounds need, and without which agencies a user has let it go on.
    pub(super) async fn load_required_weight(&mut self) -> Result<(), StoreError> {
        let store = &self.context.writer.store;
        if let Some(share) = self.coordinator.job().spec().training.min_weight_share {
            let excused = store.excused_agencies(&self.id).await?;
            self.coordinator.require_weight(self.clock.now(), share, &excused);
        }
        Ok(())
    }

    /// Lifts the job's own hold once a user has resumed the job. Also resumes a job whose submitter has left, once its
    /// agencies have approved it anew. A failure of the store is retried at the next tick.
    ///
    /// The store is read here, after this task's own writes, because the hub may miss a short hold.
    pub(super) async fn review_hold(&mut self) -> anyhow::Result<()> {
        if self.coordinator.missing_weight().is_some() && self.load_required_weight().await.is_err()
        {
            return Ok(());
        }
        self.has_lacked_consent |= self.coordinator.lacks_consent();
        let is_approved_anew = self.has_lacked_consent && !self.coordinator.lacks_agencies();
        let has_own_hold = self.coordinator.hold_cause().is_some();
        if !has_own_hold && !is_approved_anew {
            return Ok(());
        }
        let store = self.context.writer.store.clone();
        let queue = store.queue().await.unwrap_or_default();
        let Some(job) = queue.into_iter().find(|job| job.id == self.id) else { return Ok(()) };
        if !job.held {
            let Ok(accepted) = store.accepted_loss(&job.id).await else { return Ok(()) };
            if let Some(round) = accepted {
                self.coordinator.accept_fewer_records(round);
            }
            // The resumption may have excused agencies since they were read above.
            if self.load_required_weight().await.is_err() {
                return Ok(());
            }
            let now = self.clock.now();
            let effects = blocking(|| self.coordinator.lift_own_hold(now));
            self.apply_effects(effects).await?;
        } else if !has_own_hold && is_detached(&job.submitter) {
            if store.hold(&job.id, false).await.is_err() {
                return Ok(());
            }
            self.audit(AuditEvent::JobArranged { job: job.id, how: "released" }).await?;
        }
        self.has_lacked_consent = false;
        Ok(())
    }
}
