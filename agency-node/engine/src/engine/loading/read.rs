//! The slow part of a load, which runs outside the engine: it creates the trainer, reads the source and prepares the records.
//!
//! No value in any record affects whether reading succeeds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tributary_data::Dataset;
use tributary_dp::{Release, SecretRng};
use tributary_job::Job;
use tributary_job::query::QuerySpec;
use tributary_secagg::Identity;
use tributary_training::Trainer;
use tributary_wire::session::RefusalCode;
use zeroize::Zeroizing;

use super::{
    DatasetProblem, DatasetSource, FeatureRequest, JobInput, Preparation, Recency, Reusable,
    SourceVersion,
};
use crate::consent::VersionError;
use crate::engine::admission::deferral::{Deferral, Obstacle};
use crate::engine::cache_fill::CacheFill;
use crate::engine::error::MakeTrainerError;
use crate::engine::{BaseOrigin, TableObserver, TrainerFactory, exact};
use crate::policy::{Policy, Refusal, job_of_base};

/// Maximum number of reads of a dataset that changes while it is read. An atomically replaced file is complete at the
/// second read.
const MAX_READ_ATTEMPTS: usize = 2;

/// What a load needs of the engine's setup.
pub(super) struct Reader {
    pub(super) preparation: Preparation,
    pub(super) source: DatasetSource,
    /// The columns that no query may read.
    pub(super) hidden_columns: Vec<String>,
    pub(super) agency: String,
    pub(super) identity: Arc<Identity>,
    pub(super) policy: Policy,
    pub(super) trainers: TrainerFactory,
    pub(super) base_origin: BaseOrigin,
    pub(super) on_table_loaded: TableObserver,
    /// Is set once the job's model has been loaded.
    pub(super) has_trainer: AtomicBool,
}

impl Reader {
    /// Returns a query's sums or an analysis's rows, with the dataset's version. Without `rng`, an analysis draws the same rows
    /// in every reading.
    pub(super) fn read_query(
        &self,
        query: &QuerySpec,
        mut rng: Option<SecretRng>,
    ) -> Result<(JobInput, SourceVersion), Deferral> {
        let Self { source, hidden_columns, .. } = self;
        let (job, periods) = (&self.preparation.job, self.preparation.periods.as_ref());
        Ok(read_consistently(source, || {
            let mut repeatable = exact::row_sampling(&self.identity, &job.hash());
            let rng = rng.as_mut().unwrap_or(&mut repeatable);
            if query.analysis.is_some() {
                let table = (source.read_analysis)(query, hidden_columns, rng, periods)?;
                let agency = job.spec().agencies.iter().position(|name| *name == self.agency);
                return Ok(JobInput::Rows(table.at_agency(agency.unwrap_or_default())));
            }
            let grid = job.plan().main().release().and_then(Release::grid);
            let grid =
                grid.ok_or_else(|| "the query's release has no quantisation grid".to_owned())?;
            let sums = (source.compute_sums)(query, hidden_columns, grid, rng, periods)?;
            Ok(JobInput::Sums(Zeroizing::new(sums)))
        })?)
    }

    /// Returns a training job's records with the dataset's version. After a failure, `reusable` has what a retry can use.
    pub(super) fn read_records(
        &self,
        reusable: &mut Option<Reusable>,
    ) -> Result<(JobInput, SourceVersion), Deferral> {
        let mut parts = match reusable.take() {
            Some(parts) => parts,
            None => Reusable { trainer: self.create_trainer()?, features: None },
        };
        self.has_trainer.store(true, Ordering::Relaxed);
        match self.prepare(&mut parts) {
            Ok((data, version)) => {
                let (data, cache) = (Box::new(data), CacheFill::default());
                Ok((JobInput::Records { data, trainer: parts.trainer, cache }, version))
            }
            Err(problem) => {
                *reusable = Some(parts);
                Err(problem.into())
            }
        }
    }

    fn prepare(&self, parts: &mut Reusable) -> Result<(Dataset, SourceVersion), DatasetProblem> {
        let Self { source, preparation, .. } = self;
        let (mut data, version) = read_consistently(source, || (source.load)(preparation))?;
        (self.on_table_loaded)(&preparation.job, &data);
        data.precompute_hashes(preparation.job.plan().main().holdout > 0.0);
        // The source may change during the encoding. The next round notices that, and only the new texts are then encoded.
        if let (Some(prepare), Some(encoder)) =
            (&source.prepare_features, parts.trainer.frozen_encoder())
        {
            let earlier = parts.features.clone();
            let request =
                FeatureRequest { data: &data, version: &version, encoder: &mut *encoder, earlier };
            let features = prepare(preparation, request)?;
            encoder.expect_features(features.is_some());
            if let Some(features) = features {
                data.use_frozen_features(features, encoder.width());
            }
        }
        data.check_storage()?;
        Ok((data, version))
    }

