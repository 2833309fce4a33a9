//! The table of `tributary new`, the card beside it, and the options as they apply to its columns.

use std::collections::HashSet;

use tributary_catalogue::{Codebook, ColumnCard, PICTURE, pixel_feature};
use tributary_data::DataError;
use tributary_data::source::{PERSON, column_key, table_name};
use tributary_decisions::ListAnswers;
use tributary_drafting::columns::Columns as CardColumns;
use tributary_drafting::{
    Ask, Decision, DraftedJob, FAMILIES, JobOptions, JobSettings, LeftOut, Reason, Topic,
    default_delta, default_family, draft_job, sanitise_name,
};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::LocalRecords;
use tributary_job::spec::ImageShape;
use tributary_profile::counts::{Column, Columns, ColumnsBuilder};
use tributary_profile::training::{TextSample, TrainingProposal};
use tributary_value::terminal::printable;

use crate::options::Options;
use crate::sites::{Sites, numbered_agencies};
use crate::targets::TargetSurvey;

/// What stands for the agency in messages about the card beside a table.
pub(super) const CARD_OWNER: &str = "the card";

/// A table from which a job is drafted.
pub(super) struct Source<'a> {
    pub options: &'a Options,
    pub file: &'a LocalRecords,
    /// The card beside the table. It is empty if there is none.
    pub card: Codebook,
    /// The readable columns, spelled as on the card, so that the job names them as one from real agencies does. Of a
    /// picture's pixels, only the first column is listed.
    pub names: Vec<String>,
    /// The options that concern the job, as the user gave them.
    job: JobOptions,
    /// The options, resolved against `names`.
    pub resolved: JobOptions,
    /// The findings about the targets and the lists of codes, after [`Self::survey_lists`].
    pub targets: TargetSurvey,
    /// The columns of the file that cannot be read.
    unreadable: Vec<LeftOut>,
}

/// Returns the name of the dataset, which is also that of the job.
pub(super) fn dataset_name(options: &Options) -> String {
    sanitise_name(&table_name(&options.table))
}

impl<'a> Source<'a> {
    /// Reads the table's header.
    ///
    /// # Errors
    /// If the table lacks a column that an option or the card's `person` names, or two options contradict each other.
    pub fn new(
        options: &'a Options,
        job: JobOptions,
        file: &'a LocalRecords,
    ) -> Result<Self, SimulationError> {
        let table = TextTable::open(file)?;
        let mut card = file.card().map(|found| found.codebook.clone()).unwrap_or_default();
        file.add_pictures_to(&mut card);
        if file.read_options().part.pattern.is_some_and(|pattern| pattern.has(PERSON)) {
            card.person = Some(PERSON.to_owned());
        }
        let mut names = table.names().to_vec();
        for listed in card.columns.keys() {
            let name = table.column_index(listed).ok().and_then(|index| names.get_mut(index));
            if let Some(name) = name.filter(|name| !card.columns.contains_key(name.as_str())) {
                name.clone_from(listed);
            }
        }
        let pixels = later_pixels(&card);
        names.retain(|name| !pixels.contains(&column_key(name)));
        let spellings: Vec<&str> = names.iter().map(String::as_str).collect();
        let job = job.clone().with_targets(job.split_targets(&spellings));
        let single =
            job.targets().chain([&job.site, &job.duration, &job.exposure].into_iter().flatten());
        let repeated =
            [&job.keep, &job.ignore, &job.category, &job.number, &job.text, &job.multilabel];
        let repeated = repeated.into_iter().flatten();
        let person = job.person_column(&spellings, card.person.as_deref());
        let unreadable = unreadable_columns(file, table.names());
        let (_, unoffered) =
            job.separate_unoffered(&spellings).map_err(SimulationError::Settings)?;
        let named = single.chain(repeated).filter(|name| !unoffered.contains(name));
        for name in named.map(String::as_str).chain(person) {
            // The reader's error names the file and suggests a similar column.
            table.column_index(name)?;
        }
        let resolved = job.resolve(&spellings, card.person.as_deref());
        let (resolved, targets) =
            (resolved.map_err(SimulationError::Settings)?, TargetSurvey::default());
        let unreadable = unreadable.iter().map(|name| LeftOut::new(name, Reason::Unreadable));
        let nested = table.nested_fields().iter().map(|name| LeftOut::new(name, Reason::Nested));
        let unreadable = unreadable.chain(nested).collect();
        Ok(Self { options, file, card, names, job, resolved, targets, unreadable })
    }

