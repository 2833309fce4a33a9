//! The built-in sweeps from `scenarios/public`. Their files are written to the results folder and run from there, so
//! `tributary sweep` can run them too.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use serde::Serialize;
use serde_json::{Value, json};
use tributary_federation::error::{self, SimulationError};
use tributary_federation::result_key;
use tributary_federation::tables::data::DataDir;
use tributary_results::results_folder::{Contents, WrittenFiles};

use super::combine_outcomes;
use super::file::{Sweep, SweepCell};
use super::plan::{Cell, TrainingMethod};
use super::results::Run;
use super::runner::{Runner, SweepOutcome, write_jobs};
use crate::cells::ProgressCallback;

/// Writes a sweep file and its job file to `data/` in the results folder. The sweep reads its tables from the directory
/// given by the argument `data`. Returns the parsed sweep and its cells (one per combination of settings and seed).
pub fn load(
    written: &WrittenFiles,
    (name, data): (&str, &DataDir),
    [sweep, job]: [&str; 2],
    (seeds, quick): (u32, bool),
) -> Result<(Sweep, Vec<SweepCell>), SimulationError> {
    let tables = std::path::absolute(data.root()).map_err(SimulationError::io(data.root()))?;
    let tables = toml::Value::from(tables.to_string_lossy().into_owned());
    let sweep = format!("job = \"{name}-job.toml\"\ndata = {tables}\n\n{sweep}");
    let (file, job_file) = (format!("data/{name}.toml"), format!("data/{name}-job.toml"));
    written.put(&Contents::from([(file.clone(), sweep.into()), (job_file, job.into())]))?;
    let sweep = Sweep::load(&written.root().join(file))?;
    let cells = sweep.cells(Some(seeds), quick)?;
    write_jobs(written, &cells)?;
    Ok((sweep, cells))
}

/// Writes `document` as JSON, and each result table or plot in `texts` that is not `None`. `failure` is the error from
/// running the sweep's cells, if any, and is returned together with any write error.
pub fn write(
    written: &WrittenFiles,
    (name, document): (&str, &impl Serialize),
    texts: impl IntoIterator<Item = (impl Into<String>, Option<String>)>,
    failure: Option<SimulationError>,
) -> Result<(), SimulationError> {
    let texts =
        texts.into_iter().filter_map(|(name, text)| Some((name.into(), text?.into_bytes())));
    let files: Contents =
        texts.chain([(name.to_owned(), error::to_json_bytes(document)?)]).collect();
    combine_outcomes(failure, written.put(&files))
}

/// Returns a cell's name in the output of the `language` and `inventory` benchmarks.
pub fn kind(cell: &Cell) -> String {
    if cell.method == TrainingMethod::Federated { cell.label.clone() } else { cell.method.name() }
}

/// Converts runs to the format of `language.json` and `inventory.json`.
pub fn runs_to_json(runs: &[Run], cells: &[SweepCell]) -> Vec<Value> {
    let exported = |run: &Run| {
        let cell = &cells.iter().find(|sweep_cell| sweep_cell.cell.name == run.name)?.cell;
        let (job, mode) = (&cell.job, cell.job.privacy.mode.name().to_owned());
        let mut exported = json!(Run { name: kind(cell), mode, ..run.clone() });
        exported["parameters"] =
            json!(job.model.parameters(job.data.feature_width(), job.data.output_width()));
        Some(exported)
    };
    runs.iter().filter_map(exported).collect()
}

/// The inputs of the cache keys that version 0.1.0 used for `language` and `inventory`: hash domain, cell name suffix
/// and the paths of the input tables.
pub type LegacyKeys<'a> = (&'a str, &'a str, Vec<PathBuf>);

impl Runner<'_> {
    /// Trains one cell at a time, in seed order. Results cached by version 0.1.0 are migrated, because they take hours
    /// to compute.
    pub fn run_by_seed(
        &self,
        cells: &[SweepCell],
        (domain, suffix, tables): LegacyKeys<'_>,
        on_status: ProgressCallback<'_>,
        train: impl Fn(&SweepCell, &mut Run, ProgressCallback<'_>) -> Result<(), SimulationError> + Sync,
    ) -> Result<SweepOutcome, SimulationError> {
        let tables =
            tables.iter().map(|path| std::fs::read(path).map_err(SimulationError::io(path)));
        let tables = tables.collect::<Result<Vec<_>, _>>()?;
        for sweep_cell @ SweepCell { cell, .. } in cells {
            let name = format!("{}-{}", cell.label, cell.seed);
            let legacy_name = format!("{name}{suffix}");
            let parts = [legacy_name.as_str(), self.trainer.name(), result_key::KEY_VERSION]
                .map(str::as_bytes);
            let parts: Vec<&[u8]> =
                parts.into_iter().chain(tables.iter().map(Vec::as_slice)).collect();
            if let Some(run) =
                self.cache.find::<Run>(&name, &result_key::key(domain, &cell.job, &parts)?)
            {
                let Run { problem, name, mode, target, key, .. } =
                    Run::from_cell(&self.sweep.name, cell, &self.key(sweep_cell)?);
                let (auc, accuracy) = run.quality.map(|all| (all.auc, all.accuracy)).unzip();
                let accuracy = accuracy.or(run.accuracy);
                let run = Run { problem, name, mode, target, key, auc, accuracy, ..run };
                self.cache.store(&run.name, &run.key, &run)?;
            }
        }
        let mut cells: Vec<&SweepCell> = cells.iter().collect();
        cells.sort_by_key(|sweep_cell| sweep_cell.cell.seed);
        self.run(&cells, NonZeroUsize::MIN, (on_status, &|_| ()), train)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cell_failure_and_write_error_are_both_reported() {
        let dir = tempfile::tempdir().unwrap();
        // A folder with the file's name makes the write fail.
        std::fs::create_dir(dir.path().join("x.json")).unwrap();
        let out = WrittenFiles::open("utility", dir.path()).unwrap();
        let write_results = |failure: Option<&str>, name| {
            let failure = failure.map(|text| SimulationError::Settings(text.to_owned()));
            write(&out, (name, &"x"), [("x.md", None)], failure).map_err(|error| error.to_string())
        };
        assert_eq!(write_results(None, "y.json"), Ok(()));
        assert_eq!(
            write_results(Some("1 of 4 cells failed"), "y.json"),
            Err("1 of 4 cells failed".into())
        );
        assert!(write_results(None, "x.json").unwrap_err().contains("x.json"));
        let both = write_results(Some("1 of 4 cells failed"), "x.json").unwrap_err();
        assert!(
            both.starts_with("1 of 4 cells failed; the result tables") && both.contains("x.json"),
            "{both}"
        );
    }
}
