//! The `tributary aggregator codebook` command, which publishes, shows and withdraws the codebooks that new agencies
//! receive.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context;
use tributary_arguments::Output;
use tributary_catalogue::{CARD_FILE_SUFFIX, SharedCodebook};
use tributary_control_plane::data_dir::codebooks::Codebooks;
use tributary_messages::note;
use tributary_process::streams;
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
    /// `-` reads standard input.
    #[arg(long, value_name = "DATASET.card.toml", conflicts_with_all = ["format", "json"])]
    set: Option<PathBuf>,
    /// Leave the dataset's codebook out of later invitations.
    #[arg(long, requires = "dataset", conflicts_with_all = ["set", "format", "json"])]
    withdraw: bool,
    #[command(flatten)]
    output: Output,
}

impl CodebookCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let mut codebooks = Codebooks::load(&self.target.folder()?)?;
        if let Some(file) = &self.set {
            let dataset = insert_file(&mut codebooks, file, self.dataset.as_deref())?;
            codebooks.save()?;
            if self.target.local_data_dir()?.is_none() {
                note!(
                    "own_codebook",
                    "only the invitations that you write with this identity carry the codebook. A node that enrols with a \
                     bare token gets the codebooks of the aggregator's data directory"
                ).emit();
            }
            println!(
                "Later invitations carry the codebook of {dataset}. Send the file to the agencies that are already \
                 enrolled, which run `tributary node dataset card {dataset} --codebook FILE`, or, to add the dataset, \
                 `tributary node setup --dataset {dataset} --codebook FILE --path PATH`."
            );
            return Ok(());
        }
        let Some(dataset) = &self.dataset else { return print_list(&codebooks, self.output) };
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

/// Validates and adds a codebook file, and returns the name of its dataset.
pub(super) fn insert_file(
    codebooks: &mut Codebooks,
    file: &Path,
    dataset: Option<&str>,
) -> anyhow::Result<DatasetName> {
    let in_file = || file.display().to_string();
    let dataset = dataset.or(SharedCodebook::dataset_of_file(file)).with_context(|| {
        if streams::is_stream(file) {
            "standard input has no file name: use `tributary aggregator codebook DATASET --set -`"
                .to_owned()
        } else {
            format!(
                "{}: name the file after its dataset, as in visits{CARD_FILE_SUFFIX}",
                in_file()
            )
        }
    })?;
    let dataset = DatasetName::new(dataset).with_context(in_file)?;
    codebooks.insert(&dataset, &streams::read_input(file, "codebook")?).with_context(in_file)?;
    Ok(dataset)
}

fn print_list(codebooks: &Codebooks, output: Output) -> anyhow::Result<()> {
    if output.is_json() {
        let parsed = codebooks.texts.iter().map(|(dataset, text)| Ok((dataset, text.parse()?)));
        return output::print_json(&parsed.collect::<anyhow::Result<BTreeMap<_, toml::Table>>>()?);
    }
    if codebooks.texts.is_empty() {
        println!("no codebook is published; --set FILE publishes one");
    }
    for (dataset, text) in &codebooks.texts {
        let SharedCodebook { title, codebook, .. } = SharedCodebook::from_toml(text)?;
        println!("{dataset:<24} {:>3} columns  {title}", codebook.columns.len());
    }
    Ok(())
}
