//! Decides from a column's other values whether a missing-value marker is a real value.
//!
//! `none` means "no airbag" in one table and "missing" in another, and `NA` is either Namibia or R's missing value. The
//! decision is made once, when a column's list of values is proposed. A marker in that list is then read as a
//! category, not as missing.

use tributary_value::matching::{is_missing, parse_bool};

/// The markers that are also words, names or symbols, apart from `NA`.
const WORDS: [&str; 8] = ["none", "None", "NONE", "nil", "Nil", "NIL", "Na", "Nat"];

/// The country codes of ISO 3166-1, and the customary codes of continents and regions.
const PLACES: &str = "AD AE AF AG AI AL AM AN AO AP AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR \
    BS BT BV BW BY BZ CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH EL ER ES ET \
    EU FI FJ FK FM FO FR GA GB GD GE GF GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ \
    IR IS IT JE JM JO JP KE KG KH KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM \
    MN MO MP MQ MR MS MT MU MV MW MX MY MZ NC NE NF NG NI NL NO NP NR NU NZ OC OM PA PE PF PG PH PK PL PM PN PR PS PT PW \
    PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL TM TN TO \
    TR TT TV TW TZ UA UG UK UM US UY UZ VA VC VE VG VI VN VU WF WS XK YE YT ZA ZM ZW";

/// The postal codes of the states of the USA, half of which are also country codes.
const STATES: &str = "AK AL AR AZ CA CO CT DC DE FL GA HI IA ID IL IN KS KY LA MA MD ME MI MN MO MS MT NC ND NE NH NJ NM \
    NV NY OH OK OR PA PR RI SC SD TN TX UT VA VT WA WI WV WY";

/// The letter case of a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LetterCase {
    Lower,
    Capitalised,
    Upper,
}

impl LetterCase {
    fn detect(text: &str) -> Option<Self> {
        let mut letters = text.chars().filter(|letter| letter.is_alphabetic());
        let first = letters.next()?;
        Some(match (first.is_uppercase(), letters.any(char::is_lowercase)) {
            (false, _) => Self::Lower,
            (true, true) => Self::Capitalised,
            (true, false) => Self::Upper,
        })
    }
}

/// Returns whether `text`, which [`is_missing`] accepts, is a real value in a column with the texts `others`. `none` is
/// real if `others` contains a word, that is, a non-missing text with a letter. `None` (Python's missing value) and
/// `NONE` are real only if `others` contains a word in the same letter case, and not only `True` and `False`. `NA` is
/// real among the codes of countries or continents.
#[must_use]
pub fn is_real_value<'a>(text: &str, others: impl IntoIterator<Item = &'a str>) -> bool {
    if !WORDS.contains(&text) && text != "NA" {
        return false;
    }
    let others: Vec<&str> =
        others.into_iter().filter(|other| !is_missing(other.as_bytes())).collect();
    let is_truth =
        |other: &&str| other.len() > "yes".len() && parse_bool(other.as_bytes()).is_some();
    match LetterCase::detect(text) {
        _ if others.iter().all(is_truth) => false,
        _ if text == "NA" => are_places(&others),
        Some(LetterCase::Lower) => others.iter().any(|other| LetterCase::detect(other).is_some()),
        style => others.iter().any(|other| LetterCase::detect(other) == style),
    }
}

/// Whether a marker that is read as missing may have been meant as a value. What programs write, such as R's `NA` or
/// `NaN`, is beyond doubt, unless the column's other `words` are codes of the same form.
#[must_use]
pub fn is_doubtful_as_missing<'a>(
    text: &str,
    words: impl Iterator<Item = &'a str>,
    has_texts: bool,
) -> bool {
    let mut words = words.peekable();
    let has_words = words.peek().is_some();
    match text {
        "NA" => has_words && words.all(is_two_capitals),
        _ => {
            WORDS.contains(&text)
                || (has_texts && ["n/a", "na", "nat", "\\n", "."].contains(&&*text.to_lowercase()))
        }
    }
}

/// Whether a marker that is read as a value may have been meant as missing. Only `NA` and `None` are written by
/// programs, and Python's `None` does not occur beside other missing cells.
#[must_use]
pub fn is_doubtful_as_value(text: &str, has_other_missing_cells: bool) -> bool {
    text == "NA" || (text == "None" && !has_other_missing_cells)
}

/// Whether texts are codes of countries or continents, with at most one in five unknown.
fn are_places(texts: &[&str]) -> bool {
    let count =
        |list: &str| texts.iter().filter(|text| list.split(' ').any(|code| code == **text)).count();
    texts.iter().all(|text| is_two_capitals(text))
        && count(STATES) < texts.len()
        && 5 * count(PLACES) >= 4 * texts.len()
}

fn is_two_capitals(text: &str) -> bool {
    text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_that_other_programs_read_as_text_is_doubtful_among_words() {
        for marker in ["\\N", "."] {
            assert!(is_doubtful_as_missing(marker, ["stolen laptop"].into_iter(), true));
            assert!(!is_doubtful_as_missing(marker, std::iter::empty(), false));
        }
    }

    #[test]
    fn missing_marker_is_a_value_if_it_matches_the_columns_style() {
        for (text, others) in [
            ("none", &["airbag"][..]),
            ("none", &["Mild", "Severe"]),
            ("None", &["Private", "Public"]),
            ("NONE", &["LEFT", "RIGHT"]),
            ("NA", &["EU", "AS"]),
            ("NA", &["ZA", "BW", "DE"]),
            ("Na", &["Mg", "Ca"]),
        ] {
            assert!(is_real_value(text, others.iter().copied()), "{text} beside {others:?}");
        }
        for (text, others) in [
            ("None", &["yes", "no"][..]),
            ("None", &["USA", "UK"]),
            ("None", &["True", "False"]),
            ("NA", &["M", "F"]),
            ("NA", &["CA", "PA", "IL"]),
            ("NA", &["AA", "AB", "BB"]),
            ("NA", &["Namibia", "EU"]),
            ("na", &["eu", "as"]),
            ("nan", &["left", "right"]),
            ("none", &["1", "2"]),
            ("none", &["", "NA"]),
            ("NA", &[]),
        ] {
            assert!(!is_real_value(text, others.iter().copied()), "{text} beside {others:?}");
        }
    }
}
