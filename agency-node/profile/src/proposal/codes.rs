//! Recognises plain numbers that are codes or identifiers, such as ZIP codes, from the column's name and its values.

use tributary_catalogue::MAX_VALUES;
use tributary_decisions::split_words;

use crate::survey::Profile;

/// Words that end the name of a column of codes. CDISC's `AVISITN` numbers the visits of a trial.
const CODE_WORDS: [&str; 7] =
    ["code", "zip", "zipcode", "postcode", "postalcode", "fips", "avisitn"];

/// Words that mean "identifier".
const ID_WORDS: [&str; 9] =
    ["id", "ids", "uuid", "guid", "key", "rownames", "rowid", "uid", "seqn"];

/// Words that mean "number", which indicate an identifier only if they directly follow a word for a person or a record,
/// as in `case_no`.
const NUMBER_WORDS: [&str; 6] = ["no", "nr", "nbr", "num", "number", "code"];

/// Words for a person, and for identifiers that only persons have.
const PERSON_WORDS: [&str; 19] = [
    "patient",
    "pat",
    "pt",
    "person",
    "subject",
    "subj",
    "usubj",
    "participant",
    "respondent",
    "member",
    "customer",
    "cust",
    "client",
    "user",
    "student",
    "employee",
    "mrn",
    "ssn",
    "seqn",
];

/// Words for a record. `p` is included so that `split_suffix` splits `pid`, which `Name::new` then recognises as a
/// person's identifier.
const RECORD_WORDS: [&str; 12] = [
    "record",
    "row",
    "case",
    "study",
    "sample",
    "encounter",
    "visit",
    "admission",
    "account",
    "order",
    "serial",
    "p",
];

/// A category of codes has at least this many rows for each value.
const MIN_ROWS_PER_CODE: u64 = 5;

/// With fewer values, their spacing is no evidence of codes. With more, large measurements are spaced like codes.
const SPACED_CODES: std::ops::RangeInclusive<usize> = 12..=100;

/// The least median gap between irregularly spaced codes, in units of the last decimal place.
const MIN_CODE_SPACING: f64 = 20.0;

/// Returns the evidence that a column's numbers are codes, as a clause about the column.
pub(super) fn find_evidence(name: &str, profile: &Profile) -> Option<&'static str> {
    let count = profile.distinct_numbers.len();
    if !profile.numbers.all_integers || count <= 2 {
        None
    } else if Name::new(name) != Name::Neutral {
        Some("it has whole numbers and is named like a code or an identifier")
    } else {
        (SPACED_CODES.contains(&count) && profile.has_irregular_numbers())
            .then_some("its whole numbers repeat and are irregularly spaced")
    }
}

/// Returns the codes in ascending order, unless they are too many or too rare for a category.
pub(super) fn list(profile: &Profile) -> Option<Vec<String>> {
    profile.repeated_numbers().map(|numbers| numbers.iter().map(f64::to_string).collect())
}

impl Profile {
    /// Whether the numbers repeat and are spaced as codes such as 401.9 or 5812 are. Measurements take most of the values
    /// that their decimal places allow within their range, or are round.
    pub(crate) fn has_irregular_numbers(&self) -> bool {
        let numbers = self.repeated_numbers().unwrap_or_default();
        let gives_integers = |scale: &f64| {
            numbers.iter().all(|number| (number * scale - (number * scale).round()).abs() < 1e-6)
        };
        let Some(scale) = [1.0, 10.0, 100.0].into_iter().find(gives_integers) else { return false };
        let pairs = numbers.iter().zip(numbers.iter().skip(1));
        let mut gaps: Vec<f64> = pairs.map(|(low, high)| ((high - low) * scale).round()).collect();
        gaps.sort_unstable_by(f64::total_cmp);
        let (Some(smallest), Some(median)) = (gaps.first(), gaps.get(gaps.len() / 2)) else {
            return false;
        };
        let is_round = 2 * gaps.iter().filter(|gap| *gap % 5.0 == 0.0).count() > gaps.len();
        let is_irregular = *median >= MIN_CODE_SPACING && *median > 2.0 * smallest;
        self.numbers.min() >= 1.0 && is_irregular && !is_round
    }

    fn repeated_numbers(&self) -> Option<Vec<f64>> {
        let count = self.distinct_numbers.len();
        (count <= MAX_VALUES && self.numbers.count >= MIN_ROWS_PER_CODE * count as u64)
            .then(|| self.sorted_numbers())
    }
}

/// What a column's name suggests: the identifier of a person or of anything else, a code, or neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Name {
    OfPerson,
    OfIdentifier,
    OfCode,
    Neutral,
}

impl Name {
    pub(crate) fn new(name: &str) -> Self {
        let words = split_words(name);
        let words: Vec<&str> = words.iter().flat_map(|word| split_suffix(word)).collect();
        let is_person = |word: &&str| PERSON_WORDS.contains(word);
        let is_id = |word: &&str| ID_WORDS.contains(word);
        let is_suffix = |word: &&str| is_id(word) || NUMBER_WORDS.contains(word);
        match words.as_slice() {
            ["id" | "mrn" | "ssn"] | [.., "mrn" | "ssn"] | ["p", "id"] => Self::OfPerson,
            [word] if is_person(word) => Self::OfPerson,
            [.., word, suffix] if is_person(word) && is_suffix(suffix) => Self::OfPerson,
            [prefix, word] if is_id(prefix) && is_person(word) => Self::OfPerson,
            [.., word, suffix] if RECORD_WORDS.contains(word) && is_suffix(suffix) => {
                Self::OfIdentifier
            }
            _ if words.iter().any(is_id) => Self::OfIdentifier,
            [.., word] if CODE_WORDS.contains(word) => Self::OfCode,
            _ => Self::Neutral,
        }
    }
}

/// Splits `patientid` and `caseno` into two words. `paid` and `lipid` stay whole, because their stems are not known words.
fn split_suffix(word: &str) -> Vec<&str> {
    let split = |suffix: &&'static str| {
        let stem = word.strip_suffix(suffix)?;
        (PERSON_WORDS.contains(&stem) || RECORD_WORDS.contains(&stem)).then(|| vec![stem, *suffix])
    };
    ["id"].iter().chain(&NUMBER_WORDS).find_map(split).unwrap_or_else(|| vec![word])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_identifiers_are_recognised_without_separators() {
        for name in ["PatientID", "patientid", "USUBJID", "SEQN", "patient_nbr", "subject", "ID"] {
            assert_eq!(Name::new(name), Name::OfPerson, "{name}");
        }
        for name in ["clinic_id", "RecordNumber", "caseno", "MGR_ID"] {
            assert_eq!(Name::new(name), Name::OfIdentifier, "{name}");
        }
        for name in ["amount_paid", "lipid", "patient_age", "number_of_visits", "num_patient"] {
            assert_eq!(Name::new(name), Name::Neutral, "{name}");
        }
    }
}
