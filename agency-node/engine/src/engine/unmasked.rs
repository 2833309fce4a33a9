//! An agency's contribution in a simulation without secure aggregation: exactly the numbers that its engine would mask.
//!
//! Masks cancel in the sum, so adding these vectors gives the same sum as secure aggregation, bit for bit. This module
//! is only for simulations: it charges no budget and checks no approval, and no daemon calls it.

use tributary_data::Dataset;
use tributary_dp::{DiscreteGaussian, Release, SecretRng};
use tributary_job::{Job, ModelState, OperationPlan, RunnableJob};
use tributary_secagg::{Digest, Identity};
use tributary_training::Trainer;

use super::exact;
use super::job::noise_pool::draw_noise;
use super::job::samplers::samplers;
use crate::contribution::ContributionError;
use crate::contribution::{self, AttemptContext};
use crate::policy::Refusal;

pub use crate::contribution::CustomTraining;

/// A job that is simulated without secure aggregation.
pub struct UnmaskedJob {
    job: RunnableJob,
    /// Held only so that the noise samplers' precomputed tables stay cached between rounds.
    _samplers: Vec<DiscreteGaussian>,
}

/// One agency's inputs to a round.
pub struct Agency<'a> {
    /// The agency's roster index.
    pub roster_index: usize,
    /// The agency's signing key, which seeds all randomness in a round without noise.
    pub identity: &'a Identity,
    /// The agency's records.
    pub data: &'a Dataset,
    /// The values that the agency keeps privately between rounds: its SCAFFOLD control variate or personalised layers.
    pub client_state: Option<&'a [f32]>,
    /// The strategy's method that replaces the agency's local training, if there is one.
    pub custom_training: Option<CustomTraining<'a>>,
}

/// An agency's unmasked contribution.
pub struct Addend {
    /// The quantised values, as fixed-point integers at the release's scale.
    pub values: Vec<i64>,
    /// Number of privacy units that had a non-finite gradient and added nothing.
    pub non_finite: usize,
    /// Whether the agency's model update has reached the clip norm.
    pub is_clipped: bool,
    /// The agency's client state for the next round, to be adopted only if this contribution is in the sum.
    pub client_state: Option<Vec<f32>>,
}

impl UnmaskedJob {
    /// Creates the job's noise samplers.
    ///
    /// # Errors
    /// Fails if no sampler supports the plan's noise.
    pub fn new(job: RunnableJob) -> Result<Self, Refusal> {
        let samplers = samplers(&job)?;
        Ok(Self { job, _samplers: samplers })
    }

    /// The job.
    #[must_use]
    pub fn job(&self) -> &Job {
        &self.job
    }

    /// Returns an agency's client state before the first round, or `None` if the job has none.
    #[must_use]
    pub fn initial_client_state(&self) -> Option<Vec<f32>> {
        let plan = self.job.plan();
        match &plan.personal {
            Some(personal) => {
                Some(personal.personalised().initial_parameters(self.job.spec().training.seed))
            }
            None => self.job.initial_state().control.map(|shared| vec![0.0; shared.len()]),
        }
    }

    /// Computes an agency's contribution to the round that follows `state`, whose hash the caller supplies.
    /// `randomness` is a pair of generators: the first for sampling the records and for stochastic rounding, and the
    /// second for the noise, if the release has any.
    ///
    /// # Errors
    /// Returns errors of the noise sampler or the trainer.
    pub fn compute_addend(
        &self,
        operation: &OperationPlan,
        (state, hash): (&ModelState, &Digest),
        agency: &Agency<'_>,
        trainer: &mut dyn Trainer,
        randomness: (SecretRng, Option<SecretRng>),
    ) -> Result<Addend, ContributionError> {
        let plan = self.job.plan();
        let (mut rng, noise) = randomness;
        if operation.release().is_none() {
            let seed = exact::round_seed(agency.identity, &self.job, state.completed, hash);
            rng = exact::randomness(seed);
        }
        let sampler = operation.release().map(Release::sampler).transpose();
        let sampler = sampler?.zip(noise);
        let noise = sampler.map(|(sampler, rng)| draw_noise(&sampler, operation, rng));
        let training_rounds_before = plan.schedule.training_rounds_in(state.completed);
        let attempt = AttemptContext {
            job: Some((&self.job, agency.roster_index)),
            custom_training: agency.custom_training,
            ..(operation, training_rounds_before).into()
        };
        let vector = contribution::compute_vector(
            attempt,
            agency.data,
            trainer,
            state,
            agency.client_state,
            noise,
            &mut rng,
        )?;
        Ok(Addend {
            values: vector.values,
            non_finite: vector.non_finite,
            is_clipped: vector.is_clipped,
            client_state: vector.client_state,
        })
    }
}
