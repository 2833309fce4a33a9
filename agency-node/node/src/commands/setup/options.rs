//! The answers to the prompts of `tributary node setup` that are given in advance, as options or in a TOML file.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use schemars::JsonSchema;
use serde::Deserialize;
use tributary_process::streams::is_stream;

use super::proposal::MIN_AGENCIES;
use crate::commands::dataset::add;
use crate::commands::policy::preset::Preset;
use crate::datasets::records::Kind;

// The keys of the TOML file are the names of the options, with underscores instead of hyphens.
#[derive(Debug, Clone, Default, clap::Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Answers {
    /// File with the invitation from the central team; `-` reads standard input. Not needed once the node is enrolled.
    #[arg(value_name = "INVITATION")]
    pub(super) invitation: Option<PathBuf>,
    /// The proxy to connect through, http://[USER:PASSWORD@]HOST:PORT, or `none` to connect directly. If left out, the
    /// environment variables HTTPS_PROXY and NO_PROXY apply.
    #[arg(long, value_name = "URL")]
    pub(super) proxy: Option<String>,
    /// The table, or a folder of documents or pictures. It is read in place, except that a folder with PDF, Word, HTML,
    /// RTF or mail files is converted to texts in the node's directory. Give the option once for each dataset.
    #[arg(long = "path", value_name = "PATH")]
    #[serde(skip)]
    pub(super) paths: Vec<PathBuf>,
    /// The path of the one dataset that is being set up.
    #[arg(skip)]
    pub(super) path: Option<PathBuf>,
    /// The dataset's name, which has to be the same at all agencies. If left out, it is derived from the table's file
    /// name. With several paths, give a name for each, in the same order.
    #[arg(long = "dataset", value_name = "NAME")]
    #[serde(skip)]
    pub(super) datasets: Vec<String>,
    /// The name of the one dataset that is being set up.
    #[arg(skip)]
    pub(super) dataset: Option<String>,
    /// The file format, if it is not detected, as for `dataset add`.
    #[arg(long, visible_alias = "format", value_name = "FORMAT", value_parser = Kind::NAMES)]
    pub(super) file_format: Option<String>,
    /// A TOML file that maps the table's columns to those that jobs use, as for `dataset add`.
    #[arg(long, value_name = "MAPPING.toml")]
    pub(super) mapping: Option<PathBuf>,
    /// The federation's codebook for the dataset, from which its card is made; `-` reads standard input. If left out, the
    /// codebook that came with the invitation or the enrolment is used.
    #[arg(long, value_name = "CODEBOOK.toml")]
    pub(super) codebook: Option<PathBuf>,
    /// Ignore the codebook that came with the invitation or the enrolment.
    #[arg(long)]
    pub(super) no_codebook: bool,
    /// Accept the proposed mapping from the table's names and values to those of the codebook or the card. A column
    /// that matches only by its values, and not by its name, is not mapped, because the public card would then reveal
    /// something about the records.
    #[arg(long)]
    pub(super) accept_mapping: bool,
    /// Publish the card although the table does not fit it in this respect, as with a deliberate top-code. NAME is the column
    /// or the problem's code that the refusal names. Repeat the option for several.
    #[arg(long, value_name = "NAME")]
    pub(super) accept_misfit: Vec<String>,
    /// The column that identifies a person, if a person can have several rows. The budget then protects persons. If
    /// left out, it is the `person` of the codebook or the card.
    #[arg(long, value_name = "COLUMN")]
    pub(super) person: Option<String>,
    /// No person has several rows, so the budget protects single records. Without a terminal, this option or --person is
    /// required, unless the codebook or the card names the person or describes every column of the table.
    #[arg(long)]
    pub(super) no_person: bool,
    /// Confirm that the records' identifier never changes and is not a row number. It is the person column, the `key` of the
    /// codebook or the card, or the name of each file in a folder. Jobs then need less noise; see `dataset key`.
    #[arg(long)]
    pub(super) confirm_key: bool,
    /// What rows with the same key are: `separate` records, or `versions` of one record, of which only the last counts. The
    /// latter needs --confirm-key.
    #[arg(long, value_name = "MEANING", value_parser = crate::commands::dataset::key::REPEATS)]
    pub(super) repeats: Option<String>,
    /// The column whose greatest number or date marks the last version. If left out, the last row of the last file is the last
    /// version.
    #[arg(long, value_name = "COLUMN")]
    pub(super) order: Option<String>,
    /// For a codebook that divides the dataset into periods, such as years, by the date on which each record was first
    /// entered: declare on the data steward's behalf that this date never changes. Each period that has begun is then
    /// opened for jobs, with its own privacy budget. This cannot be undone; see `dataset period`.
    #[arg(long)]
    pub(super) confirm_date: bool,
    /// Maximum total epsilon that all jobs may ever spend on the dataset; 4 if left out. It can never be raised. A
    /// budget of 4 pays for about 270 queries, or 12 analyses, or 3 models, with default settings. For texts and
    /// pictures, the set-up proposes more.
    #[arg(long, value_name = "EPSILON")]
    pub(super) epsilon_limit: Option<f64>,
    /// Charge the new dataset to the budget of the dataset NAME, because both may be about the same people. Without a
    /// terminal, a further dataset needs this option or --new-records.
    #[arg(long, value_name = "NAME")]
    pub(super) shares_budget_with: Option<String>,
    /// State that none of the dataset's people and records is in another dataset of this node, so that it may have its
    /// own budget. For new records of an existing dataset, use `dataset period` instead.
    #[arg(long)]
    pub(super) new_records: bool,
    /// Copy the budget ledger, as it is written, to this folder on another disk, so that the record of spent privacy
    /// budget survives the loss of this node's disk. `budget copy` does the same later, and also takes a bucket.
    #[arg(long, value_name = "FOLDER")]
    pub(super) ledger_copy: Option<PathBuf>,
    /// The record count to declare publicly. If left out, it is the smallest of 100, 150, 200, 300, 400, 600, 800,
    /// 1000, 1500 and so on that is at least 1.1 times the table's row count.
    #[arg(long, value_name = "N")]
    pub(super) declared_records: Option<u64>,
    /// The preset from which the policy file is written. If the node has a policy, the option adds a further dataset to
    /// it, and `models` also adds that preset's rules.
    #[arg(long, value_enum)]
    pub(super) preset: Option<Preset>,
    /// The fewest agencies in a sum, at least 3, in place of the preset's number.
    #[arg(long, value_name = "N")]
    pub(super) min_survivors: Option<u16>,
    /// With the preset `models`, whether the node downloads the pretrained model of an approved job; true if left out.
    #[arg(long, value_name = "BOOL")]
    pub(super) fetch_bases: Option<bool>,
    /// Agree that --preset models and --min-survivors widen the existing policy for the node's other datasets too.
    #[arg(long)]
    pub(super) widen_policy: bool,
    /// Whether researchers see the policy's limits, so that they can keep their jobs within them; true if left out.
    #[arg(long, value_name = "BOOL")]
    pub(super) publish_limits: Option<bool>,
    /// The name of the data steward, who approves studies and jobs.
    #[arg(long, value_name = "NAME")]
    pub(super) steward: Option<String>,
    /// The public key that the steward has made with `steward key`.
    #[arg(long, value_name = "HEX")]
    pub(super) steward_public: Option<String>,
    /// Create the steward's key in this file instead of giving --steward-public. The file must be outside the node's
    /// directory.
    #[arg(long, value_name = "FILE")]
    pub(super) steward_key: Option<PathBuf>,
    /// File whose first line is the passphrase for --steward-key.
    #[arg(long, value_name = "FILE")]
    pub(super) passphrase_file: Option<PathBuf>,
    /// Do not encrypt the --steward-key file. File permissions still let only its owner read it.
    #[arg(long)]
    pub(super) no_passphrase: bool,
    /// The contact on a card that is made from a codebook, as in `Data office <data@nih.example>`.
    #[arg(long, value_name = "CONTACT")]
    pub(super) contact: Option<String>,
    /// The permitted use on a card that is made from a codebook, such as GRU (any research). With this option and
    /// --contact, the card is published without a prompt.
    #[arg(long, value_name = "CODE")]
    pub(super) permission: Option<String>,
    /// Publish this dataset card. If it describes no column, it gets those of the codebook. If no card is published, a
    /// draft is written into the data directory.
    #[arg(long, value_name = "CARD.toml")]
    pub(super) card: Option<PathBuf>,
    /// Write the fingerprint of the roster (the list of agencies and their public keys) into this shared folder, wait
    /// until all agencies of --roster-agencies have written the same, and then pin the roster. Each agency writes one
    /// file. Make sure that no other agency, and never the central team, can write that file.
    #[arg(long, value_name = "FOLDER")]
    pub(super) roster_folder: Option<PathBuf>,
    /// The names of all agencies that you expect on the roster, separated by commas. Required with --roster-folder.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(super) roster_agencies: Vec<String>,
    /// Pin (store as trusted) the roster with this fingerprint. First confirm the fingerprint with each agency on the
    /// roster.
    #[arg(long, value_name = "FINGERPRINT")]
    pub(super) roster: Option<String>,
}

