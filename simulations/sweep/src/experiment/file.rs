//! Loads a sweep file: either a scenario that contains sweep settings such as `[[vary]]`, or an experiment file that
//! contains only those settings and names a scenario.
//!
//! This module expands the file into cells (one run per combination of settings and seed) with their simulated
//! conditions, such as faults and attacks. It neither trains nor writes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use toml::{Table, Value};
use tributary_federation::conditions::Conditions;
use tributary_federation::error::{SimulationError, read_text};
use tributary_federation::tables::partition::UsedColumns;
use tributary_job::{JobSpec, WrittenJob};
use tributary_scenario_loader::keys::{SWEEP_KEYS, misplaced_job_key_advice};
use tributary_scenario_loader::scenario::load_job;

use super::InfeasibleCells;
use super::plan::{Cell, Experiment, TrainingMethod};
use super::sections::normalise_spelling;
use super::starts::load_networks;
use super::tables::{Source, Sources, parse};

/// A parsed sweep file.
#[derive(Debug)]
pub struct Sweep {
    /// The name of the sweep in its results.
    pub name: String,
    pub experiment: Experiment,
    /// The base scenario of all cells.
    scenario: Table,
    /// The path of the scenario file. Paths in the scenario are relative to that file's folder.
    path: PathBuf,
    job: WrittenJob,
}

/// A cell with its conditions and data source.
#[derive(Debug)]
pub struct SweepCell {
    pub cell: Cell,
    pub conditions: Conditions,
    pub source: Arc<Source>,
}

impl Sweep {
    /// Overrides the assets folder (base models and tokenizers), if one is given.
    pub fn with_assets(mut self, assets: Option<&Path>) -> Result<Self, SimulationError> {
        if let Some(folder) = assets {
            let folder = std::path::absolute(folder).map_err(SimulationError::io(folder))?;
            let folder = folder.to_string_lossy().into_owned();
            self.scenario.insert("assets".to_owned(), Value::String(folder));
        }
        Ok(self)
    }

    /// Reads a sweep file, the scenario that it refers to (if any), and the job file.
    pub fn load(path: &Path) -> Result<Self, SimulationError> {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let text = read_text(path)?;
        let (mut scenario, mut path) = (parse_toml(path, &text)?, path.to_owned());
        let scenario_error = |path: &Path, problem: &str| SimulationError::Scenario {
            path: path.to_owned(),
            problem: problem.to_owned(),
        };
        let mut overrides = Table::new();
        if !scenario.contains_key("job") {
            let with_advice = |problem| misplaced_job_key_advice(&text).unwrap_or(problem);
            let experiment =
                Experiment::parse(&text).map_err(|e| scenario_error(&path, &with_advice(e)))?;
            let missing =
                "scenario: is missing: name the scenario file on which the sweep is based";
            let scenario_file =
                experiment.scenario.as_ref().ok_or_else(|| scenario_error(&path, missing))?;
            path = path.parent().unwrap_or(Path::new(".")).join(scenario_file);
            overrides = std::mem::replace(&mut scenario, parse_toml(&path, &read_text(&path)?)?);
        }
        // A scenario's sweep settings apply unless the experiment that names it overrides them.
        let scenario_settings = SWEEP_KEYS.iter().filter_map(|name| scenario.remove_entry(*name));
        let keys = scenario_settings.chain(overrides).collect();
        let mut experiment =
            Experiment::from_table(keys).map_err(|problem| scenario_error(&path, &problem))?;
        experiment.models =
            load_networks(&experiment.networks, path.parent().unwrap_or(Path::new(".")))?;
        normalise_spelling(&mut scenario);
        let job = scenario.get("job").and_then(Value::as_str);
        let job =
            job.ok_or_else(|| scenario_error(&path, "job: must be the path of a job file"))?;
        let file = path.parent().unwrap_or(Path::new(".")).join(job);
        let mut job = load_job(&file)?;
        experiment.not_given = omitted_privacy_keys(&parse_toml(&file, &read_text(&file)?)?);
        // Move `rounds` into the job, so that `[[vary]]` can override it.
        if let Some(rounds) = scenario.remove("rounds") {
            let rounds = rounds.as_integer().and_then(|rounds| u32::try_from(rounds).ok());
            let invalid_rounds = || scenario_error(&path, "rounds: a whole number is needed");
            job.choose_rounds(rounds.ok_or_else(invalid_rounds)?);
        }
        Ok(Self { name, experiment, scenario, path, job })
    }

