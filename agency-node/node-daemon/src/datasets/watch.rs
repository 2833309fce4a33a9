//! Watches a dataset's file or folder on its own thread, and publishes its version, so that a large or stalled source never
//! blocks the protocol. It compares metadata, because network shares send no file events.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};

use super::version::VersionTracker;
use crate::consent::VersionError;
use crate::engine::{Recency, SourceVersion};

/// The most files of a source that is inspected whenever its version is needed.
const MAX_FILES_ON_DEMAND: usize = 256;

/// How long a request for the version waits for such an inspection.
const PATIENCE: Duration = Duration::from_millis(300);

/// The ratio of the interval between two inspections to their duration, which keeps the load at half a percent of a core.
const IDLE_RATIO: u32 = 200;

const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The watch over one source. Its thread starts on first use, and ends when this is dropped.
pub(crate) struct SourceWatch {
    shared: Arc<Shared>,
    start: Once,
}

struct Shared {
    tracker: VersionTracker,
    max_interval: Duration,
    state: Mutex<State>,
    has_changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The result of the last inspection.
    version: Option<Result<SourceVersion, String>>,
    is_large: bool,
    /// The number of inspections that have ended.
    completed: u64,
    /// The start of the inspection in progress.
    running_since: Option<Instant>,
    /// Whether that inspection has found a rewrite, and is reading the changed files.
    is_rewritten: bool,
    is_requested: bool,
    is_stopped: bool,
}

impl SourceWatch {
    /// Creates a watch that begins an inspection at least once in `max_interval`.
    pub(crate) fn new(tracker: VersionTracker, max_interval: Duration) -> Self {
        let shared =
            Shared { tracker, max_interval, state: Mutex::default(), has_changed: Condvar::new() };
        Self { shared: Arc::new(shared), start: Once::new() }
    }

    /// Returns the latest version promptly.
    pub(crate) fn version(&self) -> Result<SourceVersion, VersionError> {
        let mut state = self.lock();
        if !state.is_large && !state.has_run_for(PATIENCE) {
            state = self.shared.request(state, PATIENCE);
        }
        match state.version.clone().filter(|_| !state.is_rewritten) {
            Some(version) => version.map_err(VersionError::Unreadable),
            None if state.is_stopped => {
                Err(VersionError::Unreadable("no thread can be started to inspect it".to_owned()))
            }
            None => Err(VersionError::Pending),
        }
    }

    /// Waits until the version is as recent as required.
    pub(crate) fn inspect(&self, recency: Recency) {
        let state = self.lock();
        if recency == Recency::Now || !state.is_large {
            drop(self.shared.request(state, Duration::MAX));
        } else if state.is_rewritten || state.has_run_for(self.shared.max_interval) {
            let running = state.completed + 1;
            drop(self.shared.wait_for(state, running, Duration::MAX));
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.shared.lock();
        self.start.call_once(|| {
            let (shared, thread) =
                (self.shared.clone(), std::thread::Builder::new().name("watch-source".into()));
            state.is_stopped = thread.spawn(move || shared.run()).is_err();
        });
        state
    }
}

impl Drop for SourceWatch {
    fn drop(&mut self) {
        self.shared.lock().is_stopped = true;
        self.shared.has_changed.notify_all();
    }
}

impl State {
    fn has_run_for(&self, duration: Duration) -> bool {
        self.running_since.is_some_and(|start| start.elapsed() >= duration)
    }
}

impl Shared {
    fn run(&self) {
        let (mut last_stamp, mut is_covered) = (None, false);
        let mut state = self.lock();
        while !state.is_stopped {
            let start = Instant::now();
            (state.running_since, state.is_requested) = (Some(start), false);
            drop(state);
            let stamp = self.tracker.stamp();
            let interval = (start.elapsed() * IDLE_RATIO).max(MIN_INTERVAL).min(self.max_interval);
            let is_rewritten = last_stamp.replace(stamp) != Some(stamp);
            if is_rewritten || !is_covered {
                self.lock().is_rewritten = is_rewritten;
                let version = self.tracker.source_version(stamp);
                is_covered = version.is_ok() && self.tracker.covers(stamp);
                self.lock().version = Some(version);
            }
            state = self.lock();
            (state.running_since, state.is_rewritten) = (None, false);
            state.is_large = stamp.files > MAX_FILES_ON_DEMAND;
            state.completed += 1;
            self.has_changed.notify_all();
            state = self.wait_until(state, interval.saturating_sub(start.elapsed()), |state| {
                state.is_requested
            });
        }
    }

    /// Waits for an inspection that begins after this call.
    fn request<'a>(
        &self,
        mut state: MutexGuard<'a, State>,
        timeout: Duration,
    ) -> MutexGuard<'a, State> {
        let next = state.completed + 1 + u64::from(state.running_since.is_some());
        state.is_requested = true;
        self.has_changed.notify_all();
        self.wait_for(state, next, timeout)
    }

    fn wait_for<'a>(
        &self,
        state: MutexGuard<'a, State>,
        inspection: u64,
        timeout: Duration,
    ) -> MutexGuard<'a, State> {
        self.wait_until(state, timeout, |state| state.completed >= inspection)
    }

    fn wait_until<'a>(
        &self,
        state: MutexGuard<'a, State>,
        timeout: Duration,
        is_met: impl Fn(&State) -> bool,
    ) -> MutexGuard<'a, State> {
        let waited = self
            .has_changed
            .wait_timeout_while(state, timeout, |state| !state.is_stopped && !is_met(state));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_inspected_before_each_round() {
        let folder = tempfile::tempdir().unwrap();
        let tracker = || VersionTracker::new(&folder.path().join("t.csv"), b"salt");
        let watch = SourceWatch::new(tracker(), Duration::from_secs(3600));
        assert!(watch.version().is_err());
        for content in 10..40 {
            std::fs::write(folder.path().join("t.csv"), content.to_string()).unwrap();
            watch.inspect(Recency::Round);
            let version = watch.lock().version.clone().unwrap().unwrap();
            assert_eq!(version.content, tracker().current().unwrap());
        }
    }

    #[test]
    fn a_large_folder_is_inspected_on_schedule_and_not_for_rounds() {
        let folder = tempfile::tempdir().unwrap();
        let write =
            |file: usize, text| std::fs::write(folder.path().join(file.to_string()), text).unwrap();
        (0..=MAX_FILES_ON_DEMAND).for_each(|file| write(file, "one"));
        let tracker = || VersionTracker::new(folder.path(), b"salt");
        let watch = SourceWatch::new(tracker(), MIN_INTERVAL);
        watch.inspect(Recency::Now);
        let first = watch.version();
        for _ in 0..1000 {
            watch.inspect(Recency::Round);
            assert_eq!(watch.version(), first);
        }
        assert!(watch.lock().completed < 1000);
        let stamp = tracker().stamp();
        write(7, "three");
        assert_ne!(tracker().stamp(), stamp);
        let later = watch.lock().completed + 2;
        drop(watch.shared.wait_for(watch.lock(), later, Duration::MAX));
        assert!(
            watch.version() != first
                && watch.version().unwrap().content == tracker().current().unwrap()
        );
    }
}
