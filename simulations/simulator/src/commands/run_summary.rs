//! Prints the results of a run. The lines that explain a warning appear only with that warning; the report always has
//! them.

use std::path::Path;

use tributary_job::evaluation::Calibration;
use tributary_model_files::card::calibration;
use tributary_results::report;
use tributary_results::summary::Summary;
use tributary_value::terminal::printable;

use super::site_table;

/// Prints a run's main results.
pub(super) fn print_summary(summary: &Summary, out: &Path) {
    let pooled =
        |value: Option<f64>| value.map_or_else(String::new, |v| format!(", {v:.4} pooled"));
    let baseline = summary.pooled_quality().map_or_else(String::new, |value| {
        format!(", {value:.4} on the pooled rows without privacy")
    });
    println!("test {:<5} {:.4} federated{baseline}", summary.metric_name(), summary.quality());
    if let Some(trees) = summary.trees {
        println!("           {trees:.4} federated, with boosted trees instead of this model");
    }
    if let Some((name, quality)) = summary.best_silo().filter(|_| summary.sites.is_none()) {
        println!("           {quality:.4} best single-agency model ({name})");
    }
    let miscalibration = summary.calibration.as_ref().filter(|_| summary.warning_count() > 0);
    if let Some(Calibration { kind, loss, means, .. }) = miscalibration {
        let pooled_text = pooled(summary.pooled_test_log_loss);
        let name = calibration::loss_name(*kind);
        println!(
            "test loss  {:.4} federated{pooled_text}, {:.4} for a constant prediction ({name})",
            loss.model, loss.constant
        );
        if let Some(mean) = means.iter().max_by(|a, b| a.overall.gap().total_cmp(&b.overall.gap()))
        {
            let which = if means.len() > 1 { ", the class with the largest gap" } else { "" };
            println!("test mean  {}{which}", printable(&calibration::format_mean(*kind, mean)));
        }
    }
    if let Some(bits) = &summary.bits_per_token {
        let pooled_text = pooled(bits.pooled);
        println!("test bits  {:.4} federated{pooled_text}, per token", bits.federated);
        // For a pretrained model, the first point of the learning curve measures the base model before tuning.
        if let [first, .., last] = &summary.learning_curve[..] {
            let [before, after] = [first, last].map(|point| point.test_log_loss.exp());
            println!("perplexity {after:.1}, {before:.1} before training");
        }
    }
    site_table::lines(summary).iter().for_each(|line| println!("{line}"));
    if let Some(share) = summary.backdoor_success {
        println!(
            "backdoor   {share:.4} of the records with the trigger get the attacker's target label"
        );
    }
    summary.canaries.iter().for_each(|exposure| println!("canaries   {}", exposure.describe()));
    if let Some(account) = &summary.row_account {
        println!("data       {}", account.summary());
    }
    let own =
        summary.epsilon.map(|epsilon| format!("epsilon {epsilon:.3} at delta {:e}", summary.delta));
    let total =
        summary.model_privacy.as_ref().map(|model| format!("all stages: {}", model.all_stages));
    match total.or(own) {
        Some(privacy) if summary.simulated => {
            println!("privacy    {privacy} in a real federation; simulated noise protects nobody")
        }
        Some(privacy) => println!("privacy    {privacy}"),
        None => println!("privacy    no differential privacy guarantee"),
    }
    let total = summary.seconds.get("total").copied().unwrap_or(0.0);
    println!(
        "rounds     {} in {total:.1} s overall, including any statistics and evaluation rounds",
        summary.rounds
    );
    if let Some(released) = &summary.released {
        let which = if released.best { "best" } else { "last" };
        println!("released   the {which} model, after {} training rounds", released.trained);
        if released.stopped_early {
            println!("           stopped early: {} no longer improved", released.metric);
        }
    }
    if let Some(fairness) = &summary.fairness {
        println!("groups     {}", fairness.verdict_sentence());
        fairness.lines().iter().for_each(|line| println!("           {line}"));
    }
    summary.warnings.iter().for_each(|warning| println!("warning    {}", printable(warning)));
    for (index, remark) in summary.remarks.iter().enumerate() {
        let level = if index < summary.warning_count() { "warning" } else { "note" };
        println!("{level:<10} {}", printable(remark));
    }
    println!("results    {}", out.join(report::FILE).display());
}