    /// Returns the cells in the order of the result table's rows. `seeds` is a number of seeds that overrides the sweep
    /// file's `seeds` setting, and `quick` reduces the rounds.
    ///
    /// # Errors
    /// The first invalid setting of any cell.
    pub fn cells(
        &self,
        seeds: Option<u32>,
        quick: bool,
    ) -> Result<Vec<SweepCell>, SimulationError> {
        let (cells, invalid) = self.split_valid(seeds, quick)?;
        invalid.into_iter().next().map_or(Ok(cells), |first| Err(self.error(first.problem)))
    }

    /// Like [`Self::cells`], but leaves out the combinations whose jobs are invalid, and returns them with their reasons.
    ///
    /// # Errors
    /// If a setting is unknown or has the wrong type, or no federated cell is valid.
    pub fn split_valid(
        &self,
        seeds: Option<u32>,
        quick: bool,
    ) -> Result<(Vec<SweepCell>, Vec<InfeasibleCells>), SimulationError> {
        let cells = self.experiment.cells(&self.name, &self.job, &self.scenario, seeds);
        let mut cells = cells.map_err(SimulationError::Settings)?;
        for cell in cells.iter_mut().filter(|_| quick) {
            self.experiment.shorten(cell).map_err(SimulationError::Settings)?;
        }
        // If any cell protects persons, all cells keep each person's rows together when they split the table, so that
        // all cells are evaluated on the same records.
        let person = cells.iter().find_map(|cell| cell.job.data.person_column.clone());
        for cell in &mut cells {
            if let (Some(person), Some(Value::Table(partition))) =
                (&person, cell.scenario.get_mut("partition"))
            {
                partition.entry("keep_together").or_insert_with(|| person.as_str().into());
            }
        }
        let agencies = self.scenario.get("agencies");
        let mut sources = Sources::new(&self.path, agencies);
        let (mut valid, mut invalid) = (Vec::<SweepCell>::new(), Vec::new());
        for cell in cells {
            let name = cell.row().to_owned();
            match self.resolve_cell(cell, &mut sources)? {
                Ok(cell) => valid.push(cell),
                Err(problem) => invalid.push(InfeasibleCells { name, problem }),
            }
        }
        // The cells of one row differ only in their seed.
        invalid.dedup_by(|a, b| a.name == b.name);
        let has_federated = valid.iter().any(|own| own.cell.method == TrainingMethod::Federated);
        match invalid.last().filter(|_| !has_federated) {
            Some(last) => Err(self.error(last.problem.clone())),
            None => Ok((valid, invalid)),
        }
    }

    fn error(&self, problem: String) -> SimulationError {
        SimulationError::Scenario { path: self.path.clone(), problem }
    }

