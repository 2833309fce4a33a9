//! The `tributary aggregator codebook` command, which publishes, shows and withdraws the codebooks that invitations
//! carry.
//!
//! The codebooks are kept in one file in the data directory, or in the identity folder of a remote operator.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tributary_arguments::Output;
use tributary_catalogue::{CARD_FILE_SUFFIX, SharedCodebook};
use tributary_control_plane::data_dir::CODEBOOKS_FILE;
use tributary_transport::MAX_CODEBOOKS;
use tributary_wire::DatasetName;

use crate::output;
use crate::target::TargetArgs;

// The options of `codebook`.
#[derive(Debug, clap::Args)]
pub(crate) struct CodebookCommand {
    #[command(flatten)]
    target: TargetArgs,
    /// Print this dataset's codebook. Without a dataset, the codebooks are listed.
    #[arg(value_name = "DATASET")]
    dataset: Option<String>,
    /// Publish this file, replacing the dataset's current codebook. If DATASET is left out, the file's name gives it.
    #[arg(long, value_name = "DATASET.card.toml", conflicts_with_all = ["format", "json"])]
    set: Option<PathBuf>,
    /// Leave the dataset's codebook out of later invitations.
    #[arg(long, requires = "dataset", conflicts_with_all = ["set", "format", "json"])]
    withdraw: bool,
    #[command(flatten)]
    output: Output,
}

/// The published codebooks.
pub(super) struct Codebooks {
    file: PathBuf,
    /// The TOML text of each dataset's codebook.
    pub(super) texts: BTreeMap<String, String>,
}

impl CodebookCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let mut codebooks = Codebooks::load(&self.target)?;
        if let Some(file) = &self.set {
            let dataset = codebooks.insert(file, self.dataset.as_deref())?;
            codebooks.save()?;
            println!(
                "Later invitations carry the codebook of {dataset}. Send the file to the agencies that are already \
                 enrolled, which run `tributary node dataset card {dataset} --codebook FILE`, or, to add the dataset, \
                 `tributary node setup --dataset {dataset} --codebook FILE --path PATH`."
            );
            return Ok(());
        }
        let Some(dataset) = &self.dataset else { return codebooks.print_list(self.output) };
        let text = codebooks.texts.remove(dataset).with_context(|| {
            format!("{dataset} has no codebook; `tributary aggregator codebook --set FILE` publishes one")
        })?;
        if self.withdraw {
            codebooks.save()?;
            println!("later invitations carry no codebook of {dataset}");
        } else if self.output.is_json() {
            output::print_json(&text.parse::<toml::Table>()?)?;
        } else {
            print!("{text}");
        }
        Ok(())
    }
}

impl Codebooks {
    pub(super) fn load(target: &TargetArgs) -> anyhow::Result<Self> {
        let file = target.folder()?.join(CODEBOOKS_FILE);
        let mut texts = BTreeMap::new();
        if file.exists() {
            texts = toml::from_str(&tributary_files::read_text(&file)?).with_context(|| {
                format!("{} is damaged: delete it and publish the codebooks again", file.display())
            })?;
        }
        Ok(Self { file, texts })
    }

    /// Validates and adds a codebook file, and returns the name of its dataset.
    pub(super) fn insert(&mut self, file: &Path, dataset: Option<&str>) -> anyhow::Result<String> {
        let in_file = || file.display().to_string();
        let dataset = dataset.or(SharedCodebook::dataset_of_file(file)).with_context(|| {
            format!(
                "{}: name the file after its dataset, as in visits{CARD_FILE_SUFFIX}",
                in_file()
            )
        })?;
        let dataset = DatasetName::new(dataset).with_context(in_file)?.to_string();
        let shared = SharedCodebook::from_toml(&tributary_files::read_text(file)?);
        let shared = shared.with_context(in_file)?;
        let text = shared.to_published().and_then(|_| shared.to_toml()).with_context(in_file)?;
        self.texts.insert(dataset.clone(), text);
        ensure!(
            self.texts.len() <= MAX_CODEBOOKS,
            "an invitation carries at most {MAX_CODEBOOKS} codebooks: `tributary aggregator codebook DATASET --withdraw` \
             removes one"
        );
        Ok(dataset)
    }

    /// Returns each dataset's codebook in the form that invitations carry.
    pub(super) fn to_published(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let publish = |(dataset, text): (&String, &String)| {
            let text = SharedCodebook::from_toml(text).and_then(|shared| shared.to_published());
            Ok((
                dataset.clone(),
                text.with_context(|| format!("{}: {dataset}", self.file.display()))?,
            ))
        };
        self.texts.iter().map(publish).collect()
    }

    pub(super) fn save(&self) -> anyhow::Result<()> {
        Ok(tributary_files::save(&self.file, toml::to_string(&self.texts)?.as_bytes(), false)?)
    }

    fn print_list(&self, output: Output) -> anyhow::Result<()> {
        if output.is_json() {
            let parsed = self.texts.iter().map(|(dataset, text)| Ok((dataset, text.parse()?)));
            return output::print_json(
                &parsed.collect::<anyhow::Result<BTreeMap<_, toml::Table>>>()?,
            );
        }
        if self.texts.is_empty() {
            println!("no codebook is published; --set FILE publishes one");
        }
        for (dataset, text) in &self.texts {
            let SharedCodebook { title, codebook, .. } = SharedCodebook::from_toml(text)?;
            println!("{dataset:<24} {:>3} columns  {title}", codebook.columns.len());
        }
        Ok(())
    }
}
