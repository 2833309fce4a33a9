//! Describes the model that a job trains and the columns that it reads, for a data steward. A query provides its own
//! description.
//!
//! The descriptions use only the job specification, not the policy or the budget.

use tributary_job::JobSpec;
use tributary_job::card::CardSpec;
use tributary_job::fairness::{FairnessSpec, GateSpec};
use tributary_job::query::{Column, QuerySpec};
use tributary_job::spec::{FeatureSpec, FeatureUse, GroupSpec, LabelValues, printable};

/// Suffix for the description of a feature column that the model predicts, in place of a label column.
const TARGET_NOTE: &str = "; the target";

/// Warning for any model that is trained without noise to predict numbers.
const EXACT_TARGET_WARNING: &str = "without noise, a column that singles out one record exposes that record's target values in the sum";

/// Warning for a model that learns class labels without noise.
const EXACT_LABEL_WARNING: &str =
    "without noise, a column that singles out one record reveals that record's label";

/// The warning about a custom network, whose author decides how long each record takes.
const DURATION_WARNING: &str =
    "a record's values can change how long a round takes, which epsilon does not cover";

/// Describes the model.
pub(super) fn describe_model(spec: &JobSpec) -> String {
    let mut description = spec.model.family().describe_for(&spec.data);
    if spec.model.family().custom_network().is_some() {
        description = format!("{description}; {DURATION_WARNING}");
    }
    match (spec.may_reveal_targets(), spec.may_reveal_labels()) {
        (true, _) => format!("{description}; {EXACT_TARGET_WARNING}"),
        (false, true) => format!("{description}; {EXACT_LABEL_WARNING}"),
        (false, false) => description,
    }
}

/// Returns one line for each text (intended use, limitations) that the job's author wrote for the model card.
pub(super) fn describe_card_texts(spec: &JobSpec) -> Vec<String> {
    let Some(CardSpec { intended_use, limits, .. }) = &spec.card else { return Vec::new() };
    let texts = [("intended use", intended_use), ("limitations", limits)];
    let line = |(topic, text): (&str, &Option<String>)| {
        let text = printable(text.as_deref()?);
        Some(format!("the model card quotes the job's author on the model's {topic}: \"{text}\""))
    };
    texts.into_iter().filter_map(line).collect()
}

/// Describes each column that the job reads, and how the job uses the column.
pub(super) fn describe_columns(spec: &JobSpec) -> Vec<String> {
    let columns =
        spec.query.as_ref().map_or_else(|| describe_training_columns(spec), describe_query_columns);
    columns.iter().map(|column| printable(column)).collect()
}

/// Describes the fairness gate that the model must pass to leave the aggregator, if there is one.
pub(super) fn describe_gate(spec: &JobSpec) -> Option<String> {
    let FairnessSpec { gate, threshold, .. } = spec.fairness.as_ref()?;
    let line = |line: &GateSpec| {
        let metric = line.metric.name().replace('_', " ");
        match (line.difference, line.ratio) {
            (_, Some(min_ratio)) => {
                format!("{metric} by {}, a ratio between groups of at least {min_ratio}", line.by)
            }
            (max_difference, None) => {
                format!(
                    "{metric} by {}, a difference between groups of at most {}",
                    line.by,
                    max_difference.unwrap_or_default()
                )
            }
        }
    };
    let lines: Vec<String> = gate.iter().map(line).collect();
    Some(printable(&format!(
        "the model leaves the aggregator only if it passes the fairness gate, or if an operator waives the gate: {} \
         (a record is predicted positive at a probability of at least {threshold}). The job's author chose these \
         limits, which may be stricter than any model can meet",
        lines.join("; ")
    )))
}

fn describe_query_columns(query: &QuerySpec) -> Vec<String> {
    let column = |(name, column): (&String, &Column)| match column {
        Column::Number { .. } => format!("{name} (a number)"),
        Column::Text { values } => format!("{name} (one of {} listed values)", values.len()),
        Column::Time { column, part, .. } => format!("{column} (the {})", part.description()),
    };
    let person =
        query.person.iter().map(|person| format!("{} (the person identifier)", person.column));
    query.stored_columns().map(column).chain(person).collect()
}

