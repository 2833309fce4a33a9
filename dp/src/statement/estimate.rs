//! Optional numerical estimates that accompany a privacy statement's upper bounds on epsilon.

use super::{PrivacyStatement, verify};
use crate::error::DpError;

impl PrivacyStatement {
    /// Adds, for each adversary with a guarantee, an estimate of epsilon from privacy-loss distributions
    /// ([`JobPrivacy::pld_estimate`](crate::JobPrivacy::pld_estimate)). The estimate accompanies the bound but is not
    /// itself a bound. The estimate is omitted in mode `none`, and also if the noise is too small to compute it.
    ///
    /// # Errors
    /// If no job can be reconstructed from the statement's parameters.
    pub fn with_estimates(mut self) -> Result<Self, DpError> {
        if self.claims.is_none() {
            return Ok(self);
        }
        let job = self.job()?;
        for claim in self.claims.iter_mut().flat_map(|claims| &mut claims.adversaries) {
            claim.pld_estimate = match &claim.guarantee {
                Some(_) => job.pld_estimate(claim.adversary).ok(),
                None => None,
            };
        }
        Ok(self)
    }

    /// Recomputes the statement's estimates, if any, from its parameters and compares the results with the stated
    /// estimates.
    pub(super) fn verify_estimates(&self) -> Result<(), DpError> {
        let estimates = |statement: &Self| -> Vec<Option<f64>> {
            let claims = statement.claims.iter().flat_map(|c| &c.adversaries);
            claims.map(|claim| claim.pld_estimate).collect()
        };
        let stated = estimates(self);
        if stated.iter().all(Option::is_none) {
            return Ok(());
        }
        for (stated, derived) in stated.iter().zip(estimates(&self.clone().with_estimates()?)) {
            verify::compare_estimate(*stated, derived)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Identification, Unit};
    use super::*;
    use crate::budget::tests::example;

    #[test]
    fn estimates_are_optional_below_the_bounds_and_recomputed() {
        let about = Identification {
            unit: Unit::Record,
            job_hash: None,
            book_hash: None,
            audit_lower_bound: None,
        };
        // The example job has a cohort of 20, at least 17 survivors and 2 colluders.
        let plain = PrivacyStatement::for_job(&example(20, 17, 2), about.clone()).unwrap();
        let text = serde_json::to_string(&plain).unwrap();
        assert!(
            !text.contains("pld_estimate"),
            "a statement without estimates must omit the field"
        );
        let full = plain.with_estimates().unwrap();
        full.verify().unwrap();
        let text = serde_json::to_string(&full).unwrap();
        let parsed: PrivacyStatement = serde_json::from_str(&text).unwrap();
        assert_eq!(parsed, full);
        // The statement has one claim for each of four adversaries.
        for i in 0..4 {
            let mut tampered = full.clone();
            let claim = &mut tampered.claims.as_mut().unwrap().adversaries[i];
            let estimate = claim.pld_estimate.unwrap();
            assert!(estimate < claim.guarantee.as_ref().unwrap().epsilon.epsilon);
            claim.pld_estimate = Some(estimate * 0.999);
            assert!(tampered.verify().unwrap_err().to_string().contains("pld_estimate"), "{i}");
        }
        let none = PrivacyStatement::for_plain_job(about).with_estimates().unwrap();
        none.verify().unwrap();
    }
}
