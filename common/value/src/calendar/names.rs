//! Names of months and days of the week, as spreadsheets and databases of several countries write them.

use crate::normalization::unaccented;

/// Month names without accents in English, German, French, Spanish, Italian, Portuguese, Dutch and the Scandinavian
/// languages. Unambiguous prefixes also match.
const MONTHS: [&[&str]; 12] = [
    &["january", "januari", "janner", "janvier", "janeiro", "enero", "gennaio"],
    &["february", "februari", "fevrier", "fevereiro", "febrero", "febbraio"],
    &["march", "mars", "marts", "marzo", "marco", "marz", "mrz", "maerz", "maart", "mrt"],
    &["april", "avril", "abril", "aprile"],
    &["may", "mai", "maj", "mei", "mayo", "maio", "maggio"],
    &["june", "juni", "juin", "junho", "junio", "giugno"],
    &["july", "juli", "juillet", "julho", "julio", "luglio"],
    &["august", "aout", "agosto", "augustus", "augusti"],
    &["september", "septembre", "septiembre", "settembre", "setembro"],
    &["october", "oktober", "octobre", "octubre", "ottobre", "outubro"],
    &["november", "novembre", "noviembre", "novembro"],
    &["december", "decembre", "dezember", "dezembro", "desember", "diciembre", "dicembre"],
];

/// Weekday names in the same languages. Prefixes also match.
const WEEKDAYS: [&[&str]; 7] = [
    &["monday", "montag", "mandag", "lundi", "lunes", "lunedi", "segunda", "maandag"],
    &["tuesday", "dienstag", "tisdag", "tirsdag", "mardi", "martes", "martedi", "terca", "dinsdag"],
    &[
        "wednesday",
        "mittwoch",
        "onsdag",
        "mercredi",
        "miercoles",
        "mercoledi",
        "quarta",
        "woensdag",
    ],
    &["thursday", "donnerstag", "torsdag", "jeudi", "jueves", "giovedi", "quinta", "donderdag"],
    &["friday", "freitag", "fredag", "vendredi", "viernes", "venerdi", "sexta", "vrijdag"],
    &["saturday", "samstag", "sonnabend", "lordag", "samedi", "sabado", "sabato", "zaterdag"],
    &["sunday", "sonntag", "sondag", "dimanche", "domingo", "domenica", "zondag"],
];

/// Whether `letters` has at least `min_length` bytes and is a case-insensitive prefix of `name`.
fn has_prefix(name: &str, letters: &str, min_length: usize) -> bool {
    let start = name.as_bytes().get(..letters.len());
    letters.len() >= min_length
        && start.is_some_and(|start| start.eq_ignore_ascii_case(letters.as_bytes()))
}

/// Removes accents.
fn strip_accents(letters: &str) -> std::borrow::Cow<'_, str> {
    if letters.is_ascii() { letters.into() } else { unaccented(letters).into() }
}

/// Returns the month (1 to 12) for a name or an unambiguous prefix of at least three letters.
pub(super) fn month(letters: &str) -> Option<u32> {
    let letters = strip_accents(letters);
    let matches_month = |names: &&[&str]| names.iter().any(|name| has_prefix(name, &letters, 3));
    let mut found = (1..).zip(&MONTHS).filter(|(_, names)| matches_month(names));
    let (month, _) = found.next()?;
    found.next().is_none().then_some(month)
}

/// Whether a name is that of a day of the week.
pub(super) fn is_weekday(letters: &str) -> bool {
    let letters = strip_accents(letters);
    WEEKDAYS.iter().flat_map(|names| *names).any(|name| has_prefix(name, &letters, 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_have_names_in_several_languages() {
        for (names, expected) in [
            (&["Jan", "JANUARY", "janv", "ene", "gen", "Jän"][..], 1),
            (&["Feb", "févr", "fev"], 2),
            (&["Mar", "März", "Mrz", "mars", "mrt"], 3),
            (&["May", "Mai", "maj", "mag", "mei"], 5),
            (&["Jun", "juin", "giu"], 6),
            (&["Jul", "juil", "lug"], 7),
            (&["août", "ago", "Aug"], 8),
            (&["Sept", "set", "sep"], 9),
            (&["Oct", "Okt", "ott", "out"], 10),
            (&["Dec", "Dez", "déc", "dic", "des"], 12),
        ] {
            assert!(names.iter().all(|name| month(name) == Some(expected)), "{names:?}");
        }
        for not_a_month in ["ja", "jui", "m", "", "foo", "marchx", "juno"] {
            assert_eq!(month(not_a_month), None, "{not_a_month}");
        }
    }

    #[test]
    fn every_month_is_recognised_in_every_language() {
        for month_names in [
            "Januar Februar März April Mai Juni Juli August September Oktober November Dezember",
            "janvier février mars avril mai juin juillet août septembre octobre novembre décembre",
            "enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre",
            "gennaio febbraio marzo aprile maggio giugno luglio agosto settembre ottobre novembre dicembre",
            "janeiro fevereiro março abril maio junho julho agosto setembro outubro novembro dezembro",
            "januari februari maart april mei juni juli augustus september oktober november december",
            "januari februari mars april maj juni juli augusti september oktober november december",
        ] {
            assert!(month_names.split(' ').map(month).eq((1..=12).map(Some)), "{month_names}");
        }
    }

    #[test]
    fn full_month_names_are_unambiguous_and_weekdays_recognised() {
        for (number, names) in (1..).zip(&MONTHS) {
            assert!(names.iter().all(|name| month(name) == Some(number)), "{names:?}");
        }
        assert!(["Mo", "Wed", "samedi", "Mié"].iter().all(|name| is_weekday(name)));
        assert!(!["x", "Week", "Berlin", "m"].iter().any(|name| is_weekday(name)));
    }
}
