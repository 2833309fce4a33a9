//! Describes the coding system of a table's lists by the characters of its codes, so that a model can refuse another system.
//!
//! The description is coarse on purpose: it names no code, and it admits codes of the same system that the table lacks.

use std::collections::BTreeSet;

/// From this many initial letters on, a system with initial digits may use any letter.
const MANY_LETTERS: usize = 10;

/// Returns a regular expression that all `codes` match in any letter case, or `None` if they are no plain ASCII codes.
pub(super) fn describe_shape<'a>(codes: impl Iterator<Item = &'a str>) -> Option<String> {
    let (mut initials, mut signs) = (BTreeSet::new(), BTreeSet::from(['.', ' ']));
    for code in codes {
        let initial = code.chars().next().filter(char::is_ascii_alphanumeric)?;
        initials.insert(initial.to_ascii_uppercase());
        signs.extend(code.chars().filter(|sign| !sign.is_ascii_alphanumeric()));
    }
    if !signs.iter().all(|sign| sign.is_ascii_punctuation() || *sign == ' ') {
        return None;
    }
    let letters = String::from_iter(initials.iter().filter(|initial| !initial.is_ascii_digit()));
    let initials = if letters.len() == initials.len() {
        "A-Z".to_owned()
    } else if letters.len() >= MANY_LETTERS {
        "0-9A-Z".to_owned()
    } else {
        format!("0-9{letters}")
    };
    let escape = |sign: char| {
        if r"\[]^-&~".contains(sign) { format!(r"\{sign}") } else { sign.to_string() }
    };
    Some(format!("[{initials}][0-9A-Z{}]*", String::from_iter(signs.into_iter().map(escape))))
}

#[cfg(test)]
mod tests {
    use tributary_catalogue::CodesCard;

    use super::*;

    #[test]
    fn a_shape_admits_new_codes_of_its_system_and_none_of_another() {
        for (seen, new, other) in [
            ("I50.9 e119", "Z99.89", "428.0"),
            ("4280 V4581", "v10.3", "I50.9"),
            ("4280 5849", "250.00", "4280/5849"),
            (r"A-1 B^2 C]3 D\4 E&&5", "F-6", "G/7"),
        ] {
            let card =
                CodesCard { pattern: describe_shape(seen.split(' ')), ..CodesCard::default() };
            let pattern = card.compile_pattern().unwrap();
            assert!(seen.split(' ').chain([new]).all(|code| pattern.is_match(code)), "{pattern}");
            assert!(!pattern.is_match(other), "{pattern}");
        }
        assert_eq!(describe_shape(["I10", "[X]Depression"].into_iter()), None);
    }
}
