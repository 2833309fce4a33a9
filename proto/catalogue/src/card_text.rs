//! Renders a dataset card as labelled text fields.

use super::DatasetCard;

impl DatasetCard {
    /// Returns the user-written fields other than title and columns, as (label, text). Texts may be empty. `collected`
    /// says how the records were collected, `changed` how they were processed since, `limits` lists their known gaps
    /// and unsuitable uses, and `marking` states the handling restrictions. `open` lists the open periods.
    #[must_use]
    pub fn display_fields(&self) -> Vec<(&'static str, String)> {
        let period = match self.period.as_slice() {
            [first] => format!("from {first}"),
            days => days.join(" to "),
        };
        let codes: Vec<String> = self.terms.uses().into_iter().map(|term| term.code).collect();
        vec![
            ("about", self.description.clone()),
            ("period", period),
            ("open", tributary_job::period::list(&self.periods)),
            ("keywords", self.keywords.join(", ")),
            ("collected", self.collected.clone()),
            ("changed", self.changed.clone()),
            ("limits", self.limits.clone()),
            ("key", self.key.clone().unwrap_or_default()),
            ("marking", self.marking.clone()),
            ("terms", format!("{}: {}", codes.join(" "), self.terms.describe())),
            ("contact", format!("{}, {}", self.contact.name, self.contact.email)),
        ]
    }
}
