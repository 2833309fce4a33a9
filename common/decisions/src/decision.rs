//! The decisions that a command reports to the user while it drafts a job file, and the questions that it asks when a
//! guess is too risky.

use serde::Serialize;
use tributary_messages::{Diagnostic, Level};
use tributary_value::terminal::printable;

/// The subject of a [`Decision`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// Whether the target holds classes, numbers or counts.
    Kind,
    /// The positive class of a two-class target.
    Positive,
    /// The value that marks the event in a time-to-event target.
    Event,
    /// The exposure (time or population at risk) of a count target.
    Exposure,
    /// Rows that are not used.
    Rows,
    /// Classes that are merged or too rare.
    Classes,
    /// A column that the model does not read.
    LeftOut,
    /// A column that is read as a category.
    Category,
    /// Non-numeric text in a numeric column.
    Words,
    /// Values outside the bounds of a column.
    Bounds,
    /// The smallest and largest value of the columns that are used.
    Ranges,
    /// A column that may identify rows or persons.
    Identifier,
    /// A column that may be derived from the target.
    Leak,
    /// Dataset cards that disagree, or that do not describe a column.
    Cards,
    /// What the privacy guarantee does not cover, such as bounds taken from the table.
    Privacy,
    /// How the job fits into the time that the user allows.
    Time,
    /// The agencies that have labels for a target.
    Suppliers,
}

/// One choice that was made for the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Decision {
    /// The subject of the decision.
    pub topic: Topic,
    /// The column concerned, if there is one.
    pub column: Option<String>,
    /// The explanation, as whole sentences on one line. It names no command-line option, because other front ends name
    /// their options differently.
    pub text: String,
    /// What to show by default instead of a text that lists many columns.
    #[serde(skip)]
    pub short_text: Option<String>,
    /// The option that overrides the decision, as `--flag VALUE`. The value is not quoted for a shell.
    pub option: Option<String>,
    /// Whether the user should check the decision before trusting the model.
    pub warning: bool,
}

impl Decision {
    /// Creates a decision about a column, without an option and without a warning.
    pub fn new(topic: Topic, column: &str, text: impl AsRef<str>) -> Self {
        let (column, text) = (Some(column.to_owned()), printable(text.as_ref()));
        Self { topic, column, text, short_text: None, option: None, warning: false }
    }

    /// Creates a decision that concerns no single column.
    #[must_use]
    pub fn about_job(topic: Topic, text: &str) -> Self {
        Self { column: None, ..Self::new(topic, "", text) }
    }

    /// Creates the notes on who has labels for each target, out of `all` agencies. Targets with the same agencies share a note.
    pub fn about_suppliers<'a>(
        targets: impl Iterator<Item = (&'a str, Vec<&'a str>)>,
        all: usize,
    ) -> Vec<Self> {
        let mut by_agencies = std::collections::BTreeMap::<Vec<&str>, Vec<&str>>::new();
        targets
            .for_each(|(target, agencies)| by_agencies.entry(agencies).or_default().push(target));
        let notes = by_agencies.iter();
        notes
            .map(|(agencies, targets)| Self::about_shared_suppliers(targets, agencies, all))
            .collect()
    }

    fn about_shared_suppliers(targets: &[&str], agencies: &[&str], all: usize) -> Self {
        const SHOWN: usize = 8;
        let list = |names: &[&str]| match names.split_at_checked(SHOWN) {
            Some((shown, [_, more @ ..])) => {
                format!("{} and {} more", shown.join(", "), more.len() + 1)
            }
            _ => names.join(", "),
        };
        let suppliers = match agencies.len() {
            count if count == all => format!("all {all} agencies"),
            0 => "no agency".to_owned(),
            count => format!("{count} of {all} agencies: {}", list(agencies)),
        };
        let text = format!("The labels of {} come from {suppliers}.", list(targets));
        Self::about_job(Topic::Suppliers, &text).warn_if(agencies.is_empty())
    }

    /// Adds the option that changes the decision.
    #[must_use]
    pub fn with_option(self, flag: &str, value: &str) -> Self {
        Self { option: Some(format!("{flag} {value}")), ..self }
    }

    /// Marks the decision as a warning if `warning` is true.
    #[must_use]
    pub fn warn_if(self, warning: bool) -> Self {
        Self { warning, ..self }
    }

    /// Returns the decision as a message, whose code is its topic and whose suggested setting is its option.
    pub fn to_diagnostic(&self) -> Diagnostic {
        let level = if self.warning { Level::Warning } else { Level::Text };
        let code = split_words(&format!("{:?}", self.topic)).join("_");
        let message = Diagnostic::new(level, &code, printable(&self.text));
        match self.option.as_ref().and_then(|option| option.split_once(' ')) {
            Some((flag, value)) => message.suggest(flag.trim_start_matches('-'), &printable(value)),
            None => message,
        }
    }
}

