//! The `tributary job continue` command, which submits the rest of a training job that has failed or was cancelled.

use anyhow::{Context, bail, ensure};
use tributary_arguments::{Output, SharedOption as _, Wait};
use tributary_control_plane::jobs::recovery::Remainder;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_job::{JobSpec, WrittenJob};
use tributary_messages::{note, warning};
use tributary_store::JobState;

use super::submit;
use crate::client::Client;
use crate::target::TargetArgs;

// The options of `job continue`.
#[derive(Debug, clap::Args)]
pub struct Continue {
    /// The job's identifier, or a prefix (8 digits or more) of the hash by which agencies identify the job.
    job: String,
    /// Leave out this agency, for example because it will not return. May be repeated.
    #[arg(long, value_name = "AGENCY")]
    without: Vec<String>,
    /// Run under this study (its hash, or a prefix of it) instead of the job's own, for example because that has expired.
    #[arg(long)]
    study: Option<String>,
    /// Show the privacy cost and the refusals that the agencies' published limits predict, without submitting the job.
    #[arg(plan_option(), conflicts_with_all = ["wait", "timeout"])]
    plan: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    wait: Wait,
}

impl Continue {
    pub(super) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        let mut client = target.open().await?;
        let status = client.status(&self.job).await?;
        let (id, mut remainder) = (&status.id, remainder(&status)?);
        let file = remainder.job_file.take().with_context(|| {
            format!("job {id} was submitted by {}; ask them, or an operator", status.submitter)
        })?;
        check_not_continued(&mut client, &status).await?;
        let mut spec = JobSpec::from_full_toml(&file).context("the aggregator's job file")?;
        if let Some(study) = &self.study {
            spec.study = Some(client.study(study).await?.hash);
        }
        for agency in self.without {
            if !remainder.left_out.contains(&agency) {
                ensure!(spec.agencies.contains(&agency), "--without: {agency} is not in job {id}");
                remainder.left_out.push(agency);
            }
        }
        if let Err(error) = tributary_job::continue_without(&mut spec, &remainder.left_out) {
            bail!("job {id} cannot be continued: {}", error.0);
        }
        note!("continuation", "the new job trains {}", remainder.describe()).emit();
        for agency in status.missing.iter().filter(|agency| spec.agencies.contains(agency)) {
            warning!(
                "agency_disconnected",
                "{agency} was not connected when the job ended, and the new job waits for it unless you give \
                 --without {agency:?}"
            ).emit();
        }
        let split = spec.evaluation.map(|_| spec.data.clone());
        let mut spec = WrittenJob::from(spec);
        if self.plan {
            // The aggregator does this for a job that is submitted.
            spec.inherit_split_from(split.as_ref());
            return submit::print_plan(&mut client, spec, Some(id), self.output).await;
        }
        submit::submit(&mut client, &spec, Some(id), self.output, self.wait).await
    }
}

/// Returns what is left of a job, or explains why nothing is.
fn remainder(status: &JobStatus) -> anyhow::Result<Remainder> {
    let id = &status.id;
    match (status.state, &status.recovery) {
        (JobState::Waiting | JobState::Training, _) => bail!(
            "job {id} has not ended. A held job continues by itself, or after `tributary job resume`; to go on without an \
             agency that will not return, add --accept-fewer-records to that command, or cancel the job first"
        ),
        (JobState::Done, _) => {
            bail!(
                "job {id} is done; `tributary job submit --from-job {id}` trains its model further"
            )
        }
        (_, Some(recovery)) => recovery.continuation.clone().with_context(|| {
            format!("{}; {}", recovery.describe_remainder(id), recovery.describe_model(id))
        }),
        _ if status.archived_at.is_some() => {
            bail!(
                "job {id} is archived: an operator can bring it back with `tributary job unarchive`"
            )
        }
        _ if status.round == 0 || status.from_job.is_some() => match &status.from_job {
            Some(earlier) => {
                bail!("job {id} has no certified round: continue job {earlier} instead")
            }
            None => bail!("job {id} has no certified round: submit its job file again"),
        },
        _ => bail!("job {id} has no model to continue: it is not a training job"),
    }
}

/// Refuses to spend a job's remaining epsilon twice.
async fn check_not_continued(client: &mut Client, status: &JobStatus) -> anyhow::Result<()> {
    let continues = |other: &JobStatus| {
        other.from_job.as_ref() == Some(&status.id) && other.name == status.name
    };
    for other in client.jobs().await?.into_iter().filter(continues) {
        // A job that completes a plan begins with its predecessor's number of rounds.
        let has_no_round = other.round == 0
            || (other.round == status.round && client.status(&other.id).await?.recovery.is_none());
        if other.state == JobState::Failed && has_no_round {
            continue;
        }
        bail!(
            "job {} is already continued by job {}, which is {}",
            status.id,
            other.id,
            other.state_word()
        );
    }
    Ok(())
}
