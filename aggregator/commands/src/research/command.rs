//! The commands for researchers. The program `aggregator` has them in one list, whereas `tributary` places the parts of
//! that list at its top level and in `tributary model`.

use clap::Subcommand;

use super::catalogue::Catalogue;
use super::evaluate::{Evaluate, PinJob};
use super::fairness::FairnessCommand;
use super::first_job::ReadCodes;
use super::job::JobCommand;
use super::lineage::LineageArgs;
use super::model::Model;
use super::project::ProjectCommand;
use super::query::Question;
use super::study::StudyCommand;
use super::submit::PinFile;
use crate::members::notifications::Notifications;
use crate::members::portal::Portal;
use crate::members::role::Connect;
use crate::target::WithTarget;

/// All commands for researchers.
#[derive(Debug, Subcommand)]
pub enum ResearchCommand {
    /// Submit and monitor jobs.
    Job(WithTarget<JobCommand>),
    /// Export models, alone or as signed releases.
    Model(WithTarget<Model>),
    /// Search the catalogue of the agencies' datasets.
    #[command(alias = "catalog")]
    Catalogue(WithTarget<Catalogue>),
    /// A query or an analysis.
    #[command(flatten)]
    Question(Box<Question>),
    /// The evaluation of several models, which only `tributary` offers.
    #[command(skip)]
    Evaluate(Box<Evaluate>, PinJob),
    /// A report on a model.
    #[command(flatten)]
    ModelReport(ModelReport),
    /// A command that concerns the user's membership.
    #[command(flatten)]
    Member(MemberCommand),
}

/// The commands with which a user joins a federation, obtains access to data and keeps informed.
#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// Get a client certificate on your own machine, through your organisation's sign-in or with a one-time token.
    #[command(alias = "sign-in")]
    Connect(Connect),
    /// Create and manage projects, whose work only their members can see.
    Project(WithTarget<ProjectCommand>),
    /// Ask agencies to approve a study, which covers many jobs and queries, and track their decisions.
    #[command(alias = "access")]
    Study(WithTarget<StudyCommand>),
    /// List notifications about your studies and jobs, and choose where they are mailed.
    Notifications(WithTarget<Notifications>),
    /// Open the portal in your browser, signed in with your role.
    Portal(Portal),
}

/// The commands that report on a model.
#[derive(Debug, Subcommand)]
pub enum ModelReport {
    /// Show a model's fairness metrics by group, and write a job file that reduces the differences between groups.
    Fairness(WithTarget<FairnessCommand>),
    /// Show the provenance of a model or query result: its datasets, their terms of use and their approvals.
    Lineage(LineageArgs),
}

impl ResearchCommand {
    pub(crate) async fn run(
        self,
        pin_file: Option<PinFile>,
        read_codes: Option<ReadCodes>,
    ) -> anyhow::Result<()> {
        match self {
            Self::Job(group) => group.command.run(&group.target, pin_file, read_codes).await,
            Self::Model(group) => group.command.run(&group.target).await,
            Self::Catalogue(group) => group.command.run(&group.target).await,
            Self::Question(question) => question.run().await,
            Self::Evaluate(evaluate, pin) => evaluate.run(pin).await,
            Self::ModelReport(ModelReport::Fairness(group)) => {
                group.command.run(&group.target).await
            }
            Self::ModelReport(ModelReport::Lineage(lineage)) => lineage.run().await,
            Self::Member(command) => command.run().await,
        }
    }
}

impl MemberCommand {
    async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Connect(connect) => connect.run().await,
            Self::Project(group) => group.command.run(&group.target).await,
            Self::Study(group) => group.command.run(&group.target).await,
            Self::Notifications(group) => group.command.run(&group.target).await,
            Self::Portal(portal) => portal.run().await,
        }
    }
}
