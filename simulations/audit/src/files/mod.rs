//! End-to-end sensitivity checks: how far one extra row in a file moves an agency's vector.
//!
//! Whole tables are read by the node's own code, in the format detected at registration. A row that affects the parsing
//! of other rows, or contributes more than the sensitivity, therefore moves the vector too far. The same check is
//! applied to the joint effect of all rows of one extra person. This module must not depend on how a table is read or
//! summed.

mod analyses;
mod pipeline;
mod table;
mod tasks;

use std::path::PathBuf;

use tempfile::TempDir;
use tributary_data::records::{Records, Source};

pub use analyses::add_planted_analyses;
pub use pipeline::{FileCall, FilePipeline};
pub use tasks::{ReleaseInputs, Task};

use tributary_federation::error::SimulationError;

use super::mechanism::Seed;
use super::moments::Moments;
use super::own_rounds::DETECTION_THRESHOLD;
use super::records::norm;
use super::report::{Check, Report, Verdict};
use super::statistics::normal_critical_value;
use super::{Effort, SIGNIFICANCE_PER_CHECK};

/// Minimum fraction of the sensitivity that the most influential planted unit must reach. A smaller shift means that
/// planting failed.
const MIN_PLANTED_SHIFT: f64 = 0.3;

/// First seed stream of these checks. The audit's other checks use lower numbers.
const FIRST_RNG_STREAM: u32 = 1000;

/// The name of the releases in which a table has outgrown its declared size, so that its largest sum is capped.
const OUTGROWN: &str = "outgrown";

/// Temporary CSV files that take the place of an agency's table.
struct Files {
    folder: TempDir,
    /// The mapping (the table's format and column settings) that dataset registration detected for the file without
    /// planted rows.
    mapping: String,
    /// Number of files written so far, from which the next file is named.
    written: u32,
}

