//! The task of one running job. It owns the coordinator (the job's protocol state machine) and applies the
//! coordinator's effects in order.
//!
//! The task's computation and writes block no other job. This module is independent of other jobs and of session setup:
//! the hub (the task that manages all sessions and jobs) reports connections and decides when each job may run.

mod clock;
mod effects;
mod holds;
pub(crate) mod messages;
mod outdated;
mod refusals;
pub(crate) mod scratch;
mod sources;
mod startup;
pub(crate) mod storing;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{mpsc, watch};
use tributary_coordinator::bridge::Bridge;
use tributary_coordinator::{Coordinator, Event, Pace};
use tributary_secagg::NodeIndex;
use tributary_store::{JobState, StoreError};
use tributary_wire::session::FromNode;

use crate::blocking;
use clock::Clock;
use messages::{Command, Context, Exit, Link, Report, StartMode, View};

/// The state of a started job's task.
struct Runner {
    id: String,
    context: Context,
    coordinator: Coordinator,
    /// Converts between session frames and the coordinator's events and effects.
    bridge: Bridge,
    clock: Clock,
    /// Agencies of the roster that have a session.
    links: HashMap<String, Link>,
    /// The agencies' source statements, which record the provenance of their data.
    sources: sources::Sources,
    started_at: Instant,
    /// The coordinator's protocol stage at the last metrics update.
    stage: &'static str,
    stage_started_at: Instant,
    round_started_at: Instant,
    pace: Pace,
    /// The progress that was last written for `tributary aggregator status`, and when.
    stored_progress: String,
    progress_stored_at: Instant,
    /// The rank that the job's offers carry.
    offered_rank: Option<u64>,
    is_over: bool,
    /// Whether the task exits as soon as no attempt is running, to hand the job over to another process.
    is_leaving: bool,
    /// Whether the store has the hold that the job has raised itself. It is written once, so that no later write undoes
    /// a user's resumption.
    is_own_hold_stored: bool,
    /// Whether the job has stopped for a lapse of consent, and has not had enough agencies since.
    has_lacked_consent: bool,
}

/// Runs a job until it ends or the hub drops its command channel.
///
/// # Errors
/// Fails if the job's state cannot be read or written. The hub reports the cause and restarts the job later.
pub(crate) async fn run(
    id: String,
    start_mode: StartMode,
    context: Context,
    mut commands: mpsc::UnboundedReceiver<Command>,
    view: watch::Sender<View>,
) -> anyhow::Result<Exit> {
    let opened = startup::create_runner(id, start_mode, context, &view).await;
    let Some(mut job) = opened? else { return Ok(Exit::Ended(HashSet::new())) };
    // Startup counts as the first command.
    let (mut handled, mut affects_turn) = (1, true);
    while !job.is_over {
        job.publish_view(&view, handled, affects_turn);
        job.clock.begin_wait();
        let command = if job.is_leaving && job.coordinator.is_idle() {
            return Ok(Exit::Stopped);
        } else {
            commands.recv().await
        };
        let Some(command) = command.filter(|c| !matches!(c, Command::HandOver { at_once: true }))
        else {
            return Ok(Exit::Stopped);
        };
        job.clock.wake();
        (handled, affects_turn) = (handled + 1, command.affects_turn());
        job.handle_command(command).await?;
        job.announce_rank().await?;
    }
    Ok(Exit::Ended(job.links.values().map(|link| link.session).collect()))
}

impl Runner {
    fn new(id: String, context: Context, (coordinator, bridge): (Coordinator, Bridge)) -> Self {
        let (stage, now) = (coordinator.stage(), Instant::now());
        Self {
            offered_rank: coordinator.offer_rank(context.rank),
            id,
            context,
            is_own_hold_stored: coordinator.hold_cause().is_some(),
            coordinator,
            bridge,
            clock: Clock::default(),
            links: HashMap::new(),
            sources: sources::Sources::default(),
            started_at: now,
            stage,
            stage_started_at: now,
            round_started_at: now,
            pace: Pace::default(),
            stored_progress: String::new(),
            progress_stored_at: now,
            is_over: false,
            is_leaving: false,
            has_lacked_consent: false,
        }
    }

    async fn handle_command(&mut self, command: Command) -> anyhow::Result<()> {
        match command {
            Command::Connected(link) => {
                let agency = link.agency.clone();
                self.links.insert(agency.clone(), *link);
                self.on_connected(&agency).await
            }
            Command::Disconnected { agency, has_left } => {
                self.links.remove(&agency);
                let Some(node) = self.index_of(&agency) else { return Ok(()) };
                let event =
                    if has_left { Event::Disconnected(node) } else { Event::SessionLost(node) };
                self.handle_event(event).await
            }
            Command::Frame { agency, frame, permit: _until_handled } => {
                self.on_frame(&agency, *frame).await
            }
            Command::Computing(agency) => {
                let Some(node) = self.index_of(&agency) else { return Ok(()) };
                self.handle_event(Event::Computing(node)).await
            }
            Command::Card { agency, card } => {
                self.sources.add_card(&agency, &card);
                Ok(())
            }
            Command::Tick { is_open } => {
                if !is_open {
                    self.check_cancelled().await?;
                }
                self.review_hold().await?;
                self.coordinator.set_capacity(scratch::capacity(&self.context));
                self.handle_event(Event::Tick).await?;
                self.store_progress().await
            }
            Command::RetryBusy { is_behind } if self.coordinator.is_offered() => {
                if is_behind {
                    self.coordinator.wait_for_busy(self.clock.now());
                }
                for agency in self.coordinator.unavailable_agencies() {
                    self.on_connected(&agency).await?;
                }
                Ok(())
            }
            // A job that has lent its slots while it was held needs them back.
            Command::RetryBusy { .. } => {
                for agency in self.coordinator.busy_agencies() {
                    self.on_connected(&agency).await?;
                }
                Ok(())
            }
            Command::Yield => {
                self.coordinator.yield_turn();
                Ok(())
            }
            Command::Proceed => {
                let now = self.clock.now();
                let effects = blocking(|| self.coordinator.take_turn(now));
                self.apply_effects(effects).await
            }
            Command::SetHeld(is_held) => {
                let now = self.clock.now();
                let effects = blocking(|| self.coordinator.request_hold(now, is_held));
                self.apply_effects(effects).await
            }
            Command::Drain => {
                self.coordinator.drain();
                Ok(())
            }
            Command::HandOver { .. } => {
                self.coordinator.drain();
                self.is_leaving = true;
                Ok(())
            }
            #[cfg(test)]
            Command::AdvanceClock(time) => {
                self.clock.skip(time);
                Ok(())
            }
        }
    }

