//! The legacy wording of the privacy guarantees that model cards store.
//!
//! Releases 0.1.0 to 0.3.0 wrote this text, and jobs up to manifest version 12 still get it. Verification compares it
//! word for word, so **never edit these literals**. The current wording has the same meaning, and is defined in the
//! functions that call these. "From the aggregator with the tolerated colluders" means that the guarantee holds
//! against the aggregator even if up to `C` agencies (the job's collusion limit) collude with it.

use crate::spec::PrivacyMode;

impl PrivacyMode {
    /// Describes the guarantee in the legacy wording.
    pub(crate) fn legacy_guarantee(self) -> &'static str {
        match self {
            Self::Record => {
                "hides whether one record took part from the aggregator with the tolerated colluders, \
     from every agency and from the public; the agencies' noise adds up"
            }
            Self::Person => {
                "hides whether one person took part (all of their records at an agency) from the \
     aggregator with the tolerated colluders, from every agency and from the public"
            }
            // The last clause means that the noise's standard deviation is about `sqrt(agencies)` times that of mode `record`.
            Self::RecordLocal => {
                "hides whether one record (or person) took part from everybody, even if all other \
     agencies and the aggregator work together; costs the square root of the number of \
     agencies in noise"
            }
            Self::Silo => {
                "hides what a whole agency contributed from the aggregator with the tolerated \
     colluders, from every other agency and from the public"
            }
            // "A yardstick of simulations" means a baseline for comparison in simulations.
            Self::Central => "trusts the aggregator with everything: a yardstick of simulations",
            Self::None => "hides an agency's vector within one sum; no differential privacy",
        }
    }
}
