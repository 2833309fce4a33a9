//! Breaks deadlocks in which each job has reserved, at some agency, privacy budget or memory that another job needs.
//!
//! Nodes of this software version resolve such a deadlock themselves, but nodes of older versions cannot release a
//! reservation.

use std::time::{Duration, Instant};

use tributary_coordinator::precedence::{Claim, find_deadlock};

use crate::hub::Hub;
use crate::runner::messages::Command;

/// A suspected deadlock whose jobs have been offered to the nodes again to confirm it.
pub(in crate::hub) struct SuspectedDeadlock {
    /// The job with the lower priority, which fails if the deadlock is confirmed.
    younger: String,
    /// Each blocked job, with the sequence number of the command that repeats its offer.
    reoffered: Vec<(String, u64)>,
    since: Instant,
}

impl Hub {
    /// Repeats the offers of jobs that wait for each other, and fails the younger job if the nodes' replies confirm the
    /// deadlock.
    pub(in crate::hub) async fn break_deadlock(&mut self) -> anyhow::Result<()> {
        // Compute `was_offered_again` before reading the jobs' reservations (`claims`), so that the reservations are at
        // least as recent as the repeated offers.
        let was_offered_again = self.suspected_deadlock.as_ref().is_some_and(|suspected| {
            suspected.reoffered.iter().all(|(id, command)| {
                self.jobs.iter().all(|job| job.id != *id || job.view().commands_handled >= *command)
            })
        });
        let claims = self.claims();
        // A deadlock needs at least two jobs whose offers some agency has answered with `busy`.
        if claims.iter().filter(|(_, claim)| !claim.busy.is_empty()).count() < 2 {
            return Ok(());
        }
        let (ids, claims): (Vec<String>, Vec<Claim>) =
            claims.into_iter().map(|(id, claim)| (id, Claim::clone(&claim))).unzip();
        let Some(deadlock) = find_deadlock(&claims) else { return Ok(()) };
        let (younger, older) = (&ids[deadlock.younger], &ids[deadlock.older]);
        let timeout = Duration::from_millis(self.timeouts.step);
        let is_suspected = self.suspected_deadlock.as_ref().is_some_and(|suspected| {
            suspected.younger == *younger && suspected.since.elapsed() <= timeout
        });
        if !is_suspected {
            let is_blocked = |id: &String| deadlock.blocked.iter().any(|index| ids[*index] == *id);
            self.retry_busy_agencies(|job| is_blocked(&job.id));
            let reoffered = self.jobs.iter().filter(|job| is_blocked(&job.id));
            let reoffered = reoffered.map(|job| (job.id.clone(), job.commands_sent)).collect();
            let (younger, since) = (younger.clone(), Instant::now());
            self.suspected_deadlock = Some(SuspectedDeadlock { younger, reoffered, since });
        } else if was_offered_again {
            self.suspected_deadlock = None;
            // The reason does not name the older job, which may belong to a project that is hidden from the younger
            // job's submitter. The signed job log cannot be redacted later.
            let reason = format!(
                "deadlock with an older job: each job held a reservation that the other needs, and the node of {} \
                 cannot release reservations. Submit this job again when the older job has begun, and ask that agency \
                 to upgrade its node",
                deadlock.agency
            );
            tracing::warn!(job = %younger, %older, "deadlock: the two jobs wait for each other");
            self.job_writer(younger).fail(younger, reason).await?;
            if let Some(job) = self.jobs.iter_mut().find(|job| job.id == *younger) {
                job.send(Command::Tick { is_open: false });
            }
        }
        Ok(())
    }
}
