//! Implements `tributary node study approve --dataset`: finds the study that awaits a decision, and shows it.
//!
//! The steward has not seen the study's hash, so nothing is chosen among several studies.

use anyhow::{Context, bail, ensure};
use tributary_arguments::Wait;
use tributary_daemon::process::ErrorCode;
use tributary_daemon::waiting::{Progress, wait_until};

use super::{RequestStatus, list_requests, studies, texts};
use crate::commands::DataDirArg;
use crate::commands::support::context::CommandContext;
use crate::commands::support::terminal::Terminal;

/// Prints the only study on `dataset` that awaits a decision, and returns its hash once the steward has confirmed it.
pub(super) async fn choose(
    dir: &DataDirArg,
    dataset: &str,
    is_confirmed: bool,
    wait: Wait,
) -> anyhow::Result<String> {
    let data_dir = dir.open()?;
    wait_until(wait, async || {
        let context = CommandContext::load_quietly(&data_dir).await?;
        Ok(if pending(&context, dataset).await?.is_empty() {
            let jobs = describe_pending_jobs(&context, dataset).await?;
            Progress::Pending(format!("no study on {dataset} awaits a decision{jobs}"))
        } else {
            Progress::Done
        })
    })
    .await?;
    let context = CommandContext::open(dir).await?;
    let hash = match pending(&context, dataset).await?.as_slice() {
        [only] => only.hash.clone(),
        [] => {
            let jobs = describe_pending_jobs(&context, dataset).await?;
            bail!("no study on {dataset} awaits a decision; --wait waits for one{jobs}")
        }
        several => {
            let lines =
                several.iter().map(|study| format!("\n  {:.12}  {}", study.hash, study.name));
            bail!(
                "several studies on {dataset} await a decision: give the hash of one instead of --dataset{}",
                lines.collect::<String>()
            )
        }
    };
    let study = studies::find(&context, &hash).await?.context("the study has ended")?;
    studies::show(&context, &study, false, texts::Options::default()).await?;
    if !is_confirmed {
        let terminal = Terminal::open().context(
            "nothing is approved: there is no terminal on which to confirm, so add --yes",
        )?;
        ensure!(terminal.confirm("Approve this study?", false)?, "nothing is approved");
    }
    Ok(hash)
}

/// Lists the studies on a dataset that await a decision. A project's charter is not among them.
async fn pending(context: &CommandContext, dataset: &str) -> anyhow::Result<Vec<RequestStatus>> {
    ensure!(
        context.datasets.iter().any(|row| row.name == dataset),
        ErrorCode::UnknownDataset.error(format!(
            "this node has no dataset {dataset}; `tributary node dataset list` shows its datasets"
        ))
    );
    let mut found = studies::list(context, false).await?;
    found.retain(|study| study.kind == "study" && study.dataset == dataset && study.is_pending());
    Ok(found)
}

/// Returns a sentence to append that names the jobs on a dataset that await a decision, or an empty text.
async fn describe_pending_jobs(context: &CommandContext, dataset: &str) -> anyhow::Result<String> {
    let mut jobs = list_requests(context, false).await?;
    jobs.retain(|job| job.kind == "job" && job.dataset == dataset && job.is_pending());
    let Some(first) = jobs.first() else { return Ok(String::new()) };
    let names = Vec::from_iter(jobs.iter().map(RequestStatus::label)).join(", ");
    Ok(format!(
        ". These jobs await their own approval, which --dataset does not give: {names}. `tributary node study approve \
         {:.12}` approves the first",
        first.hash
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::steward::node_with_pending_job;

    #[tokio::test]
    async fn a_pending_job_without_a_study_is_named() {
        let (_root, dir, job) = node_with_pending_job().await;
        let context = CommandContext::from_dir(dir).await.unwrap();
        let text = describe_pending_jobs(&context, "d").await.unwrap();
        assert!(text.contains(&format!("study approve {}`", &job[..12])), "{text}");
        assert_eq!(describe_pending_jobs(&context, "other").await.unwrap(), "");
    }
}
