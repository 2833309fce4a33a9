//! Column formats that a mapping declares. A declared format always overrides one that is inferred at registration.

use std::collections::BTreeMap;

use super::{Mapping, Unmapped};
use crate::source::column_format::ColumnFormat;
use crate::source::{ColumnType, ColumnTypes, column_key};

impl Mapping {
    /// Returns the name and declared format of each source column that has one, keyed by [`column_key`]. A format in
    /// the mapping's `[written]` section takes precedence over formats in column rules and expressions. If any two
    /// rules or expressions give a column different formats, its returned format is empty, and each rule or expression
    /// applies its own format.
    pub(crate) fn declared_formats(&self) -> BTreeMap<String, (String, ColumnFormat)> {
        let rule_formats = self.columns.values().flat_map(|rule| rule.declared_formats());
        let filter_formats = self.row_filter.iter().flat_map(|rows| rows.declared_formats());
        let mut formats = BTreeMap::new();
        for (name, format) in rule_formats.chain(filter_formats) {
            let entry = formats.entry(column_key(name));
            let (_, known) = entry.or_insert_with(|| (name.to_owned(), format.clone()));
            if *known != format {
                *known = ColumnFormat::default();
            }
        }
        let sections = self.column_formats.iter();
        formats.extend(sections.map(|(name, section_format)| {
            (column_key(name), (name.clone(), section_format.clone()))
        }));
        formats
    }

    /// Returns the column types stored at registration, except for date columns with a declared format, which must be
    /// parsed with that format only.
    pub(super) fn effective_types(&self) -> ColumnTypes {
        let (declared, mut types) =
            (self.declared_formats(), self.detected.types.clone().unwrap_or_default());
        types.retain(|name, kind| {
            *kind != ColumnType::Dates || !declared.contains_key(&column_key(name))
        });
        ColumnTypes::new(&types)
    }

    /// The type that was recorded for a source column when the dataset was registered.
    pub(crate) fn column_type(&self, column: &str) -> Option<ColumnType> {
        self.types.get(column)
    }

    /// Whether this source column can affect a job: a column rule or the row filter reads it, or the mapping keeps
    /// unmapped columns.
    pub(crate) fn exposes(&self, column: &str) -> bool {
        let key = column_key(column);
        let mut inputs =
            self.columns.values().flat_map(|rule| rule.inputs()).chain(self.filter_columns());
        self.unmapped == Unmapped::Keep || inputs.any(|input| column_key(input) == key)
    }

    /// Whether a registration may infer the formats of columns.
    pub(crate) fn infers_formats(&self) -> bool {
        self.infer_formats.unwrap_or(true)
    }

    /// Returns whether the mapping lists the columns of a folder of Parquet files.
    pub(crate) fn declares_folder_columns(&self) -> bool {
        self.folder_columns.is_some()
    }
}
