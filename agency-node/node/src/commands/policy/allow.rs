//! `tributary node policy allow`: small additions to the policy file, which `tributary node doctor` suggests as fixes.

use anyhow::{Context, ensure};
use tributary_job::Operation;
use tributary_wire::DatasetName;

use super::document::Document;
use super::file::PolicyFile;
use crate::commands::DataDirArg;
use crate::consent::check_steward_name;

// The options of `policy allow`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("rule").required(true).multiple(true))]
pub(crate) struct Allow {
    #[command(flatten)]
    dir: DataDirArg,
    /// Let jobs use this dataset.
    #[arg(long, value_name = "DATASET", group = "rule")]
    dataset: Option<String>,
    /// Let this steward approve jobs on --dataset.
    #[arg(long, value_name = "NAME", requires = "dataset")]
    steward: Option<String>,
    /// Allow this operation, such as `query`. May be given several times.
    #[arg(long = "operation", value_name = "OPERATION", group = "rule", value_delimiter = ',', value_parser = operation)]
    operations: Vec<Operation>,
    /// Lower the policy's `min_survivors`, the minimum number of agencies in a sum, to N. N must be at least 3. If the
    /// policy's value is already below N, it is kept.
    #[arg(long, value_name = "N", group = "rule", value_parser = clap::value_parser!(u16).range(3..))]
    min_survivors: Option<u16>,
    /// Allow adapters and classifiers on pretrained models, of the model types that the preset `models` lists.
    #[arg(long, group = "rule")]
    pretrained_models: bool,
    /// Let the transformers trainer load this model type too, such as `falcon`. May be given several times.
    #[arg(long = "model-type", value_name = "TYPE", group = "rule")]
    model_types: Vec<String>,
    /// Allow researchers' own networks, the model family `graph`.
    #[arg(long, group = "rule")]
    own_networks: bool,
    /// Let the daemon download the pretrained model of a job that is approved.
    #[arg(long, group = "rule")]
    fetch_bases: bool,
    /// Raise the policy's `max_epsilon_per_job`, for all datasets. A higher value is kept.
    #[arg(long, value_name = "EPSILON", group = "rule", value_parser = epsilon)]
    epsilon_per_job: Option<f64>,
    /// Raise the policy's `max_epsilon_per_year`, for all datasets. A higher value is kept.
    #[arg(long, value_name = "EPSILON", group = "rule", value_parser = epsilon)]
    epsilon_per_year: Option<f64>,
}

impl Allow {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let dir = self.dir.open()?;
        let mut file = PolicyFile::open(&dir)?;
        let applied = self.apply(&mut file.document);
        applied.with_context(|| format!("{} was not changed", file.path.display()))?;
        if !file.save(&dir.storage_unchecked().await?, "policy allow").await? {
            println!("the policy already allows this");
        }
        Ok(())
    }

    fn apply(&self, document: &mut Document) -> anyhow::Result<()> {
        if let Some(dataset) = &self.dataset {
            document.add_dataset(DatasetName::new(dataset.as_str())?.as_str())?;
            if let Some(steward) = &self.steward {
                check_steward_name(steward).map_err(anyhow::Error::msg)?;
                document.add_steward(steward, dataset)?;
            }
        }
        for operation in &self.operations {
            document.add_operation(*operation)?;
        }
        if self.pretrained_models {
            document.allow_pretrained()?;
        }
        for model_type in &self.model_types {
            document.add_model_types(&[model_type])?;
            ensure!(
                !document.policy().allowed_model_types().is_empty(),
                "the policy does not allow the transformers trainer: add --pretrained-models"
            );
        }
        if self.own_networks {
            document.allow_training(&["graph"])?;
        }
        if self.fetch_bases {
            document.allow_fetching_bases()?;
        }
        if let Some(epsilon) = self.epsilon_per_job {
            document.raise_epsilon_per_job(epsilon)?;
        }
        if let Some(epsilon) = self.epsilon_per_year {
            document.raise_epsilon_per_year(epsilon)?;
        }
        self.min_survivors.map_or(Ok(()), |count| document.lower_min_survivors(count))
    }
}

fn epsilon(text: &str) -> Result<f64, &'static str> {
    let epsilon = text.parse().ok().filter(|epsilon: &f64| epsilon.is_finite() && *epsilon > 0.0);
    epsilon.ok_or("must be a positive number")
}

fn operation(name: &str) -> Result<Operation, String> {
    Operation::from_name(name)
        .ok_or_else(|| format!("must be one of {}", Operation::ALL.map(Operation::name).join(", ")))
}
