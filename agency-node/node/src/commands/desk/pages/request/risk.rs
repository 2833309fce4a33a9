//! Says in one sentence what a request's results can reveal: how often the best test could tell whether one record,
//! or one person, is in the data. The accountant computes that figure from the job's own noise and sampling.

use tributary_dp::gaussian_membership_accuracy;
use tributary_job::Job;
use tributary_job::spec::{DEFAULT_ANALYSIS_EPSILON, DEFAULT_JOB_EPSILON};

use crate::budget_ledger::{BudgetLimit, ProtectedUnit};

/// A test that is right more often than this, in 100 cases, makes a request unusual. A whole default budget allows 67.
const WEAK_PROTECTION: f64 = 70.0;

/// The risk of a request to the people in the data.
pub(super) struct Risk {
    /// The risk in plain words.
    pub(super) sentence: String,
    /// The epsilon behind it, and its condition. May be empty.
    pub(super) basis: String,
    /// A warning if noise protects little.
    pub(super) warning: Option<String>,
}

impl Risk {
    /// Describes the risk of a job.
    pub(super) fn of_job(job: &Job) -> Self {
        let plan = job.plan();
        let unit = ProtectedUnit::from_job(job.spec(), plan.main().version);
        let Some((privacy, unit)) = plan.privacy.as_ref().zip(unit) else {
            return Self::without_figure(
                "This job adds no noise, so nothing limits what its results reveal about a record or a person.",
            );
        };
        let (Ok(accuracy), Ok(cost)) = (privacy.membership_accuracy(), privacy.epsilon()) else {
            return Self::without_figure("The risk of this job cannot be computed.");
        };
        let colluders = match plan.thresholds.corrupt {
            0 => "no agency colludes".to_owned(),
            1 => "at most 1 agency colludes".to_owned(),
            count => format!("at most {count} agencies collude"),
        };
        let basis = format!("{}, if {colluders} with the aggregator.", compare(cost.epsilon));
        Self::new(unit, "this job's results is right at most", accuracy, basis)
    }

    /// Describes the risk of all jobs of a study or project together. `noun` is `study` or `project`. The node refuses
    /// their jobs without noise, and those that exceed `epsilon` or the dataset's budget.
    pub(super) fn of_study(noun: &str, epsilon: f64, budget: Option<&BudgetLimit>) -> Self {
        let figure = budget.and_then(|budget| {
            let epsilon = epsilon.min(budget.epsilon);
            Some((budget.unit, epsilon, gaussian_membership_accuracy(epsilon, budget.delta)?))
        });
        let Some((unit, epsilon, accuracy)) = figure else {
            return Self::without_figure(&format!(
                "The risk of this {noun} cannot be computed without a budget that its jobs can use."
            ));
        };
        let basis = format!(
            "{} in total, unless more agencies collude with the aggregator than its jobs tolerate.",
            compare(epsilon)
        );
        let source = format!("all results of this {noun} is right at most about");
        Self::new(unit, &source, accuracy, basis)
    }

    fn new(unit: ProtectedUnit, source: &str, accuracy: f64, basis: String) -> Self {
        let subject = match unit {
            ProtectedUnit::Record => "a record",
            ProtectedUnit::Window => "a short passage of text",
            ProtectedUnit::Person => "a person",
            ProtectedUnit::Silo => "your agency's whole table",
        };
        let right = (100.0 * accuracy).ceil().min(100.0);
        let sentence = format!(
            "If {subject} is as likely to be in the data as not, the best guess from {source} {right} times in 100, \
             against 50 by chance."
        );
        let warning = (right > WEAK_PROTECTION).then(|| {
            format!("the noise protects little: a guess may be right {right} times in 100")
        });
        Self { sentence, basis, warning }
    }

    fn without_figure(sentence: &str) -> Self {
        Self { sentence: sentence.to_owned(), basis: String::new(), warning: None }
    }
}

/// States an epsilon beside the defaults, which show whether it is usual.
fn compare(epsilon: f64) -> String {
    let rounded_up = (100.0 * epsilon - 1e-9).ceil() / 100.0;
    format!(
        "Epsilon {rounded_up} (defaults: analysis {DEFAULT_ANALYSIS_EPSILON}, model {DEFAULT_JOB_EPSILON})"
    )
}
