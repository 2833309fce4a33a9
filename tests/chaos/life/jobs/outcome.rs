//! The checks of a finished job: its evidence verifies, every agency holds the signed release, and no budget ledger is too
//! low or above the job's plan.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tributary_installer::files;

use super::training::{EPSILON, Training, as_researcher, simulate};
use crate::ledgers::{self, BudgetLedger, LOST, Round};
use crate::life::agency::{DATASET, PATIENCE};
use crate::life::ledger::{ROUNDING, check_within_plan};

/// The files of a release that must be the same at the aggregator and at every agency.
const SHARED_FILES: [&str; 2] = ["model.safetensors", "privacy-statement.json"];

/// Runs all checks, and returns the job's certified rounds. Each sum has at least `min_survivors` agencies.
pub(super) fn check(training: &mut Training, min_survivors: usize) -> Result<Vec<Round>> {
    let status = training.status()?;
    ensure!(status.round == status.rounds, "the job has ended early: {}", status.reason);
    let hash = status.hash.as_deref().context("the job has no hash")?;
    let (federation, id) = (&mut training.federation, &training.id);
    let evidence = federation.work.join("evidence");
    federation.aggregator.export(id, &evidence)?;
    simulate(federation, "verify --run evidence")?;
    as_researcher(federation, &format!("model release {id} --out release"))?;
    simulate(federation, "verify release --evidence evidence")?;
    let rounds = ledgers::rounds(&files::read_text(&evidence.join("rounds.jsonl"))?)?;

    federation.check_ledgers()?;
    let mut all_ledgers = Vec::new();
    for (name, agency) in &federation.agencies {
        agency
            .call(&format!("model export {id} --out release/ --timeout {}s", PATIENCE.as_secs()))?;
        for file in SHARED_FILES {
            let [own, central] = [&agency.home, &federation.work]
                .map(|home| files::read(&home.join("release").join(file)));
            ensure!(own? == central?, "{name} holds another {file} than the aggregator");
        }
        let export = agency.call("budget export")?;
        let ledger = BudgetLedger::parse(&export)?;
        let (overcharges, undercharges) = ledger.check(name, hash, &rounds);
        all_ledgers.push(ledger);
        let findings = [overcharges, undercharges].concat();
        ensure!(findings.is_empty(), "wrong charges: {}", findings.join("; "));
        check_within_plan(&export, EPSILON).with_context(|| format!("the ledger of {name}"))?;
        let budget: Value = serde_json::from_str(&agency.call("budget show --json")?)?;
        let (spent, reserved) = (&budget[DATASET]["committed"], training.reserved[name]);
        let is_within = spent.as_f64().is_some_and(|spent| spent <= reserved * (1.0 + ROUNDING));
        ensure!(is_within, "{name} has spent epsilon {spent}, but had reserved {reserved}");
    }
    for lost in rounds.iter().filter(|round| round.attempt_kind == LOST) {
        let charged =
            all_ledgers.iter().filter(|ledger| ledger.has_charged(hash, lost.round)).count();
        ensure!(charged >= min_survivors, "only {charged} ledgers have round {}", lost.round);
    }
    ensure!(rounds.len() == status.rounds as usize, "the job log has {} rounds", rounds.len());
    Ok(rounds)
}

/// Checks that the card in the folder of a release has metrics of the released model.
pub(super) fn check_evaluation(release: &Path) -> Result<()> {
    let card: Value = serde_json::from_str(&files::read_text(&release.join("model-card.json"))?)?;
    let quality = &card["quality"];
    ensure!(
        quality["of_released"] == true && quality["figures"][0].is_object(),
        "the model has no evaluation: {quality}"
    );
    Ok(())
}
