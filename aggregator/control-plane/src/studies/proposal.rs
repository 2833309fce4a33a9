//! What the study form proposes for a dataset, and whether its terms exclude a study everywhere.

use tributary_job::Operation;
use tributary_job::catalogue::{Fit, Study, StudyRequester, fit};
use tributary_value::calendar::{SECONDS_PER_DAY, format_utc_date};

use super::{addresses_agency, default_end_date};
use crate::catalogue::Entry;
use crate::unix_now;

/// Kinds of research that can be proposed without knowing a disease, the widest first.
const KINDS: [&str; 3] = ["general", "health", "ancestry"];

/// Days that a month has at least.
const MONTH_DAYS: i64 = 28;

/// Values for a new study that the dataset's terms do not exclude.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The kind of research as a study file has it; `None` if the researcher has to choose.
    pub research: Option<String>,
    /// The last day, `YYYY-MM-DD`.
    pub until: String,
}

/// Proposes the widest kind of research that the terms of all `entries` permit, and a last day within their time limits.
pub fn propose(entries: &[Entry]) -> Proposal {
    let terms = || entries.iter().filter_map(|entry| Some(&entry.card.as_ref()?.terms));
    let diseases = terms()
        .filter_map(|terms| Some(format!("disease:{}", terms.permission.strip_prefix("DS:")?)));
    let is_permitted = |research: &String| {
        let study = probe(research);
        terms().all(|terms| !matches!(fit(terms, &study), Fit::Excluded(_)))
    };
    // Without a card nothing is known of the terms.
    let research = KINDS.map(str::to_owned).into_iter().chain(diseases).find(is_permitted);
    let months = terms().flat_map(|terms| &terms.modifiers);
    let months = months.filter_map(|code| code.strip_prefix("TS:")?.parse::<i64>().ok());
    let ends =
        months.map(|months| format_utc_date(unix_now() + months * MONTH_DAYS * SECONDS_PER_DAY));
    Proposal {
        research: research.filter(|_| terms().next().is_some()),
        until: ends.fold(default_end_date(), Ord::min),
    }
}

/// The terms that exclude a study, if they do so at every agency that it would go to.
pub fn excluded_everywhere(study: &Study, entries: &[Entry]) -> Option<String> {
    let mut reasons = Vec::new();
    for entry in
        entries.iter().filter(|entry| addresses_agency(study, entry.report.agency.as_str()))
    {
        let Fit::Excluded(codes) = fit(&entry.card.as_ref()?.terms, study) else { return None };
        reasons.extend(codes);
    }
    reasons.sort();
    reasons.dedup();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// A study that only its kind of research can exclude.
fn probe(research: &str) -> Study {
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
        operations: Operation::usual(),
        epsilon: 1.0,
        until: today.clone(),
        project: None,
        charter: false,
        asked: StudyRequester { by: String::new(), on: today },
    }
}

#[cfg(test)]
mod tests {
    use tributary_wire::control::CatalogueEntry;

    use super::*;
    use crate::fixtures::catalogue::{CARD, parse_card};

    fn entry(permission: &str, modifier: &str) -> Entry {
        let card =
            parse_card(&CARD.replace("GRU", permission).replace("NCU", modifier), "nih", "flights");
        let report = CatalogueEntry {
            agency: "nih".parse().unwrap(),
            dataset: "flights".parse().unwrap(),
            declared_records: 300,
            signing_key: [7; 32],
            card: None,
            away: false,
            limits: None,
        };
        Entry { report, card: Some(card) }
    }

    #[test]
    fn no_purpose_is_proposed_that_some_terms_exclude() {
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
        let brief = [entry("GRU", "TS:1")];
        let study = Study { until: propose(&brief).until, ..probe("general") };
        assert_eq!(excluded_everywhere(&study, &brief), None);
        assert!(
            excluded_everywhere(&Study { until: default_end_date(), ..study }, &brief).is_some()
        );
        assert_eq!(
            excluded_everywhere(&probe("general"), &[entry("HMB", "NCU"), entry("GRU", "NCU")]),
            None
        );
    }
}
