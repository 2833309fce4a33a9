//! The privacy calculator. Given three of epsilon, noise multiplier, sampling rate and rounds, it computes the fourth.
//! For a federation it also reports epsilon against each of the four adversaries in `Adversary::ALL`, and the lane
//! width (bits per vector element) in *wide* encoding and in *compact* encoding, the default of larger models.
//!
//! It uses no job, file or data. Bounds come from the Renyi accountant, except that a federation's noise for a target
//! epsilon is calibrated with privacy loss distributions, as for a job. The numerical estimates of epsilon are for
//! information only and never charged to a budget.

mod table;
mod text;

use serde::Serialize;
use tributary_dp::{
    Accountant, Adversary, Compact, JobPrivacy, LossMechanism, NoiseScope, Part, RdpCurve, Release,
    ReleaseParameters, Rounding, calibrate, epsilon_for_noise, max_sampling_rate, max_steps,
    pld_epsilon,
};

pub use table::{Sweep, SweepRow};

use tributary_federation::error::SimulationError;

/// Assumed maximum number of privacy units in a node's batch, which determines the lane width.
const ASSUMED_UNITS: u64 = 10_000;
/// Assumed floating-point error of a node's sum, as a fraction of the clip norm. Jobs assume the same.
const FLOAT_ERROR: f64 = 1e-6;

/// The kind of release that is accounted.
const KIND: &str = "training";

/// The calculator's inputs. Exactly three of `epsilon`, `noise_multiplier`, `sampling_rate` and `rounds` must be set.
#[derive(Debug, Clone, PartialEq)]
pub struct PrivacyInputs {
    /// Total epsilon over all rounds.
    pub epsilon: Option<f64>,
    /// Noise multiplier z: the standard deviation of the honest nodes' noise divided by the sensitivity.
    pub noise_multiplier: Option<f64>,
    /// Poisson sampling rate q.
    pub sampling_rate: Option<f64>,
    /// Number of rounds. The caller must count each retry as one more round.
    pub rounds: Option<u32>,
    /// Total delta over all rounds.
    pub delta: f64,
    /// The federation that adds the noise. Without a federation, a single trusted party adds all the noise.
    pub federation: Option<Federation>,
}

/// The parties of secure aggregation.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Federation {
    /// Number of nodes.
    pub nodes: u16,
    /// Minimum number of nodes that must contribute to a sum before it can be unmasked.
    pub min_survivors: u16,
    /// Number of nodes that may collude with the aggregator; 0 is treated as 1.
    pub colluders: u16,
    /// Number of model parameters.
    pub dimension: usize,
}

/// The calculator's results: all four quantities and the values derived from them.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PrivacySolution {
    /// Name of the quantity that was calculated from the other three.
    pub calculated: &'static str,
    /// Noise multiplier z.
    pub noise_multiplier: f64,
    /// Poisson sampling rate q.
    pub sampling_rate: f64,
    /// Rounds.
    pub rounds: u32,
    /// Delta.
    pub delta: f64,
    /// Upper bound on epsilon. For a federation, this is the value that a job with these settings would charge to the
    /// budget ledger.
    pub epsilon_bound: f64,
    /// The Renyi order that gave the bound, or 0 if the bound comes from privacy loss distributions.
    pub order: u32,
    /// A numerical estimate of epsilon; absent if the noise is too small to compute it.
    pub epsilon_estimate: Option<f64>,
    /// The four adversaries, if there is a federation.
    pub adversaries: Vec<AdversaryBound>,
    /// The size of a vector in wide encoding, if there is a federation.
    pub lanes: Option<Lanes>,
    /// The vector size and relative noise of each encoding, if there is a federation.
    pub encodings: Vec<Encoding>,
}

/// The privacy guarantee against one adversary.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct AdversaryBound {
    /// The adversary.
    pub adversary: Adversary,
    /// Number of noise shares unknown to the adversary.
    pub honest_shares: u16,
    /// Upper bound on epsilon; absent if no guarantee against this adversary can be computed.
    pub epsilon_bound: Option<f64>,
    /// Numerical estimate of epsilon; absent if it cannot be computed.
    pub epsilon_estimate: Option<f64>,
}

