//! Follows single records and persons through random periods, exports, jobs and restores.
//!
//! The test keeps its own total for each privacy unit, which no restore resets. A Gaussian release with noise multiplier
//! `z` adds exactly `1 / z^2` to the `mu^2` of each unit that the node's reader returns for it, and `k^2 / z^2` to that of a
//! record which it returns `k` times.

use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rand_core::RngCore as _;
use tributary_data::DataError;
use tributary_data::mapping::identities::{FirstMonths, Settlement};
use tributary_data::periods::{Budget, PeriodFilter};
use tributary_data::records::{Origin, Records, Source};
use tributary_data::source::{CsvDialect, CsvTable, Row, Table};
use tributary_dp::SecretRng;

use super::*;
use crate::fixtures::date_rule;

const NOISE: f64 = 3.0;

/// Two datasets with one budget, which have the same units but not always the same rows.
const DATASETS: [&str; 2] = ["d", "copy"];

#[derive(Debug)]
struct Csv(String);

impl Origin for Csv {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn open(&self, _: &Path) -> Result<Box<dyn Table>, DataError> {
        Ok(Box::new(CsvTable::with_dialect(
            Cursor::new(self.0.clone()),
            CsvDialect::default(),
            None,
        )?))
    }

    fn fetch(&self, _: &Path) -> Result<Option<Arc<dyn Origin>>, DataError> {
        Ok(None)
    }
}

/// The list of first months of both datasets, as one of them sees it. A restore keeps it, because an outdated list is an open
/// problem that only the steward can settle.
#[derive(Debug)]
struct List {
    dataset: &'static str,
    blocks: Blocks,
}