fn describe_training_columns(spec: &JobSpec) -> Vec<String> {
    const UNREAD_NOTE: &str = "(a target that is not read here, because your card did not list it)";
    let data = &spec.data;
    let feature = |feature_use: FeatureUse<'_>| {
        let (name, target_note) =
            (feature_use.name(), if feature_use.is_target { TARGET_NOTE } else { "" });
        let name = match data.date_part(&name) {
            Some((part, column)) => format!("{column}: {}", part.description()),
            None => name.clone(),
        };
        match feature_use.feature {
            feature if data.is_unoffered(feature.name()) => format!("{name} {UNREAD_NOTE}"),
            FeatureSpec::Numeric { min, max, .. } => {
                format!("{name} (a number, clamped to {min} to {max}{target_note})")
            }
            FeatureSpec::Category { values, .. } => {
                format!("{name} (one of {} listed values{target_note})", values.len())
            }
            FeatureSpec::Vector { length, .. } => format!("{name} (a vector of {length} numbers)"),
            FeatureSpec::Words { max_words, terms, .. } if terms.are_codes() => {
                format!("{name} (a list of up to {max_words} codes)")
            }
            FeatureSpec::Words { max_words, .. } => {
                format!("{name} (free text, up to {max_words} words)")
            }
            FeatureSpec::Array { shape, min, max, .. } => {
                let kind = if shape.is_empty() {
                    "a number".into()
                } else {
                    format!("an array of shape {shape:?}")
                };
                format!("{name} ({kind}, clamped to {min} to {max}{target_note})")
            }
            FeatureSpec::Block { min, max, .. } => {
                format!("{name} (numbers, clamped to {min} to {max}{target_note})")
            }
        }
    };
    let text = data.text.iter();
    let text = text.flat_map(|text| {
        let role = if text.conversation.is_some() {
            "the messages that begin each conversation"
        } else {
            "part of the prompt"
        };
        let prompts = text.prompt_columns().map(move |column| format!("{column} ({role})"));
        let kind = if text.conversation.is_some() { "a conversation in each row" } else { "text" };
        let text_column = format!("{} ({kind}, {} tokens at a time)", text.column, text.context);
        let pair =
            text.pair.iter().map(|column| format!("{column} (the second text of each pair)"));
        std::iter::once(text_column).chain(pair).chain(prompts)
    });
    // Language models and models that predict their own numeric columns have no separate label.
    let label = data.label.columns();
    let label = label.map(|column| match data.label.values {
        LabelValues::Number { min, max } => {
            format!("{column} (the target: a number, clamped to {min} to {max})")
        }
        LabelValues::Count { max } => {
            format!("{column} (the target: a count, clamped to at most {max})")
        }
        _ if data.is_unoffered(column) => format!("{column} {UNREAD_NOTE}"),
        LabelValues::Targets(_) => format!("{column} (a target, if your table has it)"),
        _ => format!("{column} (the target)"),
    });
    let duration = data.label.duration.iter();
    let duration = duration.map(|column| format!("{column} (the time to the event)"));
    let exposure = data.label.exposure.iter();
    let exposure = exposure.map(|column| format!("{column} (the exposure of the count)"));
    let duration_and_exposure = duration.chain(exposure);
    let person =
        data.person_column.iter().map(|column| format!("{column} (the person identifier)"));
    let key = data
        .key_column
        .iter()
        .map(|column| format!("{column} (the key, which decides the held-out records)"));
    let groups = data.groups.iter().map(|groups| describe_group_column(spec, groups));
    let features = spec.feature_uses().into_iter().map(feature);
    features
        .chain(text)
        .chain(label)
        .chain(duration_and_exposure)
        .chain(person)
        .chain(key)
        .chain(groups)
        .collect()
}