    /// Finds the targets and inputs that hold lists of codes, and returns the user's answers about them, including those that the
    /// options gave.
    ///
    /// # Errors
    /// If the table cannot be read, or the user does not answer a prompt.
    pub fn survey_lists(&mut self, ask: Ask<'_>) -> Result<ListAnswers, SimulationError> {
        // A card from the records lists whole cells, even if they are lists.
        let is_public = self.file.card().is_none_or(|card| !card.is_from_records);
        let public = if is_public { &self.card } else { &Codebook::default() };
        let mut survey = TargetSurvey::read(self.file, &self.names, public, &self.resolved)?;
        let answers =
            survey.settle(public, &self.resolved, ask).map_err(|problem| self.error(&problem))?;
        self.job.multilabel.extend_from_slice(&survey.lists);
        self.resolved.multilabel.extend_from_slice(&survey.lists);
        survey.find_inputs(&self.resolved).map_err(|problem| self.error(&problem))?;
        self.targets = survey;
        Ok(answers)
    }

    /// Opens the table with the columns `names`.
    ///
    /// # Errors
    /// If the table cannot be read.
    pub fn open(&self) -> Result<TextTable<'a>, SimulationError> {
        TextTable::open_columns(self.file, &Vec::from_iter(self.names.iter().map(String::as_str)))
    }

    /// Reads the first rows, which show what kind of text each column holds.
    ///
    /// # Errors
    /// If one of them cannot be read.
    pub fn sample_texts(&self) -> Result<TextSample, SimulationError> {
        let mut table = self.open()?;
        let mut sample = TextSample::new(&self.names, table.table());
        while !sample.is_full()
            && let Some(row) = table.next()?
        {
            sample.add(row);
        }
        Ok(sample)
    }

    /// Checks that the text of a drafted job has no garbled value. The columns that it leaves out may have any encoding.
    ///
    /// # Errors
    /// If it has one because a row is not UTF-8.
    pub fn check_encoding(&self, job: &str) -> Result<(), SimulationError> {
        let mut settings = job.lines().filter(|line| !line.trim_start().starts_with('#'));
        if settings.any(|line| line.contains(char::REPLACEMENT_CHARACTER)) {
            let mut table = self.open()?;
            while let Some(row) = table.next()? {
                if let Some(error) = DataError::from_row(row) {
                    return Err(self.file.explain_error(&error));
                }
            }
        }
        Ok(())
    }

    /// Returns a data error that consists of the table's path and `problem`.
    pub fn error(&self, problem: &str) -> SimulationError {
        SimulationError::Data(format!("{}: {problem}", self.options.table.display()))
    }

    /// Returns the model family of a prediction job.
    pub fn family(&self) -> &str {
        let is_list_input = |(name, card): (&String, &ColumnCard)| {
            card.codes.is_some()
                && self.names.contains(name)
                && self.resolved.exclusion(name).is_none()
        };
        let has_lists =
            !self.targets.inputs.is_empty() || self.card.columns.iter().any(is_list_input);
        let default = if has_lists && self.resolved.may_read_code_lists() {
            FAMILIES[1]
        } else {
            default_family(&self.resolved)
        };
        self.options.draft.family.as_deref().unwrap_or(default)
    }

    /// Counts the values of `table`, whose columns are `names`.
    ///
    /// # Errors
    /// If a row cannot be read.
    pub fn count(
        &self,
        table: TextTable<'_>,
        names: &[String],
    ) -> Result<Columns, SimulationError> {
        self.count_with(table, names, |builder| builder)
    }

    /// Like [`Self::count`], for the table that `open` returns. Codes that are equal as numbers stay different values, unless
    /// the card describes their column. They show only after the last row, so such a table is read twice.
    ///
    /// # Errors
    /// If the table cannot be read.
    pub fn count_with_codes<'t>(
        &self,
        open: impl Fn() -> Result<TextTable<'t>, SimulationError>,
        names: &[String],
    ) -> Result<Columns, SimulationError> {
        let columns = self.count(open()?, names)?;
        let is_open = |column: &&Column| {
            Some(&column.name) != self.resolved.site.as_ref()
                && self.card.column(&column.name).is_none_or(|(_, card)| !card.has_type())
        };
        let codes = columns.all.iter().filter(is_open);
        let codes = codes.map(|column| {
            let are_texts =
                self.options.strings.contains(&column.name) && column.has_plain_strings();
            (&column.name, column.profile.numerically_equal_codes(are_texts))
        });
        let codes: Vec<_> = codes.filter(|(_, codes)| !codes.is_empty()).collect();
        if codes.is_empty() {
            return Ok(columns);
        }
        self.count_with(open()?, names, |builder| {
            codes.iter().fold(builder, |builder, (name, codes)| builder.with_codes(name, codes))
        })
    }

    fn count_with(
        &self,
        mut table: TextTable<'_>,
        names: &[String],
        prepare: impl FnOnce(ColumnsBuilder) -> ColumnsBuilder,
    ) -> Result<Columns, SimulationError> {
        let position = |wanted: &String| names.iter().position(|name| name == wanted);
        let person = self.resolved.person.as_ref().and_then(position);
        let categories = self.resolved.category.iter().chain(&self.resolved.site);
        let categories: Vec<usize> = categories.filter_map(position).collect();
        let mut builder = prepare(
            ColumnsBuilder::new(names, person, &categories, table.table()).with_card(&self.card),
        );
        while let Some(row) = table.next()? {
            builder.add(row);
        }
        Ok(builder.finish())
    }

    /// Counts the rows, and the values of the site column if there is one.
    ///
    /// # Errors
    /// If a row cannot be read.
    pub fn count_sites(&self) -> Result<Columns, SimulationError> {
        let site = self.resolved.site.as_slice();
        let only_site: Vec<&str> = site.iter().map(String::as_str).collect();
        self.count(TextTable::open_columns(self.file, &only_site)?, site)
    }

    /// Returns the agencies' names, and the sites if there is a site column, which `columns` must include.
    ///
    /// # Errors
    /// If there are too few or too many sites.
    pub fn choose_agencies(
        &self,
        columns: &Columns,
    ) -> Result<(Vec<String>, Option<Sites>), SimulationError> {
        let site =
            columns.all.iter().find(|column| Some(&column.name) == self.resolved.site.as_ref());
        let sites = site.map(|column| Sites::read(self.file, column)).transpose()?;
        let agencies = match &sites {
            Some(sites) => sites.agencies().map_err(|problem| self.error(&problem))?,
            None => numbered_agencies(columns.rows),
        };
        Ok((agencies, sites))
    }

    /// Drafts the job from the table's description. `columns` must include the site column, if there is one.
    ///
    /// # Errors
    /// If there are too few sites, the description allows no job, or the user does not answer a prompt.
    pub fn draft(
        &self,
        proposal: &mut TrainingProposal,
        columns: &Columns,
        ask: Ask<'_>,
    ) -> Result<DraftedJob, SimulationError> {
        let (agencies, sites) = self.choose_agencies(columns)?;
        let TrainingProposal { codebook, hints, .. } = proposal;
        hints.decisions.extend_from_slice(&self.targets.decisions);
        hints.decisions.extend(sites.iter().flat_map(Sites::decisions));
        hints.decisions.splice(..0, self.card_note());
        hints.decisions.extend(self.file.read_options().part.pattern.map(|pattern| {
            let text = format!("The folder's records are in the files that match '{pattern}'.");
            Decision::about_job(Topic::Rows, &text).with_option("--pattern", &pattern.to_string())
        }));
        hints.decisions.extend(self.file.picture().map(picture_note));
        if let Some(warning) = self.file.picture_depth_warning() {
            hints.decisions.push(Decision::about_job(Topic::Kind, &warning).warn_if(true));
        }
        for unreadable in &self.unreadable {
            hints.left_out.retain(|left_out| left_out.column != unreadable.column);
            hints.left_out.push(unreadable.clone());
            codebook.columns.entry(unreadable.column.clone()).or_default();
        }
        let file_name = self.options.table.file_name().unwrap_or_default().to_string_lossy();
        let settings = JobSettings {
            origin: format!("Written by `tributary new` from {}.", printable(&file_name)),
            dataset: dataset_name(self.options),
            agencies,
            records: columns.rows,
            epsilon: self.options.draft.epsilon.unwrap_or_default().0,
            delta: default_delta(columns.rows),
            family: self.family().to_owned(),
        };
        let cards = CardColumns::merge([(CARD_OWNER, &*codebook)]);
        draft_job(&cards, hints, &self.job, settings, ask).map_err(|problem| self.error(&problem))
    }

    /// Returns a note that names the card, unless there is none or it was derived from the records.
    fn card_note(&self) -> Option<Decision> {
        let path = &self.file.card().filter(|card| !card.is_from_records)?.path;
        let text = format!("The card in {} describes the table.", path.display());
        Some(Decision::about_job(Topic::Cards, &text))
    }
}

