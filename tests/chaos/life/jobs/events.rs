//! The events during a training job. Each ends when its cause is over, and does only what the manual and the job's status
//! ask for.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use tributary_launcher::interrupt;

use super::training::{Status, Training, as_researcher, shorten_limits};
use crate::draw::ChaosRng;
use crate::life::agency::{Edit, Stop};

const SLOW_BYTES_PER_SECOND: u64 = 12_500;

/// An event that can happen at any time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Event {
    /// One or two nodes are down until the job is held, or goes on without them.
    NodeOutage,
    /// No node reaches the aggregator until the job is held.
    LinkOutage,
    /// All daemons stop cleanly and start again, one after another.
    RollingRestart,
    /// All daemons are killed and start again, one after another.
    RollingKill,
    /// An approval lapses, and the data steward renews it only when the job is held or has gone on without the agency.
    LateSteward,
    /// Rows of a table are appended, changed or deleted.
    Refresh,
    /// A refresh, after which the node restarts.
    RefreshAndRestart,
    /// A node loses its data directory, and is restored from an old backup and its ledger's copy.
    RestoreNode,
    /// The aggregator loses its data directory, and is restored from an old backup.
    RestoreAggregator,
    /// The researcher holds the job, one daemon restarts, and the researcher resumes the job.
    HoldAndResume,
    /// All links carry only 0.1 Mbit/s for two rounds, which no agency may miss.
    SlowLinks,
    /// All connections are reset at a random moment of a round, which no agency may miss.
    ResetLinks,
}

