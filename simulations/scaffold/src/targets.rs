//! Reads what a draft needs to know about its targets beforehand: the public list of codes, which columns hold lists, and
//! which sites have labels for each.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use tributary_catalogue::{Codebook, CodesCard};
use tributary_data::source::{Row, column_key};
use tributary_decisions::{Ask, Code, CodeList, Decision, JobOptions, ListAnswers, Reading, Topic};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::{LocalRecords, NumberColumns, TableFormat};
use tributary_job::spec::CodeSet;
use tributary_profile::training::{CodeCounts, TargetFacts, listed_values, may_be_grouped_codes};
use tributary_value::matching::is_missing;

/// Number of rows that show which columns may hold lists. Only those columns are read to the end.
const PREVIEWED_ROWS: usize = 5000;

/// The findings about the targets of a table.
#[derive(Debug, Default)]
pub(super) struct TargetSurvey {
    /// The single codes of each target.
    pub counts: Vec<CodeCounts>,
    /// The targets that hold lists, although no option says so.
    pub lists: Vec<String>,
    /// The other columns that hold lists of codes, each with its description.
    pub inputs: Vec<(String, CodesCard)>,
    /// The coding systems of those inputs, which the model keeps so that it can refuse a table in another.
    pub systems: Codebook,
    pub decisions: Vec<Decision>,
    /// The single codes of the other columns that may hold lists.
    candidates: Vec<CodeCounts>,
    /// The counted columns whose lists are those of the file format, and so cannot be categories.
    typed_lists: BTreeSet<String>,
    /// For each site and target, the numbers of labels and of empty cells. Without a site column, there is one site.
    sites: BTreeMap<String, Vec<(u64, u64)>>,
}

/// Reads a public list of codes: a table with the column `code`, and optionally `title` and `target`. Codes are read as
/// texts, so their leading zeros stay.
///
/// # Errors
/// If the file cannot be read, or is no such list.
pub fn read_codes(path: &Path) -> Result<CodeList, SimulationError> {
    let format = TableFormat::default().reading_every_row();
    let file = format.detect_file_format(path, &NumberColumns::none())?;
    let refuse = |problem: &str| SimulationError::Data(format!("{}: {problem}", path.display()));
    let mut table = TextTable::open(&file)?;
    let position = |name: &str| table.names().iter().position(|own| column_key(own) == name);
    let (target, code, title) = (position("target"), position("code"), position("title"));
    // A further column in the place of the titles probably holds them under another name.
    if code.is_none() || (title.is_none() && table.names().len() > 1 + target.iter().count()) {
        return Err(refuse(&format!(
            "a list of codes has the columns code, title and optionally target, but this one has {:?}: rename them",
            table.names()
        )));
    }
    let mut codes = Vec::new();
    while let Some(row) = table.next()? {
        let [target, code, title] =
            [target, code, title].map(|at| at.map(|at| read_text(row, at)).unwrap_or_default());
        codes.push(Code { target, code, title });
    }
    CodeList::new(codes).map_err(|problem| refuse(&problem))
}