    /// Resolves a cell's scenario into its job, conditions and data source. The inner error says why the cell's job is
    /// invalid, and the outer one concerns the scenario.
    fn resolve_cell(
        &self,
        cell: Cell,
        sources: &mut Sources<'_>,
    ) -> Result<Result<SweepCell, String>, SimulationError> {
        let mut scenario = cell.scenario.clone();
        scenario.insert("seed".to_owned(), Value::Integer(i64::from(cell.seed)));
        let mut faultless = scenario.clone();
        faultless.remove("faults");
        let text = toml::to_string(&faultless).map_err(|e| self.error(e.to_string()))?;
        let parsed = parse(&text, &self.path)?;
        let source = sources.source_for(scenario, &parsed, UsedColumns::of(&cell.written.data))?;
        // A scenario may override the agencies, and the secure aggregation thresholds depend on their number.
        let mut job = cell.written.clone();
        job.agencies = parsed.job.agencies;
        // Use the scenario's thresholds unless the cell varies the secure aggregation settings.
        if job.secure_aggregation == self.job.secure_aggregation {
            job.secure_aggregation = parsed.job.secure_aggregation;
        }
        parsed.source.choose_key(&mut job);
        parsed.source.apply_offers(&mut job).map_err(|e| self.error(e.to_string()))?;
        if let Err(problem) = job.validate_simulated() {
            return Ok(Err(problem.to_string()));
        }
        // The keys of cached results have the defaults for the job file's own agencies.
        let JobSpec { agencies, secure_aggregation, data, .. } = job.outline();
        let mut simulated_job = JobSpec { agencies, secure_aggregation, data, ..cell.job.clone() };
        let applied = parsed.conditions.apply_to_job(&mut simulated_job);
        // Faults are validated against the scenario's number of rounds. A cell with fewer rounds ignores the faults
        // after its last round.
        let conditions = Conditions { faults: source.faults().to_vec(), ..parsed.conditions };
        let cell = Cell { job: simulated_job, written: job, ..cell };
        Ok(applied.map(|()| SweepCell { cell, conditions, source }))
    }
}

fn parse_toml(path: &Path, text: &str) -> Result<Table, SimulationError> {
    tributary_settings::read(text)
        .map_err(|e| SimulationError::Scenario { path: path.to_owned(), problem: e.to_string() })
}

