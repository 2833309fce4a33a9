//! The events of a federation's life: drawing one that is possible, and making it happen.

use std::fmt;

use anyhow::{Result, ensure};
use tributary_launcher::{Process, interrupt};

use super::Summary;
use super::agency::{DATASET, Stop};
use super::checks::check_count;
use super::client::{Client, record_cost};
use super::federation::Federation;
use super::ledger::release_cost;
use super::model::{MAX_AGENCIES, Machine, REQUIRED_AGENCIES, Verdict, largest_group, trusts};
use crate::draw::ChaosRng;

/// The noise multiplier of a query that costs as much as six default ones.
const SPENDING_NOISE: f64 = 8.0;

/// The epsilon of an analysis.
const ANALYSIS_EPSILON: f64 = 0.3;

/// An upper bound on `epsilon / mu` of a Gaussian mechanism at delta 1e-6, for an epsilon below 1.
const MAX_EPSILON_PER_MU: f64 = 5.4;

/// A kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Join,
    Pin,
    AllPin,
    Leave,
    /// An agency that has left is readmitted with its keys and its budget ledger.
    Return,
    ReplaceKey,
    RefreshData,
    ChangeSteward,
    SpendBudget,
    Kill,
    /// The node stops responding, and is killed while the checking query is offered to it.
    KillDuringOffer,
    Start,
    KillAggregator,
    KillDuringAnalysis,
    KillAggregatorDuringAnalysis,
    BackUp,
    LoseDisk,
    Restore,
}

/// An event at an agency. For an event of the whole federation, the agency is the one that `doctor` examines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) kind: Kind,
    pub(super) agency: &'static str,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Pin => "pin",
            Self::AllPin => "all pin",
            Self::Leave => "leave",
            Self::Return => "return",
            Self::ReplaceKey => "replace key",
            Self::RefreshData => "refresh data",
            Self::ChangeSteward => "change steward",
            Self::SpendBudget => "spend budget",
            Self::Kill => "kill",
            Self::KillDuringOffer => "kill during offer",
            Self::Start => "start",
            Self::KillAggregator => "kill aggregator",
            Self::KillDuringAnalysis => "kill during analysis",
            Self::KillAggregatorDuringAnalysis => "kill aggregator during analysis",
            Self::BackUp => "back up",
            Self::LoseDisk => "lose disk",
            Self::Restore => "restore",
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.kind.name(), self.agency)
    }
}

/// Draws an event. Repairs are likelier while too few agencies can answer, so that most queries need an answer.
pub(super) fn draw(federation: &Federation, rng: &mut ChaosRng) -> Step {
    let states = &federation.states();
    let repair = if largest_group(states) < REQUIRED_AGENCIES { 12 } else { 1 };
    let mut events: Vec<(Step, u64)> = Vec::new();
    let vacancies = MAX_AGENCIES.saturating_sub(states.len()) as u64;
    events.push((Step { kind: Kind::Join, agency: federation.newcomer }, 9 * vacancies * repair));
    if let Some(agency) = federation.former.keys().next().copied() {
        events.push((Step { kind: Kind::Return, agency }, 9 * vacancies));
    }
    for (&agency, state) in states {
        let mut add = |kind, weight| events.push((Step { kind, agency }, weight));
        add(Kind::RefreshData, 3);
        if states.len() > REQUIRED_AGENCIES {
            add(Kind::Leave, if state.verdict == Verdict::BudgetSpent { 24 * repair } else { 2 });
        }
        if state.machine == Machine::DiskLost {
            add(Kind::Restore, 48 * repair);
            continue;
        }
        if states.keys().any(|other| !trusts(states, agency, other)) {
            add(Kind::Pin, 6 * repair);
            add(Kind::AllPin, 6 * repair);
        }
        [Kind::ChangeSteward, Kind::BackUp, Kind::LoseDisk]
            .into_iter()
            .for_each(|kind| add(kind, 3));
        if state.machine == Machine::Killed {
            add(Kind::Start, 48 * repair);
            continue;
        }
        for (kind, weight) in [
            (Kind::SpendBudget, 3),
            (Kind::Kill, 3),
            (Kind::KillDuringOffer, 3),
            (Kind::KillAggregator, 2),
            (Kind::ReplaceKey, 1),
            (Kind::KillDuringAnalysis, 1),
            (Kind::KillAggregatorDuringAnalysis, 1),
        ] {
            add(kind, weight);
        }
    }
    let mut position = rng.below(events.iter().map(|(_, weight)| weight).sum());
    for (step, weight) in &events {
        if position < *weight {
            return *step;
        }
        position -= weight;
    }
    events[0].0
}

