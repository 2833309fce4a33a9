//! Follows a job from submission to the last round, and carries out the planned node crash.

use std::time::Duration;

use anyhow::Result;
use indicatif::ProgressBar;
use tributary_launcher::{Federation, JobStatus, State};

use super::DemoContext;
use super::crash_schedule::{Action, CrashPlan};
use crate::support::{interrupt, ui};
use tributary_launcher::StallDetector;

/// Interval at which the aggregator is polled.
const POLL: Duration = Duration::from_millis(150);

/// The job counts as stuck if no round finishes for this long.
const STALL: Duration = Duration::from_secs(180);

/// Watches until the job is done; returns the crash plan if its node was both killed and restarted during the job.
pub fn watch(
    federation: &mut Federation,
    job: &str,
    context: &DemoContext<'_>,
) -> Result<Option<CrashPlan>> {
    let (rounds, agencies) = (context.job.rounds, &context.job.agencies);
    let mut crash_plan = CrashPlan::plan(agencies, rounds).filter(|_| !context.args.no_kill);
    println!("  job {job}: {rounds} rounds, {} agencies", agencies.len());
    let (bar, mut watch) = (ui::steps_bar("rounds", rounds.into()), StallDetector::new(job, STALL));
    loop {
        let status = watch.status(federation)?;
        show(&bar, &status, agencies.len());
        match status.state {
            State::Failed => {
                let reason =
                    if status.reason.is_empty() { "no reason given" } else { &status.reason };
                return Err(federation.failure(&format!("says that the job failed: {reason}")));
            }
            State::Done => break,
            State::Waiting | State::Training => {}
        }
        if let Some(crash_plan) = &mut crash_plan
            && let Some(action) = crash_plan.due(status.round)
        {
            let (agency, node) = (&crash_plan.victim, federation.node(&crash_plan.victim)?);
            let what = match action {
                Action::Kill => {
                    federation.kill(node).map(|_| format!("killed the node of {agency} (SIGKILL)"))
                }
                Action::Restart => {
                    federation.start(node).map(|()| format!("started the node of {agency} again"))
                }
            }?;
            // Print above the progress bar, if one is shown.
            bar.suspend(|| println!("  after round {}: {what}", status.round));
        }
        interrupt::sleep(POLL)?;
    }
    bar.finish_and_clear();
    println!("  all {rounds} rounds are done");
    if let Some(unfinished) =
        crash_plan.take_if(|crash_plan| crash_plan.done != Some(Action::Restart))
    {
        println!(
            "  note: training finished before a node could be killed and restarted; increase --rounds to see a node \
             recover"
        );
        if unfinished.done.is_some() {
            federation.start(federation.node(&unfinished.victim)?)?;
        }
    }
    Ok(crash_plan)
}

fn show(bar: &ProgressBar, status: &JobStatus, agencies: usize) {
    if status.rounds > 0 {
        bar.set_length(status.rounds.into());
    }
    bar.set_position(status.round.into());
    let mut message = match status.state {
        State::Waiting => format!("not started yet. {}", status.reason),
        _ => format!("{} of {agencies} agencies in the last sum", status.survivors_last.len()),
    };
    if status.attempt > 0 {
        message.push_str(&format!(", attempt {}", status.attempt + 1));
    }
    bar.set_message(message);
}