    fn create_trainer(&self) -> Result<Box<dyn Trainer>, Deferral> {
        let job = &self.preparation.job;
        let trainer = (self.trainers)(job, &self.policy).map_err(|error| match error {
            MakeTrainerError::MissingFile(problem) => self.defer_for_file(&problem),
            MakeTrainerError::Trial(local) => {
                let public = "this node cannot compute the job's largest batch: use a shorter context, a smaller \
                              microbatch or a smaller model";
                let refusal = Refusal::new(RefusalCode::Unsupported, public);
                Deferral { local, obstacle: Some(Obstacle::Memory), ..refusal.into() }
            }
            // The error's text stays local, because a tensor library's message may reveal details of this machine.
            error => {
                tracing::error!("no trainer for this model: {error}");
                let refusal = Refusal::new(RefusalCode::Unsupported, "this node has no trainer for the model");
                let local = format!("{}: {error}", refusal.text);
                Deferral { local, obstacle: Some(Obstacle::Trainer), ..refusal.into() }
            }
        })?;
        if let Some(origin) = job.spec().model.base_sha256().and_then(&*self.base_origin) {
            check_base_stages(job, &origin)?;
        }
        Ok(trainer)
    }

    fn defer_for_file(&self, problem: &str) -> Deferral {
        let job = &self.preparation.job;
        let download = if let Some(earlier) = job_of_base(job.spec()) {
            format!(
                "the job builds on the model of job {earlier:.12}, which the node copies from that job's release"
            )
        } else if self.policy.fetch_bases {
            "the job's pretrained model is not installed yet, so the node downloads it (fetch_bases)".to_owned()
        } else {
            let hash = job.hash().to_string();
            let local = format!("{problem}, or run `tributary node model fetch {hash:.12}`");
            return Deferral::for_operator(Obstacle::Model, local);
        };
        Deferral::for_operator(Obstacle::Download, download)
    }
}

/// Refuses a job whose base's stages do not end with `origin`, the job that trained the base. Its card would omit that job's
/// epsilon or terms of use.
fn check_base_stages(job: &Job, origin: &str) -> Result<(), Refusal> {
    let is_valid = match job.spec().base_stages.last() {
        Some(last) => last.job_hash == origin,
        None if job.spec().only_evaluates() => true,
        // A job that continues another has that job's base and stages.
        None => job.earlier_stages().iter().any(|stage| stage.job_hash == origin),
    };
    if is_valid {
        return Ok(());
    }
    let problem = format!(
        "job {origin:.12} trained the base, but base_stages does not end with it: name that job's exported folder as the base"
    );
    Err(Refusal::new(RefusalCode::BadManifest, problem))
}

/// Reads a dataset and returns the result with the version that was read.
fn read_consistently<T>(
    source: &DatasetSource,
    mut read: impl FnMut() -> Result<T, DatasetProblem>,
) -> Result<(T, SourceVersion), DatasetProblem> {
    // Compare the version before and after, in case the file is replaced during the read.
    let version = || loop {
        (source.inspect)(Recency::Now);
        match (source.version)() {
            Err(VersionError::Pending) => {}
            known => return known.map_err(|error| DatasetProblem::Unreadable(error.to_string())),
        }
    };
    let mut version_before = version()?;
    for _ in 0..MAX_READ_ATTEMPTS {
        // A read can fail because of the file as a whole, its header or the job's specification, but not because of a
        // record's values. The aggregator therefore cannot probe a record by offering a job. Even so, the details of a
        // schema mismatch stay at the agency.
        let read_result = match read() {
            Err(unreadable @ DatasetProblem::Unreadable(_)) => return Err(unreadable),
            // Do not report a schema mismatch until the version is confirmed to be unchanged, because a half-written
            // file may lack columns that the complete file has.
            read_result => read_result,
        };
        let version_after = version()?;
        if version_after == version_before {
            return Ok((read_result?, version_before));
        }
        version_before = version_after;
    }
    let text = "the dataset was changed while it was read".to_owned();
    Err(DatasetProblem::Unreadable(text))
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::stage::Stage;

    use super::*;
    use crate::fixtures::{Federation, JOB};

    #[test]
    fn the_job_that_trained_the_base_must_be_its_last_stage() {
        let mut federation = Federation::new(JOB);
        let origin = federation.job.stages().unwrap().remove(0);
        let other = Stage { job_hash: "ab".repeat(32), ..origin.clone() };
        for (stages, is_accepted) in [
            (vec![origin.clone()], true),
            (vec![other.clone(), origin.clone()], true),
            (vec![origin.clone(), other], false),
            (Vec::new(), false),
        ] {
            federation.change(|manifest| manifest.spec.base_stages = stages);
            assert_eq!(check_base_stages(&federation.job, &origin.job_hash).is_ok(), is_accepted);
        }
    }
}
