//! Finds a sweep's infeasible cells (combinations of settings) from their job plans, before any training.
//!
//! If a target epsilon is too small to be met, or a sum needs more agencies than exist, only the affected cells are
//! skipped.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use tributary_federation::error::SimulationError;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::Plan;

use super::file::SweepCell;
use super::plan::TrainingMethod;

/// A skipped group of cells that differ only in their seed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InfeasibleCells {
    /// The cells' name without the seed.
    pub name: String,
    /// The reason why they cannot be trained.
    pub problem: String,
}

/// Splits the cells into feasible and infeasible ones. Each combination of settings without a cached result is checked
/// once, using data tables that are built in the folder `out`.
///
/// # Errors
/// If no cell is feasible.
pub fn split_feasible(
    cells: Vec<SweepCell>,
    (out, trainer): (&Path, TrainerKind),
    is_trained: impl Fn(&SweepCell) -> bool,
) -> Result<(Vec<SweepCell>, Vec<InfeasibleCells>), SimulationError> {
    let (count, mut declared_cache) = (cells.len(), DeclaredRecordsCache::default());
    let (mut problem_by_row, mut feasible) =
        (BTreeMap::<String, Option<String>>::new(), Vec::new());
    for sweep_cell in cells {
        // Cells that differ only in their seed share one row of the sweep's results.
        let row = sweep_cell.cell.row().to_owned();
        let problem = problem_by_row.entry(row).or_insert_with(|| {
            if is_trained(&sweep_cell) {
                None
            } else {
                check_feasibility(&sweep_cell, out, trainer, &mut declared_cache)
                    .err()
                    .map(|e| e.to_string())
            }
        });
        if problem.is_none() {
            feasible.push(sweep_cell);
        }
    }
    let problems = problem_by_row.into_iter().filter_map(|(name, problem)| Some((name, problem?)));
    let left_out: Vec<_> =
        problems.map(|(name, problem)| InfeasibleCells { name, problem }).collect();
    match left_out.first().filter(|_| feasible.is_empty()) {
        Some(InfeasibleCells { name, problem }) => Err(SimulationError::Settings(format!(
            "{count} of {count} cells failed; {name}: {problem}"
        ))),
        None => Ok((feasible, left_out)),
    }
}

/// Cached declared record counts, by data source and data specification.
type DeclaredRecordsCache = BTreeMap<String, Vec<u64>>;

fn check_feasibility(
    sweep_cell: &SweepCell,
    out: &Path,
    trainer: TrainerKind,
    declared_cache: &mut DeclaredRecordsCache,
) -> Result<(), SimulationError> {
    if sweep_cell.cell.method != TrainingMethod::Federated {
        return Ok(());
    }
    let written = &sweep_cell.cell.written;
    let job = written.outline_for_reading();
    trainers::check(trainer, (&job.model, &job.data)).map_err(SimulationError::Trainer)?;
    let (mode, source_address) = (job.privacy.mode, Arc::as_ptr(&sweep_cell.source));
    let data_settings = serde_json::to_string(&(&job.agencies, &job.data, mode.is_private()));
    let data_settings = data_settings.map_err(SimulationError::settings)?;
    let key = format!("{source_address:p} {data_settings}");
    let declared = match declared_cache.get(&key) {
        Some(declared) => declared.clone(),
        None => {
            let data = sweep_cell.source.data(out)?;
            let tables = data.load(&job.agencies, &job.data).and_then(|tables| {
                tables.check(&job, &data)?;
                Ok(tables)
            });
            let tables =
                tables.map_err(|error| sweep_cell.source.explain_error(error, &job.data))?;
            let declared = tables.declared_records(mode);
            declared_cache.insert(key, declared.clone());
            declared
        }
    };
    let job = sweep_cell.conditions.resolve_job(written, &declared);
    let plan = Plan::expected(&job, &declared, false);
    plan.map(drop).map_err(SimulationError::settings)
}
