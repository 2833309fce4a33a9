//! A scenario: one TOML file that specifies a job, its data, and any faults or attacks.
//!
//! This module parses and validates scenarios and prepares their tables, but does not run them. Paths are relative to
//! the scenario's own folder.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Deserialize;
use tributary_data::Assets;
use tributary_data::card_file::find_card;
use tributary_data::source::{Content, Description, Folder, Pattern, ReadOptions, column_key};
use tributary_federation::conditions::attacks::{self, Attack, AttackSection};
use tributary_federation::conditions::canaries::Canaries;
use tributary_federation::conditions::defence::Defence;
use tributary_federation::conditions::participation::Participation;
use tributary_federation::conditions::{Conditions, Fault, Protocol};
use tributary_federation::error::{SimulationError, read_text};
use tributary_federation::tables::data::{ASSETS, DataDir};
use tributary_federation::tables::partition::{Partition, PartitionSection, UsedColumns};
use tributary_federation::tables::synthetic::Synthetic;
use tributary_federation::tables::synthetic_income::SyntheticIncome;
use tributary_federation::tables::synthetic_text::SyntheticText;
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::{NumberColumns, TableFormat, UserTables};
use tributary_job::spec::{DataSpec, SpecError};
use tributary_job::{JobSpec, WrittenJob};
use tributary_messages::{note, warning};
use tributary_pinning::ResolvedJob;
use tributary_process::shell::quoted;
use tributary_settings::keys_of;

use crate::keys::{find_sweep_key, misplaced_job_key_advice};

/// A checked scenario.
#[derive(Debug, Clone, PartialEq)]
pub struct Scenario {
    /// The columns that the copied tables need besides those of the job, because a sweep varies the job.
    pub other_columns: Vec<String>,
    /// The job file, with the scenario's overrides applied.
    pub written: WrittenJob,
    /// The job to run. Until [`Self::choose_hyperparameters`], it is the [outline](WrittenJob::outline) of `written`.
    pub job: JobSpec,
    /// Where the job was read from.
    pub job_path: PathBuf,
    /// Where the records come from.
    pub source: DataSource,
    /// Seed of every random choice in the run. Seeded noise provides no privacy, so it is only for simulations.
    pub seed: u64,
    /// The protocol, faults, participation, attacks and defence.
    pub conditions: Conditions,
    /// Canaries to plant in the agencies' texts.
    pub canaries: Option<Canaries>,
    /// The folder of the job's tokenizer and base model, if it is not `assets` beside the agencies' tables.
    pub assets: Option<PathBuf>,
    /// The original text of the scenario file.
    pub text: String,
}

/// Where the records come from.
#[derive(Debug, Clone, PartialEq)]
pub enum DataSource {
    /// A folder of tables.
    Folder(UserTables),
    /// One table, which is first partitioned into the results folder.
    Partition(Partition),
    /// Synthetic tables, which are first written to the results folder.
    Synthetic(Synthetic),
    /// A synthetic text corpus.
    SyntheticText(SyntheticText),
    /// Synthetic income data.
    SyntheticIncome(SyntheticIncome),
}

impl DataSource {
    /// Gives a job the key that it would get from agencies which have confirmed the identifier of these tables.
    pub fn choose_key(&self, job: &mut WrittenJob) {
        let identifiers = match self {
            Self::Folder(tables) => {
                let identifier = |table: &PathBuf| {
                    find_identifier(table, None).or_else(|| {
                        find_identifier(&table.with_file_name(format!("{}.csv", job.dataset)), None)
                    })
                };
                tables.paths(&job.agencies).iter().map(identifier).collect()
            }
            Self::Partition(partition) => {
                vec![
                    find_identifier(
                        &partition.table,
                        partition.format.options.file.pattern.as_ref()
                    );
                    job.agencies.len()
                ]
            }
            _ => Vec::new(),
        };
        let identifiers: BTreeMap<_, _> = job.agencies.iter().cloned().zip(identifiers).collect();
        job.choose_simulated_key(|agency| identifiers.get(agency)?.as_deref());
    }

