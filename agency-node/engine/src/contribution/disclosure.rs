//! Describes the data that each kind of round sends, for the steward who approves a job. This module reads no records.

use tributary_dp::Unit;
use tributary_job::evaluation::ScoredModels;
use tributary_job::{Operation, OperationPlan, Plan};

/// Describes the data that leaves this node in the rounds of `operation`.
pub(crate) fn describe_disclosure(plan: &Plan, operation: &OperationPlan) -> String {
    match operation.operation {
        Operation::Statistics => describe_statistics(plan, operation),
        Operation::Training => describe_training(plan, operation),
        Operation::Evaluation => describe_evaluation(plan, operation),
        Operation::Query => describe_query(plan, operation),
        Operation::Fairness => describe_fairness(operation),
        Operation::Direction => describe_direction(operation),
        Operation::Attribution => describe_attribution(operation),
    }
}

fn describe_statistics(plan: &Plan, operation: &OperationPlan) -> String {
    let counts = operation.row_counts.as_ref();
    let only_counts = counts.is_some_and(|counts| counts.statistics_len == 0);
    let words = (plan.word_buckets > 0 && !only_counts)
        .then_some("how often the hashed words or codes of each column occur");
    let statistics = if only_counts {
        None
    } else if plan.grows_trees() {
        Some("counts of records by column, range of values and outcome")
    } else {
        (plan.numeric_features > plan.word_buckets)
            .then_some("the means and variances of the numeric columns")
    };
    let account = counts.map(|_| "counts of the rows that are used, left out or changed");
    let sizes = counts.and_then(|counts| counts.size_weight);
    let sizes = sizes.map(|_| "counts of persons by their number of rows");
    let labels = counts.filter(|counts| counts.targets > 0);
    let labels = labels
        .map(|_| "counts of the records or persons with a label for each target, and with a yes");
    let content: Vec<&str> =
        [statistics, words, account, sizes, labels].into_iter().flatten().collect();
    format!(
        "one masked vector of {} numbers for {} (up to {} attempts)",
        operation.vector_len,
        content.join(", and for "),
        operation.attempts
    )
}

fn describe_training(plan: &Plan, operation: &OperationPlan) -> String {
    let vectors = format!(
        "one masked vector of {} numbers per training round, at most {} vectors in total",
        operation.vector_len, operation.attempts
    );
    let mut clauses = plan.describe_measurements();
    if clauses.is_empty() && plan.sums_histograms() {
        clauses.push(
            "the sum over all agencies holds exact histograms by leaf and column, which can show the \
             approximate feature values of a record that is alone in a leaf",
        );
    }
    if operation.low_bits.is_some() {
        clauses.push("each value is sent as two numbers, its high and its low digits, which are summed separately");
    }
    if operation.recount.is_some() {
        clauses.push("one of the numbers counts the records or persons that the round uses");
    }
    if operation.recount.as_ref().is_some_and(|count| count.targets > 0) {
        clauses.push("one more for each target counts those that have a label for it");
    }
    clauses.into_iter().fold(vectors, |text, clause| format!("{text}; {clause}"))
}

fn describe_evaluation(plan: &Plan, operation: &OperationPlan) -> String {
    let early_stopping_note = if plan.rules.is_some_and(|rules| rules.patience.is_some()) {
        "; the job ends early once the results stop improving"
    } else {
        ""
    };
    let records = if operation.holdout < 1.0 { "held-out records" } else { "all records" };
    let contents = match (operation.per_record, operation.pairing) {
        (None, None) => "",
        (None, Some(pairing)) if pairing.measures_both => {
            ", with the counts and losses of both models, and sums of the differences between their losses"
        }
        (None, Some(_)) => {
            ", with sums of the differences between the losses of the model and of the one that it starts from"
        }
        (Some(ScoredModels::Model), _) => ", with sums of the model's losses and exact matches",
        (Some(ScoredModels::ModelAndBase), _) if !plan.holds_compared_model() => {
            ", with sums of the losses and exact matches of the model and of its pretrained base"
        }
        (Some(ScoredModels::ModelAndBase), _) => {
            ", with sums of the losses and exact matches of the model and of the earlier one that it is compared with"
        }
    };
    format!(
        "one masked vector of {} numbers for each of {} evaluations on {records} (up to {} \
         attempts in all){contents}{early_stopping_note}",
        operation.vector_len, plan.schedule.evaluations, operation.attempts,
    )
}