impl Step {
    /// Makes the event happen.
    pub(super) fn perform(
        self,
        federation: &mut Federation,
        rng: &mut ChaosRng,
        summary: &mut Summary,
    ) -> Result<()> {
        let name = self.agency;
        match self.kind {
            Kind::Join => {
                federation.enrol(name, rng)?;
                if rng.below(2) == 0 {
                    federation.pin(&[name], true)?;
                }
                federation.agency(name)?.start()
            }
            Kind::Pin => federation.pin(&[name], rng.below(2) == 0),
            Kind::AllPin => {
                let all: Vec<&str> = federation.agencies.keys().copied().collect();
                federation.pin(&all, rng.below(2) == 0)
            }
            Kind::Return => federation.readmit(name),
            Kind::ReplaceKey => federation.replace_key(name),
            Kind::Leave => federation.revoke(name),
            Kind::RefreshData => federation.agency(name)?.refresh_table(rng),
            Kind::ChangeSteward => {
                let number = federation.next_serial();
                federation.agency(name)?.change_steward(number)
            }
            Kind::SpendBudget => {
                let mut client = Client::count_rows(federation, SPENDING_NOISE)?;
                let Some(answer) = client.finish(federation, summary)? else { return Ok(()) };
                record_cost(federation, &answer, release_cost(SPENDING_NOISE))?;
                check_count(&federation.states(), &answer)
            }
            Kind::Kill => federation.agency(name)?.kill(),
            Kind::KillDuringOffer => Ok(()),
            Kind::Start => federation.agency(name)?.start(),
            Kind::KillAggregator => federation.restart_aggregator(Stop::Killed),
            Kind::KillDuringAnalysis | Kind::KillAggregatorDuringAnalysis => {
                self.interrupt_analysis(federation, rng, summary)
            }
            Kind::BackUp => federation.agency(name)?.back_up(),
            Kind::LoseDisk => federation.agency(name)?.lose_disk(),
            Kind::Restore => federation.agency(name)?.restore(),
        }
    }

    /// Starts a regression, and restarts a process soon after this step's agency has agreed on keys for it. The
    /// regression must then finish.
    fn interrupt_analysis(
        self,
        federation: &mut Federation,
        rng: &mut ChaosRng,
        summary: &mut Summary,
    ) -> Result<()> {
        let key_agreements = |federation: &Federation| {
            let process = federation.agencies.get(self.agency).and_then(|one| one.process.as_ref());
            process.map(Process::log).unwrap_or_default().matches(" are agreed").count()
        };
        let (before, delay) = (key_agreements(federation), rng.millis(400));
        let epsilon = ANALYSIS_EPSILON.to_string();
        let words = [
            "regress",
            "--again",
            "--format",
            "json",
            "--epsilon",
            &epsilon,
            "back ~ age",
            DATASET,
        ];
        let mut client = Client::start(federation, &words)?;
        let has_begun = client
            .run_until(federation, summary, |_, federation| key_agreements(federation) > before)?;
        if has_begun {
            interrupt::sleep(delay)?;
        }
        let is_interrupted = client.run_until(federation, summary, |_, _| true)?;
        if is_interrupted && self.kind == Kind::KillDuringAnalysis {
            let agency = federation.agency(self.agency)?;
            agency.kill()?;
            agency.start()?;
        } else if is_interrupted {
            federation.restart_aggregator(Stop::Killed)?;
        }
        let Some(result) = client.finish(federation, summary)? else {
            // A node that is killed before all have agreed on keys is awaited only briefly, as nothing is spent yet.
            let output = client.output();
            let is_excused = !has_begun || output.contains("its node has disconnected");
            ensure!(is_excused, "an interrupted analysis has no result:\n{output}");
            return Ok(());
        };
        summary.resumed_analyses += u32::from(is_interrupted);
        record_cost(federation, &result, release_cost(MAX_EPSILON_PER_MU / ANALYSIS_EPSILON))
    }
}
