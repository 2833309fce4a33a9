//! A dataset's terms of use, as codes of the GA4GH Data Use Ontology (DUO).

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tributary_settings::nearest::nearest;
use tributary_settings::validation::{ErrorCollector, check_line};

/// Maximum characters in a code's argument.
const MAX_DETAIL_CHARS: usize = 64;

/// A dataset's terms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Terms {
    /// The permitted use: `GRU` (general research), `HMB` (health and medicine), `DS:MONDO:0005148` (research on the
    /// disease with that MONDO identifier), `POA` (populations and ancestry) or `NRES` (no restriction).
    pub permission: String,
    /// Additional conditions: `NCU` (no commercial use), `IRB` (with an ethics committee's approval), `TS:12` (use is
    /// limited to 12 months) and the other modifier codes of the Data Use Ontology.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modifiers: Vec<String>,
}

/// One code of a dataset's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UseTerm {
    /// The code as written, such as `TS:12`.
    pub code: String,
    /// Its identifier in the ontology: `DUO:0000025`.
    pub term: String,
    /// A human-readable description.
    pub words: String,
}

/// The type of argument that may follow a code after a colon.
#[derive(Clone, Copy)]
enum Detail {
    None,
    /// A number of months.
    Months,
    /// An identifier of the disease ontology MONDO.
    Disease,
    /// Optional free text.
    FreeText,
}

/// Code, DUO number, description and argument type. The descriptions appear in model cards and provenance, so their
/// wording is frozen. `COL` requires collaboration with the agency, and `CC` also permits use in clinical care.
type Code = (&'static str, u32, &'static str, Detail);

static PERMISSIONS: [Code; 5] = [
    ("NRES", 4, "no restriction", Detail::None),
    ("GRU", 42, "general research use", Detail::None),
    ("HMB", 6, "health, medical and biomedical research", Detail::None),
    ("DS", 7, "research on one disease", Detail::Disease),
    ("POA", 11, "only research on populations and ancestry", Detail::None),
];

static MODIFIERS: [Code; 18] = [
    ("RS", 12, "only certain research", Detail::FreeText),
    ("NMDS", 15, "no development of general methods", Detail::None),
    ("GSO", 16, "only genetic studies", Detail::None),
    ("NPUNCU", 18, "no commercial use, and only by non-profit organisations", Detail::None),
    ("PUB", 19, "results must be published", Detail::None),
    ("COL", 20, "together with the agency", Detail::FreeText),
    ("IRB", 21, "with an ethics committee's approval", Detail::None),
    ("GS", 22, "only in certain places", Detail::FreeText),
    ("MOR", 24, "no publication before a date", Detail::FreeText),
    ("TS", 25, "for a limited time", Detail::Months),
    ("US", 26, "only by certain people", Detail::FreeText),
    ("PS", 27, "only in certain projects", Detail::FreeText),
    ("IS", 28, "only at certain institutions", Detail::FreeText),
    ("RTN", 29, "results go back to the agency", Detail::None),
    ("CC", 43, "clinical care too", Detail::None),
    ("NPOA", 44, "no research on populations and ancestry", Detail::None),
    ("NPU", 45, "only by non-profit organisations", Detail::None),
    ("NCU", 46, "no commercial use", Detail::None),
];

impl Terms {
    /// Every code with its meaning, the permission first.
    pub fn uses(&self) -> Vec<UseTerm> {
        let codes = [(&self.permission, &PERMISSIONS[..])].into_iter();
        let codes = codes.chain(self.modifiers.iter().map(|code| (code, &MODIFIERS[..])));
        codes.filter_map(|(full_code, code_table)| look_up_code(full_code, code_table)).collect()
    }

    /// Returns whether the terms permit research for any purpose, without conditions.
    pub fn is_unrestricted(&self) -> bool {
        self.modifiers.is_empty() && ["NRES", "GRU"].contains(&self.permission.as_str())
    }

    /// Describes all terms in one line.
    pub fn describe(&self) -> String {
        self.uses().into_iter().map(|term| term.words).collect::<Vec<_>>().join("; ")
    }

    pub(crate) fn collect_mistakes(&self, mistakes: &mut ErrorCollector) {
        check_code("terms.permission", &self.permission, &PERMISSIONS, mistakes);
        let are_modifiers_allowed = self.permission != "NRES" || self.modifiers.is_empty();
        let problem = "NRES allows no modifiers: use GRU";
        mistakes.require(are_modifiers_allowed, "terms.modifiers", problem);
        let mut seen = BTreeSet::new();
        for full_code in self.modifiers.iter().take(2 * MODIFIERS.len()) {
            check_code("terms.modifiers", full_code, &MODIFIERS, mistakes);
            let is_new = seen.insert(split_code(full_code).0);
            mistakes.require(is_new, "terms.modifiers", "codes must be distinct");
        }
    }
}

/// Splits a code from its optional argument.
pub(crate) fn split_code(full_code: &str) -> (&str, Option<&str>) {
    match full_code.split_once(':') {
        Some((code, detail)) => (code, Some(detail)),
        None => (full_code, None),
    }
}

fn look_up_code(full_code: &str, code_table: &[Code]) -> Option<UseTerm> {
    let (code, detail) = split_code(full_code);
    let (_, number, words, kind) = code_table.iter().find(|(name, ..)| *name == code)?;
    let words = match (kind, detail) {
        (_, None) => (*words).to_owned(),
        (Detail::Months, Some(months)) => format!("for {months} months"),
        (_, Some(detail)) => format!("{words} ({detail})"),
    };
    Some(UseTerm { code: full_code.to_owned(), term: format!("DUO:{number:07}"), words })
}

fn check_code(field: &str, full_code: &str, code_table: &[Code], mistakes: &mut ErrorCollector) {
    let (code, detail) = split_code(full_code);
    let Some((.., kind)) = code_table.iter().find(|(name, ..)| *name == code) else {
        let names = || code_table.iter().map(|(name, ..)| *name);
        let problem = match nearest(code, names()) {
            Some(suggestion) => format!("unknown code {code:?}; did you mean {suggestion}?"),
            None => format!(
                "unknown code {code:?}; the valid codes are {}",
                names().collect::<Vec<_>>().join(", ")
            ),
        };
        return mistakes.report(field, problem);
    };
    let is_number = |text: &str, max_digits: usize| {
        (1..=max_digits).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit())
    };
    let (is_valid, problem) = match kind {
        Detail::None => (detail.is_none(), "takes no argument"),
        Detail::Months => {
            (detail.is_some_and(|d| is_number(d, 4)), "needs a number of months, as in TS:12")
        }
        Detail::Disease => {
            let number = detail.and_then(|d| d.strip_prefix("MONDO:"));
            let problem = "needs the MONDO ID of the disease, as in DS:MONDO:0005148";
            (number.is_some_and(|n| is_number(n, 10)), problem)
        }
        Detail::FreeText => {
            (detail.is_none_or(|d| !d.trim().is_empty()), "is empty after the colon")
        }
    };
    mistakes.require(is_valid, field, &format!("{code} {problem}"));
    mistakes.check(check_line(field, detail.unwrap_or_default(), MAX_DETAIL_CHARS));
}
