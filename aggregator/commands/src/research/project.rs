//! The `tributary project` command, which creates projects, changes their members, closes them, and shows which
//! agencies have joined.

use std::path::PathBuf;

use anyhow::{Context, anyhow};
use clap::Subcommand;
use tributary_arguments::{Output, Wait};
use tributary_catalogue::StudyRequester;
use tributary_control_plane::project_file::Project;
use tributary_control_plane::projects;
use tributary_control_plane::studies::default_end_date;
use tributary_control_plane::unix_now;
use tributary_control_plane::view::LOCAL;
use tributary_messages::{Diagnostic, say};
use tributary_value::calendar::format_utc_date;
use tributary_wire::Text;
use tributary_wire::control::ProjectChange;

use super::waiting;
use crate::output;
use crate::target::TargetArgs;

/// The template that `--new` prints.
const EXAMPLE: &str = include_str!("../../../../deploy/config/project.toml");

/// The template's end date, which is replaced by the date half a year from today.
const TEMPLATE_END_DATE: &str = "2027-06-30";

/// Create and manage projects.
#[derive(Debug, Subcommand)]
pub enum ProjectCommand {
    /// Create a project, and ask its agencies to join. Requires the operator role. --wait waits until
    /// every agency has decided, and fails unless all have joined.
    Create {
        /// The project file, in TOML. `--new` prints a template.
        #[arg(value_name = "PROJECT.toml", required_unless_present = "new")]
        file: Option<PathBuf>,
        /// Print a project file template. Nothing is sent.
        #[arg(long, conflicts_with = "file")]
        new: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// List your projects, one per line. Operators and auditors see all projects.
    List {
        #[command(flatten)]
        output: Output,
    },
    /// Show a project, its members and each agency's decision on joining it. --wait waits until every agency has
    /// decided, and fails unless all have joined.
    Show {
        /// The project's name.
        project: String,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        wait: Wait,
    },
    /// Add members. They can also see all of the project's earlier work. Requires the operator role.
    Add(Members),
    /// Remove members. They lose access to the project, and their waiting or running jobs and their studies in it end.
    /// Requires the operator role.
    Remove(Members),
    /// Close a project permanently, which ends its jobs and studies. Members can still see its results. Requires the
    /// operator role.
    Close {
        /// The project's name.
        project: String,
    },
}

/// Members of a project.
#[derive(Debug, clap::Args)]
pub struct Members {
    /// The project's name.
    project: String,
    /// People, as in researcher/ada, and single sign-on groups, as in group:cardiology.
    #[arg(required = true, value_name = "MEMBER")]
    members: Vec<String>,
}

impl ProjectCommand {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        match self {
            Self::Create { file: None, .. } => print!("{}", template_text()),
            Self::Create { file: Some(file), wait, .. } => {
                let text = tributary_files::read_text(&file).context("reading the project")?;
                // Validate locally so that all errors can be reported; an error returned by the aggregator holds only
                // one line.
                let requester =
                    StudyRequester { by: LOCAL.to_owned(), on: format_utc_date(unix_now()) };
                let project = Project::from_toml(&text, &requester).map_err(|problem| {
                    let file = file.display();
                    anyhow!("{file}: {problem}\n`tributary project create --new` prints a template")
                })?;
                change(target, ProjectChange::Create(text)).await?;
                let name = project.name;
                println!(
                    "project {name} was created; `tributary project show {name}` lists who has joined"
                );
                if wait.is_requested() {
                    waiting::for_project(&mut target.open().await?, &name, wait).await?;
                }
            }
            Self::List { output } => {
                let visible_projects = target.open().await?.projects().await?;
                output::print_list(output, &visible_projects, |project| project.to_line() + "\n")?;
                if visible_projects.is_empty() && !output.is_json() {
                    say!("no projects: an operator can create one and add its members");
                }
            }
            Self::Show { project, output, wait } => {
                let mut client = target.open().await?;
                let waited = waiting::for_project(&mut client, &project, wait).await;
                let visible_projects = client.projects().await?;
                let status = projects::find_by_name(&visible_projects, &project)?;
                output::print_item(output, status, &status.sections())?;
                waited?;
            }
            Self::Add(members) => members.change(target, true).await?,
            Self::Remove(members) => members.change(target, false).await?,
            Self::Close { project } => {
                change(target, ProjectChange::Close(Text::clipped(&project))).await?;
                println!("project {project} is closed");
            }
        }
        Ok(())
    }
}

impl Members {
    async fn change(self, target: &TargetArgs, is_addition: bool) -> anyhow::Result<()> {
        let member_names: Vec<Text> = self.members.iter().map(Text::clipped).collect();
        let (add, remove) =
            if is_addition { (member_names, Vec::new()) } else { (Vec::new(), member_names) };
        let project = Text::clipped(&self.project);
        change(target, ProjectChange::Members { project, add, remove }).await?;
        let action = if is_addition { "added to" } else { "removed from" };
        println!("{action} project {}: {}", self.project, self.members.join(", "));
        Ok(())
    }
}

async fn change(target: &TargetArgs, change: ProjectChange) -> anyhow::Result<()> {
    let notes = target.open().await?.change_project(change).await?;
    notes.iter().for_each(|note| Diagnostic::from_line("project", note).emit());
    Ok(())
}

fn template_text() -> String {
    EXAMPLE.replace(TEMPLATE_END_DATE, &default_end_date())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn template_is_a_valid_project_with_a_future_end_date() {
        let requester = StudyRequester { by: LOCAL.to_owned(), on: format_utc_date(unix_now()) };
        let uncommented_template =
            template_text().replace("# agencies =", "agencies =").replace("# hide", "hide");
        let project = Project::from_toml(&uncommented_template, &requester).unwrap();
        assert!(
            EXAMPLE.contains(TEMPLATE_END_DATE)
                && project.until > requester.on
                && project.hide_datasets
        );
    }
}
