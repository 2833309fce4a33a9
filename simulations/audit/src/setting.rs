//! The setup of an audit: the plan derived from a job, and synthetic records within the job's column bounds.
//!
//! A *release* is one noisy sum, a *canary* is a planted record, and `d` is the number of model parameters. Plans are
//! always derived from job specifications, exactly as every party derives them. No table is read, because an audit
//! needs no agency's records.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use tributary_data::{Assets, Dataset};
use tributary_dp::{Compact, DiscreteGaussian, Release};
use tributary_federation::error::SimulationError;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, PrivacyMode, Transform};
use tributary_job::{JobSpec, ModelState, OperationPlan, Plan, family};
use tributary_training::{Batch, Rows, Trainer};

use super::mechanism::{Mechanism, MechanismCall, Seed};
use super::records::{Record, build_dataset, norm};

/// The number of standard deviations between a column's mean and an extreme value (one at a bound of the column). A
/// node clamps standardised inputs at this value.
const EXTREME_Z_SCORE: f32 = 6.0;

/// Number of extreme records from which the canary is chosen.
const CANDIDATES: usize = 64;

/// Maximum clip norm of the probe model, a synthetic logistic regression. Its canaries' gradients have a norm of about
/// 3 and must exceed the clip norm. The ratio of noise to sensitivity does not depend on the clip norm.
const MAX_PROBE_CLIP_NORM: f64 = 1.0;

/// Number of inputs of the probe model where it stands in for a model of texts.
const STAND_IN_INPUTS: usize = 32;

/// A job to audit.
#[derive(Debug, Clone)]
pub struct Subject {
    job: JobSpec,
    /// Each agency's declared record count, in the job's order.
    declared: Vec<u64>,
    trainer: TrainerKind,
    release: Release,
    /// The files of the job's base model and tokenizer.
    pub(super) assets: Assets,
}

/// A plan with the model state, trainer and noise sampler needed to make releases.
pub struct Setting {
    /// The plan of a training round's release.
    pub operation: OperationPlan,
    /// The model state at which gradients are computed.
    pub state: ModelState,
    /// Number of honest nodes, each of which adds one noise share.
    pub honest_nodes: usize,
    release: Release,
    noise: Option<DiscreteGaussian>,
    trainer: Box<dyn Trainer>,
    data: DataSpec,
    empty_dataset: Dataset,
}

impl Subject {
    /// Creates an audit subject from a job and its agencies' declared record counts, in the job's order.
    ///
    /// # Errors
    /// If no valid plan can be derived from the job, or if its privacy mode is neither `record` nor `person`.
    pub fn new(
        job: &JobSpec,
        declared: &[u64],
        trainer: TrainerKind,
    ) -> Result<Self, SimulationError> {
        if !matches!(job.privacy.mode, PrivacyMode::Record | PrivacyMode::Person) {
            let text = "privacy.mode: the audit covers the modes \"record\" and \"person\" only";
            return Err(SimulationError::Settings(text.into()));
        }
        let mut job = job.clone();
        let plan = Plan::expected(&job, declared, false).map_err(SimulationError::settings)?;
        let release = plan.main().release().cloned();
        let release = release
            .ok_or_else(|| SimulationError::settings("the training release has no noise"))?;
        // The probe models are small, so they get the job's compact encoding only if it is set.
        job.privacy.compact =
            release.parameters.rounding.map(|rounding| Compact { resolution: rounding.resolution });
        Ok(Self { job, declared: declared.to_vec(), trainer, release, assets: Assets::none() })
    }

    /// Supplies the files of the job's base model and tokenizer.
    #[must_use]
    pub fn with_assets(self, assets: Assets) -> Self {
        Self { assets, ..self }
    }

    /// Returns the same job with compact encoding at `resolution`.
    ///
    /// # Errors
    /// If no valid plan can be derived.
    pub fn compact(&self, resolution: f64) -> Result<Self, SimulationError> {
        let mut job = self.job.clone();
        job.privacy.compact = Some(Compact { resolution });
        Ok(Self::new(&job, &self.declared, self.trainer)?.with_assets(self.assets.clone()))
    }