/// Returns the keys of the pixel columns that a card describes together with a picture's first one.
fn later_pixels(card: &Codebook) -> HashSet<String> {
    let pictures =
        card.columns.iter().filter_map(|(name, column)| Some(pixel_feature(name, column.picture?)));
    let mut keys = HashSet::new();
    for feature in pictures {
        keys.extend(feature.columns().skip(1).map(|name| column_key(&name)));
    }
    keys
}

fn picture_note(ImageShape { height, width, channels }: ImageShape) -> Decision {
    let colours = if channels == 1 { "greyscale" } else { "colour" };
    let text = format!(
        "Every picture is converted to {width} by {height} pixels in {colours}, with values from 0 to 255."
    );
    Decision::new(Topic::Kind, PICTURE, text)
        .with_option("--picture", &format!("{width}x{height}x{channels}"))
}

/// Returns the distinct header names that the reader cannot select, because they are duplicated or have an unsupported
/// type.
fn unreadable_columns(file: &LocalRecords, readable: &[String]) -> Vec<String> {
    let mut names = file.open().ok().and_then(|table| table.names()).unwrap_or_default();
    let mut known: HashSet<String> = readable.iter().cloned().collect();
    known.extend(file.picture().map(|_| PICTURE.to_owned()));
    names.retain(|name| known.insert(name.clone()));
    names
}
