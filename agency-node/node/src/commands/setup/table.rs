//! The step of `tributary node setup` that chooses the table and the dataset's name, and later registers the dataset.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_catalogue::{Codebook, Purpose, SharedCodebook};
use tributary_data::mapping::FormatOptions;
use tributary_data::source::Format;
use tributary_messages::say;
use tributary_wire::DatasetName;

use super::Steps;
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::commands::dataset::add::{self, AddArgs};
use crate::commands::dataset::card::codebook;
use crate::commands::dataset::fit::MappingEdits;
use crate::commands::dataset::table_location::add_options;
use crate::commands::dataset::{check, folder, format_detection};
use crate::commands::policy::preset::Preset;
use crate::commands::support::context;
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;
use crate::datasets::location::{absolute, is_same};
use crate::datasets::records::{Kind, Records};
use crate::state::storage::{DatasetRow, Source};

/// The table that the set-up is about.
pub(super) struct ChosenTable {
    pub(super) name: String,
    pub(super) path: PathBuf,
    /// The format and mapping with which the table is read now.
    pub(super) source: Source,
    /// The dataset, if it is registered already.
    pub(super) registered: Option<DatasetRow>,
}

impl ChosenTable {
    /// Returns the records as they are read with additions to the mapping.
    pub(super) fn records(&self, edits: &MappingEdits) -> anyhow::Result<Records> {
        edits.applied_to(&self.source)?.records(&self.path).map_err(anyhow::Error::msg)
    }

    /// Detects the format of a table that is not registered yet. The `described` columns give the size of pictures.
    pub(super) fn with_detected_format(
        mut self,
        described: &Codebook,
        terminal: Option<Terminal>,
    ) -> anyhow::Result<Self> {
        if self.registered.is_none() {
            self.source = folder::describe(&self.path, self.source, described, terminal)
                .and_then(|source| format_detection::read_time_spans_by_card(&self.path, source))
                .and_then(|source| format_detection::preview(&self.path, source))
                .with_context(|| format!("{} could not be registered", self.path.display()))?;
        }
        Ok(self)
    }

    /// Returns what the table is for, if it is a folder of documents or pictures.
    pub(super) fn folder_purpose(&self) -> Option<Purpose> {
        match Kind::parse(&self.source.kind) {
            Ok(Kind::Format(Format::Texts)) => Some(Purpose::Texts),
            Ok(Kind::Format(Format::Images)) => Some(Purpose::Pictures),
            _ => None,
        }
    }

    fn from_row(row: &DatasetRow) -> Self {
        let (name, path, source) = (row.name.clone(), row.path.clone().into(), row.source.clone());
        Self { name, path, source, registered: Some(row.clone()) }
    }
}

