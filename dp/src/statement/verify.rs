//! Recomputes a privacy statement from its own parameters and compares every claim.

use std::collections::BTreeSet;
use std::fmt::Debug;

use super::build::format_for;
use super::{Claims, Mode, PrivacyStatement, ReleaseClaim, STATEMENT_FORMAT};
use crate::accountant::Epsilon;
use crate::budget::{Accountant, Guarantee, JobPrivacy, ReleaseSeries};
use crate::error::DpError;

/// Relative difference allowed between a stated and a recomputed number, because logarithms computed on different
/// processors can differ in the last place.
const TOLERANCE: f64 = 1e-9;

impl PrivacyStatement {
    /// Recomputes the job's epsilon from the stated mechanism parameters, numbers of releases and delta. This epsilon
    /// holds against the aggregator with the tolerated colluders, and is the one that budget ledgers record.
    ///
    /// # Errors
    /// [`DpError::NoGuarantee`] in mode `none`, or any error caused by invalid parameters.
    pub fn recompute(&self) -> Result<Epsilon, DpError> {
        self.job()?.epsilon()
    }

    /// The job that the statement describes.
    ///
    /// # Errors
    /// [`DpError::NoGuarantee`] in mode `none`, or if the list of releases is empty, names a kind twice or with an
    /// invalid label, or has a count of zero in any entry but the last (the main release).
    pub fn job(&self) -> Result<JobPrivacy, DpError> {
        let claims = self.claims.as_ref().ok_or(DpError::NoGuarantee)?;
        let Some((main, others)) = claims.releases.split_last() else {
            return Err(mismatch("releases", &0, &"at least one entry"));
        };
        let mut kinds = BTreeSet::new();
        let invalid =
            claims.releases.iter().find(|r| !is_valid_kind(&r.kind) || !kinds.insert(&r.kind));
        if let Some(ReleaseClaim { kind, .. }) = invalid {
            return Err(mismatch(
                "release kind",
                kind,
                &"a unique label of lower-case letters and hyphens",
            ));
        }
        if let Some(ReleaseClaim { kind, .. }) = others.iter().find(|r| r.count == 0) {
            return Err(mismatch("releases", kind, &"charged at least once"));
        }
        let planned = |claim: &ReleaseClaim| {
            let ReleaseClaim { kind, count, part, release, .. } = claim.clone();
            ReleaseSeries { kind, release, count, part }
        };
        let others = others.iter().map(planned).collect();
        let accountant = Accountant::from_name(&claims.accountant).unwrap_or_default();
        Ok(JobPrivacy { others, main: planned(main), delta: claims.delta, accountant })
    }

    /// Recomputes everything and compares: texts exactly, numbers to a relative tolerance of 1e-9. The software's
    /// version and the job's description in `about` are not checked. However, the statement is rejected if the
    /// empirical privacy audit's lower bound in `about` exceeds the stated epsilon.
    ///
    /// # Errors
    /// [`DpError::Mismatch`] with the first claim that does not hold.
    pub fn verify(&self) -> Result<(), DpError> {
        let about = self.about.clone();
        // A statement in an earlier format is compared with that format's texts.
        let stated_format_up_to = |newest: u32| self.format.clamp(1, newest);
        let derived = match self.mode {
            Mode::None => {
                Self::for_plain_job_in_format(stated_format_up_to(STATEMENT_FORMAT), about)
            }
            _ => {
                let job = self.job()?;
                let newest = format_for(job.accountant, self.wording());
                let format = match job.accountant {
                    Accountant::Renyi => stated_format_up_to(newest),
                    Accountant::Losses => newest,
                };
                Self::for_job_in_format(format, &job, about)?
            }
        };
        let derived = match self.simulation {
            Some(simulation) => derived.simulated(simulation),
            None => derived,
        };
        let derived = if self.bounds_from_table { derived.with_table_bounds() } else { derived };
        let derived = if self.has_keyed_split() { derived.with_keyed_split() } else { derived };
        check_equal("mode", &self.mode, &derived.mode)?;
        check_equal("format", &self.format, &derived.format)?;
        check_equal("adjacency", &self.adjacency, &derived.adjacency)?;
        check_equal("not_covered", &self.not_covered, &derived.not_covered)?;
        check_equal("trust", &self.trust, &derived.trust)?;
        check_equal("cryptography", &self.cryptography, &derived.cryptography)?;
        match (&self.claims, &derived.claims) {
            (Some(stated), Some(derived)) => compare(stated, derived)?,
            (None, None) => {}
            (stated, derived) => check_equal("claims", &stated.is_some(), &derived.is_some())?,
        }
        let own = self.claims.as_ref().map(|claims| claims.epsilon);
        if let Some(model) = self.model.as_ref().filter(|model| !model.adds_up(own)) {
            return Err(mismatch("model", &model.all_stages, &"the sum of the stages"));
        }
        self.verify_estimates()?;
        match (&self.claims, self.about.audit_lower_bound) {
            (Some(claims), Some(audit)) if audit.is_nan() || audit > claims.epsilon => {
                Err(mismatch("audit_lower_bound", &audit, &format!("at most {}", claims.epsilon)))
            }
            _ => Ok(()),
        }
    }
}

/// Restricts the length and characters of a release's `kind`, because statements are untrusted and are displayed in
/// terminals and web pages.
fn is_valid_kind(kind: &str) -> bool {
    (1..=32).contains(&kind.len()) && kind.bytes().all(|b| b.is_ascii_lowercase() || b == b'-')
}

