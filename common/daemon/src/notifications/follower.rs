//! The delivery loop, which reads the audit log from each target's cursor and retries failed calls.
//!
//! A *call* delivers one batch of notifications to a target. A *probe* is a later notification that is sent out of
//! order, to find out whether the target refuses particular content or all calls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::task::JoinSet;
use tributary_ledger::Entry;

use super::delivery::{Failure, FailureKind};
use super::metrics::{FollowMetrics, TargetMetrics};
use super::notice::{EventSummary, Notification, Sender, entry_range};
use super::target::{Target, WHOLE_LOG_SUFFIX};

/// Interval at which the audit log is polled. Polling is needed because commands in other processes also append to it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum retry delay. The delay starts at [`POLL_INTERVAL`] and doubles after each failure.
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// Number of audit log entries in one read.
const BATCH: u32 = 256;

/// Maximum number of reads of `BATCH` entries before the target is called. While one recipient of a mail target keeps
/// failing, the cursor stays in place, so its other recipients get only the notifications among the
/// `MAX_BATCHES * BATCH` entries from the cursor on.
const MAX_BATCHES: usize = 64;

/// Maximum number of later calls to try after an ambiguous refusal (one that may concern either the content or all
/// calls), before trying the newest notification.
const MAX_LOOKAHEAD: usize = 8;

/// Upper limit on the delay that a server can request with `Retry-After`.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

/// Access to an audit log, the summaries of its entries, and the targets' cursors. A cursor is the zero-based number of
/// the next entry to deliver.
pub trait Source: Clone + Send + Sync + 'static {
    /// Returns the number of entries.
    fn length(&self) -> impl Future<Output = anyhow::Result<u64>> + Send;

    /// Returns up to `limit` entries in order, as JSON lines, starting at the zero-based entry number `first`.
    fn lines(
        &self,
        first: u64,
        limit: u32,
    ) -> impl Future<Output = anyhow::Result<Vec<String>>> + Send;

    /// Returns all stored cursors by name.
    fn cursors(&self) -> impl Future<Output = anyhow::Result<BTreeMap<String, u64>>> + Send;

    /// Stores a cursor durably, or deletes it if `cursor` is `None`.
    fn save_cursor(
        &self,
        name: &str,
        cursor: Option<u64>,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// Returns an entry's notification kind and human-readable summary.
    fn summarize(entry: &Entry) -> EventSummary;

    /// Adds what the entry itself lacks to the summary of a notification that is about to be sent.
    fn complete(
        &self,
        _entry: &Entry,
        summary: EventSummary,
    ) -> impl Future<Output = EventSummary> + Send {
        std::future::ready(summary)
    }
}

/// Owns the delivery tasks of all targets. Dropping the follower stops the tasks, which is safe at any time.
#[derive(Debug)]
pub struct Follower {
    _tasks: JoinSet<()>,
}

impl Follower {
    /// Starts the delivery tasks. A new target that selects kinds of notification receives the matching events written
    /// after this returns, and no history. A new target for the whole audit log starts at the first entry.
    ///
    /// # Errors
    /// If the cursors cannot be read or stored.
    pub async fn start<S: Source>(
        source: S,
        targets: Vec<Target>,
        sender: &Sender,
        metrics: &FollowMetrics,
    ) -> anyhow::Result<Self> {
        let (mut cursors, length) = (source.cursors().await?, source.length().await?);
        let mut tasks = JoinSet::new();
        for target in targets {
            let name = target.cursor_name();
            let cursor = match cursors.remove(&name) {
                Some(cursor) if cursor <= length => cursor,
                _ => {
                    let cursor = if target.kinds.is_none() { 0 } else { length };
                    source.save_cursor(&name, Some(cursor)).await?;
                    cursor
                }
            };
            let (source, sender, metrics) =
                (source.clone(), sender.clone(), metrics.for_target(&target.name));
            let probed = BTreeSet::new();
            tasks.spawn(
                DeliveryTask {
                    source,
                    target,
                    sender,
                    metrics,
                    cursor,
                    saved_cursor: cursor,
                    probed,
                }
                .run(),
            );
        }
        // Delete the cursors of removed targets, so that a target added again months later gets no backlog. Keep the
        // cursors of targets that receive the whole audit log, because their copy must have no gap.
        for name in cursors.into_keys() {
            if !name.ends_with(WHOLE_LOG_SUFFIX) {
                source.save_cursor(&name, None).await?;
            }
        }
        Ok(Self { _tasks: tasks })
    }
}

/// One target's task.
struct DeliveryTask<S> {
    source: S,
    target: Target,
    sender: Sender,
    metrics: TargetMetrics,
    cursor: u64,
    /// The cursor that was last stored durably.
    saved_cursor: u64,
    /// Sequence numbers of the entries after the cursor that the target has already accepted as probes. `read_pending`
    /// skips these entries.
    probed: BTreeSet<u64>,
}

