//! Baselines trained without federation or privacy: on the pooled records, on each agency's records, and by cyclic
//! weight transfer.
//!
//! [`tributary_training::alone`] trains them. This module chooses their records and scores them, and the test table influences
//! no choice.

mod passes;
mod stated;
mod validation;

use std::path::PathBuf;

use tributary_data::{Dataset, TokenizerCache};
use tributary_job::JobSpec;
use tributary_job::spec::DataSpec;
use tributary_model_files::release::has_federated_base;
use tributary_training::Evaluation;
use tributary_training::alone::{Candidate, Method, Task, own};
use tributary_training::local::Source;
use tributary_training::scoring::parts::Scores;

use stated::read_carried_start;
use tributary_federation::error::SimulationError;
use tributary_federation::parallel;
use tributary_federation::tables::data::{Tables, all_rows};
use tributary_federation::trainers::{self, TrainerKind};
use validation::person_positions;

pub use passes::Passes;
pub use stated::{check_stated, train_stated};

/// The models that are trained for a baseline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BaselineModels {
    /// The job's own network, trained for a few passes. This isolates the cost of federation itself.
    SameNetwork,
    /// Train a regression, the job's network (to convergence) and boosted trees, and let validation records choose.
    #[default]
    Best,
}

/// A baseline model's results on each test table.
#[derive(Debug, Clone, PartialEq)]
pub struct BaselineResult {
    /// Display name of the model family.
    pub name: &'static str,
    /// Metrics on each test table.
    pub evaluations: Vec<Evaluation>,
    /// The best model's detailed scores on each test table; empty for the others.
    scores: Vec<Scores>,
}

/// The models trained on the same records, best first.
pub type RankedBaselines = Vec<BaselineResult>;

/// Baselines, measured on the test table.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Baselines {
    /// Models trained on the pooled records; empty if baselines are disabled.
    pub pooled: RankedBaselines,
    /// Models trained on each agency's own records, in roster order.
    pub silos: Vec<(String, RankedBaselines)>,
    /// The warning that those models contain an earlier job's training, if that cannot be avoided.
    pub warning: Option<&'static str>,
}

/// The initial parameters of a job's network, where they are not drawn from its seed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Start<'a> {
    /// Those of the release that the job continues. An agency alone would not have them.
    pub released: Option<&'a [f32]>,
    /// Those of the job's tensor file.
    pub carried: Option<&'a [f32]>,
}

impl Baselines {
    /// Returns the scores of the best pooled model on the common test table.
    pub fn pooled_on_test(&self) -> Option<&Scores> {
        self.pooled.first()?.scores.first()
    }

    /// Returns the scores of an agency's best model on the common test table, if it has such a model.
    pub fn on_test(&self, agency: usize) -> Option<&Scores> {
        self.silos.get(agency)?.1.first()?.scores.first()
    }

    /// As [`Baselines::on_test`], on that agency's own test rows.
    pub fn on_own_test(&self, agency: usize) -> Option<&Scores> {
        self.silos.get(agency)?.1.first()?.scores.get(1)
    }
}

/// Trains all baselines deterministically, and evaluates them on the common test table. An agency's models are also
/// evaluated on its entry of `own_tests`. `done` receives the number of completed baselines and their
/// total number. `start` has the parameters that the job starts from, unless they are drawn from its seed.
///
/// # Errors
/// If a trainer fails.
pub fn run(
    job: &JobSpec,
    tables: &Tables,
    own_tests: &[Option<Dataset>],
    start: Start<'_>,
    kind: TrainerKind,
    done: &(dyn Fn(usize, usize) + Sync),
) -> Result<Baselines, SimulationError> {
    // Without noise, a classifier of words can use far more buckets than the job.
    let wide = own::widen(&job.data).filter(|_| own::serves_as_alone(&job.data));
    let agencies: Vec<String> = tables.silos.iter().map(|(name, _)| name.clone()).collect();
    let load = |spec: &DataSpec| {
        let own_tests =
            tables.data.load_own_tests(&agencies[..own_tests.len().min(agencies.len())], spec)?;
        Ok::<_, SimulationError>((tables.data.load(&agencies, spec)?, own_tests))
    };
    let reloaded = wide.as_ref().map(load).transpose()?;
    let (tables, own_tests) =
        reloaded.as_ref().map_or((tables, own_tests), |all| (&all.0, &all.1[..]));
    let data = wide.as_ref().unwrap_or(&job.data);
    let all_agencies: Vec<usize> = (0..tables.silos.len()).collect();
    // The pooled group is the largest, so start it first. Otherwise it would finish long after the single-agency
    // baselines.
    let single_agency_groups = all_agencies.iter().map(|index| vec![*index]);
    let groups: Vec<Vec<usize>> =
        [all_agencies.clone()].into_iter().chain(single_agency_groups).collect();
    let baseline = BaselineTrainer { job, data, kind, tables, start, method: Method::Best };
    let tests = |group: &[usize]| {
        let own = if let [agency] = group { own_tests.get(*agency) } else { None };
        [&tables.test].into_iter().chain(own.into_iter().flatten()).collect()
    };
    let mut ranked_by_group = baseline.train(&groups, tests, done)?.into_iter();
    let pooled = ranked_by_group.next().unwrap_or_default();
    let names = tables.silos.iter().map(|(name, _)| name.clone());
    let warning = baseline.task(true).warning();
    Ok(Baselines { pooled, silos: names.zip(ranked_by_group).collect(), warning })
}

