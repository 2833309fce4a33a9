//! Decides when the daemon repeats the pass over a dataset, and runs it. No finding about rows affects that decision.

use std::sync::{Mutex, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use tributary_data::source::Row;
use tributary_job::plan::MAX_RECORDS_PER_NODE;

use super::basis::Basis;
use super::inputs::Inputs;
use super::problem::UNREADABLE_SOURCE;
use super::stored::{Findings, Stored};
use super::subject::Subject;
use super::{pass, priority, source};
use crate::datasets::sources::{ReadCounts, database_turn};
use crate::state::storage::DatasetRow;

/// The ratio of the pause after a pass to its duration, which keeps the load at a tenth of a core.
const REST_RATIO: u32 = 9;

/// The ratio of the interval between two inspections of a source's files to their duration.
const IDLE_RATIO: u32 = 200;

/// The same ratio while a changed source settles.
const SETTLING_RATIO: u32 = 10;

/// How long a source that keeps changing postpones its pass, and how soon an unreadable one is tried again.
const PATIENCE: Duration = Duration::from_secs(60);

/// How many intervals an idle database is only opened before all its rows are read again.
const PROBES_PER_PASS: u32 = 24;

/// The intervals of `node.toml`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Intervals {
    pub(crate) folder_check: Duration,
    pub(crate) database_reread: Duration,
}

/// The daemon's memory of one dataset.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// The result of the last inspection.
    seen: Option<Basis>,
    next_inspection: Option<Instant>,
    /// Since when the findings are known to be outdated.
    outdated_since: Option<Instant>,
    last_pass: Option<LastPass>,
    /// The passes in a row that have only opened an idle database.
    probes: u32,
}

#[derive(Debug)]
struct LastPass {
    ended: Instant,
    rest: Duration,
    settings: String,
    reads: ReadCounts,
}

/// What an inspection shows.
#[derive(Clone, Copy)]
struct Observation<'a> {
    basis: &'a Basis,
    stored: Option<&'a Findings>,
    reads: ReadCounts,
    /// The age at which findings expire, if the source's changes cannot be seen.
    lifetime: Duration,
}

impl Schedule {
    /// Whether [`Schedule::advance`] has anything to do, unless the settings have changed.
    pub(crate) fn is_inspection_due(&self) -> bool {
        self.next_inspection.is_none_or(|next| next <= Instant::now())
    }

    /// Inspects a dataset, and runs the pass if it is due. This may block for long.
    pub(crate) fn advance(
        &mut self,
        inputs: &Inputs,
        row: &DatasetRow,
        reads: ReadCounts,
        intervals: Intervals,
    ) {
        /// Only one large pass holds memory and a core at a time.
        static TURN: Mutex<()> = Mutex::new(());
        let (start, data_dir) = (Instant::now(), inputs.dir.path());
        let subject = Subject::new(inputs, row);
        let basis = Basis::new(&subject);
        let inspection = start.elapsed();
        // A job's snapshot may show that a database has changed, and it updates the first months of a dataset with
        // periods. The pass over any other dataset would only repeat its findings.
        let follows_jobs = basis.has_database || inputs.ledger.date_rule(&row.name).is_some();
        let reads = if follows_jobs { reads } else { ReadCounts { snapshots: 0, ..reads } };
        let stored = Stored::read(data_dir).datasets.remove(&row.name);
        let lifetime = if basis.has_database { intervals.database_reread } else { Duration::MAX };
        let observation = Observation { basis: &basis, stored: stored.as_ref(), reads, lifetime };
        if self.is_pass_due(observation, Instant::now()) {
            let is_quick = basis.is_small() || self.has_new_failure(reads);
            let _turn = (!is_quick).then(|| TURN.lock().unwrap_or_else(PoisonError::into_inner));
            let database = basis.has_database.then(|| database_turn(row.path.as_ref()));
            let turn = database.as_ref().map(|turn| turn.try_write());
            if matches!(turn, Some(Err(TryLockError::WouldBlock))) {
                // A job is reading. The pass remains due.
                return;
            }
            let is_idle = self.last_pass.as_ref().is_some_and(|last| last.reads == reads)
                && stored
                    .as_ref()
                    .is_some_and(|stored| stored.basis == basis && !stored.is_unreadable());
            self.probes =
                if is_idle && basis.has_database { (self.probes + 1) % PROBES_PER_PASS } else { 0 };
            let (start, settings) = (Instant::now(), basis.settings.clone());
            let is_full = self.probes == 0 && row.declared_records <= MAX_RECORDS_PER_NODE;
            let run_pass = || pass::run(&subject, basis.clone()).0;
            let (findings, idle) = if !is_full {
                (probe(&subject, basis, stored), Duration::ZERO)
            } else if is_quick || basis.has_database {
                // A job may be waiting for the database's turn.
                (run_pass(), Duration::ZERO)
            } else {
                priority::run_at_lowest(run_pass)
            };
            drop(turn);
            let saved = Stored::save_findings(data_dir, &row.name, findings);
            // Otherwise a busy machine, which slows the pass down, would postpone the next one for hours.
            let mut rest = start.elapsed().saturating_sub(idle) * REST_RATIO;
            if let Err(error) = saved {
                tracing::warn!("cannot store the open problems of {}: {error}", row.name);
                rest = rest.max(PATIENCE);
            }
            self.record_pass(LastPass { ended: Instant::now(), rest, settings, reads });
        }
        let pause = self.pause_after(start, inspection);
        self.next_inspection = Some(start + pause.min(intervals.folder_check));
    }