fn compare(stated: &Claims, derived: &Claims) -> Result<(), DpError> {
    check_equal("nature", &stated.nature, &derived.nature)?;
    check_equal("accountant", &stated.accountant, &derived.accountant)?;
    check_close("epsilon", stated.epsilon, derived.epsilon)?;
    check_close("delta", stated.delta, derived.delta)?;
    check_equal("order", &stated.order, &derived.order)?;
    check_equal("orders", &stated.orders, &derived.orders)?;
    for (stated, derived) in stated.rdp.values().iter().zip(derived.rdp.values()) {
        check_close("rdp", *stated, *derived)?;
    }
    check_equal("adversaries", &stated.adversaries.len(), &derived.adversaries.len())?;
    for (stated, derived) in stated.adversaries.iter().zip(&derived.adversaries) {
        check_equal("adversary", &stated.adversary, &derived.adversary)?;
        check_equal("honest_shares", &stated.honest_shares, &derived.honest_shares)?;
        match (&stated.guarantee, &derived.guarantee) {
            (Some(stated), Some(derived)) => compare_guarantee(stated, derived)?,
            (stated, derived) => check_equal("guarantee", &stated.is_some(), &derived.is_some())?,
        }
    }
    check_equal("releases", &stated.releases.len(), &derived.releases.len())?;
    for (stated, derived) in stated.releases.iter().zip(&derived.releases) {
        check_equal("release kind", &stated.kind, &derived.kind)?;
        check_equal("release part", &stated.part, &derived.part)?;
        check_equal("sampler", &stated.sampler.name, &derived.sampler.name)?;
        let (variation, expected) =
            (stated.sampler.total_variation, derived.sampler.total_variation);
        check_close("total_variation", variation, expected)?;
        // Deserialisation recomputes a release's derived values from its parameters. Recompute them here too, to
        // detect a release that was modified in memory.
        let rederived = crate::mechanism::Release::derive(&stated.release.parameters)?;
        check_equal("release", &stated.release, &rederived)?;
    }
    check_equal("sampling", &stated.sampling, &derived.sampling)?;
    check_equal("mechanism", &stated.mechanism, &derived.mechanism)?;
    check_equal("floating_point", &stated.floating_point, &derived.floating_point)
}

fn compare_guarantee(stated: &Guarantee, derived: &Guarantee) -> Result<(), DpError> {
    check_close("adversary epsilon", stated.epsilon.epsilon, derived.epsilon.epsilon)?;
    check_close("adversary delta", stated.epsilon.delta, derived.epsilon.delta)?;
    check_equal("adversary order", &stated.epsilon.order, &derived.epsilon.order)?;
    let (s, d) = (&stated.delta_terms, &derived.delta_terms);
    check_close("delta_terms.rounding", s.rounding, d.rounding)?;
    // Some terms of delta are multiplied by `e^epsilon`, which magnifies a rounding difference in a large epsilon, so
    // their tolerance grows with epsilon.
    let tolerance_factor = 1.0 + d.at_epsilon;
    check_within("delta_terms.sampler", s.sampler, d.sampler, tolerance_factor)?;
    check_close("delta_terms.masking", s.masking, d.masking)?;
    check_within("delta_terms.cryptography", s.cryptography, d.cryptography, tolerance_factor)?;
    check_close("delta_terms.at_epsilon", s.at_epsilon, d.at_epsilon)?;
    check_within("delta_terms.remaining", s.remaining, d.remaining, tolerance_factor)
}

/// Compares epsilon estimates from privacy loss distributions with 1000 times `TOLERANCE`, because Fourier transforms
/// round differently on other processors.
pub(super) fn compare_estimate(stated: Option<f64>, derived: Option<f64>) -> Result<(), DpError> {
    match (stated, derived) {
        (Some(stated), Some(derived)) => check_within("pld_estimate", stated, derived, 1e3),
        (stated, derived) => check_equal("pld_estimate", &stated, &derived),
    }
}

fn check_equal<T: PartialEq + Debug>(field: &str, stated: &T, derived: &T) -> Result<(), DpError> {
    if stated == derived { Ok(()) } else { Err(mismatch(field, stated, derived)) }
}

fn check_close(field: &str, stated: f64, derived: f64) -> Result<(), DpError> {
    check_within(field, stated, derived, 1.0)
}

fn check_within(field: &str, stated: f64, derived: f64, factor: f64) -> Result<(), DpError> {
    let allowed = TOLERANCE * factor * stated.abs().max(derived.abs());
    // An infinite value would make the tolerance infinite too.
    if allowed.is_finite() && (stated - derived).abs() <= allowed {
        Ok(())
    } else {
        Err(mismatch(field, &stated, &derived))
    }
}

fn mismatch(field: &str, stated: &impl Debug, derived: &impl Debug) -> DpError {
    DpError::Mismatch {
        field: field.to_owned(),
        stated: format!("{stated:?}"),
        derived: format!("{derived:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finite_value_does_not_match_an_infinite_one() {
        assert!(check_close("epsilon", 1.0, 1.0).is_ok());
        assert!(check_close("epsilon", 1.0, f64::INFINITY).is_err());
        assert!(check_close("epsilon", f64::INFINITY, 1.0).is_err());
    }
}
