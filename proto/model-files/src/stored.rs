//! The legacy wording of model cards and bills of materials.
//!
//! Software releases 0.1.0 to 0.3.0 wrote this text, and jobs up to manifest version 12 still get it. Verification
//! compares it word for word, so **never edit these literals**. For the meaning of a literal, see where it is used: the
//! equivalent standard wording is beside it.

use tributary_render::escape_markdown;

/// The format of cards with this wording.
pub(crate) const CARD_FORMAT: &str = "tributary-model-card/1";

// Fields of `model-card.json`.

pub(crate) const SIMULATION_WARNING: &str =
    "A simulation: its noise follows from a public seed, and nothing it put out is protected.";
pub(crate) const MASKED_TOKENS: &str = "hidden tokens";
pub(crate) const OWN_INPUTS: &str = "what it reads";

// Units of metrics, and methods of their confidence intervals.

pub(crate) const BITS_UNIT: &str = "bits a token, a window's mean counted up to 11.5";
pub(crate) const BITS_METHOD: &str = "largest variance of a window's loss with this mean (Bhatia \
    and Davis 2000), as if its tokens were one draw, and the noise: wide";
pub(crate) const SCALED_ERROR_UNIT: &str =
    "squares of the scaled numbers, a record's mean counted up to 8";
pub(crate) const SCALED_ERROR_METHOD: &str = "largest variance of an error between 0 and 8 with \
    this mean (Bhatia and Davis 2000), and the noise: wide";
pub(crate) const LOG_LOSS_UNIT: &str = "nats a record, each counted up to 8";
pub(crate) const LOG_LOSS_METHOD: &str = "largest variance of a loss between 0 and 8 with this \
    mean (Bhatia and Davis 2000), and the noise: wide";
pub(crate) const PERPLEXITY_METHOD: &str = "that of the bits";
pub(crate) const PERPLEXITY_UNIT: &str = "tokens that are as probable as the right one";
pub(crate) const ACCURACY_METHOD: &str =
    "binomial with two records added each way (Agresti and Coull 1998), and the noise";
pub(crate) const AUC_METHOD: &str =
    "Hanley and McNeil 1982, and the noise by first order; from binned scores";
pub(crate) const CALIBRATION_METHOD: &str = "all that noise and the choice of records can do to \
    it (triangle inequality); a lower end of 0 means that nothing but noise may be seen";
pub(crate) const DEVIANCE_UNIT: &str = "nats, doubled";
pub(crate) const SQUARED_ERROR_UNIT: &str = "squares of the label's unit";
pub(crate) const EXPLAINED_METHOD: &str = "largest variances of both errors with these means, as \
    if they were off together, and the noise: wide";
pub(crate) const ABSOLUTE_ERROR_METHOD: &str = "binomial with two records added each way (Agresti \
    and Coull 1998), which is the widest, and the noise";
pub(crate) const REGRESSION_LOSS_METHOD: &str =
    "largest variance of an error with this mean (Bhatia and Davis 2000), and the noise: wide";

pub(crate) fn absolute_error_unit(column: &str) -> String {
    format!("unit of {column}, each counted up to 4 standard deviations")
}

pub(crate) fn regression_loss_unit(unit: &str) -> String {
    format!("{unit}, each counted up to 16 times what is usual")
}

// Model selection, which is also stored in the model file as `tributary.choice`.

pub(crate) const FINAL_MODEL_BY_DEFAULT: &str = "the last state: no evaluation could be read";
pub(crate) const FINAL_MODEL: &str = "the last state";

pub(crate) fn best_model(metric: &str, position: &str) -> String {
    format!(
        "the best of the evaluations by {metric}, the {position}; by noisy readings, so \
        another may be as good"
    )
}

// Sections of `model-card.md`.

pub(crate) const UNSPECIFIED: &str = "The job does not say.";
pub(crate) const NOT_MEASURED: &str =
    "Not measured on the agencies' records, or nothing could be read under the noise.";
pub(crate) const STOPPED_EARLY: &str = "; its evaluations ended the job";
pub(crate) const PERSONALISED: &str = "not in this file";
pub(crate) const INPUTS: &str = "reads";
pub(crate) const CONTINUED_FROM: &str = "went on from";
pub(crate) const SELECTION: &str = "chosen";
pub(crate) const METRIC: &str = "figure";
pub(crate) const SIMULTANEOUS_INTERVAL: &str = "whichever was chosen";
pub(crate) const METHOD: &str = "how";
pub(crate) const BITS_PER_TOKEN: &str = "bits a token";
pub(crate) const NO_USABLE_RESULT: &str = "drowned in noise";
pub(crate) const VERIFICATION: &str = "Recompute";
pub(crate) const PERSONALISED_EVALUATION: &str =
    "Each agency measured the model with the tensors that it keeps for itself.";
pub(crate) const RELEASED_NOT_MEASURED: &str =
    "**The released model was not measured**: the job ended after another training round.";
pub(crate) const AGENCIES_UNNAMED: &str = "\nThe job does not let this card name them.";
pub(crate) const VERIFICATION_EFFECT: &str = "recomputes every state from the sums, which \
    evaluation was best and whether the job was over, and compares the model and this card with \
    it. Compare the job's hash with the one that the agencies approved.";

