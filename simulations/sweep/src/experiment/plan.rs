//! Expands a sweep's settings into cells (one training run per combination of settings and seed) by enumerating its
//! lists of job and scenario settings.
//!
//! This module runs nothing and is independent of results.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use toml::{Table, Value};
use tributary_job::spec::{LocalSpec, ModelSpec};
use tributary_job::{JobSpec, WrittenJob};
use tributary_model_assessment::baselines::{BaselineModels, Passes, check_stated};

use super::sections;
use super::starts::{SHARED_START_NOTE, fixed_start};
use super::vary::{apply_to_job, variants};

/// The sweep settings of a file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Experiment {
    /// The path of the base scenario, relative to the file with the sweep settings. Absent if that file is itself the
    /// scenario.
    pub scenario: Option<PathBuf>,
    seeds: Seeds,
    /// Whether every run starts from the job's own initial model. Otherwise the run's seed also determines the
    /// initialisation, unless that is fixed by a module's own weights.
    pub same_start: Option<bool>,
    /// The network of each seed, by that seed. The Python package writes these files if a function builds the module.
    pub networks: BTreeMap<String, PathBuf>,
    /// The contents of those files.
    #[serde(skip)]
    pub models: BTreeMap<String, ModelSpec>,
    /// The hyperparameters with which the `pooled` or `alone` baseline trains the job's own network.
    baselines: BTreeMap<TrainingMethod, LocalSpec>,
    /// The baselines to train, without federation or privacy.
    compare: Vec<TrainingMethod>,
    /// The models used for baselines. With `same-network`, each baseline is trained only once instead of once per seed.
    pub comparisons: BaselineModels,
    /// For text models only: the training schedule of the `pooled` or `alone` baseline. For a baseline with a schedule,
    /// `comparisons` does not select the model, but still determines whether the baseline is trained once or once per
    /// seed.
    passes: BTreeMap<TrainingMethod, Passes>,
    /// Approximate number of points on a learning curve. With 0, no curve is recorded.
    pub curve: Option<u32>,
    /// Settings that override those of the job when `--quick` is given. Without this section, `--quick` runs a tenth of
    /// the rounds.
    quick: Option<Table>,
    /// Whether each agency is scored on held-out records of its own.
    pub sites: bool,
    /// Each entry overrides settings of the job or scenario. If a setting is given a list, the sweep runs each value.
    /// If one entry has several lists, the sweep runs every combination of their values.
    vary: Vec<Table>,
    /// Names of the `[privacy]` settings that the job file omits. A job in privacy mode `none` gets placeholder values
    /// for these settings, and cells of other modes must not inherit the placeholders.
    #[serde(skip)]
    pub not_given: Vec<&'static str>,
}

/// The seeds of each combination of settings: either a count N, which selects the seeds 0 to N - 1, or a list of seeds.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a number of seeds, or a list of seeds")]
enum Seeds {
    Count(u32),
    These(Vec<u32>),
}

impl Default for Seeds {
    fn default() -> Self {
        Self::Count(3)
    }
}

/// Maximum number of seeds per combination of settings. The settings of all runs are held in memory before the first
/// run starts.
const MAX_SEEDS: u32 = 10_000;

/// Factor by which `--quick` reduces the rounds.
const QUICK_ROUNDS_DIVISOR: u32 = 10;

/// Returns the seeds `0..count`.
fn first_seeds(count: u32) -> Result<Vec<u32>, String> {
    if count <= MAX_SEEDS {
        Ok((0..count).collect())
    } else {
        Err(format!("seeds: {count} are too many: {MAX_SEEDS} at most"))
    }
}

/// How a cell's model is trained.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TrainingMethod {
    /// One model on all records pooled, without privacy.
    Pooled,
    /// Each agency trains on its own records, without privacy. The agencies' metrics are averaged.
    Alone,
    /// The agencies train one model in turn, without privacy.
    Cyclic,
    /// Federated training.
    #[default]
    Federated,
}

impl TrainingMethod {
    /// Returns the name used in files.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// One training run of a sweep.
#[derive(Debug, Clone, PartialEq)]
pub struct Cell {
    /// The unique name, which is also used for the cell's result files.
    pub name: String,
    /// The privacy mode or the algorithm, followed by the varied settings other than epsilon.
    pub label: String,
    pub method: TrainingMethod,
    /// The job as it would be submitted.
    pub written: WrittenJob,
    /// The outline of that job, which identifies a cached result. The cell is trained with the resolved job.
    pub job: JobSpec,
    /// Seed of sampling and noise.
    pub seed: u32,
    /// The values of the varied settings, except mode and epsilon.
    pub settings: BTreeMap<String, String>,
    /// The values that the cell's `[[vary]]` entry sets, including those that do not vary.
    pub given: BTreeMap<String, String>,
    /// The scenario in which the cell runs, without job and seed.
    pub scenario: Table,
    /// A baseline's training schedule, if the file gives one.
    pub passes: Option<Passes>,
    /// A baseline's hyperparameters, if the file states them.
    pub stated: Option<LocalSpec>,
    /// Whether all seeds of the cell's row start a custom network from the same weights.
    pub shares_start: bool,
}

impl Cell {
    /// Returns the cell's name without the seed, which identifies its row in the results.
    pub fn row(&self) -> &str {
        self.name.strip_suffix(&format!("-{}", self.seed)).unwrap_or(&self.name)
    }
}

impl Experiment {
    /// Parses and validates an experiment file.
    pub fn parse(text: &str) -> Result<Self, String> {
        tributary_settings::read::<Self>(text).map_err(|e| e.to_string())?.checked()
    }