/// A choice that only the user can make, because a wrong guess would invert or ruin the model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    /// The question, with the facts that the user needs.
    pub text: String,
    /// The command-line option with which the user can answer the question in advance.
    pub flag: &'static str,
    /// The possible answers, as values of that option.
    pub choices: Vec<String>,
}

/// Puts a question to the user. Returns the index of the chosen answer, or `None` if there is no user to ask.
pub type Ask<'a> = &'a mut dyn FnMut(&Question) -> Option<usize>;

impl Question {
    /// Asks the question, and returns the index of the answer.
    ///
    /// # Errors
    /// If there is no answer. The message contains the question and, for each possible answer, the command-line option
    /// that selects it.
    pub fn answer(mut self, ask: Ask<'_>) -> Result<usize, String> {
        self.text = printable(&self.text);
        ask(&self).filter(|index| *index < self.choices.len()).ok_or_else(|| {
            let options = self.choices.iter().map(|choice| {
                if choice.chars().all(|letter| letter.is_ascii_alphanumeric()) {
                    format!("{} {choice}", self.flag)
                } else {
                    format!("{} {choice:?}", self.flag)
                }
            });
            format!("{} Answer with {}", self.text, options.collect::<Vec<_>>().join(" or "))
        })
    }
}

/// The lower-case words of a column name or a value. `PatientID` and `patient_id` both give `patient` and `id`.
#[must_use]
pub fn split_words(name: &str) -> Vec<String> {
    let letters: Vec<char> = name.chars().collect();
    let mut spaced = String::new();
    for (index, letter) in letters.iter().enumerate() {
        let previous = index.checked_sub(1).and_then(|before| letters.get(before));
        let next_is_lower = letters.get(index + 1).is_some_and(|next| next.is_lowercase());
        let starts_word = previous.is_some_and(|previous| {
            let is_camel_case_boundary =
                previous.is_lowercase() || (previous.is_uppercase() && next_is_lower);
            (letter.is_uppercase() && is_camel_case_boundary)
                || previous.is_numeric() != letter.is_numeric()
        });
        if starts_word {
            spaced.push(' ');
        }
        spaced.extend(letter.to_lowercase());
    }
    let words = spaced.split(|letter: char| !letter.is_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split_at_separators_capitals_and_digits() {
        for name in ["PatientID", "patient_id", "Patient ID", "patientId", "PATIENT.ID"] {
            assert_eq!(split_words(name), ["patient", "id"], "{name}");
        }
        assert_eq!(split_words("IDNumber2"), ["id", "number", "2"]);
    }

    #[test]
    fn a_line_shows_the_option_and_no_control_characters() {
        let decision = Decision::new(Topic::LeftOut, "a b", "Left\u{1b}out.");
        let message = decision.with_option("--keep", "a b").warn_if(true).to_diagnostic();
        assert_eq!(message.code, "left_out");
        assert_eq!(message.to_string(), "warning: Left out. [--keep 'a b']");
    }
}
