//! The one declaration of `query` and of each analysis. `tributary` adds the options for local files to it.

use clap::Subcommand;
use tributary_analysis_client::{
    LocalQuestion, RatesArgs, RegressArgs, SurvivalArgs, SynthesizeArgs, Table1Args,
};

use super::analysis::RemoteAnalysis;
use super::{EXAMPLES, Query};

/// The heading of the options that apply only to real agencies.
pub const AGENCIES_HEADING: &str = "Agencies";

/// A query or an analysis.
#[derive(Debug, Subcommand)]
pub enum Question {
    /// Run an SQL query over a dataset at several agencies.
    ///
    /// Each agency aggregates its own rows. Only the sum over all agencies is unmasked, with noise that limits what it
    /// reveals about any row. Each estimate has a 95 % confidence interval.
    #[command(after_help = EXAMPLES)]
    Query(Query),
    /// Fit a regression with standard errors: linear, logistic, Poisson or Cox.
    Regress(RemoteAnalysis<RegressArgs>),
    /// Write synthetic tables for preparing analyses.
    #[command(alias = "synthesise")]
    Synthesize(RemoteAnalysis<SynthesizeArgs>),
    /// Summarise baseline characteristics by group ("Table 1"), with standardised differences.
    Table1(RemoteAnalysis<Table1Args>),
    /// Estimate Kaplan-Meier curves by group, with confidence bands and a log-rank test.
    Survival(RemoteAnalysis<SurvivalArgs>),
    /// Estimate rates per person-time by group, with confidence intervals.
    Rates(RemoteAnalysis<RatesArgs>),
}

impl Question {
    /// Returns the arguments that also apply to local files, or `None` if the command asks for an earlier job's result.
    pub fn to_local(&self) -> Option<LocalQuestion<'_>> {
        match self {
            Self::Query(query) => query.to_local(),
            Self::Regress(analysis) => analysis.to_local(),
            Self::Synthesize(analysis) => analysis.to_local(),
            Self::Table1(analysis) => analysis.to_local(),
            Self::Survival(analysis) => analysis.to_local(),
            Self::Rates(analysis) => analysis.to_local(),
        }
    }

    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Query(query) => query.run().await,
            Self::Regress(analysis) => analysis.run().await,
            Self::Synthesize(analysis) => analysis.run().await,
            Self::Table1(analysis) => analysis.run().await,
            Self::Survival(analysis) => analysis.run().await,
            Self::Rates(analysis) => analysis.run().await,
        }
    }
}
