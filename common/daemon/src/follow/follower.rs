//! Reading on from each target's place, and trying again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::task::JoinSet;
use tributary_ledger::Entry;

use super::delivery::{Failure, FailureKind};
use super::metrics::{FollowMetrics, TargetMetrics};
use super::notice::{Meaning, Notice, Sender, entry_range};
use super::target::{OF_RECORD, Target};

/// How often the record is looked at: commands append to it, too.
const LOOK: Duration = Duration::from_secs(1);

/// Pauses after failures double from [`LOOK`] up to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// Entries that are read at a time.
const BATCH: u32 = 256;

/// Batches that are searched for notices before the target is called. While one call keeps failing, only the notices within
/// them can reach other recipients.
const MAX_BATCHES: usize = 64;

/// Later calls that are tried after an ambiguous refusal, before the newest notice is.
const MAX_LOOKAHEAD: usize = 8;

/// Longest pause that a server can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

/// A record, what its entries mean, and where places in it are kept. A place is the number of the next entry, from 0.
pub trait Source: Clone + Send + Sync + 'static {
    /// How many entries there are.
    fn length(&self) -> impl Future<Output = anyhow::Result<u64>> + Send;

    /// So many lines at most from a place on, in order.
    fn lines(
        &self,
        first: u64,
        most: u32,
    ) -> impl Future<Output = anyhow::Result<Vec<String>>> + Send;

    /// All places by their names.
    fn places(&self) -> impl Future<Output = anyhow::Result<BTreeMap<String, u64>>> + Send;

    /// Makes a place durable, or forgets it.
    fn keep(
        &self,
        name: &str,
        place: Option<u64>,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// What an entry says to people.
    fn meaning(entry: &Entry) -> Meaning;
}

/// Tells all targets, for as long as it lives. It may be dropped at any moment.
#[derive(Debug)]
pub struct Follower {
    _tasks: JoinSet<()>,
}

impl Follower {
    /// Begins. A new target of notices hears of all that is written after this has returned, and of nothing before.
    ///
    /// # Errors
    /// If places cannot be read or kept.
    pub async fn start<S: Source>(
        source: S,
        targets: Vec<Target>,
        sender: &Sender,
        metrics: &FollowMetrics,
    ) -> anyhow::Result<Self> {
        let (mut places, length) = (source.places().await?, source.length().await?);
        let mut tasks = JoinSet::new();
        for target in targets {
            let name = target.place_name();
            let place = match places.remove(&name) {
                Some(place) if place <= length => place,
                _ => {
                    let place = if target.kinds.is_none() { 0 } else { length };
                    source.keep(&name, Some(place)).await?;
                    place
                }
            };
            let (source, sender, metrics) =
                (source.clone(), sender.clone(), metrics.of(&target.name));
            let probed = BTreeSet::new();
            tasks.spawn(
                Reader { source, target, sender, metrics, place, kept: place, probed }.run(),
            );
        }
        // Whoever is put back months later wants no news of those months. A copy of the record must have no gap.
        for name in places.into_keys() {
            if !name.ends_with(OF_RECORD) {
                source.keep(&name, None).await?;
            }
        }
        Ok(Self { _tasks: tasks })
    }
}

/// One target's task.
struct Reader<S> {
    source: S,
    target: Target,
    sender: Sender,
    metrics: TargetMetrics,
    place: u64,
    /// The place that is durable.
    kept: u64,
    /// Entries after the place that the target has accepted as probes, and does not get again in their turn.
    probed: BTreeSet<u64>,
}

impl<S: Source> Reader<S> {
    async fn run(mut self) {
        let (mut pause, mut has_failed) = (LOOK, false);
        loop {
            let read = self.read_on().await;
            self.metrics.called(read.is_ok());
            let name = &self.target.name;
            match read {
                Ok(has_more) => {
                    if has_failed {
                        tracing::info!("follow: {name} is told again");
                    }
                    (pause, has_failed) = (LOOK, false);
                    if !has_more {
                        tokio::time::sleep(LOOK).await;
                    }
                }
                Err(Failure { kind, problem }) => {
                    let retry_in = match kind {
                        FailureKind::Temporary { retry_after } => {
                            retry_after.clamp(pause, MAX_RETRY_AFTER)
                        }
                        _ => pause,
                    };
                    tracing::warn!(?retry_in, "follow: {name} is not told yet: {problem}");
                    tokio::time::sleep(retry_in).await;
                    (pause, has_failed) = (LONGEST_PAUSE.min(2 * pause), true);
                }
            }
        }
    }

