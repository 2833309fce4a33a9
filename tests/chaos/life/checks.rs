//! The checks after every step: no ledger is too low, a query is answered rightly whenever enough agencies can answer,
//! and `doctor` agrees with what the query then meets.

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::Summary;
use super::agency::numbers_after;
use super::client::{Client, DEFAULT_NOISE, covered, record_cost};
use super::federation::Federation;
use super::ledger::release_cost;
use super::model::{
    Machine, REQUIRED_AGENCIES, States, Verdict, largest_group, trust_each_other, trusts,
};
use super::steps::{Kind, Step};
use crate::draw::ChaosRng;

/// A count may be this many half-widths of its 95 % interval from the truth, which is about six standard deviations.
const MAX_HALF_WIDTHS: f64 = 3.0;

/// The number of attempts for which a query reserves budget, and one more for the ledger's rounding.
const RESERVED_RELEASES: f64 = 4.0;

/// Runs all checks.
///
/// `doctor` costs more than the query, so it examines the step's agency and one other beforehand. Afterwards it examines
/// every agency that refused or deferred the query against its latest verdict.
pub(super) fn after_step(
    federation: &mut Federation,
    step: Step,
    rng: &mut ChaosRng,
    summary: &mut Summary,
) -> Result<()> {
    federation.await_catalogue()?;
    federation.check_ledgers()?;
    let names: Vec<&'static str> = federation.agencies.keys().copied().collect();
    let sampled = names[rng.below(names.len() as u64) as usize];
    let examined: Vec<&str> =
        names.iter().copied().filter(|name| [step.agency, sampled].contains(name)).collect();
    examined.iter().try_for_each(|name| examine(federation, name))?;

    let (mut client, answer) = ask(federation, step, summary)?;
    let output = client.output();
    let deferring = std::mem::take(&mut client.deferring);
    for name in names
        .iter()
        .copied()
        .filter(|name| federation.agencies[name].process.is_some())
        .collect::<Vec<_>>()
    {
        let has_refused = output.contains(&format!("{name}: it refuses"));
        let verdict = federation.agency(name)?.state.verdict;
        let is_surprise = (has_refused && verdict != Verdict::BudgetSpent)
            || (deferring.contains(name) && !has_refused && verdict != Verdict::WaitsForSteward);
        if is_surprise && !examined.contains(&name) {
            federation.check_ledgers()?;
            examine(federation, name)?;
        }
        let verdict = federation.agency(name)?.state.verdict;
        let is_covered = answer.as_ref().is_some_and(|answer| covered(answer).contains(&name));
        let agrees = match verdict {
            Verdict::Accepted
                if deferring.contains(name) && !client.with_other_set.contains(name) =>
            {
                let reviews_below = federation.agency(name)?.examine()?.reviews_below;
                !has_refused && numbers_after(&output, "asking ").any(|count| count < reviews_below)
            }
            Verdict::Accepted => !has_refused,
            Verdict::WaitsForSteward => !has_refused && (!is_covered || deferring.contains(name)),
            // The query that an agency has just answered may have been its last.
            Verdict::BudgetSpent => !is_covered || (is_surprise && !examined.contains(&name)),
            Verdict::TrustsTooFew => !has_refused && (!is_covered || !examined.contains(&name)),
        };
        ensure!(agrees, "`doctor` at {name} said {verdict:?}, but the query printed:\n{output}");
    }

    let states = federation.states();
    summary.budget_refusals += u32::from(output.contains("(budget-spent"));
    let Some(answer) = answer else {
        summary.too_few_agencies += 1;
        let killed = (step.kind == Kind::KillDuringOffer).then_some(step.agency);
        return check_shortage(&states, &output, killed);
    };
    record_cost(federation, &answer, release_cost(DEFAULT_NOISE))?;
    summary.answered += 1;
    summary.answered_by_some += u32::from(covered(&answer).len() < states.len());
    // A query that loses a node goes on with the rest of its group, even if another group is now larger.
    let is_largest = covered(&answer).len() >= largest_group(&states);
    ensure!(
        is_largest || step.kind == Kind::KillDuringOffer,
        "a larger group could have answered in {states:?}:\n{output}"
    );
    check_count(&states, &answer)
}

/// Checks that a count covers running agencies that trust each other, names all others, and matches their tables.
pub(super) fn check_count(states: &States, answer: &Value) -> Result<()> {
    let covered = covered(answer);
    let is_running = |name: &&str| states.get(*name).is_some_and(|s| s.machine == Machine::Running);
    let is_group = covered.iter().all(is_running) && trust_each_other(states, &covered);
    ensure!(is_group && covered.len() >= REQUIRED_AGENCIES, "{covered:?} answered in {states:?}");
    let left_out = answer["left_out_agencies"].as_array().into_iter().flatten();
    let left_out: Vec<&str> = left_out.filter_map(|one| one["agency"].as_str()).collect();
    let others: Vec<&str> = states.keys().copied().filter(|name| !covered.contains(name)).collect();
    ensure!(left_out == others, "the answer leaves out {others:?}, but names {left_out:?}");
    let number = |column: usize| answer["rows"][0][column].as_f64().context("no count");
    let (count, half_width) = (number(0)?, (number(2)? - number(1)?) / 2.0);
    let rows: u64 =
        covered.iter().filter_map(|name| states.get(*name)).map(|state| state.rows).sum();
    ensure!(
        (count - rows as f64).abs() <= MAX_HALF_WIDTHS * half_width,
        "{covered:?} have {rows} rows, but the answer is {count} within {half_width}"
    );
    Ok(())
}