    /// Marks those of several targets that no agency's table has. A simulated agency offers the columns of its table.
    ///
    /// # Errors
    /// As [`WrittenJob::apply_offers`].
    pub fn apply_offers(&self, job: &mut WrittenJob) -> Result<(), SpecError> {
        let (agencies, numbers) = (job.agencies.clone(), NumberColumns::from_spec(&job.data));
        let tables = match self {
            _ if !job.data.label.has_targets() => Vec::new(),
            Self::Folder(tables) => tables
                .paths(&agencies)
                .into_iter()
                .zip(tables.training_formats(&agencies))
                .collect(),
            Self::Partition(partition) => vec![(partition.table.clone(), partition.format.clone())],
            _ => Vec::new(),
        };
        // An unreadable table is reported when its rows are read.
        let read_names = |(path, format): &(PathBuf, TableFormat)| {
            let file = format.detect_file_format(path, &numbers).ok()?;
            Some(TextTable::open(&file).ok()?.names().to_vec())
        };
        let columns: Vec<_> = tables.iter().map(read_names).collect();
        job.apply_offers(|agency| {
            let at = agencies.iter().position(|own| own == agency)?;
            columns.get(at).or(columns.first())?.clone()
        })?;
        // No approval depends on them here, and a sweep may change the agencies.
        job.data.absent_targets.clear();
        Ok(())
    }
}