    /// Tells the target of the next entries; says whether there may be more.
    async fn read_on(&mut self) -> Result<bool, Failure> {
        let unread = |error: anyhow::Error| Failure::from(format!("{error:#}"));
        let (due, next, has_more) = self.read_due().await.map_err(unread)?;
        if next == self.place {
            return Ok(false);
        }
        let length = self.source.length().await.map_err(unread)?;
        self.metrics.pending(length.saturating_sub(self.place));
        let mut calls = VecDeque::from(self.target.calls(&due));
        while let Some(call) = calls.pop_front() {
            match self.tell(call).await {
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
            self.pass(first_due.map_or(next, |notice| notice.sequence), length, true).await;
        }
        self.pass(next, length, false).await;
        Ok(has_more)
    }

    /// The next notices for the target, the place after the entries that were read, and whether there may be more.
    async fn read_due(&self) -> anyhow::Result<(Vec<Notice>, u64, bool)> {
        let (mut due, mut next) = (Vec::new(), self.place);
        for _ in 0..MAX_BATCHES {
            let lines = self.source.lines(next, BATCH).await?;
            let is_last = lines.len() < BATCH as usize;
            for line in lines {
                let entry: Entry = match serde_json::from_str(&line) {
                    Ok(entry) => entry,
                    // The entries before a damaged one are delivered first.
                    Err(_) if next > self.place => return Ok((due, next, true)),
                    Err(error) => {
                        anyhow::bail!("entry {next} of the record cannot be read: {error}")
                    }
                };
                next = entry.sequence.max(next).saturating_add(1);
                let meaning = S::meaning(&entry);
                if self.target.wants(&meaning) && !self.probed.contains(&entry.sequence) {
                    due.push(Notice::of(entry, line, &meaning));
                }
            }
            if is_last || due.len() >= BATCH as usize {
                return Ok((due, next, !is_last));
            }
        }
        Ok((due, next, true))
    }

    /// Makes one call, and logs and counts what the target refused in part.
    async fn tell(&self, call: &[Notice]) -> Result<(), Failure> {
        let (result, report) = self.target.tell(call, &self.sender).await;
        for warning in report.warnings {
            tracing::warn!("follow: {}: {warning}", self.target.name);
        }
        self.metrics.dropped(report.dropped);
        result
    }

    /// Finds out whether an ambiguous refusal concerns the content of `call`: it does if the target accepts a later call and
    /// then refuses this one again. Takes the calls that it has settled from `later`. `length` is that of the record.
    async fn try_later_calls<'a>(
        &mut self,
        call: &'a [Notice],
        failure: Failure,
        later: &mut VecDeque<&'a [Notice]>,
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
        // The newest notice changes as the record grows, so no run of refused entries blocks the target for ever.
        let newest = self.newest_notice(length).await.map_err(|error| format!("{error:#}"))?;
        let is_untried = |newest: &Notice| {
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

    /// Makes a call before its turn. Only a temporary failure is an error.
    async fn accepts_probe(&mut self, probe: &[Notice]) -> Result<bool, Failure> {
        match self.tell(probe).await {
            Ok(()) => {
                self.target.forget(probe);
                self.probed.extend(probe.iter().map(|notice| notice.sequence));
                Ok(true)
            }
            Err(failure) if failure.is_temporary() => Err(failure),
            Err(_) => Ok(false),
        }
    }

    /// Repeats calls after the target has accepted another one, and drops the notices that it still refuses.
    async fn repeat_refused(&self, mut calls: VecDeque<&[Notice]>) -> Result<(), Failure> {
        while let Some(call) = calls.pop_front() {
            match self.tell(call).await {
                Ok(()) => {}
                Err(again) if again.is_temporary() => return Err(again),
                Err(again) if again.kind != FailureKind::Refused && call.len() > 1 => {
                    push_halves(call, &mut calls);
                    continue;
                }
                Err(again) => self.drop_refused(call, &again),
            }
            self.target.forget(call);
        }
        Ok(())
    }

    /// The last notice for the target among the first `length` entries. It may have served as a probe before.
    async fn newest_notice(&self, length: u64) -> anyhow::Result<Option<Notice>> {
        let mut end = length;
        for _ in 0..MAX_BATCHES {
            let first = end.saturating_sub(BATCH.into()).max(self.place);
            if first >= end {
                break;
            }
            let lines = self.source.lines(first, u32::try_from(end - first)?).await?;
            for line in lines.into_iter().rev() {
                // A damaged entry is reported when its turn comes.
                let Ok(entry) = serde_json::from_str::<Entry>(&line) else { continue };
                let meaning = S::meaning(&entry);
                if self.target.wants(&meaning) {
                    return Ok(Some(Notice::of(entry, line, &meaning)));
                }
            }
            end = first;
        }
        Ok(None)
    }

    fn drop_refused(&self, call: &[Notice], failure: &Failure) {
        tracing::warn!(
            "follow: {} permanently refuses {}, which only `audit export` has now: {}",
            self.target.name,
            entry_range(call),
            failure.problem
        );
        self.metrics.dropped(call.len() as u64);
    }

    /// Moves the place to `next`. `is_told`: the target was called since the last move.
    async fn pass(&mut self, next: u64, length: u64, is_told: bool) {
        self.place = next;
        self.probed.retain(|sequence| *sequence >= next);
        self.metrics.pending(length.saturating_sub(next));
        // Passing over entries again costs less than a write to the disk with every round.
        if is_told || next.saturating_sub(self.kept) >= u64::from(BATCH) {
            let kept = self.source.keep(&self.target.place_name(), Some(next)).await;
            match kept {
                Ok(()) => self.kept = next,
                Err(error) => tracing::warn!(
                    "follow: {} may be told twice after a restart: {error:#}",
                    self.target.name
                ),
            }
        }
    }
}

/// Makes the halves of a call the next two calls.
fn push_halves<'a>(call: &'a [Notice], calls: &mut VecDeque<&'a [Notice]>) {
    let (first, second) = call.split_at(call.len() / 2);
    calls.push_front(second);
    calls.push_front(first);
}

/// Removes the last notice of the last call if it is the entry `sequence`.
fn remove_last(sequence: u64, calls: &mut VecDeque<&[Notice]>) {
    if let Some((last, rest)) = calls.back().copied().and_then(<[Notice]>::split_last)
        && last.sequence == sequence
    {
        calls.pop_back();
        if !rest.is_empty() {
            calls.push_back(rest);
        }
    }
}
