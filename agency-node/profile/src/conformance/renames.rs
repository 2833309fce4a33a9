//! Finds the columns of a table that hold a codebook's columns under other names.
//!
//! A column is proposed only if its name or its values identify it, and no other pairing competes with it.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::purpose::CONVERSATIONS;
use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::DataError;
use tributary_data::records::Records;
use tributary_data::source::{Cell, Row, column_key};
use tributary_value::matching::{exact_number, parse_bool};

use super::spelling::Words;
use super::{ColumnCounter, ColumnCounts, has_name, propose_values};

/// Number of rows that are examined.
const EXAMINED_ROWS: usize = 1000;

/// Maximum number of a table's columns that are examined.
const MAX_CANDIDATES: usize = 500;

/// The proposed sources of the columns that a table lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Renames {
    /// The table's column for each of the codebook's columns that has one.
    pub sources: BTreeMap<String, String>,
    /// The keys of `sources` whose match was found in the records, and would show on a card.
    pub from_records: Vec<String>,
    /// The table's columns from which no described column is read, including the proposed ones.
    pub candidates: Vec<String>,
}

/// Proposes a source for the `absent` columns of a codebook. The columns named in `reserved`, such as hidden ones, are
/// never a source. Neither is a column that the mapping keeps from jobs or replaces by a rule, and no expression is
/// replaced.
///
/// # Errors
/// If the table cannot be read.
pub fn propose_renames(
    records: &Records,
    codebook: &Codebook,
    absent: &[String],
    reserved: &[String],
) -> Result<Renames, DataError> {
    if absent.is_empty() {
        return Ok(Renames::default());
    }
    let present = codebook.columns.keys().chain(&codebook.person);
    let present = present.filter(|name| !absent.contains(name)).chain(reserved);
    let used = present.flat_map(|name| records.source_columns(name));
    let used: BTreeSet<String> = used.map(|name| column_key(&name)).collect();
    let mut candidates = source_names(records)?;
    let keys: Vec<String> = candidates.iter().map(|name| column_key(name)).collect();
    candidates.retain(|name| {
        let key = column_key(name);
        let is_unique = keys.iter().filter(|other| **other == key).count() == 1;
        !key.is_empty() && is_unique && !used.contains(&key)
    });
    // A column of a type that cannot be read, such as a nested one, is no candidate.
    if records.open()?.select(&candidates).is_err() {
        candidates.retain(|name| {
            records.open().is_ok_and(|mut table| table.select(std::slice::from_ref(name)).is_ok())
        });
    }
    let mut table = records.open()?;
    table.select(&candidates)?;
    let (mut rows, mut row) = (Vec::new(), Row::default());
    while rows.len() < EXAMINED_ROWS && table.next(&mut row)? {
        rows.push(std::mem::take(&mut row));
    }
    rows.retain(|row| row.defect().is_none());
    let (zone, undescribed) = (table.zone(), ColumnCard::default());
    let (mut by_name, mut by_values) = (Vec::new(), Vec::new());
    let (mapping, readable) = (records.mapping(), records.columns()?);
    let is_proposable = |name: &str, source: &str| match mapping.mapped_name(source) {
        Some(rule) => mapping.mapped_name(name) == Some(rule),
        None => has_name(readable.as_deref(), source),
    };
    for name in absent.iter().filter(|name| !mapping.is_computed(name)) {
        let card = codebook.columns.get(name).unwrap_or(&undescribed);
        let mut known_names = records.source_columns(name);
        known_names.push(name.clone());
        for (at, candidate) in candidates.iter().enumerate() {
            if !is_proposable(name, candidate) {
                continue;
            }
            if known_names.iter().any(|known| is_same_name(known, candidate, card)) {
                by_name.push((name, candidate));
            } else if card.category.is_some() {
                let mut counter = ColumnCounter::new(name, card);
                rows.iter().for_each(|row| counter.observe(row, at, &zone));
                if is_identified_by_values(&counter.finish(), card) {
                    by_values.push((name, candidate));
                }
            }
        }
    }
    by_values.retain(|(name, candidate)| {
        !by_name.iter().any(|(named, taken)| named == name || taken == candidate)
    });
    let sources: BTreeMap<_, _> = unrivalled(&by_name).chain(unrivalled(&by_values)).collect();
    let has_header = table.names().is_some();
    let is_from_records = |name: &&String| {
        if has_header {
            return by_values.iter().any(|(matched, _)| matched == name);
        }
        // Without a header, the names are records too. A card then lists a column with or without a source, but names
        // the source of a hidden one.
        codebook.column(name).is_some_and(|(_, card)| card.hidden)
            || reserved
                .iter()
                .chain(&codebook.person)
                .any(|other| column_key(other) == column_key(name))
    };
    let from_records = sources.keys().filter(is_from_records).cloned().collect();
    Ok(Renames { sources, from_records, candidates })
}