    /// Parses the sweep keys of a scenario file.
    pub fn from_table(keys: Table) -> Result<Self, String> {
        if keys.get("vary").is_some_and(Value::is_table) {
            return Err("vary: must be an array of tables: write [[vary]] and not [vary]".into());
        }
        let parsed = keys.try_into::<Self>();
        parsed.map_err(|e| e.to_string().trim_end().replace('\n', " "))?.checked()
    }

    fn checked(self) -> Result<Self, String> {
        if self.compare.contains(&TrainingMethod::Federated) {
            return Err("compare: expected \"pooled\", \"alone\" or \"cyclic\"".into());
        }
        let is_unused = |method: &&TrainingMethod| {
            **method > TrainingMethod::Alone
                || !self.compare.contains(method)
                || self.passes.contains_key(method)
        };
        if let Some(method) = self.baselines.keys().find(is_unused) {
            let problem =
                "expected \"pooled\" or \"alone\", which `compare` must list and `passes` must not";
            return Err(format!("baselines.{}: {problem}", method.name()));
        }
        if self.passes.keys().any(|method| *method > TrainingMethod::Alone) {
            Err("passes: expected \"pooled\" or \"alone\"".into())
        } else {
            Ok(self)
        }
    }

    /// Shortens a cell's training for `--quick`.
    pub fn shorten(&self, cell: &mut Cell) -> Result<(), String> {
        if let Some(overrides) = &self.quick {
            cell.written = apply_to_job(&as_table(&cell.written)?, overrides.clone())?;
        } else if cell.method == TrainingMethod::Federated {
            cell.written.choose_rounds((cell.job.training.rounds / QUICK_ROUNDS_DIVISOR).max(2));
        }
        cell.job = cell.written.outline();
        cell.passes.iter_mut().for_each(|passes| passes.count = NonZeroU32::MIN);
        Ok(())
    }

