//! Converts the format of a simulation's tables to the reading rules of its model file, and back.
//!
//! This module reads no row of a table.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::json;
use tributary_catalogue::{Codebook, ColumnCard};
use tributary_data::mapping::CardRules;
use tributary_data::source::column_key;
use tributary_data::source::survey::Notation;
use tributary_job::spec::DataSpec;
use tributary_model_files::export::read_metadata;
use tributary_model_files::provenance::MODEL;
use tributary_model_files::reading::{ReadingRules, column_names};

use super::{LocalRecords, TableFormat};
use crate::error::{SimulationError, write_file};

/// The summary of a run. Up to release 0.6.0, only this file had the format of the run's tables.
const SUMMARY: &str = "summary.json";

impl TableFormat {
    /// Returns the rules for a model that reads `data`. `formats` and `notations` are those of its training tables, with
    /// their cards. The row filter and the rules of other columns are left out, because they may quote cells and change no
    /// prediction.
    pub fn to_reading_rules(
        formats: &[Self],
        notations: &[Notation],
        data: &DataSpec,
    ) -> ReadingRules {
        let cards: Vec<Codebook> =
            formats.iter().map(|format| format.card.clone().unwrap_or_default()).collect();
        let keys: BTreeSet<String> =
            column_names(data).iter().map(|name| column_key(name)).collect();
        let mut settings = Self {
            rows: None,
            period_filter: None,
            trained: Vec::new(),
            ..formats.first().cloned().unwrap_or_default()
        };
        // The notations hold the date pattern, under a key that earlier releases ignore.
        settings.options.file.date = None;
        settings.options.file.first_year = None;
        settings.columns.retain(|name, _| keys.contains(&column_key(name)));
        let mapping = settings.mapping(&Default::default()).unwrap_or_default();
        let sources = column_names(data).into_iter().flat_map(|name| mapping.inputs(&name));
        let sources: BTreeSet<String> = sources.map(|name| column_key(&name)).collect();
        settings.other_rules.retain(|key, _| key == "written");
        if let Some(toml::Value::Table(formats)) = settings.other_rules.get_mut("written") {
            formats.retain(|name, _| sources.contains(&column_key(name)));
        }
        // Listed values keep rows from being skipped.
        let card = settings.card.take().filter(|_| settings.options.file.skip_rows.is_some());
        for (name, column) in card.unwrap_or_default().columns {
            if keys.contains(&column_key(&name)) && !CardRules::changes_cells(&column) {
                let listed = ColumnCard { category: column.category, ..ColumnCard::default() };
                settings.card.get_or_insert_default().columns.insert(name, listed);
            }
        }
        let tables = (settings != Self::default()).then(|| json!(settings));
        let notations =
            notations.iter().map(|table| table.clone().retaining(|key| keys.contains(key)));
        // The model does not say which agency has which notation.
        let notations: BTreeSet<String> = notations.map(|table| json!(table).to_string()).collect();
        let notations =
            (!notations.is_empty()).then(|| format!("[{}]", Vec::from_iter(notations).join(",")));
        ReadingRules { tables, notations, ..ReadingRules::from_cards(data, &cards) }
    }

    /// Returns the format in which a model with these `rules` expects `table`. If the model's file has none, the summary in
    /// its `folder` supplies them. The tables that a run wrote into its own folder are already converted.
    ///
    /// # Errors
    /// If the rules have an invalid setting.
    pub fn from_reading_rules(
        rules: Option<&ReadingRules>,
        folder: &Path,
        table: &Path,
    ) -> Result<Self, SimulationError> {
        let summary = folder.join(SUMMARY);
        let paths = table.canonicalize().ok().zip(folder.join("data").canonicalize().ok());
        if summary.is_file() && paths.is_some_and(|(table, data)| table.starts_with(data)) {
            return Ok(Self::default());
        }
        let Some(rules) = rules else {
            let settings = read_json(&summary)
                .and_then(|run| serde_json::from_value(run.get("tables")?.clone()).ok());
            return Ok(settings.unwrap_or_default());
        };
        let refuse = |problem: String| {
            SimulationError::Settings(format!(
                "the model's reading rules are invalid ({problem}): export it again, or upgrade Tributary"
            ))
        };
        let settings = rules.tables.clone().map(serde_json::from_value::<Self>).transpose();
        let settings = settings.map_err(|error| refuse(error.to_string()))?.unwrap_or_default();
        settings.check().map_err(refuse)?;
        // The numbers and dates of a pooled table are already converted.
        let notations = rules.notations.as_deref().filter(|_| !notations_path(table).exists());
        let notations = notations.map(serde_json::from_str::<Vec<Notation>>).transpose();
        let notations = notations.map_err(|error| refuse(error.to_string()))?.unwrap_or_default();
        notations.iter().try_for_each(Notation::check).map_err(refuse)?;
        Ok(settings.with_columns_of(&rules.card).with_notations(notations))
    }

