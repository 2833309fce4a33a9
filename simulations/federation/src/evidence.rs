//! The evidence of a simulated run (its manifest, job log and sums): collected in memory, and written as the files that
//! `tributary job export` writes.
//!
//! For reading and verification, see [`tributary_evidence::replay`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use tributary_evidence::{
    JOB_LOG_FILE, MANIFEST, MODELS, RunDir, SOURCES, START, START_PARAMETERS, STEPS, SUMS,
    StartFiles,
};

use crate::error::{SimulationError, make_folder, write_file};

/// The file in a results folder with the local path of the run's tokenizer and base model.
pub const ASSETS_RECORD: &str = ".simulate/assets";

/// Returns the location of the tokenizer and base model of the run in a results folder, if it still exists.
pub fn recorded_assets(results: &Path) -> Option<PathBuf> {
    let recorded_path = std::fs::read_to_string(results.join(ASSETS_RECORD)).ok()?;
    Some(PathBuf::from(recorded_path)).filter(|folder| folder.is_dir())
}

/// Evidence in memory, as a simulation collects it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Evidence {
    /// Canonical manifest.
    pub manifest: String,
    /// Lines of the job log, without line feeds.
    pub record: Vec<String>,
    /// The agencies' source statements (their signed parts of the model's provenance), each a `SignedSource` as JSON.
    pub sources: Vec<String>,
    /// Each round's aggregated vector as little-endian integers, keyed by round.
    pub sums: BTreeMap<u32, Vec<u8>>,
    /// The parameters after each step of a strategy, as little-endian `f32`, keyed by round.
    pub steps: BTreeMap<u32, Vec<u8>>,
    /// The encoded model that the job starts from, if its base is a release.
    pub start: Option<Vec<u8>>,
    /// The tensor file that the job starts from.
    pub tensors: Option<Vec<u8>>,
    /// The agencies' model files, if the job has personalised tensors. These are not evidence, and a real run does not
    /// export them.
    pub models: BTreeMap<String, Vec<u8>>,
}

impl Evidence {
    /// Writes the files into a folder.
    ///
    /// # Errors
    /// From the file system.
    pub fn write(&self, dir: &Path) -> Result<RunDir, SimulationError> {
        let run = RunDir::new(dir);
        make_folder(&dir.join(SUMS))?;
        let mut record = self.record.join("\n");
        record.push('\n');
        write_file(&dir.join(MANIFEST), self.manifest.as_bytes())?;
        write_file(&run.job_log_path(), record.as_bytes())?;
        if !self.sources.is_empty() {
            let mut sources = self.sources.join("\n");
            sources.push('\n');
            write_file(&dir.join(SOURCES), sources.as_bytes())?;
        }
        for (round, lanes) in &self.sums {
            write_file(&run.sum(*round), lanes)?;
        }
        if !self.steps.is_empty() {
            make_folder(&dir.join(STEPS))?;
        }
        for (round, parameters) in &self.steps {
            write_file(&run.step(*round), parameters)?;
        }
        if let Some(model) = &self.start {
            make_folder(&dir.join(START))?;
            write_file(&dir.join(START).join(START_PARAMETERS), model)?;
        }
        if let Some(tensors) = &self.tensors {
            write_file(&dir.join(tributary_model_files::tensor_file::FILE), tensors)?;
        }
        if !self.models.is_empty() {
            make_folder(&dir.join(MODELS))?;
        }
        for (agency, model) in &self.models {
            write_file(&run.model(agency), model)?;
        }
        Ok(run)
    }
}

#[cfg(test)]
mod tests {
    use tributary_evidence::EvidenceError;

    use super::*;

    #[test]
    fn evidence_round_trips_and_a_missing_manifest_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        assert!(RunDir::find(dir.path()).unwrap_err().to_string().contains("manifest.json"));
        let evidence = Evidence {
            manifest: "{}".into(),
            record: vec!["a".into(), "b".into()],
            sources: vec!["c".into()],
            sums: BTreeMap::from([(3, vec![1, 0, 0, 0, 255, 255, 255, 255]), (4, vec![1])]),
            steps: BTreeMap::new(),
            start: None,
            tensors: None,
            models: BTreeMap::from([("a".to_owned(), vec![7])]),
        };
        evidence.write(&dir.path().join("run")).unwrap();
        let run = RunDir::find(dir.path()).unwrap();
        assert_eq!(run.read_manifest().unwrap(), "{}");
        assert_eq!(std::fs::read_to_string(run.job_log_path()).unwrap(), "a\nb\n");
        assert_eq!(std::fs::read_to_string(run.root().join(SOURCES)).unwrap(), "c\n");
        assert_eq!(std::fs::read(run.model("a")).unwrap(), [7]);
        assert_eq!(run.read_sum(3).unwrap(), [1, 0, 0, 0, 255, 255, 255, 255]);
        assert!(matches!(run.read_sum(5), Err(EvidenceError::Io { .. })));
    }
}
