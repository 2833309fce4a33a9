//! The options with which a researcher chooses the agencies of a query, an analysis, an evaluation or a drafted
//! job.

use tributary_control_plane::planning::selection::AgencyChoice;
use tributary_control_plane::query::driver::Reuse;
use tributary_job::period::Period;

/// The options that queries, analyses and evaluations take at real agencies.
#[derive(Debug, clap::Args)]
pub struct RemoteArgs {
    /// Run under this study (its hash, or a prefix of it), at the agencies that have approved it. See `tributary study`.
    #[arg(long)]
    pub(super) study: Option<String>,
    /// Run in this project, at the agencies that have joined it; `--project none` runs outside all projects [default: the
    /// project of --study, or your only open project with the dataset].
    #[arg(long)]
    pub(super) project: Option<String>,
    #[command(flatten)]
    pub(super) roster: AgencyArgs,
    /// Run again, at the full privacy cost. Without this option, a repeated request stops and names the job with its
    /// earlier result, which may be outdated.
    #[arg(long)]
    pub(super) again: bool,
}

/// The researcher's choice of agencies.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct AgencyArgs {
    /// Use only these agencies, separated by commas [default: the largest group of connected agencies that have the
    /// dataset and have pinned each other's keys].
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    agencies: Vec<String>,
    /// Leave out these agencies, separated by commas.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_name)]
    without: Vec<String>,
    /// For a dataset that is divided into periods, each with its own privacy budget: use only the records and budgets
    /// of these periods, separated by commas, as in 2026,2027-Q1 or ..2025. Agencies that lack one are left out
    /// [default: all periods that the agencies have opened for use].
    #[arg(long, value_name = "PERIODS", value_delimiter = ',')]
    periods: Vec<Period>,
}

impl RemoteArgs {
    /// Returns which earlier job may answer the request. `job` is the one that the user has named.
    pub(super) fn reuse<'a>(&self, job: Option<&'a str>) -> Reuse<'a> {
        if self.again { Reuse::Never } else { job.map_or(Reuse::Allowed, Reuse::Job) }
    }
}

impl AgencyArgs {
    pub(crate) fn to_choice(&self) -> AgencyChoice {
        AgencyChoice {
            only: self.agencies.clone(),
            without: self.without.clone(),
            periods: self.periods.clone(),
        }
    }
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("give names of agencies, as in nih,va,doe"),
        name => Ok(name.to_owned()),
    }
}
