//! Normalises words for search, ignoring case, accents, plurals and hyphens. Only English plurals are handled, since
//! most dataset cards are in English; in other languages, a search for a singular finds only the plurals that begin
//! with it.

use tributary_value::matching::unaccented;

/// Splits a search into normalised terms.
pub fn search_terms(text: &str) -> Vec<String> {
    tokens(&unaccented(text)).map(str::to_owned).collect()
}

/// Returns the index terms of a text: its words, their singulars, and letters and digits both split and joined, so that
/// COVID-19, COVID 19 and COVID19 match each other.
pub fn index_terms(text: &str) -> Vec<String> {
    let text = unaccented(text);
    let (mut terms, mut previous_part) = (Vec::new(), "");
    for word in text.split_whitespace() {
        let parts: Vec<&str> = tokens(word).collect();
        let Some((first, last)) = parts.first().zip(parts.last()) else { continue };
        if parts.len() > 1 {
            terms.push(parts.concat());
        }
        if previous_part.ends_with(char::is_alphabetic) && first.starts_with(char::is_numeric) {
            terms.push(format!("{previous_part}{first}"));
        }
        previous_part = last;
        for part in parts {
            terms.push(part.to_owned());
            terms.extend(singular(part));
            let first_digit = part.find(char::is_numeric).filter(|at| *at > 0);
            terms.extend(first_digit.and_then(|at| part.get(at..)).map(str::to_owned));
        }
    }
    terms
}

/// Whether an index term starts with the search term or equals the search term's singular.
pub fn matches_term(term: &str, search_term: &str) -> bool {
    term.starts_with(search_term)
        || singular(search_term).is_some_and(|singular_form| term == singular_form)
}

/// Splits a text into runs of letters and digits.
fn tokens(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// Returns the singular of a word that has an English plural ending, or `None` for other words.
pub fn singular(word: &str) -> Option<String> {
    let stem = |suffix: &str| word.strip_suffix(suffix).filter(|stem| stem.chars().count() > 2);
    if let Some(stem) = stem("ies") {
        return Some(format!("{stem}y"));
    }
    let sibilants = ["ss", "sh", "ch", "x", "z"];
    if let Some(stem) =
        stem("es").filter(|stem| sibilants.iter().any(|suffix| stem.ends_with(suffix)))
    {
        return Some(stem.to_owned());
    }
    stem("s").filter(|stem| !stem.ends_with(['s', 'u', 'i'])).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(words: &str, text: &str) -> bool {
        let terms = index_terms(text);
        search_terms(words).iter().all(|word| terms.iter().any(|term| matches_term(term, word)))
    }

    #[test]
    fn accents_plurals_and_hyphens_do_not_matter() {
        for (words, text) in [
            ("zurich", "Stays in Zürich"),
            ("Zu\u{308}rich", "stays in zurich"),
            ("lodz strasse kobenhavn", "Łódź, Straße, København"),
            ("hospitals", "hospital admissions"),
            ("study", "two studies"),
            ("studies branches", "a study of each branch"),
            ("diagnoses", "Diagnoses"),
            ("COVID19", "COVID-19 tests"),
            ("covid19", "Covid 19"),
            ("COVID-19", "covid19"),
            ("email sarscov2", "e-mail, SARS-CoV-2"),
            ("admission_date", "columns admission_date"),
            ("hosp", "Hospitals"),
        ] {
            assert!(finds(words, text), "{words:?} in {text:?}");
        }
        for (words, text) in [
            ("hospitals", "hospitality"),
            ("bus", "bu"),
            ("status", "statutes"),
            ("covid20", "COVID-19"),
            ("elay", "delay"),
        ] {
            assert!(!finds(words, text), "{words:?} in {text:?}");
        }
    }
}