    /// Returns the cells in row order: baselines first, then by label, epsilon and seed. `scenario` is the base
    /// scenario without job and seed. `seeds`, if given, is a number of seeds that replaces the file's `seeds` setting.
    pub fn cells(
        &self,
        name: &str,
        job: &WrittenJob,
        scenario: &Table,
        seeds: Option<u32>,
    ) -> Result<Vec<Cell>, String> {
        let seeds: Vec<u32> = match (seeds, &self.seeds) {
            (Some(count), _) => first_seeds(count)?,
            (None, Seeds::Count(count)) => first_seeds(*count)?,
            (None, Seeds::These(seeds)) => {
                // A repeated seed adds no information and would make confidence intervals too narrow.
                let mut seen = BTreeSet::new();
                seeds.iter().copied().filter(|seed| seen.insert(*seed)).collect()
            }
        };
        if !self.passes.is_empty() && job.data.text.is_none() {
            return Err(
                "passes: applies only to text models; other baselines train to convergence".into(),
            );
        }
        for (method, settings) in &self.baselines {
            check_stated(&job.outline(), settings)
                .map_err(|problem| format!("baselines.{}: {problem}", method.name()))?;
        }
        let shares_start = self.shares_start(&job.model, &seeds)?;
        let (mut base, mut without_privacy) = (as_table(job)?, Table::new());
        without_privacy
            .insert("privacy".into(), Table::from_iter([("mode".into(), "none".into())]).into());
        if let Some(Value::Table(privacy)) = base.get_mut("privacy") {
            privacy.retain(|name, _| !self.not_given.contains(&name));
        }
        let no_overrides = [Table::new()];
        let vary_entries = if self.vary.is_empty() { &no_overrides[..] } else { &self.vary[..] };
        let rows = vary_entries.iter().map(|overrides| variants(overrides, &base, scenario));
        let mut rows: Vec<Cell> = rows.collect::<Result<Vec<_>, _>>()?.concat();
        let labels: Vec<String> = rows.iter().map(|row| row.label.clone()).collect();
        rows.sort_by(|a, b| {
            let label_position = |row: &Cell| labels.iter().position(|label| *label == row.label);
            let epsilon = |row: &Cell| row.job.privacy.epsilon.unwrap_or_default();
            label_position(a).cmp(&label_position(b)).then(epsilon(a).total_cmp(&epsilon(b)))
        });
        // A mode without noise drops the epsilon setting, so a list of epsilons gives identical rows for that mode.
        rows.dedup();
        if let Some(pair) = rows.windows(2).find(|pair| pair[0].name == pair[1].name) {
            let problem = "identifies two jobs: give one of them a `name` in its [[vary]]";
            return Err(format!("vary: {:?} {problem}", pair[0].name));
        }
        let first = rows.first().map(|row| (row.scenario.clone(), row.settings.clone()));
        let (first, mut data_settings) = first.unwrap_or_default();
        let baseline_scenario = sections::baseline_scenario(first, scenario);
        data_settings.retain(|name, _| sections::affects_tables(name));
        let cells_per_seed = |cell: &Cell| -> Vec<Cell> {
            let with_seed = |seed: &u32| {
                let mut cell = Cell { seed: *seed, shares_start, ..cell.clone() };
                cell.name = format!("{}-{seed}", cell.name);
                if self.same_start != Some(true) {
                    if let Some(model) = self.models.get(&seed.to_string()) {
                        cell.written.model = model.clone();
                    }
                    cell.written.choose_seed(u64::from(*seed));
                    cell.job = cell.written.outline();
                }
                cell
            };
            seeds.iter().map(with_seed).collect()
        };
        let mut cells = Vec::new();
        for &method in &self.compare {
            let (written, label) =
                (apply_to_job(&base, without_privacy.clone())?, "none".to_owned());
            let (name, passes) =
                (format!("{name}-{}", method.name()), self.passes.get(&method).copied());
            let (settings, given, scenario) =
                (data_settings.clone(), BTreeMap::new(), baseline_scenario.clone());
            let cell = Cell {
                name,
                label,
                method,
                job: written.outline(),
                written,
                seed: 0,
                settings,
                given,
                scenario,
                passes,
                stated: self.baselines.get(&method).copied(),
                shares_start: false,
            };
            cells.extend(if self.comparisons == BaselineModels::Best || cell.stated.is_some() {
                cells_per_seed(&cell)
            } else {
                vec![cell]
            });
        }
        for row in rows {
            cells.extend(cells_per_seed(&Cell { name: format!("{name}-{}", row.name), ..row }));
        }
        if seeds.is_empty() { Err("seeds: at least one is required".into()) } else { Ok(cells) }
    }

    /// Returns whether several seeds all start a custom network from the same weights, or an error if the file forbids that.
    fn shares_start(&self, model: &ModelSpec, seeds: &[u32]) -> Result<bool, String> {
        let mut starts = BTreeSet::new();
        for seed in seeds {
            let own = self.models.get(&seed.to_string());
            if own.is_none() && !self.models.is_empty() {
                return Err(format!("networks: the seed {seed} has none"));
            }
            starts.insert(fixed_start(own.unwrap_or(model)));
        }
        let is_fixed = starts.len() == 1 && !starts.contains(&None);
        let is_asked = self.same_start == Some(true) && model.family().custom_network().is_some();
        let is_shared = seeds.len() > 1 && (is_fixed || is_asked);
        if is_shared && self.same_start == Some(false) {
            return Err(format!("same_start: cannot be false, because {SHARED_START_NOTE}"));
        }
        Ok(is_shared)
    }
}

fn as_table(job: &WrittenJob) -> Result<Table, String> {
    toml::from_str(&job.to_toml().map_err(|e| e.to_string())?).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiment::results::Row;

    /// Baselines use the data tables of the first combination of settings, so their label shows the first
    /// `partition.alpha` of the list.
    #[test]
    fn baseline_label_names_the_partition_settings() {
        let job = WrittenJob::from_toml(include_str!("../../../scenarios/toy-job.toml")).unwrap();
        let scenario: Table = toml::from_str("partition.alpha = 1").unwrap();
        let label = |alphas: &str| {
            let lists = format!("partition.alpha = {alphas}\nrounds = [3, 4]");
            let text = format!("compare = [\"alone\"]\n[[vary]]\nmode = \"none\"\n{lists}");
            let cells = Experiment::parse(&text).unwrap().cells("toy", &job, &scenario, None);
            let Cell { method, settings, .. } = cells.unwrap().swap_remove(0);
            Row { what: method, settings, ..Row::default() }.label()
        };
        assert_eq!(label("[0.1, 100]"), "single agency, no privacy, partition.alpha 0.1");
        assert_eq!(label("[100, 0.1]"), "single agency, no privacy, partition.alpha 100");
        assert_eq!(label("1"), "single agency, no privacy");
    }
}
