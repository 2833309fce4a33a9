//! The `tributary study` command (alias `access`), which requests access to a dataset and shows the agencies'
//! decisions.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use clap::Subcommand;
use tributary_arguments::{Output, Wait};
use tributary_catalogue::{Study, StudyRequester};
use tributary_control_plane::studies::default_end_date;
use tributary_control_plane::unix_now;
use tributary_control_plane::view::LOCAL;
use tributary_messages::Diagnostic;
use tributary_render::format_sections;
use tributary_value::calendar::format_utc_date;

use super::study_options::StudyOptions;
use super::waiting;
use crate::client::Client;
use crate::output;
use crate::target::TargetArgs;

/// The template that `--new` prints.
const EXAMPLE: &str = include_str!("../../../../deploy/config/study.toml");

/// The template's end date, which is replaced by a date half a year from today.
const TEMPLATE_END_DATE: &str = "2027-06-30";

/// Ask agencies for access to a dataset, and track their decisions.
#[derive(Debug, Subcommand)]
pub enum StudyCommand {
    /// Send a study to the agencies that have its dataset. Prints the study's hash as the last line.
    ///
    /// A data steward at each agency decides on it once. Jobs and queries then name the study, with `--study`.
    /// --wait waits until every agency has decided, and fails unless all have approved.
    #[command(
        after_help = "Example:\n  tributary study request --dataset reports --dataset chats --epsilon 8 \\\n    --base distilbert/distilgpt2 --purpose \"Tune a shared assistant\""
    )]
    Request {
        /// The study file, in TOML. `--new` prints a template.
        #[arg(value_name = "STUDY.toml", required_unless_present_any = ["new", "dataset"])]
        file: Option<PathBuf>,
        /// Print a study file template. Nothing is sent.
        #[arg(long, conflicts_with = "file")]
        new: bool,
        /// The name of the study's project, or the word `none` for no project. The default is the project in the study
        /// file. Failing that, if exactly one of your open projects covers the study's dataset and agencies, that
        /// project is used.
        #[arg(long)]
        project: Option<String>,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        options: Box<StudyOptions>,
    },
    /// Show a study (a data access request) with each agency's decision. Without STUDY, show all studies that have not
    /// ended.
    ///
    /// --wait waits until every agency has decided on STUDY, and fails unless all have approved. JSON output is one
    /// object if STUDY is given, and otherwise an array.
    Status {
        /// The study's hash, or a prefix of it.
        study: Option<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        wait: Wait,
    },
    /// Close one of your studies before its end date, so that no new job or query can use it.
    ///
    /// Waiting and running jobs continue. When they have finished, the agencies are notified that the study has ended.
    Close {
        /// The study's hash, or a prefix of it.
        study: String,
    },
    /// List the studies, newest first, a line each.
    List {
        #[command(flatten)]
        output: Output,
    },
}

impl StudyCommand {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        match self {
            Self::Request { new: true, .. } => {
                print!("{}", template_text());
                Ok(())
            }
            Self::Request { file, project, wait, options, .. } => {
                let from_file = file.as_deref().map(read_study).transpose()?;
                let mut client = target.open().await?;
                let studies = match from_file {
                    Some(study) => vec![study],
                    None => options.to_studies(&mut client, &placeholder_requester()).await?,
                };
                let mut hashes = Vec::new();
                for study in studies {
                    hashes.push(request(&mut client, study, project.clone()).await?);
                }
                for hash in &hashes {
                    waiting::for_study(&mut client, hash, wait).await?;
                }
                Ok(())
            }
            Self::Status { study: Some(study), output, wait } => {
                let mut client = target.open().await?;
                let waited = waiting::for_study(&mut client, &study, wait).await;
                let status = client.study(&study).await?;
                let spending = client.study_spending(&status.hash, &[]).await?.unwrap_or_default();
                let [request, decisions] = status.sections();
                let request = request.facts([("budget", spending.describe(status.study.epsilon))]);
                output::print_item(output, &status, &[request, decisions]).and(waited)
            }
            Self::Status { study: None, output, wait } => {
                ensure!(
                    !wait.is_requested(),
                    "--wait needs a study: `tributary study list` shows their hashes"
                );
                let mut studies = target.open().await?.studies().await?;
                studies.retain(|study| !study.is_over);
                output::print_list(output, &studies, |study| format_sections(&study.sections()))
            }
            Self::Close { study } => {
                let mut client = target.open().await?;
                let study = client.study(&study).await?;
                client
                    .close_study(&study.hash)
                    .await?
                    .iter()
                    .for_each(|note| Diagnostic::from_line("study", note).emit());
                println!("study {} is closed: {}", study.short_hash(), study.study.title);
                Ok(())
            }
            Self::List { output } => {
                let studies = target.open().await?.studies().await?;
                output::print_list(output, &studies, |study| study.to_line() + "\n")
            }
        }
    }
}

/// Sends a study, and prints and returns its hash.
async fn request(
    client: &mut Client,
    mut study: Study,
    project: Option<String>,
) -> anyhow::Result<String> {
    let project_name = project.or(study.project.take());
    let project =
        client.choose_project(project_name.as_deref(), &study.dataset, &study.agencies).await?;
    study.project = project.map(|status| status.project.name);
    // The aggregator fills in the requester.
    let text = toml::to_string(&Study { asked: StudyRequester::default(), ..study })?;
    let (hash, notes) = client.request_access(&text).await?;
    notes.iter().for_each(|note| Diagnostic::from_line("study", note).emit());
    println!("{hash}");
    Ok(hash)
}

/// Reads a study file. It is validated locally so that all errors can be reported; an error returned by the aggregator
/// holds only one line.
fn read_study(file: &Path) -> anyhow::Result<Study> {
    let text = tributary_files::read_text(file).context("reading the study")?;
    let requester = placeholder_requester();
    let path_text = file.display();
    Study::from_toml(&text, requester).map_err(|error| {
        anyhow!("{path_text}: {error}\n`tributary study request --new` prints a template")
    })
}

/// Stands in for the requester, whom the aggregator fills in, while a study is validated.
fn placeholder_requester() -> StudyRequester {
    StudyRequester { by: LOCAL.to_owned(), on: format_utc_date(unix_now()) }
}

fn template_text() -> String {
    EXAMPLE.replace(TEMPLATE_END_DATE, &default_end_date())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn template_is_a_valid_study_with_a_future_end_date() {
        let requester =
            StudyRequester { by: "researcher/ada".to_owned(), on: format_utc_date(unix_now()) };
        let study = Study::from_toml(&template_text(), requester).unwrap();
        assert!(EXAMPLE.contains(TEMPLATE_END_DATE) && study.until > study.asked.on);
    }

    #[test]
    fn invalid_study_file_error_points_to_the_template() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("study");
        let read_content = |content: &[u8]| {
            std::fs::write(&file, content).unwrap();
            read_study(&file).map_err(|error| format!("{error:#}"))
        };
        // Windows editors write a byte order mark and CRLF line endings.
        let with_bom = format!("\u{feff}{}", template_text().replace('\n', "\r\n"));
        assert!(read_content(with_bom.as_bytes()).is_ok());
        let csv_error =
            read_content(b"title,purpose,dataset\nReturns,Find out,visits\n").unwrap_err();
        assert!(csv_error.contains("line 1") && csv_error.contains("--new"), "{csv_error}");
        let spreadsheet_error = read_content(b"PK\x03\x04\xff").unwrap_err();
        assert!(spreadsheet_error.contains("is not UTF-8 text"), "{spreadsheet_error}");
    }
}
