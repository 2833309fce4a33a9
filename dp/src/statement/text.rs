//! Summarises a privacy statement's guarantee in sentences. The caller chooses the presentation.

use super::promises;
use super::{Claims, PrivacyStatement, ReleaseClaim, TABLE_BOUNDS_WARNING, Unit};

impl PrivacyStatement {
    /// Returns the guarantee with its numbers, followed by any caveats.
    pub fn summary_sentences(&self) -> Vec<String> {
        let bounds_warning = self.bounds_from_table.then(|| TABLE_BOUNDS_WARNING.to_owned());
        let Some(claims) = &self.claims else {
            // The sentences for mode `none` name no privacy unit, so the argument `"nobody"` is unused.
            return [self.guarantee_sentence("nobody")].into_iter().chain(bounds_warning).collect();
        };
        let unit = match self.about.unit {
            Unit::Record => "one record",
            Unit::Person => "one person (all records of the person at one agency)",
            Unit::Silo => "one agency (everything that it contributes)",
        };
        let guarantee = format!(
            "{} with epsilon = {:.4}, delta = {:e} over the whole job ({}, {}).",
            self.guarantee_sentence(unit),
            claims.epsilon,
            claims.delta,
            self.adjacency,
            claims.nature
        );
        let total = self
            .model
            .iter()
            .map(|model| format!("The model, with all its stages: {}.", model.all_stages));
        total
            .chain([guarantee])
            .chain(promises::warning(self.mode).map(str::to_owned))
            .chain(bounds_warning)
            .collect()
    }
}

impl Claims {
    /// Describes the accountant that computed epsilon.
    pub fn accountant_description(&self) -> String {
        match self.order {
            // Order 0 means that epsilon was not derived from a Renyi order.
            0 => format!("{}, by the distribution of the privacy loss", self.accountant),
            order => format!("{}, Renyi order {order}", self.accountant),
        }
    }
}

impl ReleaseClaim {
    /// Returns the release's kind. If the release uses only some of the privacy units, a suffix says which.
    pub fn name(&self) -> String {
        format!("{}{}", self.kind, promises::part(self.part))
    }
}
