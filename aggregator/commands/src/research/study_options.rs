//! The options with which `tributary study request` writes a study without a file.

use anyhow::{Result, anyhow, ensure};
use tributary_arguments::{SharedOption as _, parse_epsilon};
use tributary_catalogue::{Study, StudyRequester};
use tributary_control_plane::planning::drafting::{dataset_entries, offered_columns};
use tributary_control_plane::studies::proposal::propose;
use tributary_job::Operation;
use tributary_wire::Text;
use tributary_wire::control::CatalogueSearch;

use crate::client::Client;

/// The number of characters of the purpose that make the default title.
const TITLE_CHARS: usize = 80;

// The contents of a study file, as options.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "A study without a file")]
pub struct StudyOptions {
    /// The dataset. If the option is repeated, each dataset gets its own study with the other options.
    #[arg(long = "dataset", id = "dataset", value_name = "DATASET", requires_all = ["purpose", "epsilon"], conflicts_with_all = ["file", "new"])]
    datasets: Vec<String>,
    /// The research question and its purpose, for the data stewards.
    #[arg(long, value_name = "TEXT", requires = "dataset", conflicts_with = "file")]
    purpose: Option<String>,
    /// The most that all jobs of a study, with their evaluations, may spend at each agency.
    #[arg(epsilon_option(), value_parser = parse_limit, requires = "dataset", conflicts_with = "file")]
    epsilon: Option<f64>,
    /// A pretrained model that the jobs may build on or evaluate. May be repeated [default: any].
    #[arg(long = "base", value_name = "MODEL", requires = "dataset", conflicts_with = "file")]
    bases: Vec<String>,
    /// The title [default: the beginning of the purpose].
    #[arg(long, value_name = "TEXT", requires = "dataset", conflicts_with = "file")]
    title: Option<String>,
    /// The last day, as YYYY-MM-DD [default: in half a year, or earlier if the terms of use require it].
    #[arg(long, value_name = "DATE", requires = "dataset", conflicts_with = "file")]
    until: Option<String>,
    /// The kind of research: general, health, disease:MONDO:0005148, ancestry or methods [default: general].
    #[arg(long, value_name = "KIND", requires = "dataset", conflicts_with = "file")]
    research: Option<String>,
    /// The results are used commercially.
    #[arg(long, requires = "dataset", conflicts_with = "file")]
    commercial: bool,
    /// The reference number of an ethics committee's approval.
    #[arg(long, value_name = "TEXT", requires = "dataset", conflicts_with = "file")]
    ethics: Option<String>,
    /// Ask only these agencies, separated by commas [default: all that have the dataset].
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "dataset",
        conflicts_with = "file"
    )]
    agencies: Vec<String>,
}

impl StudyOptions {
    /// Returns one validated study for each dataset, so that a mistake stops the command before any is sent.
    pub(super) async fn to_studies(
        &self,
        client: &mut Client,
        requester: &StudyRequester,
    ) -> Result<Vec<Study>> {
        let entries = client.find_datasets(CatalogueSearch::Words(Text::clipped(""))).await?;
        let purpose = self.purpose.clone().unwrap_or_default();
        let mut studies: Vec<Study> = Vec::new();
        for dataset in &self.datasets {
            // The error for an unknown dataset suggests a similar name.
            offered_columns(&entries, dataset)?;
            let offers: Vec<_> = dataset_entries(&entries, dataset).cloned().collect();
            let dataset =
                offers.first().map_or(dataset.as_str(), |one| one.report.dataset.as_str());
            let is_repeated = studies.iter().any(|study| study.dataset == dataset);
            ensure!(!is_repeated, "--dataset {dataset} is given twice");
            let default_title =
                || purpose.chars().take(TITLE_CHARS).collect::<String>().trim_end().to_owned();
            let study = Study {
                title: self.title.clone().unwrap_or_else(default_title),
                purpose: purpose.clone(),
                dataset: dataset.to_owned(),
                columns: Vec::new(),
                bases: self.bases.clone(),
                agencies: self.agencies.clone(),
                research: self.research.as_deref().unwrap_or("general").to_owned(),
                commercial: self.commercial,
                ethics: self.ethics.clone().unwrap_or_default(),
                operations: Operation::allowed_by_default(),
                epsilon: self.epsilon.unwrap_or_default(),
                until: self.until.clone().unwrap_or_else(|| propose(&offers).until),
                project: None,
                charter: false,
                asked: StudyRequester::default(),
                extensions: Default::default(),
                critical: Vec::new(),
            };
            let checked = Study::from_toml(&toml::to_string(&study)?, requester.clone());
            studies.push(checked.map_err(|error| anyhow!("{error}"))?);
        }
        Ok(studies)
    }
}

fn parse_limit(text: &str) -> Result<f64, &'static str> {
    parse_epsilon(text)?.ok_or("a study needs a limit, such as 8")
}
