//! The optional capabilities of a job (`Feature`) that need manifest version 12. Each is an entry of [`ALL`].

use tributary_dp::Unit;

use crate::family::Graph;
use crate::spec::{JobSpec, ModelSpec, TextSpec};

use super::feature::Feature;
use crate::version::Version;

/// Maximum number of model inputs before version 12.
const MAX_INPUTS_BEFORE_12: usize = 100_000;

/// Every feature that version 12 introduced.
pub(super) static ALL: [Feature; 13] = [
    Feature {
        is_used_by: |spec| spec.project.is_some(),
        field: "project",
        name: "projects",
        outdated_message: "the installed version does not support projects",
    },
    Feature {
        is_used_by: |spec| spec.model.family().forest().is_some(),
        field: "model.family",
        name: "trees",
        outdated_message: "the installed version cannot train trees",
    },
    Feature {
        is_used_by: |spec| spec.data.label.is_number(),
        field: "data.label",
        name: "numeric or count labels",
        outdated_message: "the installed version cannot train on numeric or count labels",
    },
    Feature {
        is_used_by: |spec| !spec.data.label.class_weights.is_empty(),
        field: "data.label.class_weights",
        name: "class weights",
        outdated_message: "the installed version cannot weight classes; leave out class_weights to continue without an update",
    },
    Feature {
        is_used_by: |spec| matches!(spec.model, ModelSpec::Pretrained(_)),
        field: "model.family",
        name: "pretrained language models",
        outdated_message: "the installed version cannot tune pretrained language models",
    },
    Feature {
        is_used_by: |spec| {
            spec.model.family().custom_network().is_some_and(|network| network.base.is_some())
        },
        field: "model.base",
        name: "custom networks with pretrained weights",
        outdated_message: "the installed version cannot start training from pretrained weights",
    },
    Feature {
        is_used_by: |spec| {
            spec.model.family().custom_network().is_some_and(Graph::uses_bicubic_resize)
        },
        field: "model.steps",
        name: "bicubic resizing",
        outdated_message: "the installed version cannot do bicubic resizing; use `linear` to continue without an update",
    },
    Feature {
        is_used_by: |spec| spec.data.input_width() > MAX_INPUTS_BEFORE_12,
        field: "data.features",
        name: "more than 100,000 inputs per record",
        outdated_message: "the installed version supports at most 100,000 inputs per record",
    },
    Feature {
        is_used_by: |spec| matches!(&spec.model, ModelSpec::Encoder(model) if !model.kind.is_bert()),
        field: "model.kind",
        name: "encoders other than BERT",
        outdated_message: "the installed version supports only BERT encoders",
    },
    Feature {
        is_used_by: |spec| matches!(&spec.model, ModelSpec::Encoder(model) if model.trains_head_alone()),
        field: "model.lora.layers",
        name: "heads without adapters",
        outdated_message: "the installed version cannot train a head without adapters",
    },
    Feature {
        is_used_by: |spec| matches!(&spec.model, ModelSpec::Encoder(model) if model.origin.is_some()),
        field: "model.origin",
        name: "base model origins",
        outdated_message: "the installed version identifies base models only by hash; leave out model.origin to continue without an update",
    },
    Feature {
        is_used_by: |spec| spec.data.text.as_ref().is_some_and(|text| text.pair.is_some()),
        field: "data.text.pair",
        name: "pairs of texts",
        outdated_message: "the installed version does not support pairs of texts",
    },
    Feature {
        is_used_by: |spec| spec.data.text.as_ref().is_some_and(TextSpec::has_answers),
        field: "data.text.prompt",
        name: "prompts",
        outdated_message: "the installed version cannot train on prompt-answer pairs",
    },
];

/// Returns whether a job with differential privacy splits its privacy units into held-out and training parts. Such a
/// job has a lower privacy cost under version 12, but does not require that version: with older software it runs under
/// an earlier version, without that saving. If the privacy unit is a whole agency, each agency contributes to every
/// sum, so there is no split.
pub(crate) fn has_holdout_split(spec: &JobSpec) -> bool {
    spec.privacy.mode.is_private() && spec.evaluation.is_some() && spec.unit() != Unit::Silo
}

impl JobSpec {
    /// Whether a private job trains on some of its privacy units and evaluates on the others.
    pub(crate) fn has_two_parts(&self) -> bool {
        has_holdout_split(self) && !self.only_evaluates()
    }

    /// Whether a privacy unit is charged either for training or for the rounds on held-out records (parallel
    /// composition). That is sound only if no unit changes sides: because a key decides its side, or because nodes insist
    /// on an unchanged table.
    #[must_use]
    pub fn charges_parts_separately(&self, version: Version) -> bool {
        let may_change_sides = version.allows_changing_tables()
            && self.data.key_column.is_none()
            && self.has_two_parts();
        version.composes_in_parallel() && has_holdout_split(self) && !may_change_sides
    }

    /// Whether the job's privacy cost holds only if all its rounds read the same tables.
    #[must_use]
    pub fn needs_unchanged_tables(&self, version: Version) -> bool {
        self.has_two_parts()
            && self.charges_parts_separately(version)
            && !version.allows_changing_tables()
    }
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::JOB;
    use crate::spec::JobSpec;
    use crate::version::Version;

    #[test]
    fn project_job_needs_version_12_and_its_model_stays_in_the_project() {
        let plain = crate::plan::tests::job(JOB);
        let job = crate::plan::tests::job(&format!("project = \"cardio\"\n{JOB}"));
        assert_eq!(Version::minimum_for(job.spec()), Version::TWELVE);
        assert_eq!(
            Version::outdated_message(job.spec()),
            "the installed version does not support projects"
        );
        let older = crate::Manifest { version: 11, ..job.manifest().clone() };
        assert!(older.validate().unwrap_err().to_string().contains("does not support projects"));
        // Only a job of the same project may continue training the project's model.
        let other = plain.spec().clone().in_project("other").unwrap();
        for next in [plain.spec(), &other] {
            let error = crate::job::start::check_continuation(job.manifest(), next)
                .unwrap_err()
                .to_string();
            assert!(error.contains("may be used only in project cardio"), "{error}");
        }
        crate::job::start::check_continuation(job.manifest(), job.spec()).unwrap();
        crate::job::start::check_continuation(plain.manifest(), job.spec()).unwrap();
    }

    #[test]
    fn version_12_features_are_rejected_in_older_manifests() {
        let plain = JobSpec::from_toml(JOB).unwrap();
        let chosen_version = |spec: &JobSpec, newest_supported| {
            Version::known_for(spec, &[1000; 5], false, newest_supported).number()
        };
        assert_eq!([11, 12].map(|version| chosen_version(&plain, version)), [11; 2]);
        let positive = "positive = \"1\", negative = \"0\"";
        assert!(JOB.contains(positive));
        for (label, message) in [
            ("min = 0, max = 9", "does not support numeric or count labels"),
            ("counts = true, max = 9", "does not support numeric or count labels"),
            ("positive = \"1\", class_weights = { 1 = 3 }", "does not support class weights"),
        ] {
            let job = crate::plan::tests::job(&JOB.replace(positive, label));
            let spec = job.spec();
            assert_eq!([11, 12].map(|version| chosen_version(spec, version)), [12; 2], "{label}");
            assert_eq!(Version::minimum_for(spec), Version::TWELVE, "{label}");
            assert!(Version::outdated_message(spec).starts_with("the installed version cannot"));
            let older = crate::Manifest { version: 11, ..job.manifest().clone() };
            let error = older.validate().unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
    }
}
