//! A training job in progress: its submission, its pace, and the waits in which data stewards do what its status asks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use tributary_installer::files;
use tributary_launcher::{JobStatus, State, call, interrupt, run};

use crate::draw::ChaosRng;
use crate::life::agency::{DATASET, PATIENCE, Purpose, Stop};
use crate::life::federation::Federation;

/// The job's epsilon.
pub(super) const EPSILON: f64 = 2.0;

/// The number of training rounds.
const ROUNDS: u32 = 30;

/// The refusal codes on which an agency's staff act.
const NOT_APPROVED: &str = "not-approved";
const MODEL_MISSING: &str = "model-missing";

/// The options of `job new` for each kind of model. Language models are evaluated by default.
const TABLE_MODEL: &str = "--target back --evaluate";
const LANGUAGE_MODEL: &str =
    "--base base --target note --keep age --context 16 --set privacy.sampling_rate=0.02";

/// The default time limits of the aggregator, and their replacements.
const LIMITS: [(&str, &str); 3] = [
    ("gather_seconds = 600", "gather_seconds = 1"),
    ("rejoin_seconds = 3600", "rejoin_seconds = 1"),
    ("step_seconds = 30", "step_seconds = 10"),
];

/// The link's delay in milliseconds when each remaining event has at most one round, on an idle machine. It falls with the
/// square of the rounds per event.
const SLOW_DELAY: u64 = 300;

/// On a busy machine, that delay is instead this multiple of the time that a request for the status takes.
const DELAY_PER_REQUEST: u64 = 6;

/// The longest delay in milliseconds, which leaves every step of a round within its time limit.
const MAX_DELAY: u64 = 600;

/// The shortest time between two requests for the status.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A submitted job, and its federation.
pub(super) struct Training {
    pub(super) federation: Federation,
    pub(super) id: String,
    /// The events that are still to happen. The job is slowed so that it lasts for them.
    pub(super) events_left: u32,
    /// The link's shortest delay in milliseconds.
    pub(super) min_delay: u64,
    /// The agency whose data steward is away.
    pub(super) late_steward: Option<&'static str>,
    /// The agencies that may need an approval. Any other must keep the one that it has.
    pub(super) may_need_approval: BTreeSet<&'static str>,
    /// Each agency's epsilon when the job had begun, with its whole reservation.
    pub(super) reserved: BTreeMap<&'static str, f64>,
    /// The highest number of certified rounds that any status has shown.
    furthest_round: u32,
}

/// The output of `job status --json`.
#[derive(Debug, Deserialize)]
pub(super) struct Status {
    #[serde(flatten)]
    job: JobStatus,
    held_since: Option<String>,
    #[serde(default)]
    pub(super) pause_reason: Value,
    deferrals: Vec<Deferral>,
    sits_out: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) missed_rounds: BTreeMap<String, u32>,
    /// The remaining fields, for error messages.
    #[serde(flatten)]
    _rest: BTreeMap<String, Value>,
}

#[derive(Debug, Deserialize)]
struct Deferral {
    agency: String,
    text: String,
}

impl std::ops::Deref for Status {
    type Target = JobStatus;

    fn deref(&self) -> &JobStatus {
        &self.job
    }
}

impl Status {
    pub(super) fn is_done(&self) -> bool {
        self.state == State::Done
    }

    /// Whether a time limit has passed.
    pub(super) fn is_held(&self) -> bool {
        self.held_since.is_some()
    }

    /// Returns the agencies that need an approval or a base model, with their reasons. If the job goes on without them,
    /// they are not among its deferrals.
    pub(super) fn deferring(&self) -> impl Iterator<Item = (&str, &str)> {
        let deferrals = self.deferrals.iter().map(|one| (&one.agency, &one.text));
        let reasons =
            deferrals.chain(&self.sits_out).map(|(name, text)| (name.as_str(), text.as_str()));
        reasons.filter(|(_, text)| text.contains(NOT_APPROVED) || text.contains(MODEL_MISSING))
    }
}

