//! What a statement promises, in sentences. How it looks is for whoever shows it.

use super::promises;
use super::{Claims, PrivacyStatement, ReleaseClaim, TABLE_BOUNDS_WARNING, Unit};

impl PrivacyStatement {
    /// The promise with its numbers, and what to think of it in this mode.
    pub fn in_words(&self) -> Vec<String> {
        let table = self.bounds_from_table.then(|| TABLE_BOUNDS_WARNING.to_owned());
        let Some(claims) = &self.claims else {
            return [self.promise("nobody")].into_iter().chain(table).collect();
        };
        let unit = match self.about.unit {
            Unit::Record => "one record",
            Unit::Person => "one person (all records of the person in one silo)",
            Unit::Silo => "one agency (everything that it contributes)",
        };
        let promise = format!(
            "{} with epsilon = {:.4}, delta = {:e} over the whole job ({}, {}).",
            self.promise(unit),
            claims.epsilon,
            claims.delta,
            self.adjacency,
            claims.nature
        );
        [promise]
            .into_iter()
            .chain(promises::warning(self.mode).map(str::to_owned))
            .chain(table)
            .collect()
    }
}

impl Claims {
    /// By whom epsilon was computed.
    pub fn accounted(&self) -> String {
        match self.order {
            0 => format!("{}, by the distribution of the privacy loss", self.accountant),
            order => format!("{}, Renyi order {order}", self.accountant),
        }
    }
}

impl ReleaseClaim {
    /// Its kind, and of which units it is.
    pub fn name(&self) -> String {
        format!("{}{}", self.kind, promises::part(self.part))
    }
}