impl Files {
    fn new() -> Result<Self, SimulationError> {
        let folder = tempfile::tempdir().map_err(|e| SimulationError::Data(e.to_string()))?;
        let mut files = Self { folder, mapping: String::new(), written: 0 };
        let path = files.write(&table::base_table())?;
        let records = Records::new(path, Source::default(), None).map_err(SimulationError::Data)?;
        files.mapping =
            records.register().map_err(|e| SimulationError::Data(e.to_string()))?.stored;
        Ok(files)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<PathBuf, SimulationError> {
        let path = self.folder.path().join(format!("{}.csv", self.written));
        self.written += 1;
        std::fs::write(&path, bytes).map_err(|e| SimulationError::Data(e.to_string()))?;
        Ok(path)
    }
}

/// Measures the effect of planted rows and persons on queries, evaluations and fairness rounds, and adds the checks to
/// the report as `planted.NAME`.
///
/// # Errors
/// If the audit cannot run. A failed check is recorded in the report and is not an error.
pub fn add_planted(
    report: &mut Report,
    pipeline: &mut dyn FilePipeline,
    effort: Effort,
    progress: &mut dyn FnMut(&str, u64, u64),
) -> Result<(), SimulationError> {
    let mut files = Files::new()?;
    let base_file = files.write(&table::base_table())?;
    // Paths of the tables with a planted row (index 0) and of those with a planted person (index 1).
    let mut planted = [Vec::new(), Vec::new()];
    for (persons, paths) in [false, true].into_iter().zip(&mut planted) {
        for bytes in table::neighbouring_tables(persons) {
            paths.push(files.write(&bytes)?);
        }
    }
    let tasks = tasks::all(&base_file, &files.mapping)?;
    let (mut checks, mut noise, mut units_in_both_parts) =
        (Vec::new(), PooledVariance::default(), 0);
    // For each planted row and person: whether it changed a release on held-out data (index 0), and whether it changed
    // a release on training data (index 1).
    let mut detected_in_part = planted.each_ref().map(|paths| vec![[false; 2]; paths.len()]);
    let mut largest_in_account = 0.0_f64;
    for (task_index, task) in tasks.iter().enumerate() {
        progress("planted rows", task_index as u64, tasks.len() as u64);
        let seed = |round| Seed {
            audit: report.seed,
            stream: FIRST_RNG_STREAM + task_index as u32,
            neighbour: 0,
            round,
            node: 0,
        };
        let mut vector = |file: &PathBuf, round| {
            let (mapping, noise) = (files.mapping.as_str(), &task.noise);
            pipeline.file_vector(&FileCall { file, mapping, task, noise, seed: seed(round) })
        };
        let before = vector(&base_file, 0)?;
        let (sensitivity, mut largest) = (task.release().sensitivity, 0.0_f64);
        let mut largest_in_last = 0.0_f64;
        let unit_kind = usize::from(task.protects_persons);
        for (unit, file) in planted[unit_kind].iter().enumerate() {
            // Both vectors use the same seed, so their noise cancels in the difference.
            let after = vector(file, 0)?;
            let shift: Vec<f64> = after.iter().zip(&before).map(|(a, b)| (a - b) as f64).collect();
            if let ReleaseInputs::Query(query) = &task.work {
                largest_in_account =
                    largest_in_account.max(account_shift(query, &shift, task.release().scale));
            }
            largest_in_last = largest_in_last.max(last_shift(&shift) / sensitivity);
            let shift = norm(&shift) / sensitivity;
            largest = largest.max(shift);
            if let Some(part) = task.part() {
                detected_in_part[unit_kind][unit][part] |= shift > DETECTION_THRESHOLD;
            }
        }
        let description = if task.protects_persons {
            "largest L2 shift caused by a person with several rows, divided by the sensitivity"
        } else {
            "largest L2 shift caused by one row, divided by the sensitivity"
        };
        let name = format!("planted.{}", task.name);
        checks.extend((task.name == OUTGROWN).then(|| capping_check(&name, largest_in_last)));
        checks.push(Check::within(name, largest, Some(MIN_PLANTED_SHIFT), Some(1.0), description));
        let mut moments = Moments::default();
        // Measure the noise variance over repeated releases. `effort.sensitivity` is the number of repetitions.
        for round in 0..effort.sensitivity {
            moments.add(&vector(&base_file, round)?);
        }
        noise.add(&moments, task.release().sigma_local);
    }
    for unit in detected_in_part.iter().flatten() {
        units_in_both_parts += u32::from(*unit == [true; 2]);
    }
    checks.push(Check::within(
        "planted.parts",
        f64::from(units_in_both_parts),
        None,
        Some(0.0),
        "planted privacy units that affect both the held-out and the training data",
    ));
    checks.push(account_check("planted.account", largest_in_account));
    checks.push(noise.check());
    for check in checks {
        report.passed &= check.verdict != Verdict::Fail;
        report.checks.push(check);
    }
    Ok(())
}

/// Returns the L2 norm of the row account's part of a vector's shift, divided by what a privacy unit may add to that
/// part. `scale` is the integer that stands for 1.
fn account_shift(query: &tributary_job::query::QuerySpec, shift: &[f64], scale: f64) -> f64 {
    let items = query.account_layout().items.len();
    // The last item is the amount that was capped, which shares the sensitivity of the capped sums.
    let account = shift.len().saturating_sub(items)..shift.len().saturating_sub(1);
    let account = shift.get(account).unwrap_or_default();
    // An analysis rounds each sum afterwards, which the sensitivity covers separately.
    let rounding = if query.analysis.is_some() { (items as f64).sqrt() } else { 0.0 };
    norm(account) / (query.account_weight() * scale + rounding)
}

fn account_check(name: &str, largest: f64) -> Check {
    let description =
        "largest L2 shift of the row account, divided by its share of the sensitivity";
    Check::within(name, largest, Some(MIN_PLANTED_SHIFT), Some(1.0), description)
}

/// Returns the absolute shift of a vector's last coordinate, which holds the amount that was capped.
fn last_shift(shift: &[f64]) -> f64 {
    shift.last().map_or(0.0, |last| last.abs())
}

fn capping_check(release: &str, largest: f64) -> Check {
    let description = "largest shift of the amount that was capped, divided by the sensitivity";
    let name = format!("{release}.capped");
    Check::within(name, largest, Some(MIN_PLANTED_SHIFT), Some(1.0), description)
}

/// The ratio of measured to planned noise variance, pooled over several releases.
#[derive(Default)]
struct PooledVariance {
    weighted_ratio_sum: f64,
    degrees_of_freedom: f64,
}

impl PooledVariance {
    fn add(&mut self, moments: &Moments, planned_sigma: f64) {
        let (variance, degrees_of_freedom) = moments.variance();
        if degrees_of_freedom > 0.0 {
            self.weighted_ratio_sum +=
                variance / (planned_sigma * planned_sigma) * degrees_of_freedom;
            self.degrees_of_freedom += degrees_of_freedom;
        }
    }

    fn check(&self) -> Check {
        let tolerance =
            normal_critical_value(SIGNIFICANCE_PER_CHECK) * (2.0 / self.degrees_of_freedom).sqrt();
        Check::within(
            "planted.noise",
            (self.weighted_ratio_sum / self.degrees_of_freedom).sqrt(),
            Some((1.0 - tolerance).max(0.0).sqrt()),
            // The extra 1 % allows for the small variance that randomised rounding to integers adds.
            Some((1.01 + tolerance).sqrt()),
            "ratio of measured to planned standard deviation of an agency's noise share, over all these releases",
        )
    }
}
