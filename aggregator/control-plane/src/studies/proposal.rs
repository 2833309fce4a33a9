//! Default values of the portal's study form, and a check of whether every agency's terms of use exclude a study.

use tributary_catalogue::{Study, StudyRequester, TermsMatch, fit};
use tributary_job::Operation;
use tributary_value::calendar::{SECONDS_PER_DAY, format_utc_date};

use super::{addresses_agency, default_end_date};
use crate::catalogue::Entry;
use crate::unix_now;

/// Research categories that need no disease code, broadest first.
const RESEARCH_CATEGORIES: [&str; 3] = ["general", "health", "ancestry"];

/// Days in the shortest month, so that a proposed end date never exceeds a time limit given in months.
const MONTH_DAYS: i64 = 28;

/// Values for a new study that the dataset's terms do not exclude.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The research category, spelled as in a study file; `None` if the researcher has to choose.
    pub research: Option<String>,
    /// The end date, `YYYY-MM-DD`.
    pub until: String,
}

/// Proposes the broadest research category that the terms of all `entries` permit, and an end date within their time
/// limits. Terms are Data Use Ontology codes: `DS:` names a disease and `TS:` a limit in months.
pub fn propose(entries: &[Entry]) -> Proposal {
    let terms = || entries.iter().filter_map(|entry| Some(&entry.card.as_ref()?.terms));
    let diseases = terms()
        .filter_map(|terms| Some(format!("disease:{}", terms.permission.strip_prefix("DS:")?)));
    let is_permitted = |research: &String| {
        let study = placeholder_study(research);
        terms().all(|terms| !matches!(fit(terms, &study), TermsMatch::Excluded(_)))
    };
    // If no entry has a dataset card, the terms are unknown, and `research` is discarded below.
    let research =
        RESEARCH_CATEGORIES.map(str::to_owned).into_iter().chain(diseases).find(is_permitted);
    let months = terms().flat_map(|terms| &terms.modifiers);
    let months = months.filter_map(|code| code.strip_prefix("TS:")?.parse::<i64>().ok());
    let end_dates =
        months.map(|months| format_utc_date(unix_now() + months * MONTH_DAYS * SECONDS_PER_DAY));
    Proposal {
        research: research.filter(|_| terms().next().is_some()),
        until: end_dates.fold(default_end_date(), Ord::min),
    }
}

/// Returns the terms that exclude a study, if it is excluded at every agency that it addresses.
pub fn excluded_everywhere(study: &Study, entries: &[Entry]) -> Option<String> {
    let mut reasons = Vec::new();
    for entry in
        entries.iter().filter(|entry| addresses_agency(study, entry.report.agency.as_str()))
    {
        let TermsMatch::Excluded(codes) = fit(&entry.card.as_ref()?.terms, study) else {
            return None;
        };
        reasons.extend(codes);
    }
    reasons.sort();
    reasons.dedup();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// Returns a placeholder study that terms can exclude only for its research category.
fn placeholder_study(research: &str) -> Study {
    let today = format_utc_date(unix_now());
    Study {
        title: String::new(),
        purpose: String::new(),
        dataset: String::new(),
        columns: Vec::new(),
        agencies: Vec::new(),
        research: research.to_owned(),
        commercial: false,
        ethics: "given".to_owned(),
        operations: Operation::allowed_by_default(),
        epsilon: 1.0,
        until: today.clone(),
        project: None,
        bases: Vec::new(),
        charter: false,
        asked: StudyRequester { by: String::new(), on: today },
        extensions: Default::default(),
        critical: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use tributary_wire::control::CatalogueEntry;

    use super::*;
    use crate::fixtures::catalogue::{CARD, parse_card};

    /// Returns a catalogue entry whose terms have this Data Use Ontology permission and modifier. The modifier `IRB`
    /// requires ethics approval, and `NCU` permits only non-commercial use.
    fn entry(permission: &str, modifier: &str) -> Entry {
        let card =
            parse_card(&CARD.replace("GRU", permission).replace("NCU", modifier), "nih", "flights");
        let report = CatalogueEntry {
            manifest_version: tributary_job::manifest::MANIFEST_VERSION,
            agency: "nih".parse().unwrap(),
            dataset: "flights".parse().unwrap(),
            declared_records: 300,
            signing_key: [7; 32],
            card: None,
            away: false,
            untrusted: Vec::new(),
            limits: None,
        };
        Entry { report, card: Some(card) }
    }

    #[test]
    fn proposal_satisfies_every_agencys_terms() {
        // Each case has the agencies' Data Use Ontology permissions and the proposed category. GRU permits general
        // research, HMB health research, DS research on one disease, and POA only ancestry research.
        for (permissions, expected) in [
            (&["GRU"][..], Some("general")),
            (&["GRU", "HMB"], Some("health")),
            (&["HMB", "DS:MONDO:0005148"], Some("disease:MONDO:0005148")),
            (&["HMB", "POA"], None),
            (&[], None),
        ] {
            let entries: Vec<Entry> = permissions.iter().map(|code| entry(code, "IRB")).collect();
            assert_eq!(propose(&entries).research.as_deref(), expected, "{permissions:?}");
        }
        let time_limited = [entry("GRU", "TS:1")];
        let study = Study { until: propose(&time_limited).until, ..placeholder_study("general") };
        assert_eq!(excluded_everywhere(&study, &time_limited), None);
        assert!(
            excluded_everywhere(&Study { until: default_end_date(), ..study }, &time_limited)
                .is_some()
        );
        assert_eq!(
            excluded_everywhere(
                &placeholder_study("general"),
                &[entry("HMB", "NCU"), entry("GRU", "NCU")]
            ),
            None
        );
    }
}
