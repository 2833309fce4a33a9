//! `tributary privacy`: reports a job's privacy cost, runs the privacy calculator, and verifies or shows privacy
//! statements.

use std::path::Path;

use anyhow::{Context, Result};
use serde::Serialize;
use tributary_arguments::Output;
use tributary_dp::PrivacyStatement;
use tributary_federation::SimulationError;
use tributary_messages::{note, warning};
use tributary_render::format_sections;
use tributary_results::{report, statement};
use tributary_scenario_loader::scenario::load_job;

use crate::calculator::{Federation, PrivacyInputs, Sweep};
use crate::cli::{PrivacyAction, PrivacyArgs};
use crate::plan_report::{ASSUMED_RECORDS, PlanReport};

/// Runs the selected privacy calculation or statement command.
pub fn run(args: &PrivacyArgs) -> Result<()> {
    match (&args.action, &args.job) {
        (Some(PrivacyAction::Verify { statement }), _) => verify(statement),
        (Some(PrivacyAction::Show { statement, html, output }), _) => {
            show(statement, html.as_deref(), *output)
        }
        (Some(PrivacyAction::Audit(audit)), _) => super::audit::audit(audit),
        (Some(PrivacyAction::Secagg(secagg)), _) => super::secagg::run(secagg),
        (None, Some(job)) => job_cost(job, args),
        (None, None) => calculate(args),
    }
}

fn job_cost(path: &Path, args: &PrivacyArgs) -> Result<()> {
    let mut job = load_job(path)?;
    job.choose_simulated_key(|_| None);
    let assumed = || vec![ASSUMED_RECORDS; job.agencies.len()];
    let declared = if args.declared.is_empty() { assumed() } else { args.declared.clone() };
    if args.declared.is_empty() && !args.output.is_json() {
        note!(
            "records_assumed",
            "assuming {ASSUMED_RECORDS} records at each agency; pass the declared counts with --declared"
        ).emit();
    }
    let (job, written) = (job.resolve(&declared), job);
    for text in written.describe_ignored_settings(&job) {
        warning!("setting_ignored", "{text}").emit();
    }
    let defaults_note = written.describe_defaults(&job).filter(|_| !args.output.is_json());
    defaults_note
        .iter()
        .for_each(|defaults_note| note!("defaults_chosen", "{defaults_note}").emit());
    let report =
        PlanReport::new(&job, &declared).with_context(|| format!("job {}", path.display()))?;
    print(&report, args.output.is_json())
}

fn calculate(args: &PrivacyArgs) -> Result<()> {
    let federation = args.nodes.map(|nodes| Federation {
        nodes,
        min_survivors: args.min_survivors.unwrap_or(nodes),
        colluders: args.colluders,
        dimension: args.dim,
    });
    let inputs = PrivacyInputs {
        epsilon: args.epsilon,
        noise_multiplier: args.noise_multiplier,
        sampling_rate: args.sampling_rate,
        rounds: args.rounds,
        delta: args.delta,
        federation,
    };
    if args.table {
        return print(&Sweep::from_inputs(&inputs)?, args.output.is_json());
    }
    print(&inputs.calculate()?, args.output.is_json())
}

fn verify(path: &Path) -> Result<()> {
    let stated = statement::read(path)?;
    stated
        .verify()
        .map_err(|e| SimulationError::Evidence { what: name(path), problem: e.to_string() })?;
    print_statement(&stated);
    println!(
        "\n{}: every claim was recomputed from the statement's own parameters, and holds.",
        name(path)
    );
    println!(
        "To check that these are the job's parameters, verify its job log: `tributary model verify`."
    );
    Ok(())
}

fn print_statement(stated: &PrivacyStatement) {
    println!("Privacy statement\n");
    stated.summary_sentences().iter().for_each(|line| println!("{line}"));
    print!("\n{}", format_sections(&report::statement_sections(stated)));
}

fn show(path: &Path, html: Option<&Path>, output: Output) -> Result<()> {
    let stated = statement::read(path)?;
    let verdict = stated.verify();
    if let Some(html) = html {
        let page = report::statement_page(&stated, verdict.is_ok());
        std::fs::write(html, page).with_context(|| format!("{}", html.display()))?;
        println!("{}", html.display());
    } else if output.is_json() {
        println!("{}", serde_json::to_string_pretty(&stated)?);
    } else {
        print_statement(&stated);
    }
    if let Err(e) = verdict {
        warning!(
            "statement_invalid",
            "the statement does NOT hold: {e} (`tributary privacy verify` refuses it)"
        )
        .emit();
    }
    Ok(())
}

fn name(path: &Path) -> String {
    path.display().to_string()
}

fn print(what: &(impl Serialize + std::fmt::Display), json: bool) -> Result<()> {
    if json {
        println!("{}", serde_json::to_string_pretty(what)?);
    } else {
        println!("{what}");
    }
    Ok(())
}
