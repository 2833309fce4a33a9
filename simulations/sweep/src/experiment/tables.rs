//! Provides the data tables for a sweep's cells (combinations of settings), from an existing folder or from a scenario
//! that partitions, generates or poisons tables. Derived tables are built once and shared by all cells that need the
//! same tables, even if the cells run in separate processes on a cluster.
//!
//! This module does not depend on the `Cell` type. It only needs to know which scenario sections cannot affect tables.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use toml::{Table, Value};
use tributary_federation::result_key;
use tributary_federation::tables::partition::{TestRecords, UsedColumns};
use tributary_job::spec::DataSpec;
use tributary_settings::LINE_FIELD;

use tributary_federation::conditions::Fault;
use tributary_federation::conditions::attacks::Attack;
use tributary_federation::error::{SimulationError, make_folder};
use tributary_federation::tables::data::DataDir;
use tributary_federation::tables::digest::{contents, digest, digest_files};
use tributary_federation::tables::user_tables::{TableFormat, UserTables, is_table};
use tributary_scenario_loader::scenario::{DataSource, Scenario};

/// The scenario sections that do not affect the data tables.
const NON_DATA_SECTIONS: [&str; 3] = ["participation", "defence", "protocol"];

/// The data sources of one sweep.
#[derive(Debug)]
pub struct Sources<'a> {
    /// The scenario's file. Paths in the scenario are relative to this file's folder.
    path: &'a Path,
    /// The base scenario's `agencies` setting, before any `[[vary]]` override.
    agencies: Option<&'a Value>,
    by_scenario: BTreeMap<(String, UsedColumns), Arc<Source>>,
    file_hashes: BTreeMap<PathBuf, String>,
}

/// A data source that several cells may share. Its tables are called derived (`is_derived`) if they are partitioned,
/// poisoned or converted.
#[derive(Debug)]
pub struct Source {
    scenario: Scenario,
    /// Hash of all inputs of the tables, which also names their folder.
    id: String,
    is_derived: bool,
    digest: OnceLock<String>,
}

impl<'a> Sources<'a> {
    /// Creates an empty set of sources.
    pub fn new(path: &'a Path, agencies: Option<&'a Value>) -> Self {
        Self { path, agencies, by_scenario: BTreeMap::new(), file_hashes: BTreeMap::new() }
    }

    /// Returns the source for a cell with this scenario, whose job reads the `used` columns. Unless tables are poisoned, cells with different numbers of
    /// agencies share the same tables, so that all are evaluated on the same records.
    pub fn source_for(
        &mut self,
        mut scenario: Table,
        parsed: &Scenario,
        used: UsedColumns,
    ) -> Result<Arc<Source>, SimulationError> {
        let is_poisoned = parsed.conditions.attacks.iter().any(Attack::changes_records);
        let is_derived = is_poisoned || scenario.contains_key("partition");
        NON_DATA_SECTIONS.iter().for_each(|part| drop(scenario.remove(*part)));
        // Use a fixed seed for tables that are neither partitioned nor poisoned, so that cells with different seeds
        // share them.
        if !is_derived {
            scenario.insert("seed".to_owned(), Value::Integer(0));
        }
        // Attackers are a share of the participating agencies, so poisoned tables depend on the number of agencies.
        if !is_poisoned {
            scenario.remove("attacks");
            scenario.remove("agencies");
            scenario.extend(self.agencies.map(|count| ("agencies".to_owned(), count.clone())));
        }
        let settings_error = |e: toml::ser::Error| SimulationError::Settings(e.to_string());
        let text = toml::to_string(&scenario).map_err(settings_error)?;
        // Tables are copied with only the columns that their cells read, and the one that keeps a person's rows together.
        let person = scenario.get("partition").and_then(|partition| partition.get("keep_together"));
        let person = person.and_then(Value::as_str).map(str::to_owned);
        let key = (text.clone(), used.with(&person));
        if let Some(source) = self.by_scenario.get(&key) {
            return Ok(Arc::clone(source));
        }
        let mut parsed = parse(&text, self.path)?;
        parsed.other_columns = key.1.beyond(&UsedColumns::of(&parsed.job.data));
        // Tables that need format conversion are copied.
        let needs_conversion = |own_tables: &UserTables| !own_tables.are_plain(&parsed.job);
        let is_derived = is_derived
            || matches!(&parsed.source, DataSource::Folder(own_tables) if needs_conversion(own_tables));
        let mut parts = vec![result_key::KEY_VERSION.to_owned(), text.clone()];
        let job = serde_json::to_string(&(&parsed.job.agencies, &parsed.job.data));
        parts.push(job.map_err(SimulationError::settings)?);
        if is_derived {
            self.hash_input_files(&scenario, &parsed, &mut parts)?;
            parts.extend(parsed.other_columns.iter().cloned());
        }
        let parts: Vec<&[u8]> = parts.iter().map(String::as_bytes).collect();
        let id = tributary_secagg::hash("tributary/sweep/tables/v2", &parts).to_string();
        let source = Arc::new(Source { scenario: parsed, id, is_derived, digest: OnceLock::new() });
        self.by_scenario.insert(key, Arc::clone(&source));
        Ok(source)
    }

