//! Reads what a draft needs to know about its targets beforehand: the public list of codes, which targets hold lists, and
//! which sites have labels for each.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use tributary_catalogue::Codebook;
use tributary_data::source::{Row, column_key};
use tributary_drafting::{Code, CodeList, Decision, JobOptions, Topic};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::{NumberColumns, TableFile, TableFormat};
use tributary_profile::training::{CodeCounts, listed_values};

/// The findings about the targets of a table.
#[derive(Debug, Default)]
pub(super) struct TargetSurvey {
    /// The single codes of each target.
    pub counts: Vec<CodeCounts>,
    /// The targets that hold lists, although no option says so.
    pub lists: Vec<String>,
    pub decisions: Vec<Decision>,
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
    /// Reads the targets' columns. The options must be resolved.
    ///
    /// # Errors
    /// If the table cannot be read.
    pub fn read(
        file: &TableFile,
        card: &Codebook,
        options: &JobOptions,
    ) -> Result<Self, SimulationError> {
        let mut counts: Vec<CodeCounts> =
            options.targets().map(|name| CodeCounts::new(name)).collect();
        let mut names: Vec<&str> = options.targets().map(String::as_str).collect();
        let [person, site] = [&options.person, &options.site].map(|role| {
            let name = role.as_deref()?;
            names.iter().position(|own| *own == name).or_else(|| {
                names.push(name);
                Some(names.len() - 1)
            })
        });
        let mut table = TextTable::open_columns(file, &names)?;
        let (hasher, mut rows) = (RandomState::new(), 0);
        let mut has_labels = BTreeMap::<String, Vec<bool>>::new();
        while let Some(row) = table.next()? {
            rows += 1;
            let person = person.map_or(rows, |at| hasher.hash_one(read_text(row, at)));
            let site = site.map(|at| read_text(row, at)).unwrap_or_default();
            let flags = has_labels.entry(site).or_insert_with(|| vec![false; counts.len()]);
            for (at, (counts, flag)) in counts.iter_mut().zip(flags).enumerate() {
                *flag |= counts.add(row, at, person);
            }
        }
        let mut survey = Self { counts, ..Self::default() };
        survey.find_lists(card, options);
        if site.is_some() && (options.has_tasks() || !survey.lists.is_empty()) {
            has_labels.remove("");
            survey.decisions.extend(describe_suppliers(options.targets(), &has_labels));
        }
        Ok(survey)
    }

    fn find_lists(&mut self, card: &Codebook, options: &JobOptions) {
        for counts in &self.counts {
            let name = &counts.column;
            let is_open = !options.is_multilabel(name)
                && options.for_target(name).target_kind() == Ok(None)
                && (options.positive.is_none() || options.has_tasks());
            if is_open && counts.has_lists(&listed_values(name, card, options)) {
                let text = format!(
                    "The cells of the target {name:?} are read as lists of codes. A draft at real agencies needs to be told so."
                );
                let decision = Decision::new(Topic::Kind, name, text);
                self.decisions.push(decision.with_option("--multilabel", name));
                self.lists.push(name.clone());
            }
        }
    }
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
