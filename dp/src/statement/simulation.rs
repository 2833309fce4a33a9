//! The statement of a simulated job. It gives the guarantee that a real job would have, and states that the simulation
//! has none.

use serde::{Deserialize, Serialize};

use super::{PrivacyStatement, STATEMENT_FORMAT};

/// How agencies were simulated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Simulation {
    /// The agencies masked their vectors, all on one machine.
    Masked,
    /// The agencies' vectors were added without masks.
    Unmasked,
}

const NOISE: &str = "this run, whose noise follows from a public seed and protects nobody: the numbers are those of a real \
job with the same plan";

const NO_NOISE: &str = "this run, of which one machine has had every record and every vector";

const MACHINE: &str =
    "this run: the machine that simulated it has had every agency's records and randomness";

const NO_MASKS: &str = "this run: none, since vectors were added without masks";

impl PrivacyStatement {
    /// Marks the statement as that of a simulation, and labels the assumptions that apply only to a real job.
    #[must_use]
    pub fn simulated(mut self, simulation: Simulation) -> Self {
        let has_noise = self.claims.is_some();
        let is_unmasked = simulation == Simulation::Unmasked;
        let of_a_real_job = |lines: &mut Vec<String>, first: &str| {
            // Without noise and masks, no assumption carries over to a real job.
            if has_noise || !is_unmasked {
                lines.iter_mut().for_each(|line| *line = format!("a real job: {line}"));
            } else {
                lines.clear();
            }
            lines.insert(0, first.to_owned());
        };
        of_a_real_job(&mut self.trust, MACHINE);
        if let Some(claims) = &mut self.claims {
            // A simulation's generator has a public seed.
            claims.sampling = format!("a real job: {}", claims.sampling);
        }
        if is_unmasked {
            of_a_real_job(&mut self.cryptography, NO_MASKS);
        }
        if is_unmasked && !has_noise {
            // The remaining limitations concern masking.
            self.not_covered.truncate(1);
        }
        self.not_covered.insert(0, if has_noise { NOISE } else { NO_NOISE }.to_owned());
        Self { format: STATEMENT_FORMAT, simulation: Some(simulation), ..self }
    }

    /// Returns the guarantee as a sentence without its numbers. `whom` describes the privacy unit.
    pub(super) fn guarantee_sentence(&self, whom: &str) -> String {
        match (&self.claims, self.simulation) {
            (Some(_), None) => format!("Whether {whom} took part is protected"),
            (Some(_), Some(_)) => format!(
                "A SIMULATION, which protects nobody. In a real job with its plan, whether {whom} took part is protected"
            ),
            (None, None) => {
                "This job runs in mode \"none\": secure aggregation hides a node's vector within one sum, and there is NO \
                 differential privacy."
                    .to_owned()
            }
            (None, Some(Simulation::Masked)) => {
                "A SIMULATION in mode \"none\": vectors were masked on one machine, and there is NO differential privacy."
                    .to_owned()
            }
            (None, Some(Simulation::Unmasked)) => {
                "A SIMULATION in mode \"none\": vectors were added without noise and without masks. There is NO differential \
                 privacy, and nothing hides a vector."
                    .to_owned()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Identification, Unit};
    use super::*;
    use crate::budget::tests::example;

    fn about() -> Identification {
        Identification {
            unit: Unit::Record,
            job_hash: None,
            book_hash: None,
            audit_lower_bound: None,
        }
    }

    #[test]
    fn a_simulation_claims_no_noise_and_no_masks_that_it_had_not() {
        let real = PrivacyStatement::for_plain_job(about());
        let text = |statement: &PrivacyStatement| {
            statement.summary_sentences().concat() + &serde_json::to_string(statement).unwrap()
        };
        let says = |statement: &PrivacyStatement, words: &str| text(statement).contains(words);
        assert!(!says(&real, "noise they promised") && says(&real, "secure aggregation hides"));
        let open = real.clone().simulated(Simulation::Unmasked);
        for words in ["secure aggregation hides", "X25519", "hidden within", "masks secret", "seed"]
        {
            assert!(!says(&open, words), "{words}:\n{}", text(&open));
        }
        assert!(says(&open, "without noise and without masks"));
        let masked = real.clone().simulated(Simulation::Masked);
        assert!(says(&masked, "X25519") && says(&masked, "masked on one machine"));

        let private = PrivacyStatement::for_job(&example(20, 17, 2), about()).unwrap();
        let noisy = private.clone().simulated(Simulation::Unmasked);
        assert!(says(&noisy, "protects nobody") && says(&noisy, "a real job: X25519"));
        assert!(says(&noisy, "a real job: Poisson"));
        assert_eq!(noisy.job(), private.job());
        for statement in [&real, &open, &masked, &private, &noisy] {
            statement.verify().unwrap();
            let text = serde_json::to_string(statement).unwrap();
            assert_eq!(&serde_json::from_str::<PrivacyStatement>(&text).unwrap(), statement);
            for other in [None, Some(Simulation::Masked), Some(Simulation::Unmasked)] {
                let mut changed = statement.clone();
                changed.simulation = other;
                assert_eq!(changed.verify().is_ok(), other == statement.simulation, "{other:?}");
            }
        }
    }

    /// Earlier formats listed trust assumptions about noise even for jobs without it.
    #[test]
    fn statements_without_noise_of_earlier_formats_are_checked_by_what_they_say() {
        let old = PrivacyStatement::for_plain_job_in_format(2, about());
        old.verify().unwrap();
        assert!(old.trust.concat().contains("add the noise they promised"));
        let mut mixed = PrivacyStatement::for_plain_job(about());
        mixed.trust = old.trust;
        assert!(mixed.verify().is_err());
    }
}