    /// Adds hashes of the files that a scenario names.
    fn hash_input_files(
        &mut self,
        scenario: &Table,
        parsed: &Scenario,
        hashes: &mut Vec<String>,
    ) -> Result<(), SimulationError> {
        let folder = self.path.parent().unwrap_or(Path::new("."));
        let values = scenario.iter().filter(|(name, _)| *name != "job").map(|(_, value)| value);
        for path in values.flat_map(collect_strings).map(|text| folder.join(text)) {
            if let Some(cached) = self.file_hashes.get(&path) {
                hashes.push(cached.clone());
            } else if is_table(&path) || (path.is_dir() && parsed.inputs().contains(&path)) {
                let bytes = contents(&path)?;
                let hash = tributary_secagg::hash("tributary/sweep/file/v1", &[&bytes]).to_string();
                hashes.push(hash.clone());
                self.file_hashes.insert(path, hash);
            }
        }
        if let DataSource::Folder(own_tables) = &parsed.source {
            hashes.push(digest_files(own_tables.paths(&parsed.job.agencies))?);
        }
        // A card changes the derived tables if it changes how cells are read.
        let with_cards =
            parsed.inputs().into_iter().map(|table| TableFormat::default().with_card_of(&[table]));
        let formats = with_cards.chain(parsed.table_format().map(TableFormat::only_card));
        hashes.extend(formats.filter_map(|format| format.section()));
        Ok(())
    }
}

impl Source {
    /// Returns the scenario's scheduled crashes.
    pub fn faults(&self) -> &[Fault] {
        &self.scenario.conditions.faults
    }

    /// Returns the value that other frameworks would give the `alpha` of this source's partition, if theirs differs.
    pub fn convention_note(&self) -> Option<String> {
        let DataSource::Partition(partition) = &self.scenario.source else { return None };
        partition.convention_note(&self.scenario.job)
    }

    /// As [`Scenario::explain_error`].
    pub fn explain_error(&self, error: SimulationError, spec: &DataSpec) -> SimulationError {
        self.scenario.explain_error(error, spec)
    }

    /// Returns a hash of the tables or, for derived tables, of their inputs.
    pub fn digest(&self, out: &Path) -> Result<String, SimulationError> {
        if self.is_derived {
            return Ok(self.id.clone());
        }
        if let Some(cached) = self.digest.get() {
            return Ok(cached.clone());
        }
        let found = digest(&self.data(out)?, &self.scenario.job.agencies)?;
        Ok(self.digest.get_or_init(|| found).clone())
    }

    /// Returns the tables. The first process to need missing tables builds them below `out`, while others wait.
    pub fn data(&self, out: &Path) -> Result<DataDir, SimulationError> {
        let data = self.find_or_build(out)?.with_assets(self.scenario.assets.as_deref());
        Ok(match &self.scenario.source {
            DataSource::Partition(partition) => {
                let is_held_out = matches!(partition.test, TestRecords::Share(_));
                data.with_person_column(partition.keep_together.clone())
                    .with_held_out_test(is_held_out)
            }
            _ => data,
        })
    }

    fn find_or_build(&self, out: &Path) -> Result<DataDir, SimulationError> {
        if let DataSource::Folder(own_tables) = &self.scenario.source
            && !self.is_derived
        {
            return own_tables
                .check(&self.scenario.job.agencies)
                .map(|()| own_tables.original_dir());
        }
        let folder = out.join("tables");
        make_folder(&folder)?;
        let (destination, path) = (folder.join(&self.id), folder.join(format!("{}.lock", self.id)));
        if destination.is_dir() {
            return Ok(DataDir::new(destination));
        }
        let lock = File::create(&path).map_err(SimulationError::io(&path))?;
        // The operating system releases the lock even if its holder crashes. If the file system does not support locks,
        // several processes may build the same tables, which only wastes time.
        let _ = lock.lock();
        if destination.is_dir() {
            drop(fs::remove_file(&path));
            return Ok(DataDir::new(destination));
        }
        let staging = tempfile::Builder::new().suffix(".part").tempdir_in(&folder);
        let staging = staging.map_err(SimulationError::io(&folder))?;
        let built = self.scenario.data(staging.path())?;
        if !built.root().starts_with(staging.path()) {
            return Ok(built);
        }
        match fs::rename(built.root(), &destination) {
            Err(error) if !destination.is_dir() => {
                return Err(SimulationError::io(&destination)(error));
            }
            _ => drop(fs::remove_file(&path)),
        }
        Ok(DataDir::new(destination))
    }
}

/// Parses a generated scenario text. Errors omit line numbers, which would mean nothing to the user.
pub fn parse(text: &str, path: &Path) -> Result<Scenario, SimulationError> {
    Scenario::parse(text, path).map_err(|error| match error {
        SimulationError::Scenario { path, problem } if problem.starts_with(LINE_FIELD) => {
            let message = problem.split_once(": ").map_or(problem.as_str(), |(_, message)| message);
            SimulationError::Scenario { path, problem: message.to_owned() }
        }
        error => error,
    })
}

/// Returns all strings in a TOML value, recursively.
fn collect_strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(all) => all.iter().flat_map(collect_strings).collect(),
        Value::Table(table) => table.iter().flat_map(|(_, value)| collect_strings(value)).collect(),
        _ => Vec::new(),
    }
}