/// Returns the column that identifies a table's records. An invalid card is reported when the table is read.
fn find_identifier(table: &Path, pattern: Option<&Pattern>) -> Option<String> {
    let card = find_card(table).ok()?;
    let of_folder = || {
        let found = Description::new(table, pattern)
            .ok()
            .filter(|found| found.format.has_file_per_record())?;
        let mut options = ReadOptions { format: found.format, ..ReadOptions::from_path(table) };
        options.part.pattern = found.pattern;
        Some(Folder::with_options(table, Content::Texts, &options).ok()?.distinct_column())
    };
    card.as_ref()
        .and_then(|card| card.codebook.identifier())
        .map(str::to_owned)
        .or_else(|| of_folder().map(str::to_owned))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScenarioFile {
    job: PathBuf,
    data: Option<PathBuf>,
    synthetic: Option<Synthetic>,
    synthetic_text: Option<SyntheticText>,
    synthetic_income: Option<SyntheticIncome>,
    partition: Option<PartitionSection>,
    tables: Option<TableFormat>,
    assets: Option<PathBuf>,
    seed: u64,
    rounds: Option<u32>,
    agencies: Option<usize>,
    #[serde(default)]
    protocol: Protocol,
    #[serde(default)]
    faults: Vec<Fault>,
    #[serde(default)]
    participation: Participation,
    #[serde(default)]
    attacks: Vec<AttackSection>,
    #[serde(alias = "defense")]
    defence: Option<Defence>,
    canaries: Option<Canaries>,
}

impl Scenario {
    /// Returns whether a top-level key is a scenario's. `data` and `agencies`, which a job has too, count as the job's.
    pub fn owns_key(key: &str) -> bool {
        keys_of::<ScenarioFile>().contains(&key) && !keys_of::<JobSpec>().contains(&key)
    }

    /// Reads a scenario and the job it names.
    ///
    /// # Errors
    /// If a file is unreadable or invalid. The message names the file, the setting and its valid values.
    pub fn load(path: &Path) -> Result<Self, SimulationError> {
        let mut scenario = Self::parse(&read_text(path)?, path)?;
        let applied = scenario.conditions.apply_to_job(&mut scenario.job);
        applied.map_err(|problem| SimulationError::Scenario { path: path.to_owned(), problem })?;
        Ok(scenario)
    }

    /// Parses the text of the scenario at `path` without applying its conditions to the job. The caller may modify the
    /// job, and must then call [`Conditions::apply_to_job`].
    ///
    /// # Errors
    /// If the scenario or its job is invalid. The message names the file, the setting and its valid values.
    pub fn parse(text: &str, path: &Path) -> Result<Self, SimulationError> {
        let refuse = |problem: String| SimulationError::Scenario { path: path.to_owned(), problem };
        let file: ScenarioFile = tributary_settings::read(text).map_err(|e| {
            let sweep_advice = find_sweep_key(text).map(|key| {
                format!(
                    "{key}: is a sweep setting: run this file with `tributary sweep {}`",
                    quoted(path)
                )
            });
            refuse(
                sweep_advice
                    .or_else(|| misplaced_job_key_advice(text))
                    .unwrap_or_else(|| e.to_string()),
            )
        })?;
        let folder = path.parent().unwrap_or(Path::new("."));
        let job_path = folder.join(&file.job);
        let (mut job, base) = job_with_base(&job_path)?;
        let (base_model_folder, release) = base.map(|base| (base.folder, base.release)).unzip();
        let start = release.flatten().map(Arc::new);
        if job.from_job.is_some() && start.is_none() {
            let problem = "from_job: a simulation needs the earlier model's files: use the unpinned job file, whose \
                model.base names their folder";
            return Err(SimulationError::Job { path: job_path, problem: problem.to_owned() });
        }
        if let Some(synthetic) = &file.synthetic {
            synthetic.check(job.agencies.len()).map_err(refuse)?;
        }
        if let Some(corpus) = &file.synthetic_text {
            corpus.check(job.agencies.len()).map_err(refuse)?;
        }
        if let Some(people) = &file.synthetic_income {
            people.check(&job.agencies).map_err(refuse)?;
        }
        if let Some(partition) = &file.partition {
            if partition.has_agencies() && file.agencies.is_some() {
                let text = "agencies: [partition] also sets the number of agencies: remove one of the two settings";
                return Err(refuse(text.into()));
            }
            partition.name_agencies(&mut job).map_err(refuse)?;
        }
        override_job(&mut job, file.rounds, file.agencies).map_err(refuse)?;
        if file.tables.is_some() && file.data.is_none() && file.partition.is_none() {
            let text = "tables: describes the format of your own tables, but this scenario generates its tables";
            return Err(refuse(text.into()));
        }
        let mut format = file.tables.unwrap_or_default();
        if file.data.is_some() || file.partition.is_some() {
            let mut tables =
                Vec::from_iter(file.partition.iter().map(|one| folder.join(&one.table)));
            if let Some(data) = &file.data {
                let found = UserTables::new(folder.join(data), format.clone());
                for table in found.with_dataset(&job.dataset).paths(&job.agencies) {
                    tables.extend([table.with_file_name(format!("{}.csv", job.dataset)), table]);
                }
            }
            format = format.in_periods_of(&job.outline(), &tables).map_err(refuse)?;
        }
        format.check().map_err(refuse)?;
        let table = file.partition.as_ref().map(|one| &one.table).or(file.data.as_ref());
        if let Some((start, table)) = start.as_ref().zip(table) {
            format = format.with_notations_of(&start.folder, &folder.join(table))?;
        }
        let resolve = |section: PartitionSection| {
            section.resolve(&job.outline(), folder, format.clone(), file.seed)
        };
        let partition = file.partition.map(resolve);
        let sources = [
            file.data.map(|data| {
                DataSource::Folder(
                    UserTables::new(folder.join(data), format).with_dataset(&job.dataset),
                )
            }),
            file.synthetic.map(DataSource::Synthetic),
            file.synthetic_text.map(DataSource::SyntheticText),
            file.synthetic_income.map(DataSource::SyntheticIncome),
            partition.transpose().map_err(refuse)?.map(DataSource::Partition),
        ];
        let mut sources = sources.into_iter().flatten();
        let assets = file.assets.map(|assets| folder.join(assets));
        let (Some(source), None) = (sources.next(), sources.next()) else {
            let text = "data: give exactly one source: a folder, or one of the sections [synthetic], [synthetic_text], \
             [synthetic_income] and [partition]";
            return Err(refuse(text.into()));
        };
        source.choose_key(&mut job);
        source.apply_offers(&mut job).map_err(|error| refuse(error.to_string()))?;
        // Partitions go to a new folder, so look for assets beside the source table.
        let assets_beside_table = match &source {
            DataSource::Partition(partition) => {
                partition.table.parent().map(|dir| dir.join(ASSETS))
            }
            _ => None,
        };
        let assets = assets.or(base_model_folder).or(assets_beside_table);
        if let Some(assets) = &assets {
            tributary_pinning::list_stages_of_assets(&mut job, assets).map_err(refuse)?;
        }
        let (job, written) = (job.outline(), job);
        check_faults(&job, &file.faults).map_err(refuse)?;
        let attacks = file.attacks.iter().map(|attack| attack.resolve(&job, file.seed));
        let check_canaries = |canaries: &Canaries| canaries.check(&job);
        file.canaries.as_ref().map_or(Ok(()), check_canaries).map_err(refuse)?;
        let conditions = Conditions {
            protocol: file.protocol,
            faults: file.faults,
            participation: file.participation,
            attacks: attacks.collect::<Result<_, _>>().map_err(refuse)?,
            defence: file.defence,
            start,
        };
        Ok(Self {
            other_columns: Vec::new(),
            written,
            job,
            job_path,
            source,
            seed: file.seed,
            conditions,
            canaries: file.canaries,
            assets,
            text: text.to_owned(),
        })
    }

    /// Chooses the job's unset hyperparameters from the declared record counts, and describes the choices.
    pub fn choose_hyperparameters(&mut self, declared: &[u64]) -> Option<String> {
        self.job = self.conditions.resolve_job(&self.written, declared);
        let submitted = self.written.resolve(declared);
        for text in self.written.describe_ignored_settings(&submitted) {
            warning!("setting_ignored", "{text}").emit();
        }
        self.written.describe_defaults(&submitted)
    }

    /// Describes the partition, participation, attacks and defence. Faults (simulated crashes of agencies) are omitted
    /// because the job log shows them in more detail.
    #[must_use]
    pub fn describe(&self) -> Vec<String> {
        let partition = match &self.source {
            DataSource::Partition(partition) => Some(partition.describe()),
            _ => None,
        };
        let others = Conditions { faults: Vec::new(), ..self.conditions.clone() };
        let training = &self.job.training;
        let algorithm =
            training.exact_mean.then(|| format!("algorithm: {}", training.algorithm_name()));
        partition.into_iter().chain(algorithm).chain(others.describe(&self.job)).collect()
    }

    /// Returns the folder of tables. Tables that are generated, partitioned, poisoned or converted are first written
    /// below `out`.
    ///
    /// # Errors
    /// If a table is missing or cannot be written.
    pub fn data(&self, out: &Path) -> Result<DataDir, SimulationError> {
        self.data_with_notes(out, &mut |_| ())
    }

    /// Like [`Scenario::data`]. `on_note` receives notes on how the records were divided among the agencies and the
    /// test set.
    ///
    /// # Errors
    /// As [`Scenario::data`].
    pub fn data_with_notes(
        &self,
        out: &Path,
        on_note: &mut dyn FnMut(String),
    ) -> Result<DataDir, SimulationError> {
        let (agencies, generated_dir) = (&self.job.agencies, DataDir::new(out.join("data")));
        let attacks = &self.conditions.attacks;
        let is_poisoned = attacks.iter().any(Attack::changes_records) || self.canaries.is_some();
        let assets = self.assets.as_deref();
        let used = UsedColumns::of(&self.job.data).with(&self.other_columns);
        let data = match &self.source {
            DataSource::Folder(own_tables) => {
                let data = own_tables.prepare_data(&self.job, &used, generated_dir, is_poisoned)?;
                if own_tables.unsplit_tables(agencies).is_some() {
                    on_note("the folder has no test.csv, so a fifth of each agency's records is held out".to_owned());
                }
                // The tables are used in place, so return before any step that could modify the user's own folder.
                if data.root() == own_tables.original_dir().root() {
                    return Ok(data.with_assets(assets));
                }
                data
            }
            DataSource::Partition(partition) => {
                partition.write(&self.job, &used, generated_dir, on_note)?
            }
            DataSource::Synthetic(synthetic) => synthetic.write(agencies, generated_dir)?,
            DataSource::SyntheticText(corpus) => corpus.write(agencies, generated_dir)?,
            DataSource::SyntheticIncome(people) => people.write(agencies, generated_dir)?,
        };
        attacks::poison_tables(attacks, &self.job, self.seed, &data)?;
        if let Some(canaries) = &self.canaries {
            canaries.plant(&self.job, self.seed, &data)?;
        }
        Ok(data.with_assets(assets))
    }

    /// Returns the format settings of the user's tables, unless they are all defaults.
    #[must_use]
    pub fn table_format(&self) -> Option<TableFormat> {
        let format = match &self.source {
            DataSource::Folder(own_tables) => own_tables.test_format(&self.job.agencies),
            DataSource::Partition(partition) => partition.format_with_card(),
            _ => return None,
        };
        Some(format.with_notations(Vec::new())).filter(|format| *format != TableFormat::default())
    }

    /// Returns the formats of the user's training tables, with their cards; empty if the data are synthetic.
    #[must_use]
    pub fn training_formats(&self) -> Vec<TableFormat> {
        match &self.source {
            DataSource::Folder(own_tables) => own_tables.training_formats(&self.job.agencies),
            DataSource::Partition(partition) => partition.training_formats(),
            _ => Vec::new(),
        }
    }

    /// Returns the paths of the user's original tables; empty if the data are synthetic.
    pub fn inputs(&self) -> Vec<PathBuf> {
        match &self.source {
            DataSource::Folder(own_tables) => own_tables.paths(&self.job.agencies),
            DataSource::Partition(partition) => partition.tables(),
            _ => Vec::new(),
        }
    }

    /// Replaces an error about a derived table (a partitioned or converted copy) by the error in the user's original
    /// table, if that table has an error too. An error about a missing assets folder is replaced by one that gives the
    /// remedy.
    #[must_use]
    pub fn explain_error(&self, error: SimulationError, spec: &DataSpec) -> SimulationError {
        if let Some(folder) = self.assets.as_ref().filter(|folder| !folder.is_dir()) {
            let (message, folder) = (error.to_string(), folder.display().to_string());
            if message.contains(&folder) {
                return SimulationError::Data(format!(
                    "the job's tokenizer and base model are expected in {folder}, which is not a \
                     folder: put them there, or name another folder with --assets"
                ));
            }
        }
        let source_error = match &self.source {
            _ if !matches!(
                error,
                SimulationError::Data(_) | SimulationError::TableSetting { .. }
            ) =>
            {
                None
            }
            DataSource::Folder(own_tables) => {
                let assets = own_tables.original_dir().with_assets(self.assets.as_deref()).assets();
                own_tables.find_error(&self.job.agencies, spec, &assets)
            }
            DataSource::Partition(partition) => partition
                .find_error(spec, &self.assets.clone().map_or_else(Assets::none, Assets::new)),
            _ => None,
        };
        source_error.unwrap_or(error)
    }
}

/// Reads a job file, and finds the files of the base model that it names.
///
/// # Errors
/// If the file is unreadable or invalid. The message names the file, the setting and its valid values.
pub fn load_job(path: &Path) -> Result<WrittenJob, SimulationError> {
    job_with_base(path).map(|(job, _)| job)
}

/// Like [`load_job`], but also returns the job's base model, if it has one.
fn job_with_base(path: &Path) -> Result<(WrittenJob, Option<ResolvedJob>), SimulationError> {
    let found = tributary_pinning::find(path, &mut |text| note!("base_model", "{text}").emit())?;
    let text = found.as_ref().map_or_else(|| read_text(path), |found| Ok(found.text.clone()))?;
    let mut job = WrittenJob::from_toml(&text)
        .and_then(|job| job.outline().check_person_column(column_key).map(|()| job))
        .map_err(|e| SimulationError::Job { path: path.to_owned(), problem: e.to_string() })?;
    if let Some(ResolvedJob { release: Some(release), .. }) = &found {
        job.inherit_split_from(Some(&release.description.data));
        tributary_pinning::check_inputs(release, &job.data)
            .map_err(|problem| SimulationError::Job { path: path.to_owned(), problem })?;
    } else if job.from_job.is_none() {
        tributary_pinning::resolve_tensors(&mut job, path)
            .map_err(|problem| SimulationError::Job { path: path.to_owned(), problem })?;
    }
    Ok((job, found))
}

/// Applies the scenario's `rounds` and `agencies` settings to the job, and validates the result.
fn override_job(
    job: &mut WrittenJob,
    rounds: Option<u32>,
    agencies: Option<usize>,
) -> Result<(), String> {
    if let Some(rounds) = rounds {
        job.choose_rounds(rounds);
    }
    if let Some(count) = agencies {
        if count > job.agencies.len() {
            return Err(format!(
                "agencies: {count} requested, but the job lists only {}",
                job.agencies.len()
            ));
        }
        job.agencies.truncate(count);
    }
    job.validate_simulated()
        .map_err(|e| format!("with the scenario's overrides the job is not valid: {e}"))
}

fn check_faults(job: &JobSpec, faults: &[Fault]) -> Result<(), String> {
    let rounds = tributary_job::Schedule::from_spec(job, false).rounds();
    for (i, fault) in faults.iter().enumerate() {
        let Fault { agency, from_round, to_round } = fault;
        if !job.agencies.contains(agency) {
            let all = job.agencies.join(", ");
            return Err(format!("faults: agency {agency:?} is not in the job ({all})"));
        }
        if *from_round >= rounds {
            return Err(format!(
                "faults: {agency}: from_round {from_round}: the job has only {rounds} rounds"
            ));
        }
        if to_round.is_some_and(|to| to <= *from_round) {
            return Err(format!("faults: {agency}: to_round must come after from_round"));
        }
        let overlaps = |other: &&Fault| {
            let end = |f: &Fault| f.to_round.unwrap_or(u32::MAX);
            other.agency == *agency && *from_round < end(other) && other.from_round < end(fault)
        };
        if faults.iter().take(i).any(|other| overlaps(&other)) {
            return Err(format!("faults: {agency} has overlapping faults"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tributary_data::assets::file_sha256;
    use tributary_data::language::byte_pairs;

    use super::*;

    const TOY: &str = include_str!("../../scenarios/toy.toml");

    fn load(text: &str) -> Result<Scenario, SimulationError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("toy.toml");
        std::fs::write(&path, text).unwrap();
        std::fs::write(
            dir.path().join("toy-job.toml"),
            include_str!("../../scenarios/toy-job.toml"),
        )
        .unwrap();
        Scenario::load(&path)
    }

    #[test]
    fn person_column_used_as_a_feature_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("job.toml");
        let job = include_str!("../../scenarios/toy-job.toml").replace("\"record\"", "\"person\"");
        let persons = "[data]\nperson_column = \"Kind\"\n\n[data.label]";
        std::fs::write(&path, job.replace("[data.label]", persons)).unwrap();
        let error = load_job(&path).unwrap_err().to_string();
        assert!(error.contains("job.toml") && error.contains("Kind identifies"), "{error}");
    }

    /// Partitioning a table of texts does not copy the tokenizer, which is still looked up relative to the original
    /// files.
    #[test]
    fn a_split_table_of_texts_finds_its_tokenizer() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        let texts: Vec<String> = (0..200).map(|at| format!("remark {at} on a bird")).collect();
        let learned = byte_pairs::train_tokenizer(&texts, 300).unwrap();
        let row = |(at, text): (usize, &String)| format!("s{at},{text}\n");
        let rows: String = texts.iter().enumerate().map(row).collect();
        write("remarks.csv", &format!("speaker,text\n{rows}"));
        write("tokenizer.json", &learned.json);
        let sha256 = file_sha256(&dir.path().join("tokenizer.json")).unwrap();
        let characters = "kind = \"characters\"\ncharacters = \"\\n abcdefghijklmnopqrstuvwxyz.\"";
        let job = include_str!("../../scenarios/babble-job.toml");
        assert!(job.contains(characters));
        let vocabulary = learned.vocabulary;
        let file = format!("kind = \"file\"\nsha256 = \"{sha256}\"\nvocabulary = {vocabulary}");
        write("job.toml", &job.replace(characters, &file));
        let load = |keys: &str| {
            let partition = "partition = { table = \"remarks.csv\" }";
            write("s.toml", &format!("job = \"job.toml\"\nseed = 1\n{keys}\n{partition}"));
            let scenario = Scenario::load(&dir.path().join("s.toml")).unwrap();
            let data = scenario.data(&dir.path().join("out")).unwrap();
            let JobSpec { agencies, data: spec, .. } = &scenario.job;
            let read = data.load(agencies, spec).map(|tables| tables.test.len());
            read.map_err(|error| scenario.explain_error(error, spec).to_string())
        };
        // With `assets = "."`, the tokenizer is found beside the table. By default it must be in the `assets`
        // subfolder.
        assert!(load("assets = \".\"").unwrap() > 0);
        let problem = load("").unwrap_err();
        assert!(problem.contains("which is not a folder: put them there"), "{problem}");
        std::fs::create_dir(dir.path().join("assets")).unwrap();
        // The tokenizer is found by its hash, so the file's name is irrelevant.
        write("assets/any.json", &learned.json);
        assert!(load("").unwrap() > 0);
    }

    #[test]
    fn the_shipped_scenarios_are_valid() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
        let toy = Scenario::load(&folder.join("toy.toml")).unwrap();
        assert!(
            matches!(toy.source, DataSource::Synthetic(_)) && !toy.conditions.faults.is_empty()
        );
        for file_name in ["babble.toml", "gaps.toml"] {
            let scenario = Scenario::load(&folder.join(file_name)).unwrap();
            assert!(matches!(scenario.source, DataSource::SyntheticText(_)));
        }
        let income = Scenario::load(&folder.join("states.toml")).unwrap();
        assert!(matches!(income.source, DataSource::SyntheticIncome(_)));
        let backdoor = Scenario::load(&folder.join("backdoor.toml")).unwrap();
        assert!(matches!(backdoor.source, DataSource::Partition(_)));
        let [poisoning_attack, scaling_attack] = &backdoor.conditions.attacks[..] else {
            panic!("expected two attacks")
        };
        assert_eq!(
            (poisoning_attack.agencies.len(), &poisoning_attack.agencies),
            (3, &scaling_attack.agencies)
        );
        let flights = Scenario::load(&folder.join("flights.toml")).unwrap();
        assert!(matches!(flights.source, DataSource::Folder(_)));
        assert_eq!(flights.job.agencies.len(), 10);
    }

    #[test]
    fn scenario_overrides_the_number_of_rounds() {
        let text = TOY.replacen("seed", "rounds = 20\nseed", 1);
        let scenario = load(&text).unwrap();
        assert_eq!(scenario.job.training.rounds, 20);
    }

    #[test]
    fn partition_section_replaces_the_agencies_of_the_job() {
        let (before, _) = TOY.split_once("[[faults]]").unwrap();
        let sections = "[partition]\ntable = \"t.csv\"\nagencies = 100\n\n[participation]\ncohort = 80\n\n\
                        [[attacks]]\nkind = \"scale\"\nagencies = [\"a007\"]\n";
        let text = format!("{before}{sections}");
        let scenario = load(&text).unwrap();
        assert!(matches!(scenario.source, DataSource::Partition(_)));
        assert_eq!(
            (scenario.job.agencies[99].as_str(), scenario.job.agencies.len()),
            ("a100", 100)
        );
        assert_eq!(scenario.conditions.attacks[0].agencies, [6]);
        // The job's learning rate of 1 is divided by the cohort's share of the agencies, 80 of 100.
        assert_eq!(scenario.job.training.learning_rate, 1.25);
        for (from, to, expected) in [
            (
                "agencies = 100",
                "agencis = 100",
                "unknown field `agencis`, did you mean `agencies`?",
            ),
            ("cohort = 80", "cohorts = 80", "unknown field `cohorts`, did you mean `cohort`?"),
            ("cohort = 80", "cohort = 70", "participation.cohort: 70"),
            (
                "kind = \"scale\"",
                "kind = \"scales\"",
                "unknown variant `scales`, did you mean `scale`?",
            ),
            ("[[attacks]]", "[[attack]]", "unknown field `attack`, did you mean `attacks`?"),
            (
                "[partition]",
                "agencies = 4\n[partition]",
                "[partition] also sets the number of agencies",
            ),
            ("[partition]", "protocol = \"full\"\n[partition]", "protocol: \"full\""),
            (
                "[partition]",
                "protocol = \"sum\"\n[partition]",
                "unknown variant `sum`, did you mean `sums`?",
            ),
            (
                "[partition]",
                "[defense]\nkind = \"median-of-groups\"\ngroups = 5\n[partition]",
                "would not hold",
            ),
        ] {
            assert!(text.contains(from), "{from}");
            let error = load(&text.replacen(from, to, 1)).unwrap_err().to_string();
            assert!(
                error.contains(expected) && error.contains("toy.toml"),
                "{from} -> {to}: {error}"
            );
        }
    }

    #[test]
    fn single_record_count_applies_to_each_agency() {
        let each = "records = [6000, 4500, 3000, 1500, 600]";
        assert!(TOY.contains(each));
        let scenario = load(&TOY.replace(each, "records = 200")).unwrap();
        let DataSource::Synthetic(synthetic) = &scenario.source else {
            panic!("expected synthetic data")
        };
        assert_eq!(synthetic.records.expand(5), Ok(vec![200; 5]));
    }

    #[test]
    fn every_error_names_the_file_and_the_field() {
        let toy = |from: &str, to: &str| {
            assert!(TOY.contains(from), "the test expects {from:?} in toy.toml");
            load(&TOY.replacen(from, to, 1)).unwrap_err().to_string()
        };
        for (from, to, expected) in [
            ("seed =", "sede =", "sede"),
            ("seed =", "seeed =", "unknown field `seeed`, did you mean `seed`?"),
            ("records = [6000, ", "records = [", "or a single number for all"),
            ("job = \"toy-job.toml\"", "job = \"nowhere.toml\"", "nowhere.toml"),
            ("seed =", "data = \"x\"\nseed =", "give exactly one source"),
            ("seed =", "tables.decimal = \",\"\nseed =", "this scenario generates its tables"),
            ("seed =", "tables.encodin = \"x\"\nseed =", "did you mean `encoding`?"),
            ("[synthetic]", "[[vary]]\nmode = \"none\"\n[synthetic]", "vary: is a sweep setting"),
            ("seed = ", "seeds = ", "run this file with `tributary sweep"),
            ("agencies = 5", "agencies = 4", "synthetic.agencies"),
            ("seed =", "agencies = 9\nseed =", "the job lists only 5"),
            ("seed =", "agencies = 2\nseed =", "between 3 and 2000"),
            ("seed =", "rounds = 0\nseed =", "training.rounds"),
            // The inserted digit turns round 8 into round 98, which the job does not have.
            ("from_round = ", "from_round = 9", "from_round"),
            ("agency = \"", "agency = \"no-", "not in the job"),
            ("to_round = ", "to_rounds = ", "to_rounds"),
        ] {
            let error = toy(from, to);
            assert!(error.contains(expected), "{from} -> {to}: {error}");
        }
        let twice = format!(
            "{TOY}\n[[faults]]\nagency = \"north\"\nfrom_round = 0\n\
             [[faults]]\nagency = \"north\"\nfrom_round = 3\nto_round = 4\n"
        );
        assert!(load(&twice).unwrap_err().to_string().contains("overlapping faults"));
        let backwards =
            format!("{TOY}\n[[faults]]\nagency = \"north\"\nfrom_round = 3\nto_round = 3\n");
        assert!(load(&backwards).unwrap_err().to_string().contains("after from_round"));
    }
}