impl Training {
    /// Backs up the nodes, and drafts and submits the job, often within a study.
    pub(super) fn submit(
        mut federation: Federation,
        purpose: Purpose,
        repository: &Path,
        rng: &mut ChaosRng,
    ) -> Result<Self> {
        shorten_limits(&federation)?;
        federation.restart_aggregator(Stop::Clean)?;
        let has_study = rng.below(2) == 0;
        for agency in rng.shuffled(federation.agencies.values_mut()) {
            agency.approves_whole_study = has_study;
            agency.back_up()?;
        }
        let (work, is_language) = (&federation.work, purpose == Purpose::LanguageModel);
        if is_language {
            write_base(repository, &federation)?;
        }
        let model = if is_language { LANGUAGE_MODEL } else { TABLE_MODEL };
        let draft =
            format!("job new {DATASET} {model} --epsilon {EPSILON} --set training.rounds={ROUNDS}");
        files::write(&work.join("job.toml"), as_researcher(&federation, &draft)?)?;
        if is_language {
            simulate(&federation, "resolve job.toml --out pinned.toml")?;
            files::rename(&work.join("pinned.toml"), &work.join("job.toml"))?;
        }
        let mut submit = "job submit job.toml".to_owned();
        if has_study {
            let request = format!(
                "study request --dataset {DATASET} --purpose Readmission --epsilon {EPSILON}"
            );
            submit += &format!(" --study {}", as_researcher(&federation, &request)?);
        }
        Self::start(federation, &submit)
    }

    /// Runs the command `submit`, and follows the job that it prints.
    pub(super) fn start(federation: Federation, submit: &str) -> Result<Self> {
        let output = as_researcher(&federation, submit)?;
        let id = output.lines().last().context("`job submit` printed nothing")?.to_owned();
        let may_need_approval = federation.agencies.keys().copied().collect();
        let reserved = BTreeMap::new();
        Ok(Self {
            federation,
            id,
            events_left: 0,
            min_delay: 0,
            late_steward: None,
            may_need_approval,
            reserved,
            furthest_round: 0,
        })
    }

    /// Waits for the first round, notes the reservations, and backs up the aggregator and some nodes.
    pub(super) fn begin(&mut self, rng: &mut ChaosRng) -> Result<()> {
        self.wait_until("past its first round", |status| status.round > 0)?;
        self.federation.relay.set_delay(SLOW_DELAY);
        self.may_need_approval.clear();
        for (name, agency) in &self.federation.agencies {
            let budget: Value = serde_json::from_str(&agency.call("budget show --json")?)?;
            self.reserved
                .insert(name, budget[DATASET]["committed"].as_f64().context("no reservation")?);
        }
        self.federation.back_up_aggregator()?;
        self.back_up_some(rng)
    }

    /// Replaces the backup of one party, so that backups of all ages occur.
    pub(super) fn back_up_some(&mut self, rng: &mut ChaosRng) -> Result<()> {
        let position = rng.below(self.federation.agencies.len() as u64 + 1) as usize;
        match self.federation.agencies.values_mut().nth(position) {
            Some(agency) => agency.back_up(),
            None => self.federation.back_up_aggregator(),
        }
    }

    /// Returns the job's status and adjusts its pace. Fails if the job has failed.
    pub(super) fn status(&mut self) -> Result<Status> {
        self.federation.expect_running()?;
        let mut command =
            self.federation.aggregator.command(&["job", "status", &self.id, "--json"]);
        let asked = Instant::now();
        let output = run(&mut command, &self.federation.logs.join("aggregator-cli.log"), PATIENCE)?;
        let status: Status = serde_json::from_str(&output.stdout)
            .with_context(|| format!("`job status` printed no status: {}", output.stderr))?;
        ensure!(status.state != State::Failed, "the job has failed: {}", status.reason);
        self.furthest_round = self.furthest_round.max(status.round);
        let rounds_left = status.rounds.max(ROUNDS).saturating_sub(self.furthest_round);
        let rounds_per_event = rounds_left.checked_div(self.events_left);
        let slow = SLOW_DELAY.max(DELAY_PER_REQUEST * asked.elapsed().as_millis() as u64);
        let delay = rounds_per_event.map_or(0, |rounds| slow / u64::from(rounds.max(1)).pow(2));
        self.federation.relay.set_delay(delay.clamp(self.min_delay, MAX_DELAY));
        Ok(status)
    }