impl<S: Source> DeliveryTask<S> {
    async fn run(mut self) {
        let (mut backoff, mut has_failed) = (POLL_INTERVAL, false);
        loop {
            let outcome = self.deliver_pending().await;
            self.metrics.record_call(outcome.is_ok());
            let name = &self.target.name;
            match outcome {
                Ok(has_more) => {
                    if has_failed {
                        tracing::info!("follow: delivery to {name} has resumed");
                    }
                    (backoff, has_failed) = (POLL_INTERVAL, false);
                    if !has_more {
                        tokio::time::sleep(POLL_INTERVAL).await;
                    }
                }
                Err(Failure { kind, problem }) => {
                    let retry_in = match kind {
                        FailureKind::Temporary { retry_after } => {
                            retry_after.clamp(backoff, MAX_RETRY_AFTER)
                        }
                        _ => backoff,
                    };
                    tracing::warn!(?retry_in, "follow: delivery to {name} failed: {problem}");
                    tokio::time::sleep(retry_in).await;
                    (backoff, has_failed) = (MAX_BACKOFF.min(2 * backoff), true);
                }
            }
        }
    }

    /// Delivers the next entries, and returns whether more may be pending.
    async fn deliver_pending(&mut self) -> Result<bool, Failure> {
        let read_failure = |error: anyhow::Error| Failure::from(format!("{error:#}"));
        let (pending, next, has_more) = self.read_pending().await.map_err(read_failure)?;
        if next == self.cursor {
            return Ok(false);
        }
        let length = self.source.length().await.map_err(read_failure)?;
        self.metrics.set_pending(length.saturating_sub(self.cursor));
        let mut calls = VecDeque::from(self.target.split_into_calls(&pending));
        while let Some(call) = calls.pop_front() {
            match self.deliver(call).await {
                Ok(()) => {}
                Err(failure) => match failure.kind {
                    FailureKind::Temporary { .. } => return Err(failure),
                    FailureKind::RefusedTogether | FailureKind::Ambiguous if call.len() > 1 => {
                        push_halves(call, &mut calls);
                        continue;
                    }
                    FailureKind::Refused | FailureKind::RefusedTogether => {
                        self.drop_refused(call, &failure)
                    }
                    FailureKind::Ambiguous => {
                        self.try_later_calls(call, failure, &mut calls, length).await?
                    }
                },
            }
            self.target.forget(call);
            let first_due = calls.front().and_then(|call| call.first());
            self.advance_cursor(first_due.map_or(next, |notice| notice.sequence), length, true)
                .await;
        }
        self.advance_cursor(next, length, false).await;
        Ok(has_more)
    }

    /// Returns the next notifications for the target, the cursor after the entries read, and whether more may be
    /// pending.
    async fn read_pending(&self) -> anyhow::Result<(Vec<Notification>, u64, bool)> {
        let (mut pending, mut next) = (Vec::new(), self.cursor);
        for _ in 0..MAX_BATCHES {
            let lines = self.source.lines(next, BATCH).await?;
            let is_last = lines.len() < BATCH as usize;
            for line in lines {
                let entry: Entry = match serde_json::from_str(&line) {
                    Ok(entry) => entry,
                    // The entries before a damaged one are delivered first.
                    Err(_) if next > self.cursor => return Ok((pending, next, true)),
                    Err(error) => {
                        anyhow::bail!("entry {next} of the audit log cannot be read: {error}")
                    }
                };
                next = entry.sequence.max(next).saturating_add(1);
                let summary = S::summarize(&entry);
                if self.target.wants(&summary) && !self.probed.contains(&entry.sequence) {
                    let summary = self.source.complete(&entry, summary).await;
                    pending.push(Notification::from_entry(entry, line, &summary));
                }
            }
            if is_last || pending.len() >= BATCH as usize {
                return Ok((pending, next, !is_last));
            }
        }
        Ok((pending, next, true))
    }

    /// Makes one call. If the target refuses only part of it, logs the warnings and counts the dropped notifications.
    async fn deliver(&self, call: &[Notification]) -> Result<(), Failure> {
        let (result, report) = self.target.deliver(call, &self.sender).await;
        for warning in report.warnings {
            tracing::warn!("follow: {}: {warning}", self.target.name);
        }
        self.metrics.count_dropped(report.dropped);
        result
    }