impl Answers {
    /// Fills in missing answers from a TOML file. Paths in the file are relative to its folder.
    pub(super) fn with_file(self, path: &Path) -> anyhow::Result<Self> {
        let file: Self = tributary_settings::parse(&tributary_files::read_text(path)?)
            .with_context(|| path.display().to_string())?;
        let folder = path.parent().unwrap_or(Path::new(""));
        let merge_path = |option: Option<PathBuf>, in_file: Option<PathBuf>| {
            option.or(in_file.map(|in_file| folder.join(in_file)))
        };
        Ok(Self {
            invitation: merge_path(self.invitation, file.invitation),
            proxy: self.proxy.or(file.proxy),
            paths: self.paths,
            path: merge_path(None, file.path),
            datasets: self.datasets,
            dataset: file.dataset,
            file_format: self.file_format.or(file.file_format),
            shares_budget_with: self.shares_budget_with.or(file.shares_budget_with),
            new_records: self.new_records || file.new_records,
            min_survivors: self.min_survivors.or(file.min_survivors),
            fetch_bases: self.fetch_bases.or(file.fetch_bases),
            widen_policy: self.widen_policy || file.widen_policy,
            roster_folder: merge_path(self.roster_folder, file.roster_folder),
            roster_agencies: if self.roster_agencies.is_empty() {
                file.roster_agencies
            } else {
                self.roster_agencies
            },
            mapping: merge_path(self.mapping, file.mapping),
            codebook: merge_path(self.codebook, file.codebook),
            no_codebook: self.no_codebook || file.no_codebook,
            accept_mapping: self.accept_mapping || file.accept_mapping,
            accept_misfit: [self.accept_misfit, file.accept_misfit].concat(),
            no_person: self.no_person || (file.no_person && self.person.is_none()),
            person: self.person.or(file.person.filter(|_| !self.no_person)),
            confirm_key: self.confirm_key || file.confirm_key,
            repeats: self.repeats.or(file.repeats),
            order: self.order.or(file.order),
            confirm_date: self.confirm_date || file.confirm_date,
            contact: self.contact.or(file.contact),
            permission: self.permission.or(file.permission),
            epsilon_limit: self.epsilon_limit.or(file.epsilon_limit),
            ledger_copy: merge_path(self.ledger_copy, file.ledger_copy),
            declared_records: self.declared_records.or(file.declared_records),
            preset: self.preset.or(file.preset),
            publish_limits: self.publish_limits.or(file.publish_limits),
            steward: self.steward.or(file.steward),
            steward_public: self.steward_public.or(file.steward_public),
            steward_key: merge_path(self.steward_key, file.steward_key),
            passphrase_file: merge_path(self.passphrase_file, file.passphrase_file),
            no_passphrase: self.no_passphrase || file.no_passphrase,
            card: merge_path(self.card, file.card),
            roster: self.roster.or(file.roster),
        })
    }