    /// Returns whether the job uses compact encoding (a random rotation before the noise, and coarse rounding after it).
    #[must_use]
    pub fn is_compact(&self) -> bool {
        self.job.privacy.compact.is_some()
    }

    /// The job.
    #[must_use]
    pub fn job(&self) -> &JobSpec {
        &self.job
    }

    /// Returns the agencies' declared record counts.
    pub(super) fn declared(&self) -> &[u64] {
        &self.declared
    }

    /// Returns whether the job reads texts. Its noise and sampling, which need thousands of releases, are then examined
    /// with the probe model.
    #[must_use]
    pub fn reads_texts(&self) -> bool {
        self.job.data.text.is_some()
    }

    /// Returns the kind of trainer that computes gradients.
    #[must_use]
    pub fn trainer(&self) -> TrainerKind {
        self.trainer
    }

    /// Returns the planned parameters of a training round's release, such as its sensitivity and noise.
    #[must_use]
    pub fn release(&self) -> &Release {
        &self.release
    }

    /// Returns a setting with the job's model at the given sampling rate and noise multiplier.
    ///
    /// # Errors
    /// If no valid plan can be derived.
    pub fn setting(
        &self,
        sampling_rate: f64,
        noise_multiplier: f64,
    ) -> Result<Setting, SimulationError> {
        if self.reads_texts() {
            return self.probe_setting(STAND_IN_INPUTS, 1, sampling_rate, noise_multiplier);
        }
        Setting::derive(
            self.job.clone(),
            &self.declared,
            self.trainer,
            sampling_rate,
            noise_multiplier,
        )
    }

    /// Returns a setting with the job's cohort and secure aggregation thresholds but a probe model: logistic regression
    /// on `inputs` numeric features. Weight i is coordinate i, so a record that sets only input i moves that coordinate
    /// and hardly any other. Each node declares at least `records` records.
    ///
    /// # Errors
    /// If no valid plan can be derived.
    pub fn probe_setting(
        &self,
        inputs: usize,
        records: usize,
        sampling_rate: f64,
        noise_multiplier: f64,
    ) -> Result<Setting, SimulationError> {
        let mut job = self.job.clone();
        let numeric =
            |i| FeatureSpec::numeric(format!("audit-{i}"), -1.0, 1.0, Transform::Identity);
        job.data = DataSpec::new(
            LabelSpec::binary("audit-label", "1", "0"),
            (0..inputs).map(numeric).collect(),
        );
        job.model = ModelSpec::Mlp(family::Mlp { hidden: Vec::new() });
        job.privacy.clip_norm = job.privacy.clip_norm.min(MAX_PROBE_CLIP_NORM);
        let declared: Vec<u64> = self.declared.iter().map(|n| (*n).max(records as u64)).collect();
        Setting::derive(job, &declared, self.trainer, sampling_rate, noise_multiplier)
    }
}

impl Setting {
    fn derive(
        mut job: JobSpec,
        declared: &[u64],
        trainer: TrainerKind,
        sampling_rate: f64,
        noise_multiplier: f64,
    ) -> Result<Self, SimulationError> {
        // Disable both counts, because the audit expects the vector to contain only the gradient.
        (job.privacy.adaptive_clip, job.training.recount) = (None, None);
        // The statistical checks need every record in every training sum, as a privacy unit of its own. Held-out
        // records, persons and the other kinds of round are examined by `own_rounds`.
        (job.evaluation, job.fairness, job.repair) = (None, None, None);
        (job.data.person_column, job.data.max_records_per_person) = (None, None);
        (job.privacy.mode, job.training.calibration_rounds) = (PrivacyMode::Record, 0);
        (job.training.tail_rounds, job.training.centring_rounds) = (None, None);
        job.data.groups.clear();
        job.privacy.epsilon = None;
        job.privacy.noise_multiplier = Some(noise_multiplier);
        job.privacy.sampling_rate = sampling_rate;
        let plan = Plan::expected(&job, declared, false).map_err(SimulationError::settings)?;
        let mut state = plan.initial_state(&job.training);
        state.normalisation.inverse_sd.fill(EXTREME_Z_SCORE);
        let release = plan.main().release().cloned();
        let release = release
            .ok_or_else(|| SimulationError::settings("the training release has no noise"))?;
        Ok(Self {
            honest_nodes: usize::from(release.honest_survivors),
            noise: Some(release.sampler().map_err(SimulationError::settings)?),
            operation: plan.main().clone(),
            state,
            release,
            trainer: trainers::make_as_node(trainer, (&job.model, &job.data), &Assets::none())?,
            empty_dataset: build_dataset(&job.data, &[])?,
            data: job.data,
        })
    }

