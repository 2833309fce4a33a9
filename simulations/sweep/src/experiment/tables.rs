//! Where the tables of a sweep's cells come from: a folder that is there, or a scenario that deals them out, makes them
//! up or spoils them. Then they are made once, for all cells and tasks that want the same.
//!
//! Knows no cell, and of a scenario only which parts cannot change a table.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use toml::{Table, Value};
use tributary_federation::result_key;
use tributary_job::spec::DataSpec;
use tributary_settings::LINE_FIELD;

use tributary_federation::conditions::Fault;
use tributary_federation::conditions::attacks::Attack;
use tributary_federation::error::{SimulationError, make_folder};
use tributary_federation::tables::data::DataDir;
use tributary_federation::tables::digest::{contents, digest, digest_of};
use tributary_federation::tables::own_tables::{OwnTables, is_table};
use tributary_scenario_loader::scenario::{DataSource, Scenario};

/// Parts of a scenario that change no table.
const ELSEWHERE: [&str; 3] = ["participation", "defence", "protocol"];

/// The sources of one sweep.
#[derive(Debug)]
pub struct Sources<'a> {
    /// The scenario's file: paths are relative to it.
    path: &'a Path,
    /// How many of its agencies the scenario itself takes.
    agencies: Option<&'a Value>,
    found: BTreeMap<String, Arc<Source>>,
    files: BTreeMap<PathBuf, String>,
}

/// Where the tables of some cells come from.
#[derive(Debug)]
pub struct Source {
    scenario: Scenario,
    /// Hash of all that they are made from, and the name of their folder.
    id: String,
    drawn: bool,
    digest: OnceLock<String>,
}

impl<'a> Sources<'a> {
    /// None yet.
    pub fn new(path: &'a Path, agencies: Option<&'a Value>) -> Self {
        Self { path, agencies, found: BTreeMap::new(), files: BTreeMap::new() }
    }

    /// The one of a cell that runs in this scenario, as it was read. Where tables are not spoilt, cells share them however
    /// many agencies they take: they are measured on the same records.
    pub fn of(
        &mut self,
        mut scenario: Table,
        read: &Scenario,
    ) -> Result<Arc<Source>, SimulationError> {
        let spoilt = read.conditions.attacks.iter().any(Attack::changes_records);
        let drawn = spoilt || scenario.contains_key("partition");
        ELSEWHERE.iter().for_each(|part| drop(scenario.remove(*part)));
        if !drawn {
            scenario.insert("seed".to_owned(), Value::Integer(0));
        }
        // An attack is a share of those that take part.
        if !spoilt {
            scenario.remove("attacks");
            scenario.remove("agencies");
            scenario.extend(self.agencies.map(|count| ("agencies".to_owned(), count.clone())));
        }
        let wrong = |e: toml::ser::Error| SimulationError::Settings(e.to_string());
        let text = toml::to_string(&scenario).map_err(wrong)?;
        if let Some(source) = self.found.get(&text) {
            return Ok(Arc::clone(source));
        }
        let read = parse(&text, self.path)?;
        // Tables that agencies' readers do not take as they are have copies.
        let copied = |own: &OwnTables| !own.are_plain(&read.job);
        let drawn = drawn || matches!(&read.source, DataSource::Folder(own) if copied(own));
        let mut parts = vec![result_key::KEY_VERSION.to_owned(), text.clone()];
        let job = serde_json::to_string(&(&read.job.agencies, &read.job.data));
        parts.push(job.map_err(SimulationError::settings)?);
        if drawn {
            self.read_files(&scenario, &read, &mut parts)?;
        }
        let parts: Vec<&[u8]> = parts.iter().map(String::as_bytes).collect();
        let id = tributary_secagg::hash("tributary/sweep/tables/v2", &parts).to_string();
        let source = Arc::new(Source { scenario: read, id, drawn, digest: OnceLock::new() });
        self.found.insert(text, Arc::clone(&source));
        Ok(source)
    }

