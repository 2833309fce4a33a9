//! Collects the validation errors of a job, query or dataset card, in the order in which they are found, and checks
//! names, lines of text and hashes.

use tributary_value::terminal::is_printable;

use crate::{SettingError, format_mistakes};

/// Maximum number of mistakes reported; a longer list would not help.
const MAX_MISTAKES: usize = 32;

/// An invalid specification: the first mistake with its field, and any further mistakes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("job specification: {}", format_mistakes(&self.mistakes()))]
pub struct SpecError {
    /// Dotted path of the field.
    pub field: String,
    /// What is wrong and what is allowed.
    pub problem: String,
    /// The errors after the first.
    pub others: Vec<SettingError>,
}

impl SpecError {
    /// Creates an error about one field of the job file.
    pub fn new(field: impl Into<String>, problem: impl Into<String>) -> Self {
        Self { field: field.into(), problem: problem.into(), others: Vec::new() }
    }

    /// Returns all mistakes in order.
    pub fn mistakes(&self) -> Vec<SettingError> {
        let first = SettingError { field: self.field.clone(), problem: self.problem.clone() };
        [first].into_iter().chain(self.others.iter().cloned()).collect()
    }

    /// Prefixes every field with a section name.
    #[must_use]
    pub fn within(self, section: &str) -> Self {
        let prefixed = |field: String| format!("{section}.{field}");
        let others = self.others.into_iter();
        let others =
            others.map(|other| SettingError { field: prefixed(other.field), ..other }).collect();
        Self { field: prefixed(self.field), problem: self.problem, others }
    }

    /// Keeps only the first error, for single-line output.
    #[must_use]
    pub fn first(self) -> Self {
        Self { others: Vec::new(), ..self }
    }
}

/// Returns an error unless the condition holds. Like [`ErrorCollector::require`], for checks that stop at their first
/// mistake.
pub fn require(condition: bool, field: &str, problem: impl Into<String>) -> Result<(), SpecError> {
    if condition { Ok(()) } else { Err(SpecError::new(field, problem)) }
}

/// Collects validation errors in the order in which they are found.
#[derive(Debug, Default)]
pub struct ErrorCollector(Vec<SettingError>);

impl ErrorCollector {
    /// Starts with the mistakes found while parsing the file.
    pub fn new(mistakes: Vec<SettingError>) -> Self {
        Self(mistakes)
    }

    /// Records a check's mistakes and returns whether it passed.
    pub fn check(&mut self, result: Result<(), SpecError>) -> bool {
        let Err(SpecError { field, problem, others }) = result else { return true };
        self.report(field, problem);
        others.into_iter().for_each(|other| self.report(other.field, other.problem));
        false
    }

    /// Records a mistake, unless it is a duplicate or the limit is reached.
    pub fn report(&mut self, field: impl Into<String>, problem: impl Into<String>) {
        let mistake = SettingError { field: field.into(), problem: problem.into() };
        if self.0.len() < MAX_MISTAKES && !self.0.contains(&mistake) {
            self.0.push(mistake);
        }
    }

    /// Records a mistake unless the condition holds.
    pub fn require(&mut self, condition: bool, field: &str, problem: &str) {
        if !condition {
            self.report(field, problem);
        }
    }

    /// Whether no mistake has been recorded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns all mistakes as one error, or `Ok` if there are none.
    pub fn into_result(self) -> Result<(), SpecError> {
        let mut all = self.0.into_iter();
        match all.next() {
            Some(SettingError { field, problem }) => {
                Err(SpecError { field, problem, others: all.collect() })
            }
            None => Ok(()),
        }
    }
}

/// Checks that a text is one printable line within the length limit.
pub fn check_line(field: &str, text: &str, limit: usize) -> Result<(), SpecError> {
    let is_valid = text.chars().count() <= limit && text.chars().all(is_printable);
    require(is_valid, field, format!("must be at most {limit} printable characters on one line"))
}

/// Checks that a name has 1 to 63 lower-case letters, digits and hyphens.
pub fn check_name(field: &str, name: &str) -> Result<(), SpecError> {
    let ok = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_valid = (1..=63).contains(&name.len()) && name.chars().all(ok);
    require(is_valid, field, format!("{name:?} must be 1 to 63 characters of a-z, 0-9 and -"))
}

/// Checks that a text is a SHA-256 hash: 64 lower-case hex digits.
pub fn check_sha256(field: &str, text: &str) -> Result<(), SpecError> {
    let digit = |c: u8| c.is_ascii_digit() || (b'a'..=b'f').contains(&c);
    let is_hash = text.len() == 64 && text.bytes().all(digit);
    require(is_hash, field, "must be a SHA-256 hash: 64 hex digits in lower case")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_mistakes_are_one_error_with_the_first_in_front() {
        let mut found = ErrorCollector::default();
        assert!(found.check(Ok(())) && found.is_empty());
        found.require(true, "a", "is fine");
        found.report("a", "must be 1");
        found.require(false, "a", "must be 1");
        assert!(!found.check(Err(SpecError::new("b", "must be 2"))));
        let error = found.into_result().unwrap_err();
        assert_eq!((error.field.as_str(), error.others.len()), ("a", 1));
        let text = "job specification: 2 mistakes\n  a: must be 1\n  b: must be 2";
        assert_eq!(error.to_string(), text);
        assert_eq!(error.first().to_string(), "job specification: a: must be 1");
        assert!(ErrorCollector::default().into_result().is_ok());
        let mut many = ErrorCollector::default();
        (0..100).for_each(|i| many.report(i.to_string(), "is wrong"));
        assert_eq!(many.into_result().unwrap_err().others.len(), MAX_MISTAKES - 1);
    }
}