/// Returns the table's own column names. Without a header, these are the keys of the texts and conversations in the
/// first rows.
fn source_names(records: &Records) -> Result<Vec<String>, DataError> {
    let mut table = records.open()?;
    let mut names = table.names().unwrap_or_default();
    if names.is_empty() {
        let mut keys = BTreeSet::<String>::new();
        for _ in 0..EXAMINED_ROWS {
            if table.next_texts(&mut |key, _| _ = keys.insert(key.to_owned()))?.is_none() {
                break;
            }
        }
        for name in CONVERSATIONS {
            let is_new = !keys.iter().any(|key| key.eq_ignore_ascii_case(name));
            if is_new && has_cells(records, name).unwrap_or(false) {
                keys.insert(name.to_owned());
            }
        }
        names.extend(keys);
    }
    Ok(names.iter().take(MAX_CANDIDATES).map(|name| name.trim().to_owned()).collect())
}

/// Whether one of the first rows has a value in the column `name`.
fn has_cells(records: &Records, name: &str) -> Result<bool, DataError> {
    let (mut table, mut row) = (records.open()?, Row::default());
    table.select(&[name.to_owned()])?;
    for _ in 0..EXAMINED_ROWS {
        if !table.next(&mut row)? {
            break;
        }
        if row.defect().is_none() && (row.has_list(0) || row.cell(0) != Cell::Missing) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether two names differ only in punctuation or in words that repeat the column's type or unit, or both are
/// conventional names of conversations.
fn is_same_name(one: &str, other: &str, card: &ColumnCard) -> bool {
    let is_conversation =
        |name: &str| CONVERSATIONS.iter().any(|known| known.eq_ignore_ascii_case(name));
    if (card.messages || !card.has_type()) && is_conversation(one) && is_conversation(other) {
        return true;
    }
    // Any other word may change the meaning: `no_insurance`, `insurance_id` and `insurance_years` are not `insurance`.
    let fillers = Words::new(&match (&card.number, &card.category, &card.date) {
        (Some(number), ..) if ["", "years"].contains(&number.unit.as_str()) => {
            "in years yrs".into()
        }
        (Some(number), ..) => format!("in {}", number.unit),
        (_, Some(_), _) => "code cd label desc".into(),
        (.., Some(_)) => "date dt of".into(),
        _ => "id identifier nr num number".to_owned(),
    });
    let [one, other] = [one, other].map(|name| Words::new(&split_camel_case(name)));
    let without_fillers = |name: &Words| {
        Words(name.0.iter().filter(|word| !fillers.0.contains(word)).cloned().collect())
    };
    let essence = without_fillers(&one);
    (!one.0.is_empty() && one.is_same_as(&other))
        || (!essence.0.is_empty() && essence.is_same_as(&without_fillers(&other)))
}

fn split_camel_case(name: &str) -> String {
    let (mut split, mut last) = (String::new(), ' ');
    for character in name.chars() {
        if character.is_uppercase() && last.is_lowercase() {
            split.push(' ');
        }
        split.push(character);
        last = character;
    }
    split
}

/// Whether nine in ten cells spell listed values, of which at least two are words. Many columns hold numbers, or yes and
/// no, so such values identify none.
fn is_identified_by_values(counts: &ColumnCounts, card: &ColumnCard) -> bool {
    let Some(category) = &card.category else { return false };
    let is_word = |text: &str| {
        exact_number(text).is_none() && (text.len() == 1 || parse_bool(text.as_bytes()).is_none())
    };
    let mut proposed = propose_values(counts, category);
    proposed.retain(|text, _| is_word(text));
    let matched_cells: u64 = proposed.keys().filter_map(|text| counts.spellings.get(text)).sum();
    let listed = counts.levels.iter().filter_map(|level| category.values.get(*level as usize));
    let words: BTreeSet<&String> = listed.chain(proposed.values()).filter(|v| is_word(v)).collect();
    let is_yes_or_no = words.iter().all(|word| parse_bool(word.as_bytes()).is_some());
    words.len() >= 2
        && !is_yes_or_no
        && 10 * (counts.unlisted - matched_cells) <= counts.rows - counts.missing
}

/// Returns the pairs of a described column and a source in which neither occurs in another pair.
fn unrivalled<'a>(
    pairs: &'a [(&'a String, &'a String)],
) -> impl Iterator<Item = (String, String)> + 'a {
    let is_unrivalled = |(name, source): &&(&String, &String)| {
        pairs.iter().filter(|(other, taken)| other == name || taken == source).count() == 1
    };
    pairs.iter().filter(is_unrivalled).map(|(name, source)| ((*name).clone(), (*source).clone()))
}
