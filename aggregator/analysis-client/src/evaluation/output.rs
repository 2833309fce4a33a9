//! Prints the plan of an evaluation, and the comparison of its models. This module computes no metric.

use anyhow::Result;
use tributary_job::JobSpec;
use tributary_job::RowChecks;
use tributary_job::evaluation::LOSS_CAP;
use tributary_messages::withheld::{self, Delivery};
use tributary_messages::{note, warning};
use tributary_model_files::card::ModelCard;
use tributary_model_files::card::comparison::{Comparison, Evaluated};
use tributary_value::terminal::printable;

use super::{EvaluateArgs, Evaluation, PlannedJob};

/// A job that has evaluated its model.
#[derive(Debug, Clone)]
pub struct FinishedJob {
    /// The pinned job.
    pub spec: JobSpec,
    /// Its card.
    pub card: ModelCard,
}

impl Evaluation {
    /// Prints what the jobs would read and cost.
    pub fn print_plan(&self, args: &EvaluateArgs, agencies: &[String], delta: f64) {
        let per_job = self.epsilon_per_job(delta);
        self.warnings.iter().for_each(|warning| warning!("evaluation_result", "{warning}").emit());
        if args.output.is_json() {
            let jobs = self.jobs.iter().map(|job| {
                let compared = job.compared.as_ref().map(|compared| &compared.candidate.name);
                serde_json::json!({
                    "model": job.candidate.name, "compared_with": compared, "holdout": job.holdout, "epsilon": per_job,
                })
            });
            let jobs: Vec<_> = jobs.collect();
            let plan = serde_json::json!({
                "agencies": agencies, "epsilon": self.epsilon, "delta": delta, "jobs": jobs, "differences": self.forecasts,
            });
            return println!("{plan:#}");
        }
        println!("agencies: {}", agencies.join(", "));
        self.describe(delta).iter().for_each(|line| println!("{line}"));
    }

    /// Describes what each job reads, the cost of all, and the margins to expect.
    #[must_use]
    pub fn describe(&self, delta: f64) -> Vec<String> {
        let cost = self.epsilon.zip(self.epsilon_per_job(delta)).map(|(total, each)| {
            match self.jobs.len() {
                1 => format!("the job costs epsilon {total} at delta {delta:e}"),
                jobs => format!(
                    "{jobs} jobs of epsilon {each} together cost epsilon {total} at delta {delta:e}"
                ),
            }
        });
        let texts = self.jobs.iter().filter_map(describe_texts);
        self.notes
            .iter()
            .cloned()
            .chain(texts)
            .chain(cost)
            .chain(self.describe_forecasts())
            .collect()
    }

    /// Compares the models. `finished` has the outcome of each job, in the order of [`Evaluation::jobs`].
    #[must_use]
    pub fn compare(&self, finished: &[FinishedJob]) -> Comparison {
        let evaluated = self.rows.iter().filter_map(|row| {
            let FinishedJob { spec, card } = finished.get(row.job)?;
            Some(Evaluated { name: &row.name, job: spec, card, is_base: row.is_base })
        });
        Comparison::new(&evaluated.collect::<Vec<_>>(), self.epsilon, self.warnings.clone())
    }

    /// Prints the comparison of the models, and its warnings.
    ///
    /// # Errors
    /// If the results are withheld, or a metric cannot be written as JSON.
    pub fn print(&self, args: &EvaluateArgs, finished: &[FinishedJob]) -> Result<()> {
        let mut comparison = self.compare(finished);
        let of_rows = finished.iter().flat_map(|FinishedJob { spec, card }| {
            card.row_account
                .iter()
                .flat_map(|account| RowChecks(&spec.data).doubt_omissions(account))
        });
        let doubts = Vec::from_iter(self.doubts.iter().cloned().chain(of_rows));
        let way_out = "To see it anyway, marked and at no further cost, repeat the command with --show-withheld";
        if withheld::decide(&doubts, args.show_withheld, way_out)? == Delivery::Marked {
            comparison
                .warnings
                .extend(self.doubts.iter().cloned().chain([withheld::MARK.to_owned()]));
        }
        comparison
            .warnings
            .iter()
            .for_each(|warning| warning!("model_comparison", "{warning}").emit());
        let mut metrics = comparison.models.iter().flat_map(|model| &model.metrics);
        if metrics.any(|metric| metric.name == "log_loss") {
            note!(
                "loss_is_capped",
                "a record's log loss counts as at most {LOSS_CAP}, which understates that of an overconfident model"
            )
            .emit();
        }
        if args.output.is_json() {
            println!("{}", serde_json::to_string_pretty(&comparison)?);
        } else {
            println!("{comparison}");
        }
        Ok(())
    }
}

/// Describes the columns and the unit of a language model's evaluation.
fn describe_texts(PlannedJob { candidate, data, .. }: &PlannedJob) -> Option<String> {
    let text = data.text.as_ref().filter(|_| data.is_language_model())?;
    let inputs: Vec<&str> = text.prompt_columns().collect();
    let prompt = if inputs.is_empty() { String::new() } else { format!(" from {inputs:?}") };
    let unit = data.person_column.as_ref().map(|column| format!("person in {column:?}"));
    Some(printable(&format!(
        "{} predicts {:?}{prompt}, with a context of {} tokens, and each {} counts once",
        candidate.name,
        text.column,
        text.context,
        unit.as_deref().unwrap_or("record")
    )))
}