    /// Determines whether an ambiguous refusal concerns the content of `call`. It does if the target accepts a later
    /// call and then refuses `call` again. `later` is the queue of the following calls; those used as probes are
    /// removed from it. `length` is the length of the audit log.
    async fn try_later_calls<'a>(
        &mut self,
        call: &'a [Notification],
        failure: Failure,
        later: &mut VecDeque<&'a [Notification]>,
        length: u64,
    ) -> Result<(), Failure> {
        let mut refused = VecDeque::from([call]);
        while refused.len() <= MAX_LOOKAHEAD
            && let Some(probe) = later.pop_front()
        {
            if self.accepts_probe(probe).await? {
                return self.repeat_refused(refused).await;
            }
            refused.push_back(probe);
        }
        // Finally, use the newest notification as a probe. A different notification becomes the newest as the log
        // grows, so even a long series of refused entries cannot block the target indefinitely.
        let newest = self.newest_notice(length).await.map_err(|error| format!("{error:#}"))?;
        let is_untried = |newest: &Notification| {
            !refused.iter().any(|call| matches!(call, [only] if only.sequence == newest.sequence))
        };
        let Some(newest) = newest.filter(is_untried) else { return Err(failure) };
        if !self.accepts_probe(std::slice::from_ref(&newest)).await? {
            return Err(failure);
        }
        remove_last(newest.sequence, &mut refused);
        remove_last(newest.sequence, later);
        self.repeat_refused(refused).await
    }

    /// Sends a later notification out of order to probe the target. Only a temporary failure is an error.
    async fn accepts_probe(&mut self, probe: &[Notification]) -> Result<bool, Failure> {
        match self.deliver(probe).await {
            Ok(()) => {
                self.target.forget(probe);
                self.probed.extend(probe.iter().map(|notice| notice.sequence));
                Ok(true)
            }
            Err(failure) if failure.is_temporary() => Err(failure),
            Err(_) => Ok(false),
        }
    }

    /// Retries calls after the target has accepted another one, and drops the notifications that it still refuses.
    async fn repeat_refused(&self, mut calls: VecDeque<&[Notification]>) -> Result<(), Failure> {
        while let Some(call) = calls.pop_front() {
            match self.deliver(call).await {
                Ok(()) => {}
                Err(retry_failure) if retry_failure.is_temporary() => return Err(retry_failure),
                Err(retry_failure)
                    if retry_failure.kind != FailureKind::Refused && call.len() > 1 =>
                {
                    push_halves(call, &mut calls);
                    continue;
                }
                Err(retry_failure) => self.drop_refused(call, &retry_failure),
            }
            self.target.forget(call);
        }
        Ok(())
    }

    /// Returns the target's newest notification between the cursor and entry `length`, searching back at most
    /// `MAX_BATCHES * BATCH` entries. The returned notification may have served as a probe before.
    async fn newest_notice(&self, length: u64) -> anyhow::Result<Option<Notification>> {
        let mut end = length;
        for _ in 0..MAX_BATCHES {
            let first = end.saturating_sub(BATCH.into()).max(self.cursor);
            if first >= end {
                break;
            }
            let lines = self.source.lines(first, u32::try_from(end - first)?).await?;
            for line in lines.into_iter().rev() {
                // `read_pending` reports a damaged entry when the cursor reaches it.
                let Ok(entry) = serde_json::from_str::<Entry>(&line) else { continue };
                let summary = S::summarize(&entry);
                if self.target.wants(&summary) {
                    let summary = self.source.complete(&entry, summary).await;
                    return Ok(Some(Notification::from_entry(entry, line, &summary)));
                }
            }
            end = first;
        }
        Ok(None)
    }

    fn drop_refused(&self, call: &[Notification], failure: &Failure) {
        tracing::warn!(
            "follow: {} permanently refuses audit log {} (still available through `audit export`): {}",
            self.target.name,
            entry_range(call),
            failure.problem
        );
        self.metrics.count_dropped(call.len() as u64);
    }

    /// Advances the cursor to `next`. `was_called` indicates whether the target was called since the last advance.
    async fn advance_cursor(&mut self, next: u64, length: u64, was_called: bool) {
        self.cursor = next;
        self.probed.retain(|sequence| *sequence >= next);
        self.metrics.set_pending(length.saturating_sub(next));
        // If the entries read needed no call to the target, save the cursor once per `BATCH` entries: rescanning them
        // after a restart is cheaper than a disk write per poll.
        if was_called || next.saturating_sub(self.saved_cursor) >= u64::from(BATCH) {
            let saved = self.source.save_cursor(&self.target.cursor_name(), Some(next)).await;
            match saved {
                Ok(()) => self.saved_cursor = next,
                Err(error) => tracing::warn!(
                    "follow: {} may be notified twice after a restart: {error:#}",
                    self.target.name
                ),
            }
        }
    }
}

/// Splits a call in half and queues both halves at the front.
fn push_halves<'a>(call: &'a [Notification], calls: &mut VecDeque<&'a [Notification]>) {
    let (first, second) = call.split_at(call.len() / 2);
    calls.push_front(second);
    calls.push_front(first);
}

/// Removes the last notification of the last call if that notification's sequence number is `sequence`.
fn remove_last(sequence: u64, calls: &mut VecDeque<&[Notification]>) {
    if let Some((last, rest)) = calls.back().copied().and_then(<[Notification]>::split_last)
        && last.sequence == sequence
    {
        calls.pop_back();
        if !rest.is_empty() {
            calls.push_back(rest);
        }
    }
}