    /// Returns the time from the `start` of an inspection to the next. Frequent inspections show when a changed source has
    /// settled, which is of no use while the next pass must wait anyway.
    fn pause_after(&self, start: Instant, inspection: Duration) -> Duration {
        let (settling, idle) = (inspection * SETTLING_RATIO, inspection * IDLE_RATIO);
        if self.outdated_since.is_none() {
            return idle;
        }
        let has_same_settings = |last: &&LastPass| {
            self.seen.as_ref().is_some_and(|seen| seen.settings == last.settings)
        };
        let rest_end =
            self.last_pass.as_ref().filter(has_same_settings).map(|last| last.ended + last.rest);
        rest_end.map_or(settling, |end| end.saturating_duration_since(start).clamp(settling, idle))
    }

    fn is_pass_due(&mut self, observation: Observation<'_>, now: Instant) -> bool {
        let Observation { basis, stored, reads, lifetime } = observation;
        // A file that is still being copied would raise false alarms.
        let is_settled = self.seen.replace(basis.clone()).as_ref() == Some(basis);
        let is_unreadable = stored.is_some_and(Findings::is_unreadable);
        if self.has_new_failure(reads) && !is_unreadable {
            return true;
        }
        let (is_outdated, has_rested) = self.last_pass.as_ref().map_or((true, true), |last| {
            let age = now.saturating_duration_since(last.ended);
            let is_outdated = stored.is_none_or(|stored| stored.basis != *basis)
                || reads.snapshots != last.reads.snapshots
                || age >= lifetime
                || (is_unreadable && age >= PATIENCE);
            (is_outdated, age >= last.rest || basis.settings != last.settings)
        });
        if !is_outdated {
            self.outdated_since = None;
            return false;
        }
        let waited = now.saturating_duration_since(*self.outdated_since.get_or_insert(now));
        has_rested && (is_settled || waited >= PATIENCE)
    }

    fn has_new_failure(&self, reads: ReadCounts) -> bool {
        reads.failures != self.last_pass.as_ref().map_or(0, |last| last.reads.failures)
    }

    fn record_pass(&mut self, pass: LastPass) {
        (self.last_pass, self.outdated_since) = (Some(pass), None);
    }
}