    /// Adds hashes of the files that a scenario names.
    fn read_files(
        &mut self,
        scenario: &Table,
        read: &Scenario,
        hashes: &mut Vec<String>,
    ) -> Result<(), SimulationError> {
        let folder = self.path.parent().unwrap_or(Path::new("."));
        let values = scenario.iter().filter(|(name, _)| *name != "job").map(|(_, value)| value);
        for path in values.flat_map(texts).map(|text| folder.join(text)) {
            if let Some(known) = self.files.get(&path) {
                hashes.push(known.clone());
            } else if is_table(&path) {
                let bytes = contents(&path)?;
                let hash = tributary_secagg::hash("tributary/sweep/file/v1", &[&bytes]).to_string();
                hashes.push(hash.clone());
                self.files.insert(path, hash);
            }
        }
        if let DataSource::Folder(own) = &read.source {
            hashes.push(digest_of(own.paths(&read.job.agencies))?);
        }
        Ok(())
    }
}

impl Source {
    /// Agencies that are lost for a while.
    pub fn faults(&self) -> &[Fault] {
        &self.scenario.conditions.faults
    }

    /// As [`Scenario::explained`].
    pub fn explained(&self, error: SimulationError, spec: &DataSpec) -> SimulationError {
        self.scenario.explained(error, spec)
    }

    /// Hash of the tables, or of all that they are made from.
    pub fn digest(&self, out: &Path) -> Result<String, SimulationError> {
        if self.drawn {
            return Ok(self.id.clone());
        }
        if let Some(known) = self.digest.get() {
            return Ok(known.clone());
        }
        let found = digest(&self.data(out)?, &self.scenario.job.agencies)?;
        Ok(self.digest.get_or_init(|| found).clone())
    }

    /// The tables. What is not there yet is made below `out`, by whoever comes first; others wait for it.
    pub fn data(&self, out: &Path) -> Result<DataDir, SimulationError> {
        let data = self.found_or_made(out)?.with_assets(self.scenario.assets.as_deref());
        Ok(match &self.scenario.source {
            DataSource::Partition(partition) => data.of_persons(partition.keep_together.clone()),
            _ => data,
        })
    }

    fn found_or_made(&self, out: &Path) -> Result<DataDir, SimulationError> {
        if let DataSource::Folder(own) = &self.scenario.source
            && !self.drawn
        {
            return own.check(&self.scenario.job.agencies).map(|()| own.as_it_is());
        }
        let folder = out.join("tables");
        make_folder(&folder)?;
        let (place, path) = (folder.join(&self.id), folder.join(format!("{}.lock", self.id)));
        if place.is_dir() {
            return Ok(DataDir::new(place));
        }
        let lock = File::create(&path).map_err(SimulationError::io(&path))?;
        // The system lets go of it when its holder ends, however that ends. On a file system without locks several make
        // the same tables, which costs their time and nothing else.
        let _ = lock.lock();
        if place.is_dir() {
            drop(fs::remove_file(&path));
            return Ok(DataDir::new(place));
        }
        let making = tempfile::Builder::new().suffix(".part").tempdir_in(&folder);
        let making = making.map_err(SimulationError::io(&folder))?;
        let made = self.scenario.data(making.path())?;
        if !made.root().starts_with(making.path()) {
            return Ok(made);
        }
        match fs::rename(made.root(), &place) {
            Err(error) if !place.is_dir() => return Err(SimulationError::io(&place)(error)),
            _ => drop(fs::remove_file(&path)),
        }
        Ok(DataDir::new(place))
    }
}

/// Reads a scenario whose text nobody has seen: lines in it say nothing.
pub fn parse(text: &str, path: &Path) -> Result<Scenario, SimulationError> {
    Scenario::parse(text, path).map_err(|error| match error {
        SimulationError::Scenario { path, problem } if problem.starts_with(LINE_FIELD) => {
            let what = problem.split_once(": ").map_or(problem.as_str(), |(_, what)| what);
            SimulationError::Scenario { path, problem: what.to_owned() }
        }
        error => error,
    })
}

/// Every text in a value.
fn texts(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(all) => all.iter().flat_map(texts).collect(),
        Value::Table(table) => table.iter().flat_map(|(_, value)| texts(value)).collect(),
        _ => Vec::new(),
    }
}
