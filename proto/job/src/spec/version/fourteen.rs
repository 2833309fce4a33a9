//! The job features (capabilities, not input columns) that need manifest version 14. Each is an entry of [`ALL`]. Jobs
//! that use none of them keep the version that release 0.4.0 gives them.

use super::feature::Feature;

/// Every feature that version 14 introduced.
pub(super) static ALL: &[Feature] = &[
    Feature {
        is_used_by: |spec| spec.data.row_account,
        field: "data.row_account",
        name: "the row account",
        outdated_message: "the installed version cannot count the rows that a job leaves out or changes",
    },
    Feature {
        is_used_by: |spec| spec.training.tail_rounds.is_some(),
        field: "training.tail_rounds",
        name: "tail rounds",
        outdated_message: "the installed version cannot measure what clipping removes from a label",
    },
    Feature {
        is_used_by: |spec| spec.data.balance_exposures.is_some(),
        field: "data.balance_exposures",
        name: "balanced exposures",
        outdated_message: "the installed version cannot balance the exposures of a count",
    },
    Feature {
        is_used_by: |spec| spec.model.family().forest().is_some_and(|trees| trees.folds > 0),
        field: "model.folds",
        name: "cross-fitted categories",
        outdated_message: "the installed version cannot cross-fit the order of categories",
    },
    Feature {
        is_used_by: |spec| spec.evaluation.is_some_and(|section| section.single_attempt.is_some()),
        field: "evaluation.single_attempt",
        name: "an evaluation with one attempt",
        outdated_message: "the installed version reserves several attempts for an evaluation",
    },
    Feature {
        is_used_by: |spec| spec.model.embedding_norm().is_some(),
        field: "model.embedding_norm",
        name: "scaled embeddings",
        outdated_message: "the installed version cannot scale an encoder's embeddings",
    },
    Feature {
        is_used_by: |spec| spec.training.centring_rounds.is_some(),
        field: "training.centring_rounds",
        name: "centring rounds",
        outdated_message: "the installed version cannot centre a classifier's embeddings",
    },
    Feature {
        is_used_by: |spec| spec.data.has_vectors(),
        field: "data.features",
        name: "a column of vectors",
        outdated_message: "the installed version cannot read a column of vectors",
    },
    Feature {
        is_used_by: |spec| spec.only_evaluates(),
        field: "training.rounds",
        name: "an evaluation without training",
        outdated_message: "the installed version cannot evaluate a model without training it",
    },
    Feature {
        is_used_by: |spec| spec.evaluation.is_some_and(|section| section.per_record.is_some()),
        field: "evaluation.per_record",
        name: "an evaluation that counts each text once",
        outdated_message: "the installed version cannot compare a language model with its base",
    },
    Feature {
        is_used_by: |spec| !spec.data.dates.is_empty(),
        field: "data.dates",
        name: "features that are parts of a date",
        outdated_message: "the installed version cannot read dates as features; delete data.dates and its features to \
            continue without an update",
    },
    Feature {
        is_used_by: |spec| {
            spec.data.text.as_ref().is_some_and(|text| text.prompt_messages().is_some())
        },
        field: "data.text.prompt",
        name: "conversations in two columns",
        outdated_message: "the installed version cannot read a conversation from a prompt and a completion column",
    },
    Feature {
        is_used_by: |spec| spec.data.text.as_ref().is_some_and(|text| text.tokenization.is_some()),
        field: "data.text.tokenization",
        name: "the base model's own tokenization",
        outdated_message: "the installed version cannot read texts as this base model expects them; update it, or \
            choose another base model",
    },
    Feature {
        is_used_by: |spec| spec.from_job.is_some(),
        field: "from_job",
        name: "a release as the base",
        outdated_message: "the installed version cannot build on a release",
    },
    Feature {
        is_used_by: |spec| spec.query.as_ref().is_some_and(|query| query.methods.has_row_account()),
        field: "query.methods",
        name: "queries and analyses that account for their rows",
        outdated_message: "the installed version cannot account for the rows of a query or an analysis; cancel the \
            job and ask again to continue without an update",
    },
];

