//! The toy scenario for unit tests, read without the scenario loader, which depends on this code.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::path::Path;

use serde::Deserialize;
use tributary_job::JobSpec;

use crate::conditions::Conditions;
use crate::tables::data::DataDir;
use crate::tables::synthetic::Synthetic;

/// The job, seed and tables of the toy scenario, without the failures that the scenario injects.
pub struct Toy {
    pub job: JobSpec,
    pub seed: u64,
    pub conditions: Conditions,
    synthetic: Synthetic,
}

#[derive(Deserialize)]
struct ToyFile {
    seed: u64,
    synthetic: Synthetic,
}

impl Toy {
    pub fn load() -> Self {
        let ToyFile { seed, synthetic } =
            toml::from_str(include_str!("../../../scenarios/toy.toml")).unwrap();
        let job = JobSpec::from_toml(include_str!("../../../scenarios/toy-job.toml")).unwrap();
        Self { job, seed, conditions: Conditions::default(), synthetic }
    }

    /// Writes the tables into the folder `data` below `out`.
    pub fn write_tables(&self, out: &Path) -> DataDir {
        self.synthetic.write(&self.job.agencies, DataDir::new(out.join("data"))).unwrap()
    }
}