    /// Like [`Self::from_reading_rules`], for the model in `folder`. A pretrained model has the default format.
    ///
    /// # Errors
    /// If the model's rules are invalid.
    pub fn from_model_folder(folder: &Path, table: &Path) -> Result<Self, SimulationError> {
        let metadata = read_metadata(&folder.join(MODEL)).unwrap_or_default();
        let rules = ReadingRules::from_metadata(&metadata)
            .map_err(|error| SimulationError::results(folder, error))?;
        Self::from_reading_rules(rules.as_ref(), folder, table)
    }

    /// Lets the notations of the model in `folder` settle what `table` leaves ambiguous.
    ///
    /// # Errors
    /// If the model's rules are invalid.
    pub fn with_notations_of(self, folder: &Path, table: &Path) -> Result<Self, SimulationError> {
        Ok(self.with_notations(Self::from_model_folder(folder, table)?.trained))
    }

    /// Adds the columns of `card` to the descriptions, in place of those that it describes.
    #[must_use]
    pub fn with_columns_of(mut self, card: &Codebook) -> Self {
        let rules = CardRules::new(card);
        for (name, column) in card.columns.iter().filter(|(name, _)| rules.describes(name)) {
            let columns = &mut self.card.get_or_insert_default().columns;
            columns.retain(|other, _| card.columns.contains_key(other) || !rules.describes(other));
            columns.insert(name.clone(), column.clone());
        }
        self
    }

    /// Returns the descriptions of the columns that no card beside a table describes.
    pub fn fallback_card(&self) -> Option<&Codebook> {
        self.card.as_ref()
    }

    /// Notes beside a `pooled` table, whose cells are already converted, how its `sources` were read.
    pub(crate) fn record_sources(
        &self,
        pooled: &Path,
        sources: &[&LocalRecords],
    ) -> Result<(), SimulationError> {
        let notations = Vec::from_iter(sources.iter().map(|file| &file.notation));
        write_file(&notations_path(pooled), json!(notations).to_string().as_bytes())?;
        let settings = self.clone().with_notations(Vec::new());
        let with_card =
            |file: &&LocalRecords| settings.clone().with_card_of(&[file.path().to_owned()]);
        let formats: Vec<Self> = sources.iter().map(with_card).collect();
        let path = sources_path(pooled);
        if !path.exists() && formats.iter().all(|format| *format == Self::default()) {
            return Ok(());
        }
        write_file(&path, json!(formats).to_string().as_bytes())
    }

    /// Returns the formats of the files from which `table` was pooled, with this format's further rules. For any other table,
    /// the result is this format.
    pub fn into_source_formats(self, table: &Path) -> Vec<Self> {
        let recorded = read_json(&sources_path(table))
            .and_then(|list| serde_json::from_value::<Vec<Self>>(list).ok());
        let Some(mut formats) = recorded else { return vec![self] };
        for format in &mut formats {
            format.options.missing.extend(self.options.missing.iter().cloned());
            format.columns.extend(self.columns.clone());
            for (name, column) in self.card.iter().flat_map(|card| &card.columns) {
                let own = format.card.get_or_insert_default();
                if own.column(name).is_none() {
                    own.columns.insert(
                        name.clone(),
                        ColumnCard { category: None, number: None, ..column.clone() },
                    );
                }
            }
        }
        formats
    }
}

impl LocalRecords {
    /// Returns the notations of the files from which this table was pooled, or else its own.
    pub fn source_notations(&self) -> Vec<Notation> {
        let recorded = read_json(&notations_path(self.path()))
            .and_then(|list| serde_json::from_value::<Vec<Notation>>(list).ok());
        // Tables that were pooled as texts have no notation.
        let is_known = |list: &Vec<Notation>| list.iter().any(|one| *one != Notation::default());
        recorded.filter(is_known).unwrap_or_else(|| vec![self.notation.clone()])
    }
}

/// Reads a table in the first of three candidate formats that gives no error.
///
/// # Errors
/// If `read` fails for every format.
pub fn read_in_any_format<T>(
    [first, others @ ..]: &[TableFormat; 3],
    mut read: impl FnMut(&TableFormat) -> Result<T, SimulationError>,
) -> Result<T, SimulationError> {
    let mut found = read(first);
    for format in others.iter().filter(|format| *format != first) {
        // If the error asks for a format setting, which the next format may supply, use the next format's result even
        // if it is an error too.
        let asks_for_setting = match &found {
            Err(SimulationError::TableSetting { .. }) => true,
            Err(SimulationError::Data(_)) => false,
            _ => break,
        };
        let next = read(format);
        if asks_for_setting || next.is_ok() {
            found = next;
        }
    }
    found
}

fn sources_path(pooled: &Path) -> PathBuf {
    pooled.with_extension("sources.json")
}

fn notations_path(pooled: &Path) -> PathBuf {
    pooled.with_extension("notations.json")
}

fn read_json(path: &Path) -> Option<serde_json::Value> {
    serde_json::from_slice(&std::fs::read(path).ok()?).ok()
}