/// Bytes and noise of one encoding.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Encoding {
    /// `privacy.compact.resolution` of a job; absent for the wide encoding.
    pub resolution: Option<f64>,
    /// Bits of a lane.
    pub bits: u8,
    /// Packed size of one node's vector per round, in bytes.
    pub vector_bytes: u64,
    /// The noise's standard deviation divided by that of an encoding without rounding.
    pub relative_noise: f64,
}

/// The wire size of a vector in wide encoding.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Lanes {
    /// Number of model parameters.
    pub dimension: usize,
    /// Bits per lane, enough to hold the noisy sum.
    pub bits: u8,
    /// Packed bytes per parameter.
    pub bytes_per_parameter: f64,
    /// Packed size of one node's vector per round, in bytes.
    pub vector_bytes: u64,
    /// Scale (sigma) of one node's discrete Gaussian noise, in integer units.
    pub sigma_local: f64,
}

impl PrivacyInputs {
    /// Calculates the missing quantity.
    ///
    /// # Errors
    /// If not exactly three of the four are given, or a number is outside its domain; the message
    /// says what to change.
    pub fn calculate(&self) -> Result<PrivacySolution, SimulationError> {
        self.solve().map_err(SimulationError::settings)
    }

    fn solve(&self) -> Result<PrivacySolution, Failure> {
        // This curve is passed as the cost of other releases and as the correction for discrete noise, which are both
        // zero here.
        let zero_curve = RdpCurve::zero();
        let delta = self.delta;
        // As in jobs, a target epsilon uses privacy loss distributions, and a given noise multiplier uses the Renyi
        // accountant.
        let accountant = match self.noise_multiplier {
            None => Accountant::Losses,
            Some(_) => Accountant::Renyi,
        };
        let (calculated, z, q, rounds) = match self.given() {
            (Some(target), None, Some(q), Some(t)) => {
                let z = match &self.federation {
                    Some(federation) => {
                        // The noise multiplier 1.0 is a placeholder, which the calibration replaces.
                        let release_parameters = federation.parameters(1.0, q);
                        let main = (KIND, &release_parameters, t, Part::All);
                        let job = JobPrivacy::calibrate_with_least_noise(
                            accountant,
                            target,
                            delta,
                            Vec::new(),
                            main,
                        )?;
                        job.main.release.parameters.noise_multiplier
                    }
                    None => calibrate(target, delta, &zero_curve, t, q, &zero_curve)?,
                };
                ("noise multiplier", z, q, t)
            }
            (None, Some(z), Some(q), Some(t)) => ("epsilon", z, q, t),
            (Some(target), Some(z), Some(q), None) => {
                let t = max_steps(target, delta, &zero_curve, q, z, &zero_curve)?;
                if t == 0 {
                    return Err(Failure::from(format!(
                        "not even one round fits into epsilon {target} at noise multiplier {z}; \
                         raise --epsilon or --noise-multiplier, or lower --sampling-rate"
                    )));
                }
                ("rounds", z, q, t)
            }
            (Some(target), Some(z), None, Some(t)) => {
                let q = max_sampling_rate(target, delta, &zero_curve, t, z, &zero_curve)?;
                ("sampling rate", z, q, t)
            }
            _ => {
                return Err(Failure::from(
                    "give exactly three of --epsilon, --noise-multiplier, --sampling-rate and \
                     --rounds: the fourth is calculated (or --job JOB.toml for a whole job)"
                        .to_owned(),
                ));
            }
        };
        let mut solution = PrivacySolution {
            calculated,
            noise_multiplier: z,
            sampling_rate: q,
            rounds,
            delta,
            epsilon_bound: 0.0,
            order: 0,
            epsilon_estimate: None,
            adversaries: Vec::new(),
            lanes: None,
            encodings: Vec::new(),
        };
        match &self.federation {
            None => {
                let bound = epsilon_for_noise(z, delta, &zero_curve, rounds, q, &zero_curve)?;
                (solution.epsilon_bound, solution.order) = (bound.epsilon, bound.order);
                let sampled =
                    LossMechanism::SampledGaussian { sampling_rate: q, noise_multiplier: z };
                solution.epsilon_estimate = pld_epsilon(&[(sampled, rounds)], delta).ok();
            }
            Some(federation) => solution.add_federation_details(federation, accountant)?,
        }
        Ok(solution)
    }

