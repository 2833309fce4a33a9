//! Compares the lists of codes in a job's targets with the job's codes. Unless a card names the valid codes, nothing else
//! shows that a table uses another coding system, whose cells would teach the model "no" for every code.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::{Codebook, CodesCard};
use tributary_data::records::Records;
use tributary_data::source::{Row, Table as _, column_key};
use tributary_data::{CodeIndex, CodeLabel, DataError};
use tributary_job::spec::{DataSpec, TargetSpec};
use tributary_value::number::format_thousands;

use super::findings::{SERIOUS_SHARE, describe_part, reaches};
use super::{Finding, FindingKind, has_name};
use crate::wording::quote_texts;

/// A column has almost none of a job's codes if they are in less than this share of the cells that list any code.
const MIN_LEARNED_SHARE: f64 = 0.02;

/// Fewer cells with codes may lack the job's by chance.
const MIN_LISTING_CELLS: u64 = 20;

/// A finding names only codes that are in this many cells, so that it quotes no single record.
const MIN_CELLS_OF_NAMED_CODE: u64 = 10;

/// Maximum number of distinct other codes that are counted for a target.
const MAX_OTHER_CODES: usize = 20_000;

/// Longer texts are not counted as codes.
const MAX_CODE_BYTES: usize = 256;

/// The cells of one target.
#[derive(Debug, Default)]
struct TargetCounts {
    rows: u64,
    unreadable: u64,
    missing: u64,
    /// Number of readable cells that list any code.
    listing: u64,
    /// Number of cells that list one of the job's codes.
    learned: u64,
    /// The number of cells with each of the other codes.
    others: BTreeMap<String, u64>,
}

/// Returns the targets that a job reads as lists of codes.
pub fn list_code_targets(data: &DataSpec) -> Vec<TargetSpec> {
    let is_read = |target: &&TargetSpec| !data.is_unoffered(&target.column);
    let targets = data.label.targets();
    targets.iter().filter(|target| !target.codes.is_empty()).filter(is_read).cloned().collect()
}

/// Reads the columns of these targets, and returns a finding for each that has almost none of its target's codes, has
/// unreadable cells, or may use empty cells for "none". It skips absent columns, and repeats nothing that [`super::compare`] finds with the same codebook.
///
/// # Errors
/// If the table cannot be read.
pub fn compare_code_targets(
    records: &Records,
    codebook: &Codebook,
    targets: &[TargetSpec],
) -> Result<Vec<Finding>, DataError> {
    let card_of = |target: &TargetSpec| codebook.column(&target.column)?.1.codes.as_ref();
    let mut targets = Vec::from_iter(targets);
    if targets.is_empty() {
        return Ok(Vec::new());
    }
    let records = records.clone().with_codebook(codebook).last_versions()?;
    let mut table = records.open_mapped()?;
    let header = table.names();
    targets.retain(|target| has_name(header.as_deref(), &target.column));
    let (mut names, mut counters) = (Vec::<String>::new(), Vec::new());
    for target in &targets {
        let known = names.iter().position(|name| column_key(name) == column_key(&target.column));
        counters.push((
            known.unwrap_or(names.len()),
            CodeIndex::new(target),
            TargetCounts::default(),
        ));
        names.extend(known.is_none().then(|| target.column.clone()));
    }
    table.select(&names)?;
    let mut row = Row::default();
    while !names.is_empty() && table.next(&mut row)? {
        for (at, index, counts) in counters.iter_mut().filter(|_| row.defect().is_none()) {
            counts.add(index.read(&row, *at));
        }
    }
    let mut findings = Vec::new();
    for (target, (.., counts)) in targets.into_iter().zip(counters) {
        let damaged = counts.find_damaged_lists(target).filter(|_| card_of(target).is_none());
        let has_valid_codes = card_of(target).is_some_and(CodesCard::names_valid_codes);
        let other = counts.find_other_codes(target).filter(|_| !has_valid_codes);
        for finding in [other, damaged, counts.find_empty_cells(target)].into_iter().flatten() {
            if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
    }
    Ok(findings)
}

impl TargetCounts {
    fn add(&mut self, label: CodeLabel) {
        self.rows += 1;
        self.unreadable += u64::from(label == CodeLabel::Unreadable);
        self.missing += u64::from(label == CodeLabel::Missing);
        let CodeLabel::Listed { learned, others } = label else { return };
        self.listing += u64::from(!learned.is_empty() || !others.is_empty());
        self.learned += u64::from(!learned.is_empty());
        for code in BTreeSet::from_iter(others) {
            let has_room = self.others.len() < MAX_OTHER_CODES && code.len() <= MAX_CODE_BYTES;
            if has_room || self.others.contains_key(&code) {
                *self.others.entry(code).or_default() += 1;
            }
        }
    }

    /// The finding is serious only if no cell has one of the job's codes, because a job may learn rare codes.
    fn find_other_codes(&self, target: &TargetSpec) -> Option<Finding> {
        if self.listing < MIN_LISTING_CELLS
            || reaches(self.learned, self.listing, MIN_LEARNED_SHARE)
        {
            return None;
        }
        let mut common = Vec::from_iter(&self.others);
        common.retain(|(_, cells)| **cells >= MIN_CELLS_OF_NAMED_CODE);
        common.sort_by_key(|(_, cells)| Reverse(**cells));
        let found = if common.is_empty() {
            format!("No other code is in {MIN_CELLS_OF_NAMED_CODE} cells")
        } else {
            let codes = quote_texts(common.iter().map(|(code, _)| code.as_str()));
            format!("The column's commonest codes are {codes}")
        };
        Some(Finding {
            kind: FindingKind::OtherCodes,
            column: Some(target.column.clone()),
            is_serious: self.learned == 0,
            text: format!(
                "{}: {} of the {} cells that list codes have a code that a job learns ({}), and the rest count as \"no\" \
                 for all of these. {found}",
                target.column,
                describe_part(self.learned, self.listing),
                format_thousands(self.listing),
                quote_texts(target.codes.iter().map(String::as_str))
            ),
        })
    }

    /// If every label lists a code, then the missing cells probably stand for the records without any.
    fn find_empty_cells(&self, target: &TargetSpec) -> Option<Finding> {
        let says_none = self.missing + self.unreadable + self.listing < self.rows;
        (self.missing > 0 && self.listing > 0 && !says_none).then(|| Finding {
            kind: FindingKind::EmptyLists,
            column: Some(target.column.clone()),
            is_serious: false,
            text: format!(
                "{}: {} of the cells count as missing labels, and no cell says \"none\". If they mean that no code \
                 applies, all probabilities will be too high",
                target.column,
                describe_part(self.missing, self.rows)
            ),
        })
    }

    fn find_damaged_lists(&self, target: &TargetSpec) -> Option<Finding> {
        (self.unreadable > 0).then(|| Finding {
            kind: FindingKind::DamagedLists,
            column: Some(target.column.clone()),
            is_serious: reaches(self.unreadable, self.rows, SERIOUS_SHARE),
            text: format!(
                "{}: {} of the cells cannot be read as a list of codes, so they count as missing labels",
                target.column,
                describe_part(self.unreadable, self.rows)
            ),
        })
    }
}
