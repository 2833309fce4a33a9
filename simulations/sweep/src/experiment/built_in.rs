//! The built-in sweeps from `scenarios/public`. Their files are written to the results folder and run from there, so
//! `tributary sweep` can run them too.

use std::num::NonZeroUsize;

use serde::Serialize;
use serde_json::{Value, json};
use tributary_federation::error::{self, SimulationError};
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

impl Runner<'_> {
    /// Trains one cell at a time, in seed order.
    pub fn run_by_seed(
        &self,
        cells: &[SweepCell],
        on_status: ProgressCallback<'_>,
        train: impl Fn(&SweepCell, &mut Run, ProgressCallback<'_>) -> Result<(), SimulationError> + Sync,
    ) -> Result<SweepOutcome, SimulationError> {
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