impl Steps {
    /// Chooses the table without registering it. Returns `None` if the node has several datasets and no option selects
    /// one.
    pub(super) async fn choose_table(
        &self,
        dir: &DataDir,
        options: FormatOptions,
    ) -> anyhow::Result<Option<ChosenTable>> {
        let Self { answers, terminal, .. } = self;
        let storage = dir.storage_unchecked().await?;
        let datasets = storage.datasets().await?;
        let named_by_codebook =
            answers.codebook.as_deref().and_then(SharedCodebook::dataset_of_file);
        let resolve_path =
            |text: &str| absolute(Path::new(text)).with_context(|| format!("{text:?}"));
        let path = match (&answers.path, terminal) {
            (Some(path), _) => {
                absolute(path).with_context(|| format!("--path {}", path.display()))?
            }
            (None, Some(terminal)) if datasets.is_empty() => {
                terminal.ask("Path of the table file or the folder", "", resolve_path)?
            }
            (None, _) => {
                let row = match answers.dataset.as_deref().or(named_by_codebook) {
                    Some(name) => Some(context::find_dataset(&datasets, name)?),
                    None => datasets.first().filter(|_| datasets.len() == 1),
                };
                return Ok(row.map(ChosenTable::from_row));
            }
        };
        let mapping = answers.mapping.as_deref().map(check::read_mapping).transpose()?;
        let (kind, mapping) =
            (answers.file_format.clone().unwrap_or_default(), add_options(mapping, &options)?);
        let source = Source { kind, mapping, ..Source::default() };
        let pattern = folder::stated_pattern(&source)?;
        let path = super::documents::readable_path(dir, path, pattern.as_ref(), &datasets)?;
        let registered = datasets.iter().find(|row| Path::new(&row.path) == path);
        let registered =
            registered.or_else(|| datasets.iter().find(|row| is_same(Path::new(&row.path), &path)));
        let stem = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let stem = stem.split('.').next().unwrap_or_default();
        let awaited = self.awaited_datasets(dir).await?;
        let only_awaited = awaited.iter().find(|name| awaited.len() == 1 || *name == stem);
        let known = registered.map(|row| row.name.as_str()).or(named_by_codebook);
        let validate_name = |name: &str| anyhow::Ok(DatasetName::new(name)?.to_string());
        // A dataset under another name than its codebook's would get no card, and its name cannot be changed.
        let needs_codebook = answers.paths.len() > 1 || answers.preset == Some(Preset::Models);
        let name = match (&answers.dataset, known.or(only_awaited.map(String::as_str)), terminal) {
            (Some(name), ..) => validate_name(name).context("--dataset")?,
            (None, Some(name), _) => validate_name(name).context("give --dataset")?,
            (None, None, Some(terminal)) => {
                if !awaited.is_empty() {
                    say!("The federation has codebooks for: {}", awaited.join(", "));
                }
                terminal.ask("The dataset's name, the same at all agencies", stem, validate_name)?
            }
            (None, None, None) if !awaited.is_empty() && needs_codebook => {
                bail!(
                    "{} is not named after one of the federation's datasets ({}): give --dataset",
                    path.display(),
                    awaited.join(", ")
                )
            }
            (None, None, None) => validate_name(stem)
                .context("the file name is not a valid dataset name: give --dataset")?,
        };
        if let Some(row) = datasets.iter().find(|row| row.name == name) {
            let limit = BudgetLedger::replay(&storage.ledger_entries().await?)?
                .status(&name)
                .map(|status| status.limit);
            ensure!(
                is_same(Path::new(&row.path), &path)
                    && answers.epsilon_limit.is_none_or(|given| Some(given) == limit),
                "{name} is already registered, with the file {} and a budget of epsilon {}, and the set-up replaces \
                 neither: omit --path and --epsilon-limit, or choose another --dataset. If the table has moved, run \
                 `tributary node dataset relocate {name} --path PATH`",
                row.path,
                limit.unwrap_or_default()
            );
            ensure!(
                pattern.is_none() || pattern == folder::stated_pattern(&row.source)?,
                "{name} is already registered without this pattern: set `pattern` under [file] of its mapping, and store that \
                 with `tributary node dataset map {name} --mapping FILE`"
            );
            println!("the dataset {name} is kept");
            add::warn_of_unfollowed_link(row, &path);
            return Ok(Some(ChosenTable::from_row(row)));
        }
        Ok(Some(ChosenTable { name, path, source, registered: None }))
    }

    /// Returns the datasets that have a codebook but are not registered.
    pub(super) async fn awaited_datasets(&self, dir: &DataDir) -> anyhow::Result<Vec<String>> {
        let datasets = dir.storage_unchecked().await?.datasets().await?;
        let mut awaited = codebook::received_datasets(dir);
        awaited.retain(|name| {
            !self.answers.no_codebook && !datasets.iter().any(|row| row.name == *name)
        });
        Ok(awaited)
    }

