//! Computes the epsilon of a job's noisy releases with either accountant, at a given delta. `JobPrivacy::guarantee`
//! first deducts the parts of delta that cover rounding, sampler error, masking and cryptographic failure.

use std::cell::OnceCell;

use super::{Adversary, JobPrivacy, Part, ReleaseSeries};
use crate::accountant::{ACCOUNTANT_NAME, ACCOUNTANT_VERSION, Epsilon, JobLoss, RdpCurve, epsilon};
use crate::error::DpError;

/// The method that computes epsilon from a job's releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Accountant {
    /// Renyi divergence, at the order that gives the smallest epsilon.
    #[default]
    Renyi,
    /// Privacy-loss distributions, which give an epsilon about 10 % lower than `Renyi` for the same releases.
    Losses,
}

impl Accountant {
    /// All accountants.
    const ALL: [Self; 2] = [Self::Renyi, Self::Losses];

    /// Name and version, as they appear in privacy statements. A version changes whenever a published number could
    /// change.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Renyi => format!("{ACCOUNTANT_NAME} {ACCOUNTANT_VERSION}"),
            Self::Losses => "tributary-losses 1".to_owned(),
        }
    }

    /// Finds an accountant by its published name.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|accountant| accountant.name() == name)
    }
}

/// The privacy accounting of a job's noisy releases against one adversary.
pub(super) struct NoiseAccounting<'a> {
    job: &'a JobPrivacy,
    adversary: Adversary,
    /// For each data partition (training, held-out), the privacy-loss distribution of the releases that use it. `None`
    /// with the Renyi accountant.
    losses: Option<Vec<JobLoss>>,
    curve: OnceCell<RdpCurve>,
}

impl<'a> NoiseAccounting<'a> {
    pub(super) fn new(job: &'a JobPrivacy, adversary: Adversary) -> Result<Self, DpError> {
        let losses = match job.accountant {
            Accountant::Renyi => None,
            Accountant::Losses => {
                let noise = |ReleaseSeries { release, count, .. }: &ReleaseSeries| {
                    let honest_noise_shares = adversary.honest_shares(release);
                    Ok::<_, DpError>((release.continuous_with(honest_noise_shares)?, *count))
                };
                let part_loss = |data_partition: Part| {
                    let relevant =
                        job.releases().filter(|planned| planned.part.includes(data_partition));
                    let noise = relevant.map(noise).collect::<Result<Vec<_>, _>>()?;
                    JobLoss::new(&noise, job.delta)
                };
                Some(job.unit_parts().map(part_loss).collect::<Result<_, _>>()?)
            }
        };
        Ok(Self { job, adversary, losses, curve: OnceCell::new() })
    }

    /// Returns the smallest epsilon that holds at `delta` for every data partition. Falls back to Renyi divergence if
    /// the privacy losses are too large to discretise.
    pub(super) fn epsilon(&self, delta: f64) -> Result<Epsilon, DpError> {
        let larger = |maximum: f64, losses: &JobLoss| Some(losses.epsilon(delta)?.max(maximum));
        let losses = self.losses.as_ref();
        if let Some(epsilon) =
            losses.and_then(|part_losses| part_losses.iter().try_fold(0.0, larger))
        {
            // Order 0 marks an epsilon that does not come from Renyi divergence.
            return Ok(Epsilon { epsilon, delta, order: 0 });
        }
        if self.curve.get().is_none() {
            let _ = self.curve.set(self.job.rdp_against(self.adversary)?);
        }
        epsilon(self.curve.get().unwrap_or(&RdpCurve::zero()), delta)
    }
}