#[cfg(test)]
mod tests {
    use crate::plan::tests::{JOB, job};
    use crate::spec::{JobSpec, PrivacyMode};
    use crate::{Manifest, Version};

    const CHAT: &str = r#"
name = "chat"
description = "Learns completions."
agencies = ["a", "b", "c", "d", "e"]
dataset = "d"
model = { family = "decoder", width = 16, layers = 1, heads = 2, hidden = 32 }
training = { rounds = 10, learning_rate = 0.5 }
privacy = { mode = "record", epsilon = 2.0, delta = 1e-6 }

[data.text]
column = "completion"
prompt = "{question}"
context = 32
end = "."
tokenizer = { kind = "bytes" }
conversation = { start = { user = "u:" }, after_system = {}, after_user = { assistant = "a:" }, after_assistant = {} }
"#;

    fn dated() -> String {
        JOB.replace("[data]", "[data]\ndates = [\"seen\"]").replace("\"x\"", "\"month(seen)\"")
    }

    fn tokenized() -> String {
        let file = format!("\"file\", sha256 = \"{}\", vocabulary = 9", "0".repeat(64));
        CHAT.replace("prompt = \"{question}\"", "tokenization = \"chat\"")
            .replace("\"bytes\"", &file)
    }

    fn columns(spec: &JobSpec) -> Vec<String> {
        spec.columns_read().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn new_features_need_version_14_in_every_mode() {
        for (text, name) in [
            (dated(), "parts of a date"),
            (CHAT.to_owned(), "two columns"),
            (tokenized(), "tokenization"),
        ] {
            let job = job(&text);
            let mut spec = job.spec().clone();
            assert_eq!(Version::minimum_for(&spec), Version::FOURTEEN);
            assert!(
                Version::outdated_message(&spec).starts_with("the installed version cannot read")
            );
            for mode in [PrivacyMode::Record, PrivacyMode::None] {
                spec.privacy.mode = mode;
                for known in [12, 13, 14] {
                    assert_eq!(
                        Version::known_for(&spec, &[1000; 5], false, known),
                        Version::FOURTEEN
                    );
                }
            }
            let error = Manifest { version: 13, ..job.manifest().clone() }.validate().unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }

    #[test]
    fn other_jobs_keep_version_13_and_their_serialised_form() {
        let named_like_a_part = JOB.replace("\"x\"", "\"month(seen)\"");
        for text in [JOB, &named_like_a_part, &CHAT.replace("prompt = \"{question}\"", "")] {
            let spec = JobSpec::from_toml(text).unwrap();
            assert_eq!(Version::newest_for(&spec, &[1000; 5], false), Version::THIRTEEN);
            assert!(serde_json::to_value(&spec).unwrap()["data"].get("dates").is_none());
        }
    }

    #[test]
    fn tokenization_needs_a_file_and_must_suit_the_texts() {
        let with_bytes = CHAT.replace("context", "tokenization = \"chat\"\ncontext");
        let without_prompt =
            tokenized().replace("tokenization = \"chat", "tokenization = \"seq2seq");
        for text in [with_bytes, without_prompt] {
            let error = JobSpec::from_toml(&text).unwrap_err();
            assert!(error.to_string().contains("data.text.tokenization"), "{error}");
        }
    }

    #[test]
    fn access_checks_see_the_source_columns() {
        assert_eq!(columns(job(&dated()).spec()), ["seen", "k", "y"]);
        assert_eq!(columns(job(CHAT).spec()), ["completion", "question"]);
    }

    #[test]
    fn a_date_feature_costs_as_much_as_any_other() {
        let (plain, dated) = (job(JOB), job(&dated()));
        assert!(plain.plan().releases().eq(dated.plan().releases()));
    }

    #[test]
    fn the_prompt_of_a_conversation_is_one_other_column() {
        for prompt in ["Q: {question}", "{a}{b}", "", "{Completion}"] {
            let error = JobSpec::from_toml(&CHAT.replace("{question}", prompt)).unwrap_err();
            assert!(error.to_string().contains("data.text.prompt"), "{prompt}: {error}");
        }
    }
}