impl TargetSurvey {
    /// Counts the codes of the targets, and of the other `columns` that may hold lists. The options must be resolved.
    ///
    /// # Errors
    /// If the table cannot be read.
    pub fn read(
        file: &LocalRecords,
        columns: &[String],
        card: &Codebook,
        options: &JobOptions,
    ) -> Result<Self, SimulationError> {
        let is_open = |name: &str| {
            options.may_read_code_lists()
                && options.exclusion(name).is_none()
                && matches!(options.reading(name), Reading::Automatic | Reading::Keep)
                && card.columns.get(name).is_none_or(|card| !card.has_type())
        };
        let previewed = Vec::from_iter(
            columns
                .iter()
                .map(String::as_str)
                .filter(|name| options.is_target(name) || is_open(name)),
        );
        let with_lists = find_possible_lists(file, &previewed)?;
        let is_undecided = |name: &&str| {
            !options.is_text(name)
                && !options.is_multilabel(name)
                && card.columns.get(*name).is_none_or(|card| !card.has_type())
                && (!options.is_target(name) || options.for_target(name).target_kind() == Ok(None))
        };
        refuse_grouped_codes(
            file,
            &Vec::from_iter(previewed.iter().copied().filter(is_undecided)),
            options,
        )?;
        let has_lists = |name: &String| {
            with_lists.contains(&name.as_str())
                || card.columns.get(name).is_some_and(|card| card.codes.is_some())
        };
        let counts_targets = options.uses_titles() || options.targets().any(has_lists);
        let targets =
            Vec::from_iter(options.targets().filter(|_| counts_targets).map(String::as_str));
        let is_candidate = |name: &&str| {
            !options.is_target(name) && (with_lists.contains(name) || options.is_text(name))
        };
        let mut names = Vec::from_iter(
            targets.iter().copied().chain(previewed.iter().copied().filter(is_candidate)),
        );
        let mut counts = Vec::from_iter(
            names.iter().map(|name| CodeCounts::new(name, options.lists.format(name))),
        );
        if names.is_empty() {
            return Ok(Self::default());
        }
        let [person, site] = [&options.person, &options.site].map(|role| {
            let name = role.as_deref()?;
            names.iter().position(|own| *own == name).or_else(|| {
                names.push(name);
                Some(names.len() - 1)
            })
        });
        let mut table = TextTable::open_columns(file, &names)?;
        let (hasher, mut rows) = (RandomState::new(), 0);
        let mut sites = BTreeMap::<String, Vec<(u64, u64)>>::new();
        let mut typed_lists = BTreeSet::new();
        while let Some(row) = table.next()? {
            rows += 1;
            let person = person.map_or(rows, |at| hasher.hash_one(read_text(row, at)));
            let site = site.map(|at| read_text(row, at)).unwrap_or_default();
            let tallies = sites.entry(site).or_insert_with(|| vec![(0, 0); targets.len()]);
            for (at, counts) in counts.iter_mut().enumerate() {
                let (was_empty, has_label) = (counts.empty_cells(), counts.add(row, at, person));
                if row.has_list(at) && !typed_lists.contains(&counts.column) {
                    typed_lists.insert(counts.column.clone());
                }
                if let Some((labels, empty)) = tallies.get_mut(at) {
                    *labels += u64::from(has_label);
                    *empty += counts.empty_cells() - was_empty;
                }
            }
        }
        let candidates = counts.split_off(targets.len());
        Ok(Self { counts, candidates, typed_lists, sites, ..Self::default() })
    }

    /// Finds the targets that hold lists, and returns the options' answers about them with those that the user gives now.
    ///
    /// # Errors
    /// If the user does not answer a prompt, or an answer does not fit the table.
    pub fn settle(
        &mut self,
        card: &Codebook,
        options: &JobOptions,
        ask: Ask<'_>,
    ) -> Result<ListAnswers, String> {
        let mut answers = options.lists.clone();
        for (at, counts) in self.counts.iter().enumerate() {
            let name = &counts.column;
            let is_on_card = card.columns.get(name).is_some_and(|card| card.codes.is_some());
            let is_list = options.is_multilabel(name) || is_on_card;
            let is_open = options.for_target(name).target_kind() == Ok(None)
                && (options.positive.is_none() || options.has_tasks());
            if !is_list && !is_open {
                continue;
            }
            let tallies = || self.sites.values().filter_map(|tallies| tallies.get(at));
            let facts = TargetFacts {
                is_list,
                listed: &CodeSet::new(&listed_values(name, card, options)),
                empty_cells: tallies()
                    .filter(|(labels, _)| *labels > 0)
                    .map(|(_, empty)| empty)
                    .sum(),
                is_labelled_everywhere: tallies().all(|(labels, _)| *labels > 0),
            };
            let reading = counts.settle_target(facts, &mut answers, ask)?;
            if reading.is_list && !is_list {
                let text = format!(
                    "The cells of the target {name:?} are read as lists of codes. At real agencies, its card must say so with `codes`."
                );
                self.decisions
                    .push(Decision::new(Topic::Kind, name, text).with_option("--category", name));
            }
            self.lists.extend(reading.is_list.then(|| name.clone()));
            self.decisions.extend(reading.warning);
        }
        if options.site.is_some() && (options.has_tasks() || !self.lists.is_empty()) {
            let sites = self.sites.iter().filter(|(site, _)| !site.is_empty());
            let has_labels = sites.map(|(site, tallies)| {
                (site.clone(), tallies.iter().map(|(labels, _)| *labels > 0).collect())
            });
            self.decisions.extend(describe_suppliers(options.targets(), &has_labels.collect()));
        }
        Ok(answers)
    }