    /// Returns the answers for each dataset, with its `path` and `dataset`.
    pub(super) fn for_each_dataset(&self) -> Vec<Self> {
        let select = |index: usize| Self {
            path: self.paths.get(index).or(self.path.as_ref()).cloned(),
            dataset: self.datasets.get(index).or(self.dataset.as_ref()).cloned(),
            ..self.clone()
        };
        (0..self.paths.len().max(1)).map(select).collect()
    }

    /// Refuses answers that are invalid or contradict each other, before the invitation's one-time token is used.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        if let Some(epsilon) = self.epsilon_limit {
            add::budget_limit(epsilon, add::DEFAULT_DELTA).context("--epsilon-limit")?;
        }
        self.repeats
            .as_deref()
            .map(crate::commands::dataset::key::parse_repeats)
            .transpose()
            .context("repeats")?;
        ensure!(
            self.order.is_none() || self.repeats.as_deref() == Some("versions"),
            "--order needs --repeats versions"
        );
        ensure!(
            self.datasets.is_empty() || self.datasets.len() == self.paths.len().max(1),
            "give one --dataset for each --path"
        );
        let for_one_dataset = [
            self.dataset.is_some() && self.datasets.is_empty(),
            self.file_format.is_some(),
            self.mapping.is_some(),
            self.codebook.is_some(),
            self.card.is_some(),
            self.shares_budget_with.is_some(),
        ];
        ensure!(
            self.paths.len() < 2 || !for_one_dataset.contains(&true),
            "--file-format, --mapping, --codebook, --card, --shares-budget-with and the `dataset` of a file describe one \
             dataset: run the set-up once for each --path"
        );
        ensure!(
            self.epsilon_limit.is_none() || self.shares_budget_with.is_none(),
            "give --epsilon-limit or --shares-budget-with, not both"
        );
        ensure!(
            !self.new_records || self.shares_budget_with.is_none(),
            "give --new-records or --shares-budget-with, not both"
        );
        ensure!(
            self.min_survivors.is_none_or(|count| count >= MIN_AGENCIES),
            "--min-survivors must be at least {MIN_AGENCIES}"
        );
        ensure!(
            self.roster.is_none() || self.roster_folder.is_none(),
            "give --roster or --roster-folder, not both"
        );
        ensure!(
            self.roster_folder.is_none() == self.roster_agencies.is_empty(),
            "give --roster-folder together with --roster-agencies, which names all agencies that you expect on the roster"
        );
        ensure!(
            self.steward_public.is_none() || self.steward_key.is_none(),
            "give --steward-public or --steward-key, not both"
        );
        ensure!(
            self.passphrase_file.is_none() || !self.no_passphrase,
            "give --passphrase-file or --no-passphrase, not both"
        );
        let inputs = [&self.invitation, &self.codebook, &self.passphrase_file];
        ensure!(
            inputs.into_iter().flatten().filter(|file| is_stream(file)).count() < 2,
            "only one option can read standard input: name a file for the others"
        );
        ensure!(self.person.is_none() || !self.no_person, "give --person or --no-person, not both");
        ensure!(
            self.codebook.is_none() || !self.no_codebook,
            "give --codebook or --no-codebook, not both"
        );
        ensure!(
            self.ledger_copy
                .as_ref()
                .is_none_or(|folder| !folder.to_string_lossy().contains("://")),
            "--ledger-copy takes a folder; after the set-up, `tributary node budget copy` takes a bucket"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_impossible_budget_is_refused_before_enrolment() {
        let check = |limit| Answers { epsilon_limit: Some(limit), ..Answers::default() }.check();
        check(8.0).unwrap();
        let error = format!("{:#}", check(100.0).unwrap_err());
        assert!(error.starts_with("--epsilon-limit: ") && error.contains("At most 25"), "{error}");
    }

    #[test]
    fn options_override_the_file_and_typos_get_a_suggestion() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("setup.toml");
        std::fs::write(&file, "path = \"t.csv\"\npreset = \"strict\"\nepsilon_limit = 2\n")
            .unwrap();
        let options = Answers { preset: Some(Preset::Questions), ..Answers::default() };
        let answers = options.with_file(&file).unwrap();
        assert_eq!((answers.preset, answers.epsilon_limit), (Some(Preset::Questions), Some(2.0)));
        assert_eq!(answers.path, Some(folder.path().join("t.csv")));
        std::fs::write(&file, "epsilon_limt = 2\n").unwrap();
        let error = format!("{:#}", Answers::default().with_file(&file).unwrap_err());
        assert!(error.contains("epsilon_limit"), "{error}");
    }
}