    /// The planned parameters of a training round's release, such as its sensitivity and noise.
    #[must_use]
    pub fn release(&self) -> &Release {
        &self.release
    }

    /// The accountant's epsilon of one release, against an aggregator that colludes with the maximum tolerated number
    /// of agencies.
    ///
    /// # Errors
    /// If the accountant cannot compute epsilon.
    pub fn accounted_epsilon(&self, delta: f64) -> Result<f64, SimulationError> {
        let curve = self.release.rdp().map_err(SimulationError::settings)?;
        Ok(tributary_dp::epsilon(&curve, delta).map_err(SimulationError::settings)?.epsilon)
    }

    /// Returns the standard deviation of the honest nodes' summed noise per coordinate, in integer units, or 0 if noise
    /// is disabled.
    #[must_use]
    pub fn noise_sd(&self) -> f64 {
        self.noise
            .as_ref()
            .map_or(0.0, |_| self.release.share_deviation() * (self.honest_nodes as f64).sqrt())
    }

    /// Applies compact encoding's rotation, if any, to a vector over the model's parameters.
    #[must_use]
    pub fn rotate(&self, vector: &[f64]) -> Vec<f64> {
        let mut rotated = vector.to_vec();
        if let Some(rotation) = self.operation.rotation(self.state.completed) {
            rotation.forward(&mut rotated);
        }
        rotated
    }

    /// Inverts compact encoding's rotation, if any, on a release.
    #[must_use]
    pub fn unrotate(&self, release: &[i64]) -> Vec<f64> {
        let mut values: Vec<f64> = release.iter().map(|v| *v as f64).collect();
        if let Some(rotation) = self.operation.rotation(self.state.completed) {
            rotation.inverse(&mut values);
        }
        values
    }

    /// Disables noise, so that sampling, clipping and rounding can be examined.
    #[must_use]
    pub fn without_noise(mut self) -> Self {
        self.operation = self.operation.without_noise();
        self.noise = None;
        self
    }

    /// Makes one release: the sum of the honest nodes' vectors after unmasking, in `d` integer units. `nodes` holds the
    /// datasets of the first nodes, and the remaining nodes have no records. `seed.node` is overwritten with each
    /// node's index.
    ///
    /// # Errors
    /// If the mechanism fails or returns a vector whose length differs from the plan's.
    pub fn release_sum(
        &mut self,
        mechanism: &mut dyn Mechanism,
        nodes: &[Dataset],
        seed: Seed,
    ) -> Result<Vec<i64>, SimulationError> {
        let Self { operation, state, noise, trainer, empty_dataset, .. } = self;
        let mut sum = vec![0_i64; operation.vector_len as usize];
        for node in 0..self.honest_nodes {
            let data = nodes.get(node).unwrap_or(empty_dataset);
            let seed = Seed { node: node as u32, ..seed };
            let call = MechanismCall { operation, data, state, noise: noise.as_ref(), seed };
            let lanes = mechanism.vector(&call, trainer.as_mut())?;
            if lanes.len() != sum.len() {
                let text = format!(
                    "the vector has {} elements, but the plan expects {}",
                    lanes.len(),
                    sum.len()
                );
                return Err(SimulationError::Trainer(text));
            }
            sum.iter_mut().zip(operation.from_lanes(&lanes)).for_each(|(s, v)| *s += v);
        }
        // The round trip through lanes applies the modular wraparound of the secure sum.
        let sum = operation.from_lanes(&operation.to_lanes(&sum));
        Ok(sum.into_iter().map(|value| value * operation.step().unwrap_or(1)).collect())
    }