    /// Finds the inputs that hold lists of codes. `options` must name all targets that do.
    ///
    /// # Errors
    /// If a column could hold codes as well as measurements, and no option says which.
    pub fn find_inputs(&mut self, options: &JobOptions) -> Result<(), String> {
        for counts in &self.candidates {
            let is_named = options.is_text(&counts.column);
            let suits_trees = !options.needs_mlp()
                && !self.typed_lists.contains(&counts.column)
                && counts.has_few_combinations();
            // An encoder reads only the columns of `--text`.
            let is_read = is_named || (!suits_trees && options.tuning.base.is_none());
            if is_read && !is_named && counts.may_be_series() {
                let name = &counts.column;
                return Err(format!(
                    "the cells of column {name:?} could be lists of codes or series of measurements: give --text {name:?} for \
                     codes, or leave the column out with --ignore {name:?}"
                ));
            }
            let card = counts.describe_input(is_named).filter(|_| is_read);
            if let Some((card, pattern)) = card.clone().zip(counts.describe_system()) {
                let column = self.systems.columns.entry(counts.column.clone()).or_default();
                column.codes = Some(CodesCard { pattern: Some(pattern), ..card });
            }
            self.inputs.extend(card.map(|card| (counts.column.clone(), card)));
        }
        let costs_trees = !options.needs_mlp() && options.family.is_none();
        if let Some((name, _)) = self.inputs.first().filter(|_| costs_trees) {
            let text = format!(
                "The model is a regression, because boosted trees cannot read the lists in column {name:?}. Trees would \
                 treat each whole list as one category, but may predict better if the other columns matter more."
            );
            let decision = Decision::new(Topic::Kind, name, text).with_option("--family", "trees");
            self.decisions.push(decision);
        }
        Ok(())
    }
}

/// Refuses a column whose cells could be lists of codes as well as large numbers.
fn refuse_grouped_codes(
    file: &LocalRecords,
    names: &[&str],
    options: &JobOptions,
) -> Result<(), SimulationError> {
    if names.is_empty() {
        return Ok(());
    }
    let (mut table, mut columns) =
        (TextTable::open_columns(file, names)?, vec![Vec::new(); names.len()]);
    for _ in 0..PREVIEWED_ROWS / 5 {
        let Some(row) = table.next()? else { break };
        for (at, cells) in columns.iter_mut().enumerate() {
            cells.extend(Some(read_text(row, at)).filter(|text| !is_missing(text.as_bytes())));
        }
    }
    let found = names
        .iter()
        .zip(&columns)
        .find(|(_, cells)| may_be_grouped_codes(cells.iter().map(String::as_str)));
    let Some((name, _)) = found else { return Ok(()) };
    let [codes, numbers] = if options.is_target(name) {
        [format!("--multilabel {name:?}"), "--kind number".to_owned()]
    } else {
        [format!("--text {name:?}"), format!("--number {name:?}")]
    };
    Err(SimulationError::Data(format!(
        "the cells of column {name:?} are groups of three digits between commas, which could be lists of codes or large \
         numbers: give {codes} for codes, or {numbers}"
    )))
}

/// Returns the mapping rules for the targets whose empty cells mean that no code applies.
pub(super) fn rules_for_empty_lists(answers: &ListAnswers) -> toml::Table {
    let rule = |name: &String| (name.clone(), toml::toml! { empty_means_none = true }.into());
    answers.empty_means_none.iter().map(rule).collect()
}

/// Returns those of the columns that have a possible list in their first rows.
fn find_possible_lists<'a>(
    file: &LocalRecords,
    names: &[&'a str],
) -> Result<Vec<&'a str>, SimulationError> {
    let (mut table, mut has_list) =
        (TextTable::open_columns(file, names)?, vec![false; names.len()]);
    for _ in 0..PREVIEWED_ROWS {
        let Some(row) = table.next()? else { break };
        has_list
            .iter_mut()
            .enumerate()
            .for_each(|(at, found)| *found = *found || CodeCounts::may_be_list(row, at));
    }
    Ok(names.iter().zip(has_list).filter(|(_, found)| *found).map(|(name, _)| *name).collect())
}

/// Says which sites have labels for each target. `has_labels` has a flag for each target, by site.
pub(super) fn describe_suppliers<'a>(
    targets: impl Iterator<Item = &'a String>,
    has_labels: &BTreeMap<String, Vec<bool>>,
) -> Vec<Decision> {
    let suppliers = targets.enumerate().map(|(at, target)| {
        let sites = has_labels.iter().filter(|(_, flags)| flags.get(at) == Some(&true));
        (target.as_str(), sites.map(|(site, _)| site.as_str()).collect())
    });
    Decision::about_suppliers(suppliers, has_labels.len())
}

pub(super) fn read_text(row: &Row, at: usize) -> String {
    String::from_utf8_lossy(row.cell(at).text(&mut Vec::new())).trim().to_owned()
}