/// Describes a column with a sensitive attribute, such as sex.
fn describe_group_column(spec: &JobSpec, groups: &GroupSpec) -> String {
    let (column, names) = (&groups.column, groups.names().join(", "));
    let is_input = spec
        .data
        .features
        .iter()
        .any(|f| f.columns().any(|input| spec.data.source_column(&input) == column));
    let input = if is_input { "" } else { "; not a model input" };
    let repair = match &spec.repair {
        Some(repair) if repair.by == *column => {
            "; training leaves some records out, by group and label"
        }
        _ => "",
    };
    let purpose = match spec.fairness {
        Some(_) => "read to count records by group",
        None => "read to assign records to groups",
    };
    format!("{column} ({purpose}: {names}{input}{repair})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::spec::ModelSpec;

    const MASKED_LM_JOB: &str = include_str!("../../../../../simulations/scenarios/gaps-job.toml");
    const CAUSAL_LM_JOB: &str =
        include_str!("../../../../../simulations/scenarios/babble-job.toml");

    #[test]
    fn text_job_brief_lists_columns_and_warns_of_memorisation() {
        for (job, expected_warning) in
            [(CAUSAL_LM_JOB, "can repeat texts"), (MASKED_LM_JOB, "can reveal texts")]
        {
            let spec = JobSpec::from_toml(job).unwrap();
            let description = describe_model(&spec);
            assert!(
                description.starts_with("language model: ")
                    && description.contains(expected_warning),
                "{description}"
            );
            let expected = ["text (text, 32 tokens at a time)", "speaker (the person identifier)"];
            assert_eq!(describe_columns(&spec), expected);
        }
        let mut spec = JobSpec::from_toml(MASKED_LM_JOB).unwrap();
        if let ModelSpec::Encoder(model) = &mut spec.model {
            model.masking = None;
        }
        spec.data.label = tributary_job::spec::LabelSpec::binary("topic", "a", "b");
        assert!(describe_model(&spec).contains("all of it trained, with 1 outputs"));
        assert_eq!(describe_columns(&spec)[1], "topic (the target)");
    }

    /// A regression job that predicts its last two feature columns from the first two. It becomes an autoencoder if
    /// `"features"` is replaced by `"inputs"`.
    const REGRESSION_JOB: &str = r#"
        name = "stay"
        description = "How long a stay will be."
        agencies = ["a", "b", "c"]
        dataset = "stays"
        [data]
        features = [
            { kind = "numeric", column = "age", min = 0, max = 110 },
            { kind = "block", prefix = "d", count = 3, min = 0, max = 60 },
        ]
        [model]
        family = "graph"
        target = "features"
        inputs = [{ shape = [1, 2] }]
        steps = [{ op = "linear", x = 0, weight = "w" }]
        tensors = [{ name = "w", shape = [2, 2], initial = { fill = 0.5 } }]
        [training]
        rounds = 3
        learning_rate = 0.5
        [privacy]
        mode = "none"
    "#;

    #[test]
    fn target_columns_are_distinguished_from_input_columns() {
        let spec = JobSpec::from_toml(REGRESSION_JOB).unwrap();
        assert!(
            describe_model(&spec).contains("it learns to predict numbers, and can repeat those")
        );
        assert!(describe_model(&spec).ends_with(EXACT_TARGET_WARNING), "{}", describe_model(&spec));
        let private =
            "mode = \"record\"\nepsilon = 2.0\ndelta = 1e-6\nclip_norm = 1.0\nsampling_rate = 0.1";
        let private_spec =
            JobSpec::from_toml(&REGRESSION_JOB.replace("mode = \"none\"", private)).unwrap();
        assert!(
            !describe_model(&private_spec).contains(EXACT_TARGET_WARNING),
            "{}",
            describe_model(&private_spec)
        );
        assert!(describe_model(&private_spec).ends_with(DURATION_WARNING));
        let expected = [
            "age (a number, clamped to 0 to 110)",
            "d0 to d0 (numbers, clamped to 0 to 60)",
            "d1 to d2 (numbers, clamped to 0 to 60; the target)",
        ];
        assert_eq!(describe_columns(&spec), expected);
        let autoencoder_job =
            REGRESSION_JOB.replace("\"features\"", "\"inputs\"").replace("[1, 2]", "[1, 4]");
        let spec = JobSpec::from_toml(&autoencoder_job.replace("[2, 2]", "[4, 4]")).unwrap();
        assert!(
            describe_model(&spec).contains("it learns to reconstruct its inputs, and can repeat")
        );
        assert_eq!(describe_columns(&spec).len(), 2);
    }

    #[test]
    fn group_only_column_is_distinguished_from_a_model_input() {
        let text = crate::fixtures::groups::job("");
        let columns = |text: &str| describe_columns(&JobSpec::from_toml(text).unwrap()).join("\n");
        let sex = "sex (read to count records by group: f, m";
        assert!(columns(&text).contains(&format!("{sex}; not a model input)")));
        let input = "features = [{ kind = \"category\", column = \"sex\", values = [\"f\"] }, ";
        let job_with_input = text.replace("features = [", input);
        assert!(
            columns(&job_with_input).contains(&format!("{sex})")),
            "{}",
            columns(&job_with_input)
        );
        let with_escape_sequence = columns(&text.replace("\"f\"", "\"f\\u001b[2J\""));
        assert!(
            with_escape_sequence.contains("f [2J, m") && !with_escape_sequence.contains('\u{1b}'),
            "{with_escape_sequence:?}"
        );
        let repair = "\n[repair]\nby = \"sex\"\nkeep = [[0.5, 1.0], [1.0, 0.5]]\nshare = 0.7\n";
        assert!(columns(&(text.clone() + repair)).contains("training leaves some records out"));
        let repair_without_fairness =
            text.split("\n[fairness]").next().unwrap().to_owned() + repair;
        assert!(
            columns(&repair_without_fairness)
                .contains("sex (read to assign records to groups: f, m")
        );
    }

    #[test]
    fn gate_description_lists_metrics_limits_and_threshold() {
        let threshold_setting = "threshold = 0.7\n";
        let text = crate::fixtures::groups::job(threshold_setting);
        let ratio = "gate = [{ metric = \"true_positive_rate\", by = \"sex\", ratio = 0.8 }, ";
        let spec = JobSpec::from_toml(&text.replace("gate = [", ratio)).unwrap();
        let description = describe_gate(&spec).unwrap();
        for part in [
            "true positive rate by sex, a ratio between groups of at least 0.8",
            "; selection rate by sex, a difference between groups of at most 0.5 (",
            "at a probability of at least 0.7)",
        ] {
            assert!(description.contains(part), "{part}: {description}");
        }
        assert_eq!(describe_gate(&JobSpec::from_toml(MASKED_LM_JOB).unwrap()), None);
    }
}