    /// Waits until the job is `what`, or done. It must not stand still for longer than [`PATIENCE`].
    pub(super) fn wait_until(
        &mut self,
        what: &str,
        is_reached: impl Fn(&Status) -> bool,
    ) -> Result<Status> {
        let (mut since, mut round) = (Instant::now(), self.furthest_round);
        loop {
            let asked = Instant::now();
            let status = self.status()?;
            // On a busy machine, polling must leave the processor to the daemons.
            let pause = POLL_INTERVAL.max(asked.elapsed()).max(since.elapsed() / 8);
            if status.is_done() || is_reached(&status) {
                return Ok(status);
            }
            if self.furthest_round > round {
                (since, round) = (Instant::now(), self.furthest_round);
            }
            ensure!(since.elapsed() < PATIENCE, "the job is not {what}: {status:?}");
            self.answer_deferrals(&status)?;
            interrupt::sleep(pause)?;
        }
    }

    /// Waits for a new round with every agency. It fails if the job ends with no such round although many were left.
    pub(super) fn await_everyone(&mut self) -> Result<()> {
        let (before, agencies) = (self.furthest_round, self.federation.agencies.len());
        let has_everyone =
            |status: &Status| status.round > before && status.survivors_last.len() == agencies;
        let status = self.wait_until("going on with all agencies", has_everyone)?;
        let is_too_late = status.rounds - before < ROUNDS / 4;
        ensure!(
            has_everyone(&status) || is_too_late,
            "an agency has not returned since round {before}: {status:?}"
        );
        Ok(())
    }

    /// Has an agency's data steward approve what `study list` shows as waiting.
    pub(super) fn approve(&mut self, name: &str) -> Result<()> {
        let approvals = self.federation.agency(name)?.approve_requests()?;
        ensure!(
            approvals == 0 || self.may_need_approval.contains(name),
            "{name} has lost its approval"
        );
        Ok(())
    }

    fn answer_deferrals(&mut self, status: &Status) -> Result<()> {
        let late_steward = self.late_steward;
        for (name, reason) in status.deferring().filter(|(name, _)| late_steward != Some(*name)) {
            if reason.contains(MODEL_MISSING) {
                let hash = status.hash.as_deref().context("the job has no hash")?;
                self.federation
                    .agency(name)?
                    .call(&format!("model fetch {hash} --from ../base"))?;
            } else {
                self.approve(name)?;
            }
        }
        Ok(())
    }
}

/// Shortens the aggregator's time limits from its next start on, unless they are short already.
pub(super) fn shorten_limits(federation: &Federation) -> Result<()> {
    let path = federation.aggregator.dir().join("aggregator.toml");
    let text =
        LIMITS.iter().fold(files::read_text(&path)?, |text, (from, to)| text.replace(from, to));
    ensure!(
        LIMITS.iter().all(|(_, to)| text.contains(to)),
        "{} lacks a time limit",
        path.display()
    );
    files::write(&path, text)
}

/// Runs a command of the researcher in the federation's folder. The words contain no spaces.
pub(super) fn as_researcher(federation: &Federation, words: &str) -> Result<String> {
    let mut command = federation.researcher(&words.split_whitespace().collect::<Vec<_>>());
    call(command.current_dir(&federation.work), &federation.logs.join("researcher.log"))
}

/// Runs the program `simulate` in the federation's folder. The words contain no spaces.
pub(super) fn simulate(federation: &Federation, words: &str) -> Result<String> {
    let mut command = Command::new(federation.programs.join("simulate"));
    command.args(words.split_whitespace()).current_dir(&federation.work);
    call(&mut command, &federation.logs.join("researcher.log"))
}

/// Writes the tiny language model of the guides' tests into the folder `base`.
fn write_base(repository: &Path, federation: &Federation) -> Result<()> {
    let mut python = Command::new("python3");
    python.arg(repository.join("tests/guides/model_inputs.py")).args(["0", "tiny"]);
    python.env("PYTHONPATH", repository.join("python/tests"));
    call(python.current_dir(&federation.work), &federation.logs.join("researcher.log"))?;
    let revision = federation.work.join("hub/tiny/resolve").join("a".repeat(40));
    files::rename(&revision, &federation.work.join("base"))
}