fn describe_query(plan: &Plan, operation: &OperationPlan) -> String {
    if plan.is_analysis {
        let (rounds, (_, sums)) = (plan.rounds, operation.analysis_vector());
        return format!(
            "one masked vector of {sums} sums in each round of the analysis ({rounds} in all)"
        );
    }
    format!(
        "one masked vector of {} sums for the answer, and another one with fresh noise each time the round has to be \
         repeated (up to {} attempts)",
        operation.vector_len, operation.attempts
    )
}

fn describe_fairness(operation: &OperationPlan) -> String {
    format!(
        "one masked vector of {} counts of held-out records by group, label and prediction (up to {} attempts); \
         all parties use their sum to check the fairness gate",
        operation.vector_len, operation.attempts
    )
}

fn describe_direction(operation: &OperationPlan) -> String {
    format!(
        "if the model does not pass the fairness gate: one masked vector of {} numbers on how the model's parameters \
         affect the gap between two groups (up to {} attempts)",
        operation.vector_len, operation.attempts
    )
}

fn describe_attribution(operation: &OperationPlan) -> String {
    let unit = if operation.unit == Unit::Person { "person" } else { "record" };
    format!(
        "if the model does not pass the fairness gate: NUMBERS ABOUT THIS AGENCY ALONE, which the whole \
         federation and anyone with the job's evidence see beside its name: its records' influence on the gap \
         between two groups, and its record counts by group and label. Noise limits what they reveal about a \
         single {unit}, and does not hide the agency (up to {} attempts)",
        operation.attempts
    )
}

#[cfg(test)]
mod tests {
    use tributary_job::JobSpec;
    use tributary_job::spec::FeatureSpec;

    use super::*;
    use crate::fixtures::JOB;

    #[test]
    fn a_steward_is_told_when_each_value_takes_two_numbers() {
        let mentions_two_numbers = |text: &str| {
            let plan =
                Plan::expected(&JobSpec::from_toml(text).unwrap(), &[1000; 5], false).unwrap();
            describe_disclosure(&plan, plan.main()).contains("two numbers")
        };
        let private = JOB.replace("rounds = 3", "rounds = 3\nexact_mean = true");
        let noise = "\"record\"\nnoise_multiplier = 4.0\ndelta = 1e-6";
        assert!(mentions_two_numbers(&private.replace(noise, "\"none\"")));
        assert!(
            !mentions_two_numbers(&private)
                && !mentions_two_numbers(&JOB.replace(noise, "\"none\""))
        );
    }

    #[test]
    fn a_steward_is_told_of_the_totals_of_words() {
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        let describe = |spec: &JobSpec| {
            let plan = Plan::expected(spec, &vec![1000; spec.agencies.len()], false).unwrap();
            let text =
                describe_disclosure(&plan, plan.for_operation(Operation::Statistics).unwrap());
            (text.contains("numeric columns"), text.contains("hashed words"))
        };
        assert_eq!(describe(&spec), (true, false));
        let words = FeatureSpec::Words {
            column: "t".into(),
            buckets: 16,
            max_words: 4,
            norm: 4.0,
            terms: Default::default(),
        };
        spec.data.features.push(words.clone());
        assert_eq!(describe(&spec), (true, true));
        spec.data.features = vec![words];
        assert_eq!(describe(&spec), (false, true));
    }
}
