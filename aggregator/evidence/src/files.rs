//! The files of a job's evidence, as `tributary job export` and simulations write them.
//!
//! They are `manifest.json` (canonical bytes), `rounds.jsonl` (the signed job log, one entry per line) and
//! `sums/NNNN.bin` (the published sum of each certified round, packed little-endian at the plan's lane width). Where a
//! restore has lost rounds, one of their files holds the certified state after them. A job
//! that continues another's model also has `start/` with that job's `manifest.json`, `state.bin` and `certificate.bin`,
//! or with [`START_PARAMETERS`] in a simulation.
//! An export also has [`crate::roster::FILE`] and [`crate::statement::FILE`].
//! This module only reads; [`crate::replay`] verifies.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::error::EvidenceError;

/// Name of the manifest.
pub const MANIFEST: &str = "manifest.json";
/// Name of the job log.
pub const JOB_LOG_FILE: &str = "rounds.jsonl";
/// Name of the folder of sums.
pub const SUMS: &str = "sums";
/// Name of the folder with the parameters after each step of a simulation's strategy, which no replay can compute.
pub const STEPS: &str = "steps";

/// Name of the folder with the files of the predecessor, the job whose model this job continues training.
pub const START: &str = "start";

/// Name of the file in [`START`] with the released model that a simulation starts from.
pub const START_PARAMETERS: &str = "parameters.bin";

/// Name of the file in [`START`] with a state of the job itself, which holds the model in its `[compared_with]`.
pub const COMPARED_STATE: &str = "compared.bin";

/// Name of the folder with each agency's model, including its personalised tensors. Only simulations write this folder.
pub const MODELS: &str = "models";

/// The predecessor's files in a job's evidence.
#[derive(Debug)]
pub struct StartFiles {
    /// Canonical manifest.
    pub manifest: Vec<u8>,
    /// The predecessor's last certified state, in its canonical encoding.
    pub state: Vec<u8>,
    /// The certificate of that state.
    pub certificate: Vec<u8>,
}

/// A folder of evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunDir(PathBuf);

impl RunDir {
    /// Wraps a folder without checking its contents.
    pub fn new(dir: &Path) -> Self {
        Self(dir.to_owned())
    }

    /// Finds the evidence in `dir` or in its `run` subfolder.
    ///
    /// # Errors
    /// If neither holds a manifest.
    pub fn find(dir: &Path) -> Result<Self, EvidenceError> {
        let candidates = [dir.to_owned(), dir.join("run")];
        let found = candidates.into_iter().find(|d| d.join(MANIFEST).is_file());
        found.map(Self).ok_or_else(|| EvidenceError::Missing {
            path: dir.to_owned(),
            problem: format!(
                "is not a run directory: {MANIFEST} is missing; specify the directory that `tributary job \
                 export` or `tributary run` wrote"
            ),
        })
    }

    /// The folder.
    pub fn root(&self) -> &Path {
        &self.0
    }

    /// Returns the path of the job log.
    pub fn job_log_path(&self) -> PathBuf {
        self.0.join(JOB_LOG_FILE)
    }

    /// Returns the path of a round's sum.
    pub fn sum(&self, round: u32) -> PathBuf {
        self.0.join(SUMS).join(format!("{round:04}.bin"))
    }

    /// Returns the path of the parameters that a strategy's step has produced in a round, as little-endian `f32`.
    pub fn step(&self, round: u32) -> PathBuf {
        self.0.join(STEPS).join(format!("{round:04}.bin"))
    }

    /// Reads the file of [`Self::step`].
    ///
    /// # Errors
    /// If the file is missing.
    pub fn read_step(&self, round: u32) -> Result<Vec<f32>, EvidenceError> {
        let bytes = read(&self.step(round))?;
        Ok(bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect())
    }

    /// Returns the path of an agency's personalised model. The file may not exist.
    pub fn model(&self, agency: &str) -> PathBuf {
        self.0.join(MODELS).join(format!("{agency}.safetensors"))
    }

    /// Reads the canonical manifest.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn read_manifest(&self) -> Result<String, EvidenceError> {
        let path = self.0.join(MANIFEST);
        std::fs::read_to_string(&path).map_err(EvidenceError::io(&path))
    }

    /// Reads an optional file. A missing one yields an empty string.
    pub(crate) fn read_optional(&self, name: &str) -> Result<String, EvidenceError> {
        let path = self.0.join(name);
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            read => read.map_err(EvidenceError::io(&path)),
        }
    }

    /// Reads a round's published sum as packed integers.
    ///
    /// # Errors
    /// If the file is missing.
    pub fn read_sum(&self, round: u32) -> Result<Vec<u8>, EvidenceError> {
        read(&self.sum(round))
    }

    /// Reads the tensor file of a custom network.
    ///
    /// # Errors
    /// If the file is missing.
    pub fn read_tensors(&self) -> Result<Vec<u8>, EvidenceError> {
        read(&self.0.join(tributary_model_files::tensor_file::FILE))
    }

    /// Reads the released model that a simulation starts from.
    pub(crate) fn read_start_parameters(&self) -> Result<Vec<u8>, EvidenceError> {
        read(&self.0.join(START).join(START_PARAMETERS))
    }

    /// Reads the file [`COMPARED_STATE`].
    ///
    /// # Errors
    /// If it is missing.
    pub fn read_compared_state(&self) -> Result<Vec<u8>, EvidenceError> {
        read(&self.0.join(START).join(COMPARED_STATE))
    }

    /// Reads the predecessor's files.
    ///
    /// # Errors
    /// If a file is missing.
    pub fn read_start(&self) -> Result<StartFiles, EvidenceError> {
        let folder = self.0.join(START);
        Ok(StartFiles {
            manifest: read(&folder.join(MANIFEST))?,
            state: read(&folder.join("state.bin"))?,
            certificate: read(&folder.join("certificate.bin"))?,
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, EvidenceError> {
    std::fs::read(path).map_err(EvidenceError::io(path))
}
