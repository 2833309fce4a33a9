//! `tributary node reference`: the settings of each file that a node reads.

use tributary_catalogue::DatasetCard;
use tributary_data::mapping::Mapping;
use tributary_settings::reference::{markdown, schema_markdown};

use crate::config::Config;
use crate::datasets::records::postgres;
use crate::policy::Policy;

/// The Markdown heading level of each section of settings.
const HEADING_LEVEL: usize = 3;

/// A file with settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum File {
    /// `node.toml`: where the aggregator is and how the node runs.
    Node,
    /// `policy.toml`: what may run here.
    Policy,
    /// A mapping: how a dataset's columns become those of a job.
    Mapping,
    /// A PostgreSQL query as a dataset.
    Postgres,
    /// A dataset card: the public description of a dataset.
    Card,
    /// A job, as a researcher writes it.
    Job,
}

impl File {
    pub(crate) fn markdown(self) -> String {
        match self {
            Self::Node => markdown::<Config>(HEADING_LEVEL),
            Self::Policy => markdown::<Policy>(HEADING_LEVEL),
            Self::Mapping => schema_markdown(&Mapping::schema(), HEADING_LEVEL),
            Self::Postgres => markdown::<postgres::Config>(HEADING_LEVEL),
            Self::Card => markdown::<DatasetCard>(HEADING_LEVEL),
            Self::Job => markdown::<tributary_job::JobSpec>(HEADING_LEVEL),
        }
    }
}
