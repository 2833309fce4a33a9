//! Applies the decimal mark and the date pattern that `[file]` states for a whole table that is being registered.
//!
//! Which columns get that format must not depend on their cells, or one row could change how the others are read. It is
//! therefore declared for every column that has no format of its own, and a column whose cells need another is refused.

use std::collections::{BTreeMap, BTreeSet};

use super::MissingSettings;
use crate::mapping::Mapping;
use crate::records::changes::contradicts;
use crate::source::column_format::ColumnFormat;
use crate::source::survey::{Ambiguity, Findings, MAX_KEYS, Setting};
use crate::source::{ColumnType, column_key};

/// The columns that get the stated format.
pub(super) struct StatedColumns {
    names: BTreeSet<String>,
    format: ColumnFormat,
}

impl StatedColumns {
    /// Finds the columns, removes the ambiguities that the format resolves, and collects the columns that contradict it.
    pub(super) fn find(
        mapping: &Mapping,
        findings: &mut Findings,
        missing: &mut MissingSettings,
    ) -> Self {
        let format = mapping.stated_format().clone();
        if format == ColumnFormat::default() {
            return Self { names: BTreeSet::new(), format };
        }
        if format.date.as_ref().is_some_and(|pattern| is_digits(pattern)) {
            missing.problems.push(
                "file.date: this pattern would turn other columns' numbers into dates too"
                    .to_owned(),
            );
            missing.sections.push(format.to_section("NAME"));
        }
        // A survey ignores the further keys of JSON lines, so one row with many keys could deny other columns their format.
        if findings.dialect.is_none() && findings.columns.len() >= MAX_KEYS {
            missing.problems.push(format!("file: `decimal` and `date` apply to fewer than {MAX_KEYS} columns, so state each column's format"));
            missing.sections.push(format.to_section("NAME"));
        }
        let declared = mapping.declared_formats();
        let is_open = |name: &&String| {
            !declared.contains_key(&column_key(name)) && !findings.typed.contains(*name)
        };
        let names: BTreeSet<String> = findings.columns.iter().filter(is_open).cloned().collect();
        for name in names.iter().filter(|name| mapping.exposes(name) && mapping.infers_formats()) {
            if let Some(own) = find_other_format(name, &format, findings) {
                missing.problems.push(format!(
                    "{name}: its cells have a format that the file's settings do not state"
                ));
                missing.sections.push(own.to_section(name));
            }
        }
        // These are columns of texts with cells such as `250.0`, which may be codes that the stated format would merge.
        let is_text = |name: &String| {
            names.contains(name) && mapping.exposes(name) && !findings.types.contains_key(name)
        };
        for Ambiguity { column, .. } in
            findings.ambiguous_for_persons.iter().filter(|found| is_text(&found.column))
        {
            missing.problems.push(format!("{column}: some of its texts look like numbers or dates. An empty section keeps them as texts"));
            missing.sections.push(ColumnFormat::default().to_section(column));
        }
        findings
            .ambiguous
            .retain(|found| !(names.contains(&found.column) && resolves(&format, found)));
        if format.decimal.is_some() {
            let doubts = std::mem::take(&mut findings.possible_thousands);
            findings.outliers.retain(|(name, remark)| {
                !doubts.get(name).is_some_and(|doubt| remark.starts_with(doubt))
            });
        }
        Self { names, format }
    }

    /// Replaces all that was inferred about these columns. Their type is that of a column with a declared decimal mark.
    pub(super) fn declare(
        self,
        formats: &mut BTreeMap<String, ColumnFormat>,
        types: &mut BTreeMap<String, ColumnType>,
    ) {
        for name in self.names {
            types.insert(name.clone(), ColumnType::Numbers);
            formats.insert(name, self.format.clone());
        }
    }
}

/// Whether the format that is stated for a file reads the cells from which another was inferred.
pub(in crate::records) fn covers(stated: &ColumnFormat, inferred: &ColumnFormat) -> bool {
    let lacks_mark = inferred.decimal.is_some() && stated.decimal.is_none();
    let lacks_date = inferred.date.is_some() && stated.date.is_none();
    !(lacks_mark || lacks_date || inferred.truth || contradicts(inferred, stated))
}

/// Whether the format that is stated for a file settles the doubt about a column.
pub(in crate::records) fn resolves(stated: &ColumnFormat, ambiguity: &Ambiguity) -> bool {
    // The suggested pattern has the separator of the column's dates.
    let separator = if ambiguity.line.contains('/') { '/' } else { '-' };
    let orders_dates = stated.orders_day_and_month()
        && stated.date.as_ref().is_some_and(|pattern| pattern.contains(separator));
    match ambiguity.setting {
        Setting::Decimal => stated.decimal.is_some() && ambiguity.asks_for_setting,
        Setting::Date => orders_dates && ambiguity.asks_for_setting,
        Setting::FirstYear => stated.first_year.is_some(),
        Setting::Type | Setting::BooleanLetters => false,
    }
}

/// Whether a date pattern also matches whole numbers.
pub(super) fn is_digits(pattern: &str) -> bool {
    pattern.bytes().all(|byte| b"YMDhms".contains(&byte))
}

/// Returns the format that a column's cells show, if the `stated` one would misread them.
fn find_other_format(
    name: &str,
    stated: &ColumnFormat,
    findings: &Findings,
) -> Option<ColumnFormat> {
    let mut own = findings.column_formats.get(name).cloned().unwrap_or_default();
    if stated.decimal.is_some() {
        own.decimal = findings.decimals.get(name).copied();
    }
    (!covers(stated, &own)).then_some(own)
}
