//! The one rule that turns the values of a site column into agency names, which have only a-z, 0-9 and `-`.
//!
//! A site has a *short* name, such as `new-york` or `athina`, and a *unique* name that ends in a hash of its text. Both
//! depend on that site's text alone, so a run finds each site's agency in the job even if the table has gained or lost
//! other sites since the job was drafted.

use std::collections::HashMap;

use tributary_drafting::sanitise_name;
use tributary_value::matching::{fold, normalize_nfkc, unaccented};

/// Maximum length of an agency name.
const MAX_NAME_LEN: usize = 63;

/// Number of hexadecimal digits at the end of a unique name.
const HASH_DIGITS: usize = 8;

/// Greek and Cyrillic letters, each followed by its Latin spelling.
const ROMANISATION: &str = "αa βv γg δd εe ζz ηi θth ιi κk λl μm νn ξx οo πp ρr σs ςs τt υy φf χch ψps ωo \
    аa бb вv гg ґg дd ђdj еe єye жzh зz иi іi јj кk лl љlj мm нn њnj оo пp рr сs тt ћc уu фf хkh цts чch џdz шsh \
    щshch ъ ыy ь эe юyu яya";

/// Returns an agency name for each site, in order. Different sites get different names: a site gets its unique name if
/// its short name is that of another site too, unless its text is exactly the short name.
pub fn agency_names(sites: &[&str]) -> Vec<String> {
    let short_names: Vec<Option<String>> = sites.iter().map(|site| short_name(site)).collect();
    let mut sites_per_name = HashMap::<&str, usize>::new();
    short_names.iter().flatten().for_each(|name| *sites_per_name.entry(name).or_default() += 1);
    let name = |(site, short): (&&str, &Option<String>)| match short {
        Some(name) if name == site || sites_per_name.get(name.as_str()) == Some(&1) => name.clone(),
        _ => unique_name(site),
    };
    sites.iter().zip(&short_names).map(name).collect()
}

/// Returns the names of the agencies that may hold a site's rows. The first one that the job lists gets them.
pub(super) fn candidate_names(site: &str) -> impl Iterator<Item = String> {
    [Some(unique_name(site)), short_name(site), Some(ascii_name(site))].into_iter().flatten()
}

/// Returns a site's short name, or `None` if its text has no digit and no Latin, Greek or Cyrillic letter.
pub fn short_name(site: &str) -> Option<String> {
    if spell_umlauts(site).contains(|c: char| c.is_ascii_alphanumeric()) {
        return Some(ascii_name(site));
    }
    romanised_name(site)
}

fn unique_name(site: &str) -> String {
    let text = normalize_nfkc(site.trim());
    let mut hash = tributary_secagg::hash("tributary/site-name/v1", &[text.as_bytes()]).to_string();
    hash.truncate(HASH_DIGITS);
    let mut stem = romanised_name(site).unwrap_or_else(|| "site".to_owned());
    stem.truncate(MAX_NAME_LEN - 1 - HASH_DIGITS);
    format!("{}-{hash}", stem.trim_end_matches('-'))
}

/// The name that consists of a site's ASCII letters and digits. Existing jobs list such names.
fn ascii_name(site: &str) -> String {
    let name = spell_umlauts(site).replace(' ', "-");
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.len() <= MAX_NAME_LEN && name.chars().all(is_plain) {
        name
    } else {
        sanitise_name(&name)
    }
}

/// Folds a text to lower case, and spells out its German umlauts.
fn spell_umlauts(site: &str) -> String {
    let umlauts = [('ä', "ae"), ('ö', "oe"), ('ü', "ue"), ('ß', "ss")];
    umlauts.iter().fold(fold(site), |name, (letter, letters)| name.replace(*letter, letters))
}

fn romanised_name(site: &str) -> Option<String> {
    let mut latin = String::new();
    for letter in unaccented(&spell_umlauts(site)).chars() {
        match ROMANISATION.split(' ').find_map(|entry| entry.strip_prefix(letter)) {
            Some(spelling) => latin.push_str(spelling),
            None => latin.push(letter),
        }
    }
    latin.contains(|c: char| c.is_ascii_alphanumeric()).then(|| sanitise_name(&latin))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_of_existing_jobs_are_unchanged() {
        let sites = ["New York", "Zürich", "São Paulo", "St. Mary's", "a - b", "007", "Κλινική 4"];
        let names = ["new-york", "zuerich", "s-o-paulo", "st-mary-s", "a---b", "007", "4"];
        assert_eq!(agency_names(&sites), names);
        assert!(candidate_names("東京").any(|name| name == "table"));
    }

    #[test]
    fn greek_and_cyrillic_names_are_romanised() {
        assert_eq!(
            agency_names(&["Αθήνα", "Πάτρα", "София", "Пермь"]),
            ["athina", "patra", "sofiya", "perm"]
        );
    }

    #[test]
    fn every_site_gets_its_own_valid_name_and_is_found_again() {
        let long = ["x".repeat(70) + "1", "x".repeat(70) + "2"];
        let mut sites = vec![
            "東京",
            "大阪",
            "القاهرة",
            "boston",
            "Boston",
            "BOSTON",
            "A+",
            "A-",
            "A/",
            "St. Mary",
            "St Mary",
            "Αθήνα 1",
            "Πάτρα 1",
            "Αθήνα",
            "Athina",
            "?",
            "-",
            "table",
        ];
        sites.extend(long.iter().map(String::as_str));
        let names = agency_names(&sites);
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), sites.len(), "{names:?}");
        for (site, name) in sites.iter().zip(&names) {
            let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            assert!(
                (1..=MAX_NAME_LEN).contains(&name.len()) && name.chars().all(is_allowed),
                "{name}"
            );
            assert_eq!(
                candidate_names(site).find(|name| names.contains(name)).as_ref(),
                Some(name)
            );
        }
        assert_eq!(names[3], "boston");
    }
}