/// Only opens a source, and keeps the earlier findings about its rows. The identifiers of a table that is declared too large
/// for training may not fit into the daemon's memory.
fn probe(subject: &Subject<'_>, basis: Basis, stored: Option<Findings>) -> Findings {
    let row = subject.row;
    let mut earlier = stored.unwrap_or_default();
    earlier.is_outdated |= earlier.basis != basis;
    earlier.problems.retain(|problem| problem.code != UNREADABLE_SOURCE);
    let mut findings = pass::skim(subject, Findings { basis, ..earlier });
    let read_first_row = || {
        let mut table = row.records().map_err(anyhow::Error::msg)?.open()?;
        table.select(&[])?;
        anyhow::Ok(table.next(&mut Row::default())?)
    };
    if !findings.is_unreadable() {
        findings.problems.extend(read_first_row().err().map(|e| source::unreadable(row, &e)));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::problem::{Effect, Problem};
    use super::*;
    use crate::datasets::codebooks;
    use crate::fixtures::date_rule;
    use crate::fixtures::steward::node_with_pending_job;

    const SECOND: Duration = Duration::from_secs(1);

    /// Simulates an inspection every second for an hour, with passes of ten seconds. Returns the second of each pass.
    fn passes(
        mut observe: impl FnMut(u32) -> (Basis, ReadCounts),
        lifetime: Duration,
        effect: Option<Effect>,
    ) -> Vec<u32> {
        let (start, mut schedule) = (Instant::now(), Schedule::default());
        let (mut stored, mut passes, mut second) = (None, Vec::new(), 0);
        while second < 3600 {
            let (basis, reads) = observe(second);
            let observation =
                Observation { basis: &basis, stored: stored.as_ref(), reads, lifetime };
            if schedule.is_pass_due(observation, start + SECOND * second) {
                passes.push(second);
                second += 10;
                let (ended, rest) = (start + SECOND * second, SECOND * 10 * REST_RATIO);
                schedule.record_pass(LastPass {
                    ended,
                    rest,
                    settings: basis.settings.clone(),
                    reads,
                });
                let code =
                    if effect == Some(Effect::Unreadable) { UNREADABLE_SOURCE } else { "other" };
                let problem =
                    |effect| Problem::new(code, "d", effect, String::new(), String::new());
                let problems = effect.map(problem).into_iter().collect();
                stored = Some(Findings { basis, problems, ..Findings::default() });
            }
            second += 1;
        }
        passes
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_job_causes_a_pass_over_an_unchanged_file_only_if_it_has_periods() {
        let (_root, dir, _) = node_with_pending_job().await;
        let mut inputs = Inputs::load(&dir.storage().await.unwrap()).await.unwrap();
        let intervals = Intervals { folder_check: SECOND, database_reread: SECOND };
        let mut schedule = Schedule::default();
        let mut runs_pass = |inputs: &Inputs, snapshots| {
            schedule.last_pass.iter_mut().for_each(|last| last.rest = Duration::ZERO);
            let start = Instant::now();
            // The second inspection shows that a change has settled.
            for _ in 0..2 {
                let reads = ReadCounts { snapshots, failures: 0 };
                schedule.advance(inputs, &inputs.datasets[0], reads, intervals);
            }
            schedule.last_pass.as_ref().is_some_and(|last| last.ended > start)
        };
        assert_eq!([0, 0, 1].map(|jobs| runs_pass(&inputs, jobs)), [true, false, false]);

        let codebook = codebooks::path(dir.path(), "d");
        std::fs::create_dir_all(codebook.parent().unwrap()).unwrap();
        std::fs::write(codebook, "key = 'x'").unwrap();
        assert!(runs_pass(&inputs, 1), "a received codebook may name a key");

        let (at, identity) = ("2026-01-02T00:00:00Z", dir.identity().unwrap());
        inputs.ledger.declare_date("d", date_rule("x"), "ada", at, &identity).unwrap();
        assert_eq!([1, 1, 2].map(|jobs| runs_pass(&inputs, jobs)), [true, false, true]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn inspections_are_frequent_only_when_a_pass_may_follow() {
        let (_root, dir, _) = node_with_pending_job().await;
        let inputs = Inputs::load(&dir.storage().await.unwrap()).await.unwrap();
        let (basis, ended) =
            (Basis::new(&Subject::new(&inputs, &inputs.datasets[0])), Instant::now());
        let pause = |rest, settings: &str| {
            let (settings, reads) = (settings.to_owned(), ReadCounts::default());
            let schedule = Schedule {
                seen: Some(basis.clone()),
                outdated_since: Some(ended),
                last_pass: Some(LastPass { ended, rest: SECOND * rest, settings, reads }),
                ..Schedule::default()
            };
            schedule.pause_after(ended, SECOND).as_secs()
        };
        assert_eq!([0, 50, 900].map(|rest| pause(rest, &basis.settings)), [10, 50, 200]);
        assert_eq!(pause(900, "an earlier card"), 10);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn passes_follow_changes_and_failed_reads_but_no_finding_and_leave_the_core_idle() {
        let (_root, dir, _) = node_with_pending_job().await;
        let inputs = Inputs::load(&dir.storage().await.unwrap()).await.unwrap();
        let rewrites = Vec::from_iter((0..3600).map(|length| {
            std::fs::write(&inputs.datasets[0].path, "x".repeat(length)).unwrap();
            Basis::new(&Subject::new(&inputs, &inputs.datasets[0]))
        }));
        let (none, never) = (ReadCounts::default(), Duration::MAX);
        let unchanged = |_| (rewrites[0].clone(), none);
        assert_eq!(passes(unchanged, never, None), [1]);
        assert_eq!(passes(unchanged, SECOND * 2000, None), [1, 2011], "a database");
        assert_eq!(passes(unchanged, never, Some(Effect::Unreadable))[..2], [1, 101]);

        let once = |second| (rewrites[usize::from(second >= 500)].clone(), none);
        let busy = |second| (rewrites[second as usize].clone(), none);
        assert_eq!(passes(once, never, None), [1, 501]);
        assert!((30..=36).contains(&passes(busy, never, None).len()));
        for effect in [Effect::FalseEpsilon, Effect::LostRows, Effect::Attention] {
            assert_eq!(passes(once, never, Some(effect)), passes(once, never, None));
            assert_eq!(passes(busy, never, Some(effect)), passes(busy, never, None));
        }

        let from_20 = |reads| {
            let basis = rewrites[0].clone();
            move |second| (basis.clone(), if second < 20 { none } else { reads })
        };
        assert_eq!(passes(from_20(ReadCounts { failures: 1, ..none }), never, None), [1, 20]);
        assert_eq!(passes(from_20(ReadCounts { snapshots: 1, ..none }), never, None), [1, 101]);
        let new_card = |second| {
            let mut basis = rewrites[0].clone();
            basis.settings += if second < 20 { "" } else { "card" };
            (basis, none)
        };
        assert_eq!(passes(new_card, never, None), [1, 21]);
    }
}