/// Returns the privacy settings that the job omits although modes with noise require them.
fn omitted_privacy_keys(job: &Table) -> Vec<&'static str> {
    let privacy = job.get("privacy").and_then(Value::as_table);
    let has = |name: &str| privacy.is_some_and(|privacy| privacy.contains_key(name));
    ["delta"].into_iter().filter(|name| !has(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOY: &str = include_str!("../../../scenarios/toy.toml");

    const JOB: &str = include_str!("../../../scenarios/toy-job.toml");

    /// Returns the cells of the toy scenario, extended with the settings in `text`.
    fn cells(text: &str) -> Result<Vec<SweepCell>, SimulationError> {
        cells_with_job(JOB, text)
    }

    fn cells_with_job(job: &str, text: &str) -> Result<Vec<SweepCell>, SimulationError> {
        // The scenario's top-level keys must precede its sections.
        let (scenario_settings, vary) = text.split_once("[[vary]]").unwrap_or((text, ""));
        let vary = if vary.is_empty() { String::new() } else { format!("[[vary]]{vary}") };
        load_cells(job, &format!("{scenario_settings}\n{TOY}\n{vary}"))
    }

    fn load_cells(job: &str, scenario: &str) -> Result<Vec<SweepCell>, SimulationError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("toy.toml");
        std::fs::write(&path, scenario).unwrap();
        std::fs::write(dir.path().join("toy-job.toml"), job).unwrap();
        Sweep::load(&path)?.cells(None, false)
    }

    #[test]
    fn job_file_is_distinguished_from_a_scenario() {
        let job = misplaced_job_key_advice(JOB).unwrap();
        assert!(job.starts_with("is a job file, not a scenario"), "{job}");
        assert_eq!(misplaced_job_key_advice(TOY), None);
    }

    #[test]
    fn scenario_without_varied_settings_runs_once_per_seed() {
        let cells = cells("seeds = [5, 3]").unwrap();
        assert_eq!(cells.iter().map(|cell| cell.cell.seed).collect::<Vec<_>>(), [5, 3]);
        assert!(Arc::ptr_eq(&cells[0].source, &cells[1].source));
        assert_eq!(cells[0].conditions.faults.len(), 1);
        assert_ne!(cells[0].cell.job.training.seed, cells[1].cell.job.training.seed);
    }

    #[test]
    fn duplicate_seeds_are_removed() {
        let cells = cells("seeds = [7, 1, 7, 7, 2]").unwrap();
        assert_eq!(cells.iter().map(|cell| cell.cell.seed).collect::<Vec<_>>(), [7, 1, 2]);
    }

    #[test]
    fn experiment_overrides_the_sweep_settings_of_its_scenario() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let scenario_settings = format!("seeds = [5, 3]\n{TOY}\n[[vary]]\nrounds = [3, 4]");
        std::fs::write(path("own.toml"), scenario_settings).unwrap();
        std::fs::write(path("toy-job.toml"), JOB).unwrap();
        let rows = |more: &str| {
            std::fs::write(path("sweep.toml"), format!("scenario = \"own.toml\"\n{more}")).unwrap();
            let cells = Sweep::load(&path("sweep.toml")).unwrap().cells(None, false).unwrap();
            let row = |one: &SweepCell| (one.cell.job.training.rounds, one.cell.seed);
            cells.iter().map(row).collect::<Vec<_>>()
        };
        assert_eq!(rows(""), [(3, 5), (3, 3), (4, 5), (4, 3)]);
        assert_eq!(rows("[[vary]]\nrounds = 7"), [(7, 5), (7, 3)]);
        assert_eq!(rows("seeds = 1"), [(3, 0), (4, 0)]);
    }

    #[test]
    fn vary_accepts_both_job_and_scenario_settings() {
        let text =
            "rounds = 20\nseeds = 1\n[[vary]]\nagencies = [4, 5]\nsynthetic.spread = [0.0, 2.0]";
        let found = cells(text).unwrap();
        assert_eq!(found.len(), 4);
        let label = |cell: &SweepCell| cell.cell.label.clone();
        assert_eq!(label(&found[1]), "record, agencies 4, synthetic.spread 2.0");
        let agencies = found.iter().map(|cell| cell.cell.job.agencies.len());
        assert_eq!(agencies.collect::<Vec<_>>(), [4, 4, 5, 5]);
        assert!(found.iter().all(|cell| cell.cell.job.training.rounds == 20));
        // Cells with four and five agencies share tables, but a different `synthetic.spread` needs separate ones.
        assert!(Arc::ptr_eq(&found[0].source, &found[2].source));
        assert!(!Arc::ptr_eq(&found[0].source, &found[1].source));
        // The toy scenario has a fault from round 8, which the cell with three rounds ignores.
        assert_eq!(cells("seeds = 1\n[[vary]]\nrounds = [3, 40]").unwrap().len(), 2);
    }

    #[test]
    fn persons_stay_together_in_all_modes_if_one_protects_them() {
        let scenario = "job = \"toy-job.toml\"\nseeds = 1\npartition = { table = \"t.csv\" }\n\
                        [[vary]]\nmode = \"none\"\n\
                        [[vary]]\nmode = \"person\"\ndata = { person_column = \"who\" }\n";
        let found = load_cells(JOB, scenario).unwrap();
        assert_eq!(found.len(), 2);
        assert!(Arc::ptr_eq(&found[0].source, &found[1].source), "the same tables for both");
        let partition = found[0].cell.scenario["partition"].as_table().unwrap();
        assert_eq!(partition["keep_together"].as_str(), Some("who"));
    }

    #[test]
    fn baseline_tables_keep_the_person_grouping() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        let rows: String = (0..200).map(|at| format!("p{},{}\n", at % 40, at % 2)).collect();
        write("t.csv", &format!("who,y\n{rows}"));
        write("toy-job.toml", JOB);
        let partition = "partition = { table = \"t.csv\", keep_together = \"who\" }";
        write("s.toml", &format!("job = \"toy-job.toml\"\nseeds = 1\n{partition}\n"));
        let cells = Sweep::load(&dir.path().join("s.toml")).unwrap().cells(None, false).unwrap();
        let data = cells[0].source.data(&dir.path().join("out")).unwrap();
        // A row's position is its person's pseudo-random number between 0 and 1, which decides the baselines'
        // validation split.
        let mut positions = data.person_positions(&data.train("north")).unwrap().unwrap();
        let rows = positions.len();
        positions.sort_by(f64::total_cmp);
        positions.dedup();
        assert_eq!(rows, 5 * positions.len(), "each person's five rows must share one position");
    }

    #[test]
    fn private_modes_do_not_inherit_placeholders_of_mode_none() {
        let privacy_settings =
            "epsilon = 2.0\ndelta = 1e-6\nclip_norm = 1.0\nsampling_rate = 0.1\n";
        assert!(JOB.contains(privacy_settings));
        let job = JOB.replace(privacy_settings, "").replace("\"record\"", "\"none\"");
        let modes = "seeds = 1\n[[vary]]\nmode = [\"none\", \"record\"]\nepsilon = 2.0";
        let problem = cells_with_job(&job, modes).unwrap_err().to_string();
        let expected = "privacy.delta: is missing or not a number: mode \"record\" needs a value";
        assert!(problem.contains(expected), "{problem}");
        let chosen = cells_with_job(&job, &format!("{modes}\nprivacy.delta = 1e-6")).unwrap();
        let clips = chosen.iter().map(|cell| cell.cell.job.privacy.clip_norm).collect::<Vec<_>>();
        // The cell in mode `none` gets that mode's default clip norm of 10, which the private cell must not inherit.
        assert!(clips.contains(&10.0) && clips.iter().any(|clip| *clip < 10.0), "{clips:?}");
        let given = format!("{modes}\nprivacy.delta = 1e-6\nclip_norm = 3.0\nsampling_rate = 0.1");
        let found = cells_with_job(&job, &given).unwrap();
        assert!(found.iter().all(|cell| cell.cell.job.privacy.clip_norm == 3.0));
        // A job without noise needs no further privacy settings.
        let plain = cells_with_job(&job, "seeds = 1\n[[vary]]\nrounds = [3, 4]").unwrap();
        assert!(plain.iter().all(|cell| cell.cell.job.privacy.clip_norm == 10.0));
    }

    #[test]
    fn errors_omit_line_numbers_of_generated_toml() {
        for (text, expected) in [
            ("sede = 1", "unknown field `sede`, did you mean `seed`?"),
            (
                "epsilon = [1, 2]",
                "epsilon: belongs in the job, under [privacy]; to try several values",
            ),
            ("training.rounds = 3", "training: is a section of the job"),
            ("[[vary]]\ndelta = 1e-6", "unknown setting `delta`; did you mean `privacy.delta`?"),
            ("[[vary]]\nspread = 1.0", "did you mean `synthetic.spread`?"),
            ("[[vary]]\nseed = [1, 2]", "vary: seed: must come before all sections"),
            ("seeds = \"x\"", "a number of seeds, or a list of seeds"),
            ("seeds = 100000000", "seeds: 100000000 are too many: 10000 at most"),
            ("[[vary]]\nsynthetic.spred = 1.0", "unknown field `spred`, did you mean `spread`?"),
            ("[[vary]]\nsynthetic.spread = [1.0, 9.0]", "synthetic.spread"),
            (
                "[[vary]]\npartitoin.alpha = 1.0",
                "unknown setting `partitoin`; did you mean `partition`?",
            ),
            (
                "passes.alone = { count = 1, batch_size = 1, learning_rate = 1 }",
                "only to text models",
            ),
            ("passes.cyclic = { count = 1, batch_size = 1, learning_rate = 1 }", "or \"alone\""),
            ("passes.alone = { count = 1, batch_size = 0, learning_rate = 1 }", "nonzero"),
            ("rounds = \"x\"", "rounds: a whole number"),
            ("[[vary]]\nepsilon = []", "a list is empty"),
            (
                "[[vary]]\nmodel.hidden = [8, 16]",
                "where a list is expected: give each value its own brackets",
            ),
        ] {
            let problem = cells(text).unwrap_err().to_string();
            assert!(problem.contains(expected) && !problem.contains("line "), "{text}: {problem}");
        }
    }
}
