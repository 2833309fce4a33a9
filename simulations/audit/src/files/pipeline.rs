//! Computes an agency's noisy vector from a file, with the node's own pipeline or with a mutant (a deliberately faulty
//! pipeline).

use std::path::{Path, PathBuf};

use tributary_data::Assets;
use tributary_data::records::{Records, Source};
use tributary_dp::{DiscreteGaussian, Part, SecretRng};
use tributary_engine::engine::audit;
use tributary_federation::error::SimulationError;
use tributary_job::OperationPlan;
use tributary_training::BuiltInTrainer;

use super::super::mechanism::{NodePipeline, Seed};
use super::super::mutants::{Mutant, MutantPipeline};
use super::tasks::{ReleaseInputs, Task};

/// One agency's inputs to one release (the noisy sum of a query or of a round).
pub struct FileCall<'a> {
    /// The agency's table.
    pub file: &'a Path,
    /// The table's mapping, as detected at registration.
    pub mapping: &'a str,
    /// The release to compute.
    pub task: &'a Task,
    /// The sampler of this agency's share of the noise, as the plan sets it.
    pub noise: &'a DiscreteGaussian,
    /// Seed of the agency's randomness.
    pub seed: Seed,
}

/// Makes one agency's vector from its file.
pub trait FilePipeline {
    /// Returns the vector before masking, as signed integers.
    ///
    /// # Errors
    /// If the pipeline cannot read the file or compute the vector.
    fn file_vector(&mut self, call: &FileCall<'_>) -> Result<Vec<i64>, SimulationError>;
}

impl FilePipeline for NodePipeline {
    fn file_vector(&mut self, call: &FileCall<'_>) -> Result<Vec<i64>, SimulationError> {
        vector(call, &call.task.operation, &call.task.work)
    }
}

/// Computes the vector for `work` under the plan `operation`.
fn vector(
    call: &FileCall<'_>,
    operation: &OperationPlan,
    work: &ReleaseInputs,
) -> Result<Vec<i64>, SimulationError> {
    let mapping = Some(call.mapping).filter(|mapping| !mapping.is_empty());
    let records = Records::new(call.file.to_owned(), Source::default(), mapping);
    let (records, key) =
        (records.map_err(SimulationError::Data)?.last_versions()?, call.seed.key());
    let lanes = match work {
        ReleaseInputs::Query(query) => {
            let grid = call.task.release().grid();
            let grid = grid.ok_or_else(|| {
                SimulationError::Data(
                    "the release is not a query: it has no quantisation grid".to_owned(),
                )
            })?;
            let mut rng = SecretRng::danger_deterministic(key);
            let counted = records.compute_sums(query, &[], grid, &mut rng)?;
            audit::answer_vector(query, operation, &counted.sums, call.noise, key)
        }
        ReleaseInputs::Round { job, state } => {
            let spec = job.spec();
            let (data, _) = records.load(&spec.data, &Assets::none())?;
            let mut trainer = BuiltInTrainer::new(&spec.model, spec.data.input_width(), 1);
            let noise = operation.release().map(|_| call.noise);
            audit::vector_for_agency((job, 0), operation, &data, &mut trainer, state, noise, key)
        }
    };
    Ok(operation.from_lanes(&lanes.map_err(|error| SimulationError::Trainer(error.to_string()))?))
}

impl FilePipeline for MutantPipeline {
    fn file_vector(&mut self, call: &FileCall<'_>) -> Result<Vec<i64>, SimulationError> {
        let Task { operation, work, .. } = call.task;
        let rewritten = |rewrite: fn(&[u8]) -> Vec<u8>| {
            let file = write_modified_copy(call.file, rewrite)?;
            vector(&FileCall { file: &file, ..*call }, operation, work)
        };
        match self.mutant() {
            Mutant::RowsSwallowed => rewritten(truncate_at_open_quote),
            Mutant::MissingFilled => rewritten(forward_fill),
            Mutant::PersonsUnbounded => match work {
                ReleaseInputs::Query(query) if query.person.is_some() => {
                    let mut query = query.clone();
                    // Raise the limit on rows per person, but keep the noise that was planned for the original limit.
                    query.person.iter_mut().for_each(|person| person.records = 1000);
                    vector(call, operation, &ReleaseInputs::Query(query))
                }
                _ => vector(call, operation, work),
            },
            Mutant::PartsMixed if operation.operation.part() == Part::HeldOut => {
                let all_held_out = OperationPlan { holdout: 1.0, ..operation.clone() };
                vector(call, &all_held_out, work)
            }
            Mutant::HalfSigma => {
                let half_sigma_sampler = DiscreteGaussian::new(call.noise.sigma() / 2.0)
                    .map_err(SimulationError::settings)?;
                vector(&FileCall { noise: &half_sigma_sampler, ..*call }, operation, work)
            }
            _ => vector(call, operation, work),
        }
    }
}

/// Writes a modified copy beside `file` and returns its path.
fn write_modified_copy(
    file: &Path,
    rewrite: fn(&[u8]) -> Vec<u8>,
) -> Result<PathBuf, SimulationError> {
    let io_error = |e: std::io::Error| SimulationError::Data(e.to_string());
    let copy = file.with_extension("changed.csv");
    std::fs::write(&copy, rewrite(&std::fs::read(file).map_err(io_error)?)).map_err(io_error)?;
    Ok(copy)
}

/// Removes the first line that has an unclosed quotation mark, and all lines after it.
fn truncate_at_open_quote(bytes: &[u8]) -> Vec<u8> {
    let has_balanced_quotes =
        |line: &&[u8]| line.iter().filter(|byte| **byte == b'"').count() % 2 == 0;
    bytes
        .split_inclusive(|byte| *byte == b'\n')
        .take_while(has_balanced_quotes)
        .flatten()
        .copied()
        .collect()
}

/// Fills each missing number from the row above.
fn forward_fill(bytes: &[u8]) -> Vec<u8> {
    const NUMBER_COLUMN: usize = 2;
    let mut previous_value: Vec<u8> = Vec::new();
    let mut out = Vec::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let cells = line.split(|byte| *byte == b',').enumerate();
        let cells: Vec<&[u8]> = cells
            .map(|(at, cell)| {
                if at == NUMBER_COLUMN && cell.is_empty() {
                    previous_value.as_slice()
                } else {
                    cell
                }
            })
            .collect();
        out.extend(cells.join(&b','));
        previous_value = cells.get(NUMBER_COLUMN).map(|cell| cell.to_vec()).unwrap_or_default();
    }
    out
}
