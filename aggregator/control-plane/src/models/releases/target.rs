//! Identifies what a job's model predicts, and tells a submitter whether the model will become current. It reads no store.

use serde_json::{Value, json};
use tributary_job::JobSpec;
use tributary_job::spec::{LabelValues, TargetSpec};
use tributary_messages::{Diagnostic, note, warning};
use tributary_model_files::provenance::sha256;
use tributary_model_files::release_list::{Candidacy, Release, find_current};

/// Says whether a job's model would become current, given the list of releases. Returns `None` if the job trains no model,
/// or the first one of its name.
pub fn forecast(spec: &JobSpec, releases: &[Release]) -> Option<Diagnostic> {
    if spec.is_query() || spec.only_evaluates() {
        return None;
    }
    let name = qualify_name(spec.project.as_deref(), &spec.name);
    let next =
        Release { name: name.clone(), target: Some(hash_target(spec)), ..Release::default() };
    if let Some(reason) = Candidacy::find(&next, releases) {
        return Some(note!(
            "model_is_candidate",
            "the model will be a candidate, and {name}@current will not change, because {reason}"
        ));
    }
    let current = find_current(releases, &name)?.address();
    Some(warning!(
        "model_becomes_current",
        "the model will replace {current} as {name}@current at the agencies. For a trial, choose another `name`, or ask an \
         operator to run `tributary model promote {current}` first"
    ))
}

/// Returns the name under which a job's model is listed.
pub(super) fn qualify_name(project: Option<&str>, name: &str) -> String {
    project.map_or_else(|| name.to_owned(), |project| format!("{project}/{name}"))
}

/// Returns a digest of each target's column, kind and positive class.
///
/// It leaves out the lists of classes and codes, which grow with a codebook, and bounds. Stored lists hold such digests, so
/// the hashed text must never change.
pub(super) fn hash_target(spec: &JobSpec) -> String {
    let label = &spec.data.label;
    let mut targets: Vec<Value> = match &label.values {
        LabelValues::Binary { positive, .. } => {
            vec![json!([label.column, "binary", positive, label.duration])]
        }
        LabelValues::Classes(classes) => {
            // The second of two classes acts as the positive one, and a script may read its column by position.
            let is_descending = classes.first() > classes.get(1);
            vec![json!([label.column, "classes", is_descending])]
        }
        LabelValues::Number { .. } | LabelValues::Count { .. } => {
            vec![json!([label.column, "number", label.exposure])]
        }
        LabelValues::Targets(targets) => targets.iter().map(identify_one_of_several).collect(),
        LabelValues::NextToken => {
            let features = spec.feature_uses().into_iter().filter(|feature| feature.is_target);
            let tokens = spec.data.text.as_ref().map(|text| json!(["tokens", text.masked]));
            features.map(|feature| json!([feature.name(), "feature"])).chain(tokens).collect()
        }
    };
    targets.sort_by_key(Value::to_string);
    sha256(Value::from(targets).to_string().as_bytes())
}

fn identify_one_of_several(target: &TargetSpec) -> Value {
    json!([target.column, "target", target.positive, target.codes.is_empty()])
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::LabelSpec;

    use super::*;

    const JOB: &str = include_str!("../../../../../simulations/scenarios/toy-job.toml");

    fn job(label: LabelSpec) -> JobSpec {
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        spec.data.label = label;
        spec
    }

    fn several(targets: &[(&str, &str)]) -> LabelSpec {
        let target = |(column, positive): &(&str, &str)| {
            TargetSpec::from_label(&LabelSpec::one_versus_rest(*column, *positive)).unwrap()
        };
        LabelSpec {
            values: LabelValues::Targets(targets.iter().map(target).collect()),
            ..LabelSpec::default()
        }
    }

    #[test]
    fn columns_and_positive_classes_identify_a_target() {
        let back = LabelSpec::binary("back", "yes", "no");
        let both = several(&[("back", "yes"), ("died", "yes")]);
        for (first, second, is_same) in [
            (&back, LabelSpec::one_versus_rest("back", "yes"), true),
            (&back, LabelSpec::binary("back", "no", "yes"), false),
            (&back, LabelSpec::binary("died", "yes", "no"), false),
            (&back, LabelSpec::time_to_event("back", "yes", "no", "days"), false),
            (
                &LabelSpec::classes("ward", ["a", "b"]),
                LabelSpec::classes("ward", ["a", "b", "c"]),
                true,
            ),
            (
                &LabelSpec::classes("back", ["no", "yes"]),
                LabelSpec::classes("back", ["yes", "no"]),
                false,
            ),
            (&both, several(&[("died", "yes"), ("back", "yes")]), true),
            (&both, several(&[("back", "yes"), ("died", "no")]), false),
            (&both, several(&[("back", "yes"), ("fell", "yes")]), false),
        ] {
            let (first, second) = (job(first.clone()), job(second));
            let listed = Release {
                name: first.name.clone(),
                version: 1,
                finished: true,
                target: Some(hash_target(&first)),
                ..Release::default()
            };
            assert!(forecast(&first, &[]).is_none());
            let said = format!("{:?}", forecast(&second, &[listed]).unwrap());
            let expected = if is_same { "model_becomes_current" } else { "model_is_candidate" };
            assert!(said.contains(expected), "{:?}: {said}", second.data.label);
        }
    }
}