type Blocks = Arc<Mutex<Vec<(&'static str, Vec<u8>)>>>;

impl FirstMonths for List {
    fn secret(&self) -> Result<Vec<u8>, DataError> {
        Ok(vec![7])
    }

    fn is_storing(&self) -> bool {
        true
    }

    fn settle(
        &self,
        _: &str,
        _: Option<&Budget>,
        settlement: &mut Settlement<'_>,
    ) -> Result<(), DataError> {
        let mut blocks = self.blocks.lock().unwrap();
        for is_own in [true, false] {
            for (_, block) in
                blocks.iter().filter(|(dataset, _)| (*dataset == self.dataset) == is_own)
            {
                settlement.recall(block, is_own)?;
            }
        }
        blocks.extend(settlement.new_blocks().map(|block| (self.dataset, block)));
        Ok(())
    }
}

/// A row of the export.
#[derive(Clone, Copy)]
struct Exported {
    unit: usize,
    month: usize,
    version: usize,
    /// The dataset that lacks the row, if any.
    absent_from: Option<&'static str>,
}

/// What the node does about repeated and redated records.
#[derive(Clone, Copy, PartialEq)]
enum Defence {
    Both,
    OnlyVersions,
    /// Each row counts by its own date, as in release 0.7.0.
    None,
}

struct Agency {
    defence: Defence,
    blocks: Blocks,
    /// Whether each unit has been read in a period, if any job has read it.
    is_read_in_period: BTreeMap<usize, bool>,
    rng: SecretRng,
    key: Identity,
    rule: DateRule,
    cost: JobCost,
    ledger: BudgetLedger,
    entries: Vec<Entry>,
    /// The number of entries in the latest backup.
    backup: usize,
    table: Vec<Exported>,
    /// The `mu^2` of each unit. Unit `i` is entered in month `i`, and the last one in the current month.
    losses: Vec<f64>,
    /// The dataset and the rows of each job, as of its acceptance.
    jobs: BTreeMap<String, (&'static str, Option<PeriodFilter>)>,
    /// The `mu^2` of all releases together.
    released: f64,
}

fn month(index: usize) -> String {
    format!("{}-{:02}", 2026 + index / 12, index % 12 + 1)
}

impl Agency {
    fn new(seed: u8, unit: ProtectedUnit, defence: Defence) -> Self {
        let key = identity();
        let (mut ledger, mut entries) = new_ledger(&key, 4.0);
        entries.push(ledger.change_unit("d", unit, AT, &key).unwrap());
        entries.push(ledger.share("copy", "d", AT, &key).unwrap());
        let person = (unit == ProtectedUnit::Person).then(|| "unit".to_owned());
        Self {
            defence,
            blocks: Blocks::default(),
            is_read_in_period: BTreeMap::new(),
            rng: SecretRng::danger_deterministic([seed; 32]),
            rule: DateRule { person, ..date_rule("entered") },
            cost: JobCost { unit, ..cost(NOISE, 2) },
            backup: entries.len(),
            key,
            ledger,
            entries,
            table: Vec::new(),
            losses: vec![0.0],
            jobs: BTreeMap::new(),
            released: 0.0,
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.rng.next_u32() as usize % bound
    }

    fn now(&self) -> String {
        format!("{}-15T00:00:00Z", month(self.losses.len() - 1))
    }

    fn next_month(&mut self) {
        let new = self.losses.len();
        self.losses.push(0.0);
        self.table.push(Exported { unit: new, month: new, version: 0, absent_from: None });
    }

    /// Repeats, redates, splits or deletes the rows of a unit.
    fn change_export(&mut self) {
        let (now, at) = (self.losses.len() - 1, self.below(self.table.len().max(1)));
        let Some(row) = self.table.get(at).copied() else { return };
        let again = Exported { version: self.below(3), ..row };
        let position = self.below(self.table.len());
        // A job on rows of any date remembers nothing. The steward's declaration covers the units that only such jobs have read.
        let may_move = self.is_read_in_period.get(&row.unit) != Some(&false);
        match self.below(6) {
            0 => self.table.insert(position, again),
            _ if !may_move => {}
            1 => self.table.insert(position, Exported { month: now, ..again }),
            2 => self
                .table
                .iter_mut()
                .filter(|other| other.unit == row.unit)
                .for_each(|other| other.month = now),
            3 => {
                self.table[at].absent_from = Some(DATASETS[0]);
                self.table.push(Exported { month: now, absent_from: Some(DATASETS[1]), ..again });
            }
            4 => _ = self.table.remove(at),
            _ => {
                self.table.retain(|other| other.unit != row.unit);
                self.table.push(Exported { month: now, ..again });
            }
        }
    }

    /// Tries to open a period. Like most steps, this is often refused.
    fn open(&mut self, dataset: &str, period: Period) {
        let at = self.now();
        self.entries.extend(self.ledger.declare_date(
            dataset,
            self.rule.clone(),
            "ada",
            &at,
            &self.key,
        ));
        self.entries.extend(self.ledger.open_period(dataset, period, &at, &self.key));
    }

    fn open_any(&mut self) {
        let first = self.losses.len().saturating_sub(self.below(5));
        let start = if self.below(5) == 0 { String::new() } else { month(first) };
        let period = format!("{start}..{}", month(first + self.below(3))).parse().unwrap();
        let dataset = DATASETS[usize::from(self.below(12) == 0)];
        self.open(dataset, period);
    }

    fn accept(&mut self, job: String) {
        let (dataset, mut periods) =
            (DATASETS[usize::from(self.below(4) == 0)], self.ledger.periods("d"));
        periods.drain(..periods.len().saturating_sub(self.below(3)));
        let cost = JobCost { periods, ..self.cost.clone() };
        if let Ok(entry) = self.ledger.reserve(dataset, &job, &cost, &self.now(), &self.key) {
            self.entries.extend(entry);
            let periods = self.ledger.periods_of_job(&job).to_vec();
            let filter = self.ledger.filter_for(dataset, periods);
            self.jobs.insert(job, (dataset, filter));
        }
    }

    /// Lets an open job make a release from the current table, or ends the job if that is refused.
    fn release(&mut self, round: u32) {
        let (at, index) = (self.now(), self.below(self.ledger.open_jobs().len().max(1)));
        let Some(job) = self.ledger.open_jobs().into_keys().nth(index).cloned() else { return };
        let (dataset, filter) = &self.jobs[&job];
        let curve = &self.cost.releases[&Operation::Training].curve;
        let Ok(entry) =
            self.ledger.charge(dataset, charge(&job, round), Some(curve), &at, &self.key)
        else {
            return self.entries.extend(self.ledger.close(&job, &at, &self.key).unwrap());
        };
        self.entries.push(entry);
        self.released += NOISE.powi(-2);
        for (unit, rows) in self.read(dataset, filter.as_ref()) {
            let copies = if self.rule.person.is_some() { 1.0 } else { rows };
            self.losses[unit] += (copies / NOISE).powi(2);
            *self.is_read_in_period.entry(unit).or_default() |= filter.is_some();
        }
    }

    /// Returns the number of rows that a job gets of each unit.
    fn read(&self, dataset: &'static str, filter: Option<&PeriodFilter>) -> BTreeMap<usize, f64> {
        // The first unit has no date.
        let mut text = "unit,entered,version\n0,,0\n".to_owned();
        for row in self.table.iter().filter(|row| row.absent_from != Some(dataset)) {
            text += &format!("{},{}-01,{}\n", row.unit, month(row.month), row.version);
        }
        let has_versions = self.rule.person.is_none() && self.defence != Defence::None;
        let mapping = has_versions
            .then_some("key = { column = 'unit', repeats = 'versions', order = 'version' }");
        let mut records =
            Records::new(PathBuf::new(), Source::External(Arc::new(Csv(text))), mapping).unwrap();
        if self.defence == Defence::Both {
            records =
                records.with_first_months(Arc::new(List { dataset, blocks: self.blocks.clone() }));
        }
        let records = records.for_job(filter, &[]).unwrap();
        let (mut table, mut row, mut units) =
            (records.open_mapped().unwrap(), Row::default(), BTreeMap::new());
        table.select(&["unit".to_owned()]).unwrap();
        while table.next(&mut row).unwrap() {
            let unit =
                std::str::from_utf8(row.cell(0).text(&mut Vec::new())).unwrap().parse().unwrap();
            *units.entry(unit).or_default() += 1.0;
        }
        units
    }

    /// Restores an export that lacks the latest charges.
    fn restore_export(&mut self) {
        while self.entries.len() > self.backup
            && self.entries.last().unwrap().kind == entry::CHARGED
        {
            self.entries.pop();
        }
        self.ledger = BudgetLedger::replay(&self.entries).unwrap();
        self.entries.extend(self.ledger.forfeit_open_jobs(&self.now(), &self.key).unwrap());
    }

    /// Restores the backup, and then writes the lost entries off or absorbs them.
    fn restore_backup(&mut self) {
        let (at, lost, head) = (self.now(), self.entries.clone(), self.ledger.head().clone());
        let lost_periods = self.ledger.periods("d");
        self.entries.truncate(self.backup);
        self.ledger = BudgetLedger::replay(&self.entries).unwrap();
        if self.below(4) == 0 {
            return self.entries.push(self.ledger.write_off(&head, &at, &self.key).unwrap());
        }
        self.open_any();
        for period in lost_periods {
            self.open("d", period);
        }
        match self.ledger.absorb(&self.entries, &lost, &at, &self.key) {
            Ok(absorbed) => self.entries.extend(absorbed),
            // A job of the backup has kept a period from opening, so the operator restores the newer ledger.
            Err(BudgetError::Period(PeriodError::OnlyInOtherLedger(..))) => {
                (self.ledger, self.entries) = (BudgetLedger::replay(&lost).unwrap(), lost);
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// Returns the agency after a random history.
fn live(seed: u8, unit: ProtectedUnit, defence: Defence) -> Agency {
    let mut agency = Agency::new(seed, unit, defence);
    for step in 0..240 {
        match agency.below(48) {
            0..3 => agency.next_month(),
            3..8 => agency.open_any(),
            8..16 => agency.accept(format!("job {step}")),
            16..18 => agency.backup = agency.entries.len(),
            18 => agency.restore_export(),
            19 => agency.restore_backup(),
            20..28 => agency.change_export(),
            _ => agency.release(step),
        }
    }
    agency
}

fn limit() -> f64 {
    BudgetLimit::new(4.0, 1e-6).unwrap().gaussian.unwrap().mu_squared
}

#[test]
fn no_record_or_person_exceeds_the_limit_through_periods_jobs_and_restores() {
    let limit = limit();
    let (mut exhausted_units, mut renewed_budgets) = (0, 0);
    for seed in 0..24 {
        let unit = if seed % 2 == 0 { ProtectedUnit::Record } else { ProtectedUnit::Person };
        let agency = live(seed, unit, Defence::Both);
        assert!(
            agency.losses.iter().all(|loss| *loss <= limit),
            "seed {seed}: {:?}",
            agency.losses
        );
        exhausted_units += agency.losses.iter().skip(1).filter(|loss| **loss > 0.9 * limit).count();
        renewed_budgets += usize::from(agency.released > limit);
    }
    // Refusing everything would also keep the limit.
    assert!(exhausted_units >= 24 && renewed_budgets >= 12, "{exhausted_units}, {renewed_budgets}");
}

#[test]
fn the_same_exports_exceed_the_limit_without_versions_or_without_the_list() {
    for (unit, defence) in [
        (ProtectedUnit::Record, Defence::None),
        (ProtectedUnit::Record, Defence::OnlyVersions),
        (ProtectedUnit::Person, Defence::OnlyVersions),
    ] {
        let exceeds = |seed| live(seed, unit, defence).losses.iter().any(|loss| *loss > limit());
        assert!((0..24).any(exceeds), "{unit}");
    }
}