    /// Asks whether a further dataset shares a budget, unless the options say so. Returns whether it has asked.
    pub(super) async fn ask_about_sharing(
        &mut self,
        dir: &DataDir,
        table: &ChosenTable,
    ) -> anyhow::Result<bool> {
        let datasets = dir.storage_unchecked().await?.datasets().await?;
        let is_further = table.registered.is_none() && !datasets.is_empty();
        let is_answered = self.answers.new_records || self.answers.shares_budget_with.is_some();
        if !is_further || is_answered {
            return Ok(false);
        }
        let Some(terminal) = self.terminal else {
            return add::statements::require_sharing(&table.name, &datasets).map(|()| false);
        };
        let names = Vec::from_iter(datasets.iter().map(|row| row.name.as_str()));
        let question = format!(
            "Are all people and records of {} new, so that none is in {}",
            table.name,
            names.join(" or ")
        );
        self.answers.new_records = terminal.confirm(&question, false)?;
        if !self.answers.new_records {
            let default = names.first().copied().filter(|_| names.len() == 1).unwrap_or_default();
            let other =
                terminal.ask("The dataset whose budget and limit it shares", default, |name| {
                    ensure!(names.contains(&name), "choose among {}", names.join(", "));
                    Ok(name.to_owned())
                })?;
            self.answers.shares_budget_with = Some(other);
        }
        Ok(true)
    }

    /// Returns the epsilon of the dataset's budget, and asks for it if the budget is new.
    pub(super) async fn choose_budget(
        &self,
        dir: &DataDir,
        table: &ChosenTable,
        unit: ProtectedUnit,
    ) -> anyhow::Result<f64> {
        let registered = table.registered.as_ref().map(|row| &row.name);
        if let Some(name) = registered.or(self.answers.shares_budget_with.as_ref()) {
            let storage = dir.storage_unchecked().await?;
            let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
            let status =
                ledger.status(name).with_context(|| format!("{name} has no budget here"))?;
            ensure!(
                registered.is_some() || status.unit == unit,
                "the budget of {name} protects {}s, so {} must too: give --person COLUMN or --no-person",
                status.unit,
                table.name
            );
            return Ok(status.limit);
        }
        let Some(terminal) = self.terminal.filter(|_| self.answers.epsilon_limit.is_none()) else {
            return Ok(self.answers.epsilon_limit.unwrap_or(add::DEFAULT_EPSILON));
        };
        let proposed = self.proposal.epsilon_limit();
        if self.proposal.is_for_models() {
            let meaning = self.proposal.explain_budget(proposed, unit).join("\n");
            say!("\nThe proposed budget is epsilon {proposed}.\n{meaning}");
        } else {
            say!(
                "\nA lower epsilon protects people better. Over the dataset's whole life, a budget pays for:"
            );
            for epsilon in [2.0, proposed, 8.0] {
                say!("  {epsilon}  {}", self.proposal.describe_capacity(epsilon));
            }
        }
        let question =
            "The dataset's privacy budget: epsilon over all jobs, which can never be raised";
        terminal.ask(question, &proposed.to_string(), parse_epsilon)
    }

    /// Registers a new dataset.
    pub(super) async fn register_dataset(
        &self,
        dir: &DataDir,
        table: &ChosenTable,
        edits: &MappingEdits,
        unit: ProtectedUnit,
        epsilon_limit: f64,
    ) -> anyhow::Result<()> {
        let (kind, mapping) = format_detection::owner_settings(&table.source);
        let mapping = edits.add_to(mapping)?;
        let mut add_args = AddArgs::new(dir, &table.name, table.path.clone(), epsilon_limit);
        (add_args.declared_records, add_args.unit) = (self.answers.declared_records, Some(unit));
        add_args.format = Some(kind.to_owned());
        add_args.shares_budget_with.clone_from(&self.answers.shares_budget_with);
        add_args.new_records = self.answers.new_records;
        add_args.run_with(Some(mapping).filter(|text| !text.is_empty())).await
    }
}

/// Parses the epsilon of a new budget.
pub(super) fn parse_epsilon(answer: &str) -> anyhow::Result<f64> {
    let limit = answer.parse().ok().context("expected a number, such as 4")?;
    add::budget_limit(limit, add::DEFAULT_DELTA).map(|_| limit)
}
