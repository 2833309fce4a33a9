//! Checks a study's purpose against a dataset's terms of use, and combines the terms of the datasets on which a model
//! was trained.
//!
//! Codes are interpreted as the GA4GH Data Use Ontology defines them; `catalogue/terms.rs` lists their meanings. Only
//! clear cases are decided automatically; the rest need human review.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::terms::{Terms, UseTerm, split_code};
use super::{Research, Study};

/// How a study's purpose fits a dataset's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TermsMatch {
    /// The terms permit the study.
    Permitted,
    /// These terms need human review. Each is a code with its description, as in
    /// `IRB: with an ethics committee's approval`.
    NeedsReview(Vec<String>),
    /// These terms exclude the study. Each is a code with its description.
    Excluded(Vec<String>),
}

/// The outcome of checking one code against a study.
/// `Yes` permits the study, `Ask` needs human review, and `No` excludes it.
enum CodeOutcome {
    Yes,
    Ask,
    No,
}

use CodeOutcome::{Ask, No, Yes};

/// Checks a study against a dataset's terms.
#[must_use]
pub fn fit(terms: &Terms, study: &Study) -> TermsMatch {
    let (mut to_review, mut excluding) = (Vec::new(), Vec::new());
    let mut codes = terms.uses().into_iter();
    let permission = codes.next().map(|code| (check_permission(&code.code, study), code));
    let modifiers = codes.map(|code| (check_modifier(&code.code, study), code));
    for (outcome, UseTerm { code, words, .. }) in permission.into_iter().chain(modifiers) {
        match outcome {
            Yes => {}
            Ask => to_review.push(format!("{code}: {words}")),
            No => excluding.push(format!("{code}: {words}")),
        }
    }
    match (excluding.is_empty(), to_review.is_empty()) {
        (false, _) => TermsMatch::Excluded(excluding),
        (true, false) => TermsMatch::NeedsReview(to_review),
        (true, true) => TermsMatch::Permitted,
    }
}

/// Checks the permission code: `NRES` (no restriction), `GRU` (general research), `HMB` (health research), `DS` (one
/// disease) or `POA` (populations and ancestry).
fn check_permission(full_code: &str, study: &Study) -> CodeOutcome {
    let Some(research) = study.kind() else { return No };
    match (split_code(full_code), research) {
        (("NRES" | "GRU", _), _) => Yes,
        (("HMB", _), Research::Health | Research::Disease(_)) => Yes,
        (("DS", Some(disease)), Research::Disease(other)) if disease == other => Yes,
        // One disease may be a subtype of the other, and the MONDO hierarchy is not available here.
        (("DS", _), Research::Disease(_)) => Ask,
        (("POA", _), Research::Ancestry) => Yes,
        // Research on methods may or may not serve the purpose that the terms permit, so it needs human review.
        (("HMB" | "DS" | "POA", _), Research::Methods) => Ask,
        _ => No,
    }
}

/// Checks a modifier code, such as `NCU` (no commercial use), `NMDS` (no development of general methods) or `NPOA` (no
/// research on populations and ancestry).
fn check_modifier(full_code: &str, study: &Study) -> CodeOutcome {
    let exclude_if = |excluded: bool| if excluded { No } else { Yes };
    let research = study.kind();
    match split_code(full_code) {
        ("NCU", _) => exclude_if(study.commercial),
        // Only non-profit organisations may use the data. A commercial study is excluded, and for any other study a
        // person must check the organisation's status.
        ("NPUNCU" | "NPU", _) => {
            if study.commercial {
                No
            } else {
                Ask
            }
        }
        ("NMDS", _) => exclude_if(research == Some(Research::Methods)),
        ("NPOA", _) => exclude_if(research == Some(Research::Ancestry)),
        // The study must cite an ethics approval, and a steward must review that approval.
        ("IRB", _) => {
            if study.ethics.trim().is_empty() {
                No
            } else {
                Ask
            }
        }
        // `TS` is a time limit in months, counted from the date on which the study was requested.
        ("TS", Some(months)) => {
            match months.parse().ok().and_then(|n| add_months(&study.asked.on, n)) {
                Some(last_allowed_date) => exclude_if(study.until > last_allowed_date),
                None => Ask,
            }
        }
        // `CC` additionally permits use in clinical care, so it never excludes a study.
        ("CC", _) => Yes,
        _ => Ask,
    }
}

/// Adds months to a `YYYY-MM-DD` date. The day of the month is kept even if it does not exist in the resulting month,
/// which is harmless for comparisons.
fn add_months(day: &str, months: u32) -> Option<String> {
    let year: u32 = day.get(..4)?.parse().ok()?;
    let month: u32 = day.get(5..7)?.parse().ok()?;
    let months = (year * 12 + month).checked_sub(1)?.checked_add(months)?;
    let year = months / 12;
    if year > 9999 {
        return Some("9999-12-31".to_owned());
    }
    Some(format!("{year:04}-{:02}-{}", months % 12 + 1, day.get(8..)?))
}

/// The combined terms of all datasets in a model. Every code applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InheritedTerms {
    /// The narrowest permissions: a use has to fit each of them.
    pub permissions: Vec<String>,
    /// The modifier codes (conditions of use) of all datasets. Of several time limits (`TS`), only the shortest is
    /// kept.
    pub modifiers: Vec<String>,
}

impl InheritedTerms {
    /// Combines the terms of several datasets.
    pub fn combine<'a>(all: impl IntoIterator<Item = &'a Terms>) -> Self {
        let (mut permissions, mut modifiers) = (BTreeSet::new(), BTreeSet::new());
        let mut months: Option<u32> = None;
        for terms in all {
            permissions.insert(terms.permission.clone());
            for full_code in &terms.modifiers {
                match split_code(full_code) {
                    ("TS", Some(limit)) => {
                        let limit = limit.parse().unwrap_or(0);
                        months = Some(months.map_or(limit, |shortest| shortest.min(limit)));
                    }
                    _ => drop(modifiers.insert(full_code.clone())),
                }
            }
        }
        modifiers.extend(months.map(|months| format!("TS:{months}")));
        // Drop a broad permission if a narrower one is present, because a use that fits the narrower one fits both.
        let has_permission =
            |code: &str| permissions.iter().any(|full_code| split_code(full_code).0 == code);
        let (disease, health, ancestry) =
            (has_permission("DS"), has_permission("HMB"), has_permission("POA"));
        let general = has_permission("GRU");
        permissions.retain(|full_code| match full_code.as_str() {
            "NRES" => !(general || health || disease || ancestry),
            "GRU" => !(health || disease || ancestry),
            "HMB" => !disease,
            _ => true,
        });
        Self {
            permissions: permissions.into_iter().collect(),
            modifiers: modifiers.into_iter().collect(),
        }
    }

    /// Every code with its meaning, permissions first.
    #[must_use]
    pub fn uses(&self) -> Vec<UseTerm> {
        let mut all = Vec::new();
        for permission in &self.permissions {
            let terms = Terms { permission: permission.clone(), modifiers: Vec::new() };
            all.extend(terms.uses());
        }
        // `Terms` requires a permission, so `GRU` serves as a placeholder, and `skip(1)` removes it from the result.
        let terms = Terms { permission: "GRU".to_owned(), modifiers: self.modifiers.clone() };
        all.extend(terms.uses().into_iter().skip(1));
        all
    }

    /// Describes all terms in one line.
    #[must_use]
    pub fn describe(&self) -> String {
        self.uses().into_iter().map(|term| term.words).collect::<Vec<_>>().join("; ")
    }
}

#[cfg(test)]
mod tests;