/// A party with a daemon.
#[derive(Debug, Clone, Copy)]
enum Party {
    Aggregator,
    Agency(&'static str),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

impl Event {
    /// Makes the event happen.
    pub(super) fn perform(self, training: &mut Training, rng: &mut ChaosRng) -> Result<()> {
        let agencies = rng.shuffled(training.federation.agencies.keys().copied());
        let (name, stop) = (agencies[0], [Stop::Clean, Stop::Killed][rng.below(2) as usize]);
        match self {
            Self::NodeOutage => {
                let away = &agencies[..=rng.below(2) as usize];
                away.iter().try_for_each(|name| training.federation.agency(name)?.stop(stop))?;
                outlast_limits(training)?;
                away.iter().try_for_each(|name| training.federation.agency(name)?.start())
            }
            Self::LinkOutage => {
                training.federation.relay.set_cut(true);
                training.wait_until("held", Status::is_held)?;
                training.federation.relay.set_cut(false);
                Ok(())
            }
            Self::RollingRestart | Self::RollingKill => {
                let stop = if self == Self::RollingKill { Stop::Killed } else { Stop::Clean };
                let parties = parties(training, rng);
                // Each restart may take as many rounds as another event.
                training.events_left += parties.len() as u32;
                parties.into_iter().try_for_each(|party| {
                    training.events_left -= 1;
                    restart(training, party, stop)
                })
            }
            Self::LateSteward => {
                let is_bound =
                    |name: &&str| !training.federation.agencies[name].approves_whole_study;
                // The approval of a study outlasts a refresh, so no steward can be late for one.
                let Some(name) = agencies.into_iter().find(is_bound) else {
                    return refresh(training, name, rng);
                };
                training.late_steward = Some(name);
                refresh(training, name, rng)?;
                restart(training, Party::Agency(name), stop)?;
                training.wait_until("waiting for a steward", |status| {
                    status.deferring().any(|(agency, _)| agency == name)
                })?;
                outlast_limits(training)?;
                training.late_steward = None;
                Ok(())
            }
            Self::Refresh => {
                refresh(training, name, rng)?;
                training.approve(name)
            }
            Self::RefreshAndRestart => {
                refresh(training, name, rng)?;
                restart(training, Party::Agency(name), stop)
            }
            Self::RestoreNode => {
                let agency = training.federation.agency(name)?;
                agency.lose_disk()?;
                agency.restore()?;
                training.may_need_approval.insert(name);
                Ok(())
            }
            Self::RestoreAggregator => {
                training.federation.restore_aggregator()?;
                shorten_limits(&training.federation)?;
                training.federation.start_aggregator()
            }
            Self::SlowLinks => expect_no_missed_round(training, |training| {
                training.federation.relay.set_rate(SLOW_BYTES_PER_SECOND);
                Ok(())
            }),
            Self::ResetLinks => expect_no_missed_round(training, |training| {
                interrupt::sleep(Duration::from_millis(rng.below(1000)))?;
                training.federation.relay.reset();
                Ok(())
            }),
            Self::HoldAndResume => {
                let restarted = parties(training, rng)[0];
                hold_and_resume(training, restarted, stop)
            }
        }
    }
}

/// Has one data steward approve the job only after it is held.
pub(super) fn approve_late(training: &mut Training, rng: &mut ChaosRng) -> Result<()> {
    let name = rng.shuffled(training.federation.agencies.keys().copied())[0];
    training.late_steward = Some(name);
    training.wait_until("held for one steward", |status| {
        status.is_held() && status.waiting_for == [name]
    })?;
    training.late_steward = None;
    Ok(())
}

/// Disturbs the links, and checks that every agency is in the next two rounds.
fn expect_no_missed_round(
    training: &mut Training,
    disturb: impl FnOnce(&Training) -> Result<()>,
) -> Result<()> {
    training.await_everyone()?;
    let before = training.status()?;
    disturb(training)?;
    let after =
        training.wait_until("two rounds further", |status| status.round >= before.round + 2)?;
    training.federation.relay.set_rate(0);
    ensure!(
        after.missed_rounds == before.missed_rounds,
        "the links have cost an agency a round: {after:?}"
    );
    Ok(())
}

/// Returns all parties in a random order.
fn parties(training: &Training, rng: &mut ChaosRng) -> Vec<Party> {
    let agencies = training.federation.agencies.keys().copied().map(Party::Agency);
    rng.shuffled(agencies.chain([Party::Aggregator]))
}

/// Restarts a daemon, and waits until it is connected again.
fn restart(training: &mut Training, party: Party, stop: Stop) -> Result<()> {
    let Party::Agency(name) = party else { return training.federation.restart_aggregator(stop) };
    let is_missing = |status: &Status| status.missing.iter().any(|agency| agency == name);
    training.federation.agency(name)?.stop(stop)?;
    training.wait_until("missing a node", is_missing)?;
    training.federation.agency(name)?.start()?;
    training.wait_until("connected to a node", |status| !is_missing(status)).map(drop)
}

/// Waits until a time limit has passed, or the job has gone on with the agencies that remain.
fn outlast_limits(training: &mut Training) -> Result<()> {
    let round = training.status()?.round;
    training
        .wait_until("held or going on", |status| status.is_held() || status.round > round + 1)
        .map(drop)
}

fn refresh(training: &mut Training, name: &'static str, rng: &mut ChaosRng) -> Result<()> {
    let agency = training.federation.agency(name)?;
    agency.edit_table([Edit::Append, Edit::Change, Edit::Delete][rng.below(3) as usize], rng)?;
    if !agency.approves_whole_study {
        training.may_need_approval.insert(name);
    }
    Ok(())
}

fn hold_and_resume(training: &mut Training, restarted: Party, stop: Stop) -> Result<()> {
    let command = |training: &mut Training, verb: &str| {
        let result = as_researcher(&training.federation, &format!("job {verb} {}", training.id));
        // Both commands refuse a job that has just finished.
        if training.status()?.is_done() { Ok(()) } else { result.map(drop) }
    };
    let is_paused = |status: &Status| status.pause_reason["code"] == "held";
    command(training, "hold")?;
    let round = training.wait_until("paused", is_paused)?.round;
    restart(training, restarted, stop)?;
    let status = training.wait_until("still paused", is_paused)?;
    ensure!(
        status.round == round,
        "the job went on from round {round} despite its hold: {status:?}"
    );
    command(training, "resume")
}