pub(crate) fn personalised_tensors(names: &[String]) -> String {
    format!(
        "{}: every agency trains its own and keeps them; a new one begins with those that the \
         job's seed gives",
        names.join(", ")
    )
}

pub(crate) fn quality_intro(records: f64, rounds: u32, noise: f64, record_unit: &str) -> String {
    format!(
        "On about {records:.0} {record_unit} of the agencies that no round of this job trained on, after \
         {rounds} training rounds. Every count carries noise of {noise:.1} {record_unit} (one standard \
         deviation). Intervals hold in 95 of 100 cases."
    )
}

pub(crate) fn simultaneous_intervals(evaluations: u32) -> String {
    format!(
        "The job planned {evaluations} evaluations. The wide intervals hold for all of them at once \
         (Bonferroni; Dunn 1961), and so for whichever was chosen."
    )
}

pub(crate) fn selection_bias(metric: &str, amount: f64) -> String {
    format!(
        "\nThe best of several noisy readings looks better than it is: here by at most \
        {amount:.4} in {metric}, on average."
    )
}

pub(crate) fn fairness_attempts(count: u32) -> String {
    format!(", {count} that compare groups")
}

pub(crate) fn privacy_cost(
    epsilon: f64,
    delta: f64,
    unit: &str,
    releases: [u32; 3],
    fairness: &str,
) -> String {
    let [statistics, training, evaluation] = releases;
    format!(
        "Epsilon {epsilon:.4} at delta {delta:e} for {unit} in this job, against the aggregator with the \
         tolerated colluders. It counts every attempt that was reserved, used or not: \
         {statistics} of statistics, {training} of training, {evaluation} of \
         evaluation{fairness}. The privacy statement (`privacy-statement.json`) has the other \
         adversaries and can be recomputed."
    )
}

pub(crate) fn composition_note(job: &str) -> String {
    format!(
        "**That is this job alone.** It went on from the model of job `{job}`: for data that \
        was in both, what that job released counts as well, and the costs add up."
    )
}

pub(crate) fn minimum_survivors(minimum: u16) -> String {
    format!("; no sum of fewer than {minimum} of them was opened")
}

pub(crate) fn data_intro(agencies: u32, records: u64, minimum_note: &str, unnamed: &str) -> String {
    format!("{agencies} agencies with {records} declared records together{minimum_note}.{unnamed}")
}

pub(crate) fn inherited_terms(terms: &str) -> String {
    format!("The terms of these data hold for the model, too: {terms}.")
}

pub(crate) fn markings(markings: &[String]) -> String {
    format!("They are marked {}.", markings.join("; "))
}

pub(crate) fn withdrawal_note(dates: &[String]) -> String {
    format!(
        "**Data that the model has seen were withdrawn** ({}). No further job uses them; to be \
         without them a model has to be trained again.",
        escape_markdown(&dates.join(", "))
    )
}

pub(crate) fn verification_intro(card_file: &str) -> String {
    format!(
        "Every figure here follows from the job's evidence (`aggregator job export`): \
        manifest, signed record and published sums. With `model.safetensors` and `{card_file}` in the \
        folder of the evidence"
    )
}

pub(crate) const VERIFICATION_COMMAND: &str = "simulate verify --run EVIDENCE";

// Fairness results.

pub(crate) const GATE_PASSED: &str = "The model treats groups as alike as its job asks";
pub(crate) const GATE_FAILED: &str = "The model does not treat groups as alike as its job asks";
pub(crate) const GATE_INCONCLUSIVE: &str =
    "Nobody can tell whether the model treats groups as alike as its job asks";
pub(crate) const GATE_NOT_EVALUATED: &str =
    "Its groups were never compared: the job ended before that";

pub(crate) fn earlier_jobs_warning(jobs: &str) -> String {
    format!(
        "{jobs} before this one compared groups, too, for the same label of the same dataset, \
        or ended before that. Whoever tries often enough has a model that passes by chance."
    )
}

pub(crate) const RELEASED_UNDER_WAIVER: &str = "It left all the same";

pub(crate) fn waiver_mitigation(waiver: &str) -> String {
    format!("The model left all the same: {waiver}")
}

pub(crate) fn waiver(operator: &str, date: &str, reason: &str) -> String {
    format!("{operator} let it out on {date}, because: {reason}")
}

pub(crate) const METRICS_BY: &str = "Figures by";

pub(crate) fn threshold_note(threshold: f64) -> String {
    format!(
        " A record counts as chosen if the model gives it a probability of at least \
        {threshold}."
    )
}

pub(crate) fn groups_explanation(threshold_note: &str) -> String {
    format!(
        "Counted by the agencies on records that they hold out: no round of this job trained \
        on them. Noise moves every figure, the numbers of records as well. Where the job protects \
        persons, each counts as one record.{threshold_note} Calibration is the average \
        probability less the share of positive records. The intervals of all lines hold at once \
        in 95 of 100 cases, that of a single figure by itself. Nothing here is about other \
        groups, about people within a group, or about data of others."
    )
}

// The bill of materials.

pub(crate) const METRICS_OF_EARLIER_ROUND: &str =
    "The figures are of an earlier state: the released model was not measured.";
pub(crate) const PRIVACY_RISK: &str =
    "What the model gives away about the records that it has seen";

pub(crate) fn unnamed_custodians(agencies: u32) -> String {
    format!("{agencies} agencies that the job lets nobody name")
}
