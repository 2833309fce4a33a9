//! The statement of a simulated job. It gives the guarantee that a real job would have, and states that the simulation
//! has none.

use serde::{Deserialize, Serialize};

use super::PrivacyStatement;
use crate::stored;

/// How agencies were simulated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Simulation {
    /// The agencies masked their vectors, all on one machine.
    Masked,
    /// The agencies' vectors were added without masks.
    Unmasked,
    /// As [`Self::Unmasked`], and a researcher's own code has replaced parts of each round.
    Strategy,
}

/// The first statement format with the field `simulation`.
const FIRST_SIMULATION_FORMAT: u32 = 3;

const SIMULATED_NOISE: &str = "this simulation: its noise is generated from a public seed and \
    gives no protection; the numbers describe a real job with the same plan";

const SIMULATED_WITHOUT_NOISE: &str =
    "this simulation: one machine had access to every record and every vector";

const SIMULATION_TRUST: &str =
    "this simulation: the machine that ran it had access to every agency's records and randomness";

/// The further assumption of [`Simulation::Strategy`]. The wording must not change.
const STRATEGY_TRUST: &str = "the strategy: its methods exchange nothing except through their arguments and return \
    values; each agency and the server have a separate copy of the object, but nothing stops the copies from sharing \
    class attributes, closures, global variables or files";

/// The entry in `cryptography`. "none" means no cryptographic assumptions. The wording must not change.
const NO_MASKS: &str = "this simulation: none, because vectors were summed without masks";

impl PrivacyStatement {
    /// Marks the statement as that of a simulation, and labels the assumptions that apply only to a real job.
    #[must_use]
    pub fn simulated(mut self, simulation: Simulation) -> Self {
        let wording = self.wording();
        let has_noise = self.claims.is_some();
        let is_unmasked = simulation != Simulation::Masked;
        let label_as_real_job_only = |lines: &mut Vec<String>, simulation_line: &str| {
            // If the simulation has neither noise nor masks, no assumption carries over to a real job.
            if has_noise || !is_unmasked {
                lines.iter_mut().for_each(|line| *line = format!("a real job: {line}"));
            } else {
                lines.clear();
            }
            lines.insert(0, simulation_line.to_owned());
        };
        label_as_real_job_only(
            &mut self.trust,
            wording.pick(SIMULATION_TRUST, stored::SIMULATION_TRUST),
        );
        if simulation == Simulation::Strategy && has_noise {
            self.trust.push(STRATEGY_TRUST.to_owned());
        }
        if let Some(claims) = &mut self.claims {
            // The sampling claim holds only for a real job, because a simulation's random generator has a public seed.
            claims.sampling = format!("a real job: {}", claims.sampling);
        }
        if is_unmasked {
            label_as_real_job_only(
                &mut self.cryptography,
                wording.pick(NO_MASKS, stored::NO_MASKS),
            );
        }
        // The warning about a table's bounds stays first, whichever mark is made first.
        let start = usize::from(self.bounds_from_table).min(self.not_covered.len());
        if is_unmasked && !has_noise {
            // All limitations after the first concern masking, which this simulation did not use.
            self.not_covered.truncate(start + 1);
        }
        let limitation = if has_noise {
            wording.pick(SIMULATED_NOISE, stored::SIMULATED_NOISE)
        } else {
            wording.pick(SIMULATED_WITHOUT_NOISE, stored::SIMULATED_WITHOUT_NOISE)
        };
        self.not_covered.insert(start, limitation.to_owned());
        Self {
            format: self.format.max(FIRST_SIMULATION_FORMAT),
            simulation: Some(simulation),
            ..self
        }
    }

    /// Returns the guarantee as a sentence without its numbers. `unit` describes the privacy unit.
    pub(super) fn guarantee_sentence(&self, unit: &str) -> String {
        match (&self.claims, self.simulation) {
            (Some(_), None) => format!("This job provides differential privacy for {unit}"),
            (Some(_), Some(_)) => format!(
                "This is a SIMULATION and gives no protection. A real job with the same plan \
                 provides differential privacy for {unit}"
            ),
            (None, None) => {
                "This job runs in mode \"none\": secure aggregation hides a node's vector within one sum, and there is NO \
                 differential privacy."
                    .to_owned()
            }
            (None, Some(Simulation::Masked)) => {
                "This is a SIMULATION in mode \"none\": vectors were masked on one machine, and \
                 there is NO differential privacy."
                    .to_owned()
            }
            (None, Some(Simulation::Unmasked | Simulation::Strategy)) => {
                "This is a SIMULATION in mode \"none\": vectors were added without noise and \
                 without masks. There is NO differential privacy, and nothing hides a vector."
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

    fn identification() -> Identification {
        Identification {
            unit: Unit::Record,
            job_hash: None,
            book_hash: None,
            audit_lower_bound: None,
        }
    }

    #[test]
    fn simulated_statement_claims_only_protections_that_were_applied() {
        let real = PrivacyStatement::for_plain_job(identification());
        let text = |statement: &PrivacyStatement| {
            statement.summary_sentences().concat() + &serde_json::to_string(statement).unwrap()
        };
        let contains = |statement: &PrivacyStatement, words: &str| text(statement).contains(words);
        assert!(!contains(&real, "noise shares") && contains(&real, "secure aggregation hides"));
        let unmasked = real.clone().simulated(Simulation::Unmasked);
        for words in ["secure aggregation hides", "X25519", "hidden within", "masks secret", "seed"]
        {
            assert!(!contains(&unmasked, words), "{words}:\n{}", text(&unmasked));
        }
        assert!(contains(&unmasked, "without noise and without masks"));
        let masked = real.clone().simulated(Simulation::Masked);
        assert!(contains(&masked, "X25519") && contains(&masked, "masked on one machine"));

        let private = PrivacyStatement::for_job(&example(20, 17, 2), identification()).unwrap();
        let noisy = private.clone().simulated(Simulation::Unmasked);
        assert!(contains(&noisy, "gives no protection") && contains(&noisy, "a real job: X25519"));
        assert!(contains(&noisy, "a real job: Poisson"));
        assert_eq!(noisy.job(), private.job());
        for statement in [&real, &unmasked, &masked, &private, &noisy] {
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

    /// Formats 1 and 2 listed trust assumptions about noise even for jobs without it.
    #[test]
    fn old_statements_of_jobs_without_noise_verify_against_their_own_format() {
        let old = PrivacyStatement::for_plain_job_in_format(2, identification());
        old.verify().unwrap();
        assert!(old.trust.concat().contains("add the noise they promised"));
        let mut mixed = PrivacyStatement::for_plain_job(identification());
        mixed.trust = old.trust;
        assert!(mixed.verify().is_err());
    }
}