/// Trains baselines on the records of each group of agencies, and evaluates each group's best model on every test
/// table. A group is a list of indices into `tables.silos`. Groups are trained in parallel, on `trainers::concurrency`
/// threads. The result is deterministic.
///
/// # Errors
/// If a trainer fails.
pub fn train(
    job: &JobSpec,
    tables: &Tables,
    groups: &[Vec<usize>],
    tests: &[&Dataset],
    (kind, candidates): (TrainerKind, BaselineModels),
) -> Result<Vec<Vec<Evaluation>>, SimulationError> {
    let method = match candidates {
        BaselineModels::SameNetwork => Method::Brief,
        BaselineModels::Best => Method::Best,
    };
    let carried = read_carried_start(job)?;
    let start = Start { released: None, carried: carried.as_deref() };
    let ranked_by_group = BaselineTrainer { job, data: &job.data, kind, tables, start, method }
        .train(groups, |_| tests.to_vec(), &|_, _| {})?;
    let best = |all: RankedBaselines| all.into_iter().next().map(|best| best.evaluations);
    Ok(ranked_by_group.into_iter().filter_map(best).collect())
}

/// Trains by cyclic weight transfer (Chang et al. 2018, "Distributed deep learning networks among institutions for
/// medical imaging"): one model visits the agencies in turn, for one pass over an agency's training records per visit,
/// so every agency sees the others' updates. The model with the lowest validation loss is evaluated on every test
/// table. The result is deterministic.
///
/// # Errors
/// If a trainer fails.
pub fn train_cyclic(
    job: &JobSpec,
    tables: &Tables,
    tests: &[&Dataset],
    kind: TrainerKind,
) -> Result<Vec<Evaluation>, SimulationError> {
    let all_agencies: Vec<usize> = (0..tables.silos.len()).collect();
    let carried = read_carried_start(job)?;
    let baseline = BaselineTrainer {
        job,
        data: &job.data,
        kind,
        tables,
        start: Start { released: None, carried: carried.as_deref() },
        method: Method::Cyclic,
    };
    Ok(baseline
        .train_and_rank(&all_agencies, tests)?
        .into_iter()
        .flat_map(|only| only.evaluations)
        .collect())
}

struct BaselineTrainer<'a> {
    job: &'a JobSpec,
    /// The specification with which the tables were read.
    data: &'a DataSpec,
    kind: TrainerKind,
    tables: &'a Tables,
    start: Start<'a>,
    method: Method,
}

