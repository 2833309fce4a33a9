//! Sweeps whose files are inside the program, from `scenarios/public`: written into the results folder, where
//! `simulate sweep` finds them, too, and run from there.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use serde::Serialize;
use serde_json::{Value, json};
use tributary_federation::error::{self, SimulationError};
use tributary_federation::result_key;
use tributary_federation::tables::data::DataDir;
use tributary_results::results_folder::{Contents, Written};

use super::ended;
use super::file::{Sweep, SweepCell};
use super::plan::{Cell, TrainingMethod};
use super::results::Run;
use super::runner::{Finished, Runner, write_jobs};
use crate::cells::ProgressCallback;

/// Writes a sweep over these tables and its job into the folder `data` of the results, and reads it with its cells.
pub fn load(
    written: &Written,
    (name, data): (&str, &DataDir),
    [sweep, job]: [&str; 2],
    (seeds, quick): (u32, bool),
) -> Result<(Sweep, Vec<SweepCell>), SimulationError> {
    let tables = std::path::absolute(data.root()).map_err(SimulationError::io(data.root()))?;
    let tables = toml::Value::from(tables.to_string_lossy().into_owned());
    let sweep = format!("job = \"{name}-job.toml\"\ndata = {tables}\n\n{sweep}");
    let (file, beside) = (format!("data/{name}.toml"), format!("data/{name}-job.toml"));
    written.put(&Contents::from([(file.clone(), sweep.into()), (beside, job.into())]))?;
    let sweep = Sweep::load(&written.root().join(file))?;
    let cells = sweep.cells(Some(seeds), quick)?;
    write_jobs(written, &cells)?;
    Ok((sweep, cells))
}

/// Writes a document for programs, and those texts for people that there are. `failure` is that of the cells.
pub fn write(
    written: &Written,
    (name, document): (&str, &impl Serialize),
    texts: impl IntoIterator<Item = (impl Into<String>, Option<String>)>,
    failure: Option<SimulationError>,
) -> Result<(), SimulationError> {
    let texts =
        texts.into_iter().filter_map(|(name, text)| Some((name.into(), text?.into_bytes())));
    let files: Contents = texts.chain([(name.to_owned(), error::json(document)?)]).collect();
    ended(failure, written.put(&files))
}

/// What `language` and `inventory` call a cell.
pub fn kind(cell: &Cell) -> String {
    if cell.what == TrainingMethod::Federated { cell.label.clone() } else { cell.what.name() }
}

/// Runs as `language.json` and `inventory.json` have them.
pub fn for_programs(runs: &[Run], cells: &[SweepCell]) -> Vec<Value> {
    let told = |run: &Run| {
        let cell = &cells.iter().find(|one| one.cell.name == run.name)?.cell;
        let (job, mode) = (&cell.job, cell.job.privacy.mode.name().to_owned());
        let mut told = json!(Run { name: kind(cell), mode, ..run.clone() });
        told["parameters"] =
            json!(job.model.parameters(job.data.input_width(), job.data.output_width()));
        Some(told)
    };
    runs.iter().filter_map(told).collect()
}

/// How version 0.1.0 knew the results of `language` and `inventory`: the domain of their keys, what stood behind a
/// cell's name in them, and the tables.
pub type EarlierKeys<'a> = (&'a str, &'a str, Vec<PathBuf>);

impl Runner<'_> {
    /// Trains one cell at a time, seed by seed. Federations that version 0.1.0 has kept, which take hours, are taken over.
    pub fn run_by_seed(
        &self,
        cells: &[SweepCell],
        (domain, suffix, tables): EarlierKeys<'_>,
        tell: ProgressCallback<'_>,
        train: impl Fn(&SweepCell, &mut Run, ProgressCallback<'_>) -> Result<(), SimulationError> + Sync,
    ) -> Result<Finished, SimulationError> {
        let tables =
            tables.iter().map(|path| std::fs::read(path).map_err(SimulationError::io(path)));
        let tables = tables.collect::<Result<Vec<_>, _>>()?;
        for one @ SweepCell { cell, .. } in cells {
            let name = format!("{}-{}", cell.label, cell.seed);
            let what = format!("{name}{suffix}");
            let parts =
                [what.as_str(), self.trainer.name(), result_key::KEY_VERSION].map(str::as_bytes);
            let parts: Vec<&[u8]> =
                parts.into_iter().chain(tables.iter().map(Vec::as_slice)).collect();
            if let Some(run) =
                self.cache.find::<Run>(&name, &result_key::key(domain, &cell.job, &parts)?)
            {
                let Run { problem, name, mode, target, key, .. } =
                    Run::of(&self.sweep.name, cell, &self.key(one)?);
                let (auc, accuracy) = run.quality.map(|all| (all.auc, all.accuracy)).unzip();
                let accuracy = accuracy.or(run.accuracy);
                let run = Run { problem, name, mode, target, key, auc, accuracy, ..run };
                self.cache.keep(&run.name, &run.key, &run)?;
            }
        }
        let mut cells: Vec<&SweepCell> = cells.iter().collect();
        cells.sort_by_key(|one| one.cell.seed);
        self.run(&cells, NonZeroUsize::MIN, (tell, &|_| ()), train)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_that_failed_and_results_that_are_not_written_are_both_told() {
        let dir = tempfile::tempdir().unwrap();
        // A folder is in the way of the file.
        std::fs::create_dir(dir.path().join("x.json")).unwrap();
        let out = Written::by("utility", dir.path()).unwrap();
        let end = |failure: Option<&str>, name| {
            let failure = failure.map(|text| SimulationError::Settings(text.to_owned()));
            write(&out, (name, &"x"), [("x.md", None)], failure).map_err(|error| error.to_string())
        };
        assert_eq!(end(None, "y.json"), Ok(()));
        assert_eq!(end(Some("1 of 4 cells failed"), "y.json"), Err("1 of 4 cells failed".into()));
        assert!(end(None, "x.json").unwrap_err().contains("x.json"));
        let both = end(Some("1 of 4 cells failed"), "x.json").unwrap_err();
        assert!(
            both.starts_with("1 of 4 cells failed; nor can") && both.contains("x.json"),
            "{both}"
        );
    }
}
