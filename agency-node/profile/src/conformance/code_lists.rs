//! Counts the cells of a column that its card describes as lists of codes, and proposes the valid spelling of each code.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tributary_catalogue::CodesCard;
use tributary_job::spec::{ListedCodes, Terms};
use tributary_value::matching::fold;

use super::{ColumnCounts, Finding, FindingKind};

/// Maximum number of distinct codes with a dot that are compared with each other.
const MAX_DOTTED_CODES: usize = 100_000;

/// Longer texts are not respelled.
const MAX_RESPELLED_BYTES: usize = 32;

/// Counts lists to which the mapping and the card's rules have been applied.
#[derive(Debug, Clone)]
pub(super) struct ListCounter {
    /// The codes with a dot, if models ignore the column's dots.
    dotted: Option<BTreeSet<String>>,
}

/// Returns the valid code for each of a column's invalid codes that has one, such as `R50.9` for `R509`.
#[must_use]
pub fn propose_codes(counts: &ColumnCounts, card: &CodesCard) -> BTreeMap<String, String> {
    if card.terms() == Terms::CodesWithDots {
        return BTreeMap::new();
    }
    let find_valid = index_valid_codes(card);
    let respell = |text: &String| {
        let valid = Vec::from_iter(vary_dots(text).iter().filter_map(|code| find_valid(code)));
        let [only] = &valid[..] else { return None };
        Some((text.clone(), only.clone()))
    };
    counts.spellings.keys().filter_map(respell).collect()
}

/// Returns the valid code that a text names. Every text is valid if the card names no codes.
#[must_use]
pub fn match_code(text: &str, card: &CodesCard) -> Option<String> {
    if card.names_valid_codes() { index_valid_codes(card)(text) } else { Some(text.to_owned()) }
}

impl ListCounter {
    pub(super) fn new(card: &CodesCard) -> Self {
        Self { dotted: (card.terms() == Terms::Codes).then(BTreeSet::new) }
    }

    pub(super) fn observe(&mut self, cell: &[u8], counts: &mut ColumnCounts) {
        let Some(list) = ListedCodes::parse(cell, None) else {
            counts.missing += 1;
            return;
        };
        if let Some(dotted) = self.dotted.as_mut().filter(|all| all.len() < MAX_DOTTED_CODES) {
            dotted.extend(list.codes(|_| false).into_iter().filter(|code| code.contains('.')));
        }
        counts.unlisted += u64::from(!list.unread.is_empty());
        BTreeSet::from_iter(&list.unread).into_iter().for_each(|text| counts.add_spelling(text));
    }

    /// Whether the column has two codes that models cannot tell apart.
    pub(super) fn has_ambiguous_dots(&self) -> bool {
        CodesCard::differ_only_in_dots(self.dotted.iter().flatten().map(String::as_str))
    }
}

impl ColumnCounts {
    /// Returns a finding if only the place of a dot distinguishes two codes, although models ignore it.
    pub(super) fn find_ambiguous_dots(&self) -> Option<Finding> {
        self.has_ambiguous_dots.then(|| Finding {
            kind: FindingKind::AmbiguousDots,
            column: Some(self.name.clone()),
            is_serious: false,
            text: format!(
                "{}: some codes differ only in the place of a dot, as 1.11 and 11.1 do, and a model that reads the \
                 column as an input takes them for one code",
                self.name
            ),
        })
    }
}

/// Returns a function that gives a valid code as the card writes it. It compares no numbers, so that `41.0` is not `41`.
fn index_valid_codes(card: &CodesCard) -> impl Fn(&str) -> Option<String> {
    let values: HashMap<String, &String> =
        card.values.iter().map(|value| (fold(value), value)).collect();
    let pattern = card.compile_pattern();
    move |code| match values.get(&fold(code)) {
        Some(value) => Some((*value).clone()),
        None => pattern.as_ref()?.is_match(code).then(|| code.to_owned()),
    }
}

/// Returns a code without its dots or, if it has none, with a dot in each possible place. A dot is never moved.
fn vary_dots(code: &str) -> Vec<String> {
    if code.len() > MAX_RESPELLED_BYTES {
        return Vec::new();
    }
    if code.contains('.') {
        return vec![code.replace('.', "")];
    }
    let halves = code.char_indices().skip(1).map(|(at, _)| code.split_at(at));
    halves.map(|(head, tail)| format!("{head}.{tail}")).collect()
}