impl BaselineTrainer<'_> {
    /// Trains the baselines of each group, and evaluates them on the group's `tests`. `on_progress` receives the
    /// completed and total group counts.
    fn train<'t>(
        &self,
        groups: &[Vec<usize>],
        tests: impl Fn(&[usize]) -> Vec<&'t Dataset> + Sync,
        on_progress: &(dyn Fn(usize, usize) + Sync),
    ) -> Result<Vec<RankedBaselines>, SimulationError> {
        let (threads, done) =
            (trainers::concurrency(&self.job.model), |done| on_progress(done, groups.len()));
        parallel::map(threads, groups, |group| self.train_and_rank(group, &tests(group)), done)
            .into_iter()
            .collect()
    }

    /// Returns the task of one agency alone, which has no result of any job, or else that of the pooled records.
    fn task(&self, is_alone: bool) -> Task<'_> {
        let Self { job, tables, start, method, .. } = *self;
        let find = |sha256: &str| tables.assets.find("base model", sha256).ok();
        Task {
            model: &job.model,
            data: self.data,
            drops_base: is_alone && has_federated_base(&job.model, find),
            start: start.released.filter(|_| !is_alone).or(start.carried),
            seed: job.training.seed,
            method,
        }
    }

    /// Trains all candidate models on the records of `agencies`, and ranks them.
    fn train_and_rank(
        &self,
        agencies: &[usize],
        tests: &[&Dataset],
    ) -> Result<RankedBaselines, SimulationError> {
        let Self { job, tables, method, .. } = *self;
        let is_alone = agencies.len() == 1;
        let silos = agencies.iter().map(|index| &tables.silos[*index]);
        let (mut paths, mut datasets): (Vec<_>, Vec<_>) =
            silos.map(|(name, dataset)| (tables.data.train(name), dataset)).unzip();
        // An agency alone has no reason to omit rare labels, or to limit the rows of a person.
        let omits_rows = tables.data.unlisted_labels() > 0 || job.data.person_limit().is_some();
        let whole: Vec<Dataset>;
        if is_alone && method == Method::Best && omits_rows {
            let _tokenizers = TokenizerCache::enable();
            paths = tables.data.own_tables(&tables.silos[agencies[0]].0);
            let load = |path: &PathBuf| tables.data.load_whole(path, self.data);
            whole = paths.iter().map(load).collect::<Result<_, _>>()?;
            datasets = whole.iter().collect();
        }
        let rows: Vec<Vec<u32>> = datasets.iter().copied().map(all_rows).collect();
        let sources: Vec<_> =
            datasets.iter().zip(&rows).map(|(dataset, rows)| Source { dataset, rows }).collect();
        let task = self.task(is_alone);
        // A network whose base is dropped has other tensors than the researcher's module.
        let is_redrawn = task.drops_base && job.model.python_module().is_none();
        let make = if is_redrawn { trainers::make_without_module } else { trainers::make };
        let mut trainer = make(self.kind, (&task.network(), &job.data), &tables.assets)?;
        let positions = person_positions(&tables.data, &paths, &datasets)?;
        let candidates =
            task.train(trainer.as_mut(), &sources, positions.as_deref(), &mut |_| {})?;
        let mut results = Vec::new();
        for Candidate { name, model } in candidates {
            let score = |dataset: &&Dataset| {
                model.score(
                    trainer.as_mut(),
                    self.data,
                    Source { dataset, rows: &all_rows(dataset) },
                )
            };
            let mut scores = tests.iter().map(score).collect::<Result<Vec<_>, _>>()?;
            let evaluations = scores.iter().map(|scores| scores.whole).collect();
            if !results.is_empty() {
                scores.clear();
            }
            results.push(BaselineResult { name, evaluations, scores });
        }
        Ok(results)
    }
}

#[cfg(test)]
mod tests {
    use tributary_federation::tables::data::DataDir;
    use tributary_federation::tables::synthetic::{PerAgency, Synthetic};

    use super::*;

    #[test]
    fn pooled_baseline_beats_every_single_agency_on_non_iid_data() {
        let job = JobSpec::from_toml(include_str!("../../../scenarios/toy-job.toml")).unwrap();
        let synthetic = Synthetic {
            agencies: 5,
            records: PerAgency::Each(vec![1500, 1000, 800, 400, 300]),
            features: 4,
            test_records: 1000,
            spread: 1.0,
            seed: 7,
        };
        let dir = tempfile::tempdir().unwrap();
        let data = synthetic.write(&job.agencies, DataDir::new(dir.path())).unwrap();
        let tables = data.load(&job.agencies, &job.data).unwrap();
        let baselines =
            run(&job, &tables, &[], Start::default(), TrainerKind::Reference, &|_, _| {}).unwrap();
        // Retraining one agency's baseline reproduces its AUC, and gives one evaluation per test table.
        let tests = [&tables.test, &tables.test];
        let best = (TrainerKind::Reference, BaselineModels::Best);
        let retrained = train(&job, &tables, &[vec![3]], &tests, best).unwrap();
        let auc = |all: &RankedBaselines| all[0].evaluations[0].auc.unwrap();
        assert_eq!(retrained[0].len(), 2);
        assert_eq!(retrained[0][1].auc, Some(auc(&baselines.silos[3].1)));
        let pooled = auc(&baselines.pooled);
        let names: Vec<_> = baselines.pooled.iter().map(|baseline| baseline.name).collect();
        assert!(names.contains(&"boosted trees") && names.len() == 3, "{names:?}");
        assert!(pooled > 0.8, "{pooled}");
        let names: Vec<_> = baselines.silos.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["north", "east", "south", "west", "isle"]);
        for (name, silo) in &baselines.silos {
            let auc = auc(silo);
            assert!(auc > 0.5 && auc < pooled, "{name}: AUC {auc}, pooled AUC {pooled}");
        }
        let cyclic = train_cyclic(&job, &tables, &[&tables.test], TrainerKind::Reference).unwrap();
        let cyclic = cyclic[0].auc.unwrap();
        let mean = baselines.silos.iter().map(|(_, baseline)| auc(baseline)).sum::<f64>() / 5.0;
        assert!(
            cyclic > mean && cyclic < pooled + 0.02,
            "cyclic AUC {cyclic}, pooled AUC {pooled}, mean single-agency AUC {mean}"
        );
    }
}
