//! Builds a privacy statement from the job's public parameters.

use super::promises;
use super::{
    AdversaryClaim, Claims, Identification, Mode, PrivacyStatement, ReleaseClaim, STATEMENT_FORMAT,
    SamplerClaim, Unit, Wording,
};
use crate::accountant::orders;
use crate::budget::{Accountant, Adversary, JobPrivacy, ReleaseSeries};
use crate::error::DpError;
use crate::mechanism::NoiseScope;
use crate::stored;

impl PrivacyStatement {
    /// Builds the statement of a private job in the standard wording.
    ///
    /// # Errors
    /// If the accountant refuses the job's parameters.
    pub fn for_job(job: &JobPrivacy, about: Identification) -> Result<Self, DpError> {
        Self::for_job_in(Wording::Standard, job, about)
    }

    /// Builds the statement of a private job in the given wording.
    ///
    /// # Errors
    /// As [`Self::for_job`].
    pub fn for_job_in(
        wording: Wording,
        job: &JobPrivacy,
        about: Identification,
    ) -> Result<Self, DpError> {
        Self::for_job_in_format(format_for(job.accountant, wording), job, about)
    }

    /// Returns which wording, standard or legacy, the statement's text uses.
    pub fn wording(&self) -> Wording {
        stored::wording_for_format(self.format)
    }

    /// Builds the statement of a private job in the given format version.
    pub(super) fn for_job_in_format(
        format: u32,
        job: &JobPrivacy,
        about: Identification,
    ) -> Result<Self, DpError> {
        let mut statement = Self::for_plain_job_in_format(format, about);
        let wording = statement.wording();
        let (unit, noise) = (statement.about.unit, job.main.release.parameters.noise);
        statement.mode = Mode::new(unit, noise);
        statement.adjacency = promises::adjacency(unit, wording).to_owned();
        statement.claims = Some(Claims::from_job(format, job, unit)?);
        statement.not_covered = promises::not_covered(format);
        statement.trust = to_strings(&promises::trust(noise, wording));
        Ok(statement)
    }

    /// Builds the statement of a job in mode `none`, which states that there is no differential privacy.
    pub fn for_plain_job(about: Identification) -> Self {
        Self::for_plain_job_in(Wording::Standard, about)
    }

    /// Builds the statement of a job in mode `none` in the given wording.
    pub fn for_plain_job_in(wording: Wording, about: Identification) -> Self {
        Self::for_plain_job_in_format(wording.pick(STATEMENT_FORMAT, stored::LAST_FORMAT), about)
    }

    /// Builds the statement of a job in mode `none` in the given format version.
    pub(super) fn for_plain_job_in_format(format: u32, about: Identification) -> Self {
        let wording = stored::wording_for_format(format);
        // Formats before 3 list the trust assumptions of distributed noise even for a job without noise.
        let trust = if format < 3 {
            promises::trust(NoiseScope::Distributed, wording)
        } else {
            wording.pick(promises::PLAIN_TRUST, stored::PLAIN_TRUST).to_vec()
        };
        Self {
            format,
            software: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")).to_owned(),
            mode: Mode::None,
            about,
            simulation: None,
            bounds_from_table: false,
            model: None,
            adjacency: promises::adjacency(Unit::Record, wording).to_owned(),
            claims: None,
            not_covered: to_strings(
                &wording.pick(promises::NONE_NOT_COVERED, stored::NONE_NOT_COVERED),
            ),
            trust: to_strings(&trust),
            cryptography: to_strings(&promises::CRYPTOGRAPHY),
        }
    }
}

impl Claims {
    fn from_job(format: u32, job: &JobPrivacy, unit: Unit) -> Result<Self, DpError> {
        let wording = stored::wording_for_format(format);
        let charged = job.epsilon()?;
        // If `room` is set, the fixed-point scale is coarsened as needed so that values of that magnitude are not
        // clamped.
        let has_room = job.releases().any(|planned| planned.release.parameters.room.is_some());
        let adversaries = Adversary::for_format(format)
            .into_iter()
            .map(|adversary| AdversaryClaim::from_job(job, adversary))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            epsilon: charged.epsilon,
            delta: charged.delta,
            order: charged.order,
            nature: promises::BOUND.to_owned(),
            accountant: job.accountant.name(),
            orders: orders().to_vec(),
            rdp: job.rdp()?,
            adversaries,
            releases: job.releases().map(ReleaseClaim::from_planned).collect::<Result<_, _>>()?,
            sampling: promises::sampling(
                unit,
                job.releases().any(|planned| !planned.part.is_all()),
                wording,
            ),
            mechanism: promises::mechanism(&job.main.release, has_room, wording),
            floating_point: promises::floating_point(&job.main.release.parameters, wording)
                .to_owned(),
        })
    }
}

impl AdversaryClaim {
    fn from_job(job: &JobPrivacy, adversary: Adversary) -> Result<Self, DpError> {
        let guarantee = match job.guarantee(adversary) {
            Ok(guarantee) => Some(guarantee),
            Err(DpError::DeltaExhausted { .. }) => None,
            Err(other) => return Err(other),
        };
        let honest_shares = adversary.honest_shares(&job.main.release);
        Ok(Self { adversary, honest_shares, guarantee, pld_estimate: None })
    }
}

impl ReleaseClaim {
    fn from_planned(planned: &ReleaseSeries) -> Result<Self, DpError> {
        let ReleaseSeries { kind, release, count, part } = planned.clone();
        let total_variation = release.sampler_variation()?;
        let sampler = SamplerClaim { name: promises::SAMPLER.to_owned(), total_variation };
        Ok(Self { kind, count, part, release, sampler })
    }
}

/// Returns the statement's format. A stored job's statement is recomputed in the format that it was written in.
pub(super) fn format_for(accountant: Accountant, wording: Wording) -> u32 {
    match (wording, accountant) {
        (Wording::Legacy, Accountant::Renyi) => 2,
        (Wording::Legacy, Accountant::Losses) => 3,
        (Wording::Standard, _) => STATEMENT_FORMAT,
    }
}

fn to_strings(lines: &[&str]) -> Vec<String> {
    lines.iter().map(|line| (*line).to_owned()).collect()
}
