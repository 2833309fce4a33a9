//! The default of `data.key_column`, for submissions and simulations alike. It depends on cards, and never on rows.

use tributary_value::matching::fold;

use super::WrittenJob;

impl WrittenJob {
    /// Gives a job that trains and holds out records the key that all its agencies have confirmed. `confirmed` returns an
    /// agency's key. A job that protects persons can only get its person column, one that inherits its split only the
    /// earlier job's key, and no job gets a column whose values it uses.
    ///
    /// Returns the agencies that lack the job's key, or else the most common one.
    pub fn choose_key<'a>(&mut self, confirmed: impl Fn(&str) -> Option<&'a str>) -> Vec<String> {
        let job = self.outline();
        let earlier =
            self.predecessor.key_column.as_deref().filter(|_| self.data.key_column.is_none());
        let is_open = job.splits_records()
            && !self.only_evaluates()
            && (earlier.is_some() || !self.inherits_split());
        if !is_open && self.data.key_column.is_none() {
            return Vec::new();
        }
        let keeps_split = |key: &&str| earlier.is_none_or(|column| column == *key);
        let keys: Vec<_> =
            self.agencies.iter().map(|agency| confirmed(agency).filter(keeps_split)).collect();
        let count = |key: &&str| keys.iter().filter(|other| **other == Some(*key)).count();
        let required = self.data.key_column.as_deref().or(self.data.person_column.as_deref());
        let Some(key) = required.or_else(|| keys.iter().flatten().copied().max_by_key(count))
        else {
            return self.agencies.clone();
        };
        let lacking = self.agencies.iter().zip(&keys).filter(|(_, own)| **own != Some(key));
        let lacking: Vec<String> = lacking.map(|(agency, _)| agency.clone()).collect();
        let uses_values = job
            .columns_read()
            .iter()
            .any(|read| !read.is_person_id && read.matches_key(&fold(key)));
        if lacking.is_empty() && !uses_values {
            self.data.key_column = Some(key.to_owned());
        }
        lacking
    }

    /// Like [`Self::choose_key`], for simulated agencies. They count as having confirmed the job's person column, or else
    /// the identifier that `described` returns for their table.
    pub fn choose_simulated_key<'a>(&mut self, described: impl Fn(&str) -> Option<&'a str>) {
        let person = self.data.person_column.clone();
        self.choose_key(|agency| person.as_deref().or(described(agency)));
    }
}