/// Runs the checking query. If the step kills a node during the offer, this is that offer.
fn ask(
    federation: &mut Federation,
    step: Step,
    summary: &mut Summary,
) -> Result<(Client, Option<Value>)> {
    let kills = step.kind == Kind::KillDuringOffer;
    if kills && let Some(process) = &mut federation.agency(step.agency)?.process {
        process.signal(Signal::SIGSTOP)?;
    }
    let mut client = Client::count_rows(federation, DEFAULT_NOISE)?;
    if kills {
        let acceptances = |federation: &Federation| -> usize {
            let processes =
                federation.agencies.values().filter_map(|agency| agency.process.as_ref());
            processes.map(|process| process.log().matches("accepted job").count()).sum()
        };
        let before = acceptances(federation);
        client.run_until(federation, summary, |client, federation| {
            acceptances(federation) > before || client.output().contains("waiting")
        })?;
        federation.agency(step.agency)?.kill()?;
    }
    let answer = client.finish(federation, summary)?;
    Ok((client, answer))
}

/// Checks that too few agencies can answer, and that the message names every node that is down and no agency that
/// is blameless. The node that was `killed` during the query need not be named, as the query may have ended first.
fn check_shortage(states: &States, output: &str, killed: Option<&str>) -> Result<()> {
    let available = largest_group(states);
    ensure!(
        available < REQUIRED_AGENCIES,
        "{available} agencies can answer in {states:?}:\n{output}"
    );
    let (_, message) = output.split_once(" required agencies ").unwrap_or_default();
    for (name, state) in states {
        let is_in_dispute = states.keys().any(|other| !trust_each_other(states, &[name, other]));
        let is_named = message.contains(&format!("\n  {name}: "));
        ensure!(!is_named || !state.can_answer() || is_in_dispute, "{name} can answer:\n{output}");
        let was_down = state.machine != Machine::Running && killed != Some(*name);
        ensure!(is_named || !was_down, "{name} is not named:\n{output}");
    }
    Ok(())
}

/// Runs `doctor` at an agency, compares its findings with the model, and stores its verdict.
fn examine(federation: &mut Federation, name: &str) -> Result<()> {
    let states = federation.states();
    let trusted = states.keys().filter(|other| trusts(&states, name, other)).count();
    let agency = federation.agency(name)?;
    let diagnosis = agency.examine()?;
    let is_running = agency.state.machine == Machine::Running;
    ensure!(is_running || !diagnosis.is_ready, "`doctor` passes {name}, whose node is down");
    if !is_running {
        return Ok(());
    }
    let room = agency.ledger.limit - agency.ledger.charged;
    let may_be_spent = room < RESERVED_RELEASES * release_cost(DEFAULT_NOISE);
    let (verdict, has_enough_peers) = (diagnosis.outcome.as_str(), trusted >= REQUIRED_AGENCIES);
    agency.state.verdict = match verdict {
        "accepted" if has_enough_peers => Verdict::Accepted,
        "waits not-approved" if has_enough_peers => Verdict::WaitsForSteward,
        "refused budget-spent" if may_be_spent => Verdict::BudgetSpent,
        "refused policy-survivors" if !has_enough_peers => Verdict::TrustsTooFew,
        _ => bail!(
            "`doctor` at {name} says {verdict:?}; it trusts {trusted} agencies, and has {:?}",
            agency.ledger
        ),
    };
    let is_refused = verdict.starts_with("refused");
    ensure!(!(is_refused && diagnosis.is_ready), "`doctor` passes {name}, but says {verdict:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::model::{AgencyState, Decisions, NAMES};
    use super::*;

    /// Returns six agencies of 300 rows that have pinned each other. The node of `cdc` is down.
    fn states() -> States {
        let pins = NAMES.into_iter().map(|name| (name, 1)).collect();
        let (decisions, verdict) = (Decisions { pins, steward: 0 }, Verdict::Accepted);
        let state =
            AgencyState { key: 1, machine: Machine::Running, rows: 300, decisions, verdict };
        let mut states: States = NAMES[..6].iter().map(|name| (*name, state.clone())).collect();
        states.get_mut("cdc").unwrap().machine = Machine::Killed;
        states
    }

    #[test]
    fn wrong_counts_and_unnamed_agencies_are_violations() {
        let answer = |count: i32, left_out: Value| json!({ "rows": [[count, count - 50, count + 50]], "covered": NAMES[1..6], "left_out_agencies": left_out });
        let named = json!([{ "agency": "cdc" }]);
        assert!(check_count(&states(), &answer(1540, named.clone())).is_ok());
        assert!(check_count(&states(), &answer(1800, named)).is_err());
        assert!(check_count(&states(), &answer(1500, json!([]))).is_err());
    }

    #[test]
    fn a_needless_failure_and_a_wrong_list_of_names_are_violations() {
        let message = "4 of the 5 required agencies are available\n  cdc: down\n  doe: spent";
        let mut states = states();
        assert!(check_shortage(&states, message, None).is_err());
        states.get_mut("doe").unwrap().verdict = Verdict::BudgetSpent;
        assert!(check_shortage(&states, message, None).is_ok());
        let incomplete = message.replace("\n  cdc: down", "");
        assert!(check_shortage(&states, &incomplete, None).is_err());
        assert!(check_shortage(&states, &incomplete, Some("cdc")).is_ok());
        assert!(
            check_shortage(&states, &format!("{message}\n  epa: it would refuse"), None).is_err()
        );
    }
}