    /// Returns the given epsilon, noise multiplier (z), sampling rate (q) and number of rounds (t).
    fn given(&self) -> (Option<f64>, Option<f64>, Option<f64>, Option<u32>) {
        (self.epsilon, self.noise_multiplier, self.sampling_rate, self.rounds)
    }
}

impl PrivacySolution {
    /// Fills in the federation's epsilon, the bound against each adversary, the lanes and the encodings.
    fn add_federation_details(
        &mut self,
        federation: &Federation,
        accountant: Accountant,
    ) -> Result<(), Failure> {
        let parameters = federation.parameters(self.noise_multiplier, self.sampling_rate);
        let job = JobPrivacy::new(KIND, Release::derive(&parameters)?, self.rounds, self.delta);
        let job = JobPrivacy { accountant, ..job };
        let release = &job.main.release;
        let charged = job.epsilon()?;
        (self.epsilon_bound, self.order) = (charged.epsilon, charged.order);
        self.adversaries = Adversary::ALL
            .into_iter()
            .map(|adversary| AdversaryBound {
                adversary,
                honest_shares: adversary.honest_shares(release),
                epsilon_bound: job.guarantee(adversary).ok().map(|g| g.epsilon.epsilon),
                epsilon_estimate: job.pld_estimate(adversary).ok(),
            })
            .collect();
        let charged = self.adversaries.iter().find(|a| a.adversary == Adversary::Colluders);
        self.epsilon_estimate = charged.and_then(|a| a.epsilon_estimate);
        let bits = release.lane_bits;
        self.lanes = Some(Lanes {
            dimension: federation.dimension,
            bits,
            bytes_per_parameter: f64::from(bits) / 8.0,
            vector_bytes: packed_bytes(federation.dimension, bits),
            sigma_local: release.sigma_local,
        });
        self.encodings = Encoding::table(&parameters);
        Ok(())
    }
}

impl Encoding {
    /// Returns the wide encoding, and compact encoding at its default resolution and two finer ones. Infeasible ones are
    /// omitted.
    fn table(parameters: &ReleaseParameters) -> Vec<Self> {
        let encoding = |resolution: Option<f64>| {
            let rounding = resolution.map(|resolution| {
                Rounding::new(Some(Compact { resolution }), parameters.sampling_rate, ASSUMED_UNITS)
            });
            let release =
                Release::derive(&ReleaseParameters { rounding, ..parameters.clone() }).ok()?;
            let scaled_clip_norm = release.scale * parameters.clip_norm;
            let rounding_factor = release.share_deviation() / release.sigma_local;
            (release.step.is_some() == rounding.is_some()).then(|| Self {
                resolution,
                bits: release.lane_bits,
                vector_bytes: packed_bytes(parameters.dimension, release.lane_bits),
                relative_noise: rounding_factor * release.sensitivity / scaled_clip_norm,
            })
        };
        let compact = [16.0, 4.0, Rounding::MIN_RESOLUTION].map(Some);
        [None].into_iter().chain(compact).filter_map(encoding).collect()
    }
}

/// Bytes of `dimension` lanes of `bits` bits, packed.
fn packed_bytes(dimension: usize, bits: u8) -> u64 {
    (dimension as u64 * u64::from(bits)).div_ceil(8)
}

impl Federation {
    fn parameters(&self, noise_multiplier: f64, sampling_rate: f64) -> ReleaseParameters {
        ReleaseParameters {
            clip_norm: 1.0,
            dimension: self.dimension,
            noise_multiplier,
            sampling_rate,
            cohort: self.nodes,
            min_survivors: self.min_survivors,
            colluders: self.colluders,
            float_error: FLOAT_ERROR,
            max_units_per_node: ASSUMED_UNITS,
            noise: NoiseScope::Distributed,
            count_noise: None,
            compact: None,
            rounding: None,
            exact: false,
            apart: false,
            fallback_survivors: None,
            room: None,
        }
    }
}

/// An error from the accountant or from input validation.
type Failure = Box<dyn std::error::Error>;

#[cfg(test)]
mod tests;