    /// Repeats the job's offers when its rank changes, because a held job has the lowest rank. Nodes then give its slot
    /// to any job that needs it. Nodes learn from the start of a round that a job has left its hold.
    async fn announce_rank(&mut self) -> anyhow::Result<()> {
        let rank = self.coordinator.offer_rank(self.context.rank);
        if std::mem::replace(&mut self.offered_rank, rank) == rank {
            return Ok(());
        }
        self.bridge.set_rank(rank);
        if rank.is_none() || (self.coordinator.is_offered() && self.coordinator.epoch() > 0) {
            return Ok(());
        }
        let offers = self.coordinator.repeat_offers();
        self.apply_effects(offers).await
    }

    /// Reports an agency to the coordinator as connected, if it has a session.
    async fn on_connected(&mut self, agency: &str) -> anyhow::Result<()> {
        let (Some(link), Some(node)) = (self.links.get(agency), self.index_of(agency)) else {
            return Ok(());
        };
        let resume = if self.is_query() {
            self.bridge.resume_query(&link.hello, self.coordinator.epoch())
        } else {
            self.bridge.resume(&link.hello)
        };
        // Send the job log's checkpoint, so that the node can verify it against the checkpoints that it received
        // earlier. A node that is ahead gets one once the lost rounds are in the log.
        let is_ahead = resume.completed > Some(self.coordinator.state().completed);
        let head = self.coordinator.checkpoint().filter(|_| !is_ahead);
        let has_lost_rounds = self.coordinator.has_lost_rounds();
        let checkpoint = head.and_then(|head| self.bridge.checkpoint(head, has_lost_rounds));
        self.send(node, checkpoint.into_iter().collect());
        self.bridge.set_rank(self.coordinator.offer_rank(self.context.rank));
        self.handle_event(Event::Connected(node, resume)).await
    }

    async fn on_frame(&mut self, agency: &str, mut frame: FromNode) -> anyhow::Result<()> {
        let node = self.index_of(agency).filter(|_| self.links.contains_key(agency));
        let Some(node) = node else { return Ok(()) };
        if let FromNode::JobReply(reply) = &mut frame {
            self.record_source(agency, reply).await;
        }
        let Some(event) = self.bridge.event(node, frame) else { return Ok(()) };
        let spec = self.coordinator.job().spec();
        let event = refusals::explain_refusal(&self.context.writer.store, event, spec).await;
        self.handle_event(event).await
    }

    async fn check_cancelled(&mut self) -> anyhow::Result<()> {
        match self.context.writer.store.job(&self.id).await {
            Ok(Some(job)) if job.state == JobState::Failed => {
                self.handle_event(Event::Cancelled(job.reason)).await
            }
            // The store shows the job as done. This task did not complete it, so another aggregator process must have.
            Ok(Some(job)) if job.state == JobState::Done => {
                Err(StoreError::NotOwner(self.id.clone()).into())
            }
            // A temporary error is ignored, because the next tick repeats the check.
            Err(error) if !error.failure_cause().is_temporary() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Passes an event to the coordinator and applies the resulting effects.
    async fn handle_event(&mut self, event: Event) -> anyhow::Result<()> {
        if self.is_over {
            return Ok(());
        }
        let now = self.clock.now();
        let effects = blocking(|| self.coordinator.handle(now, event));
        self.apply_effects(effects).await
    }

    /// Updates the hub's `View` of the job, and wakes the hub if scheduling may depend on it.
    fn publish_view(&self, view: &watch::Sender<View>, handled: u64, affects_turn: bool) {
        let (previous_view, job) = (view.borrow().clone(), &self.coordinator);
        // The claim (the job's reservations of privacy budget and memory at its agencies) is fixed after the offer
        // phase, so it is not recomputed for every frame.
        let may_change = !self.is_query() && (previous_view.is_offered || job.is_offered());
        let claim = may_change.then(|| Arc::new(job.claim(self.context.rank)));
        let new_view = View {
            commands_handled: handled,
            readiness: job.readiness(),
            is_offered: job.is_offered(),
            in_attempt: job.in_attempt(),
            is_held: job.is_held(),
            last_attempt_millis: job.last_attempt_millis(),
            claim: claim.or(previous_view.claim),
            ..previous_view
        };
        let has_changed = (new_view.readiness, new_view.in_attempt, new_view.is_held)
            != (previous_view.readiness, previous_view.in_attempt, previous_view.is_held);
        view.send_replace(new_view);
        if affects_turn || has_changed {
            self.context.report(Report::Changed);
        }
    }

    fn is_query(&self) -> bool {
        self.coordinator.job().spec().is_query()
    }

    /// Returns an agency's index in the roster.
    fn index_of(&self, agency: &str) -> Option<NodeIndex> {
        self.coordinator.manifest().index_of(agency).map(NodeIndex)
    }
}