    /// Parses the records as a node would read them from its table.
    ///
    /// # Errors
    /// If they do not fit the job.
    pub fn dataset(&self, records: &[Record]) -> Result<Dataset, SimulationError> {
        build_dataset(&self.data, records)
    }

    /// Draws a random record in which every numeric value is the minimum or the maximum of its column.
    pub fn extreme_record(&self, rng: &mut ChaCha20Rng) -> Record {
        Record::extreme(&self.data, rng)
    }

    /// Returns a record's gradient before clipping, which has length `d`.
    ///
    /// # Errors
    /// If the trainer fails.
    pub fn gradient(&mut self, record: &Record) -> Result<Vec<f64>, SimulationError> {
        let data = self.dataset(std::slice::from_ref(record))?;
        self.on_full_batch(&data, |trainer, parameters, batch| {
            trainer.gradient_sum(parameters, batch)
        })
    }

    /// Returns the sum of all records' clipped gradients, before it is scaled to integer units. It has length `d`.
    ///
    /// # Errors
    /// If the trainer fails.
    pub fn clipped_sum(&mut self, data: &Dataset) -> Result<Vec<f64>, SimulationError> {
        let clip = self.operation.clip_norm();
        self.on_full_batch(data, |trainer, parameters, batch| {
            Ok(trainer.clipped_gradient_sum(parameters, batch, clip)?.sum)
        })
    }

    /// Chooses the canary: the record with the largest gradient norm among `CANDIDATES` extreme records. Returns it
    /// with its gradient.
    ///
    /// # Errors
    /// If the trainer fails.
    pub fn canary(&mut self, rng: &mut ChaCha20Rng) -> Result<(Record, Vec<f64>), SimulationError> {
        let mut best: Option<(f64, Record, Vec<f64>)> = None;
        for _ in 0..CANDIDATES {
            let record = self.extreme_record(rng);
            let gradient = self.gradient(&record)?;
            let gradient_norm = norm(&gradient);
            if gradient_norm.is_finite()
                && best.as_ref().is_none_or(|(largest, ..)| gradient_norm > *largest)
            {
                best = Some((gradient_norm, record, gradient));
            }
        }
        match best {
            Some((gradient_norm, record, gradient)) if gradient_norm > 0.0 => {
                Ok((record, gradient))
            }
            _ => Err(SimulationError::Settings(
                "no record affects this model: nothing to audit".into(),
            )),
        }
    }

    fn on_full_batch<T>(
        &mut self,
        data: &Dataset,
        compute: impl FnOnce(
            &mut dyn Trainer,
            &[f32],
            &Batch<'_>,
        ) -> Result<T, tributary_training::TrainerError>,
    ) -> Result<T, SimulationError> {
        let all: Vec<u32> = (0..data.len() as u32).collect();
        let mut features = Vec::new();
        data.features(&all, &self.state.normalisation, &mut features);
        let labels = data.training_targets(&all, &self.state.normalisation);
        let rows = Rows::new(&features, data.input_width())?;
        let batch = Batch::new(rows, &labels)?;
        Ok(compute(self.trainer.as_mut(), &self.state.parameters, &batch)?)
    }
}

/// Returns a generator for the audit's own choices, independent of every mechanism's randomness. `check` identifies the
/// random stream.
#[must_use]
pub fn audit_rng(seed: u64, check: u32) -> ChaCha20Rng {
    let audit_seed =
        Seed { audit: seed, stream: check, neighbour: u32::MAX, round: u64::MAX, node: u32::MAX };
    ChaCha20Rng::from_seed(audit_seed.key())
}
