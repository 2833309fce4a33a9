//! Suggests corrections for mistyped names.

/// In names shorter than this, a single edit often produces an unrelated word.
const SHORT_NAME_LENGTH: usize = 4;

/// Returns the candidate with the smallest case-insensitive edit distance from `wanted`, if it is a plausible typo: the
/// distance is at most 1, or at most a third of the longer name's length. For short names the first letter must match,
/// because it is rarely mistyped.
pub fn nearest<'a>(wanted: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let wanted = wanted.to_lowercase();
    let edits =
        |candidate: &'a str| Some((distance(&wanted, &candidate.to_lowercase())?, candidate));
    candidates.into_iter().filter_map(edits).min_by_key(|(edits, _)| *edits).map(|(_, name)| name)
}

/// Returns the edit distance, counting a transposition as one edit, or `None` if it is too large for a typo.
fn distance(a: &str, b: &str) -> Option<usize> {
    let (length_a, length_b) = (a.chars().count(), b.chars().count());
    let is_unrelated =
        length_a.min(length_b) < SHORT_NAME_LENGTH && a.chars().next() != b.chars().next();
    let allowed = if is_unrelated { 0 } else { (length_a.max(length_b) / 3).max(1) };
    Some(strsim::osa_distance(a, b)).filter(|edits| *edits <= allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_match_and_unrelated_names_do_not() {
        let columns = ["age", "hours-per-week", "education"];
        assert_eq!(nearest("Age", columns), Some("age"));
        assert_eq!(nearest("hours_per_week", columns), Some("hours-per-week"));
        assert_eq!(nearest("eduction", columns), Some("education"));
        assert_eq!(nearest("capital-gain", columns), None);
        assert_eq!(nearest("x", []), None);
        let short = ["cnn", "mlp", "y"];
        assert_eq!(
            ["mpl", "cn", "mlpp"].map(|typo| nearest(typo, short)),
            [Some("mlp"), Some("cnn"), Some("mlp")]
        );
        assert_eq!(["nn", "dnn", "nlp", "x"].map(|word| nearest(word, short)), [None; 4]);
    }

    #[test]
    fn known_distances() {
        assert_eq!(distance("kitten", "sittin"), Some(2));
        assert_eq!(distance("kitten", "sitting"), None);
        assert_eq!(distance("titel", "title"), Some(1));
        assert_eq!(distance("", "abc"), None);
        assert_eq!(distance("same", "same"), Some(0));
    }
}
