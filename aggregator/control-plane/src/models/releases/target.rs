//! Identifies what a job's model predicts, and tells a submitter whether the model will become current. It reads no store.

use serde_json::{Value, json};
use tributary_job::JobSpec;
use tributary_job::spec::{LabelValues, TargetSpec};
use tributary_messages::{Diagnostic, note, warning};
use tributary_model_files::columns::output_names;
use tributary_model_files::provenance::sha256;
use tributary_model_files::release_list::{Outputs, Release, is_first_version};

/// Maximum number of columns that a promotion or a recall names for each kind of change.
pub const MAX_NAMED_COLUMNS: usize = 20;

/// The same for a submission, whose notes have a limited length.
const MAX_FORECAST_COLUMNS: usize = 5;

/// Says that a job's model would be a candidate, and which output columns of the current version it does not keep. Says
/// nothing if the job trains no model, or the first one of its name.
pub fn forecast(spec: &JobSpec, releases: &[Release]) -> Vec<Diagnostic> {
    let name = qualify_name(spec.project.as_deref(), &spec.name);
    if spec.is_query() || spec.only_evaluates() || is_first_version(releases, &name) {
        return Vec::new();
    }
    let next = Release {
        name: name.clone(),
        target: Some(hash_target(spec)),
        outputs: Some(describe_outputs(spec)),
        ..Release::default()
    };
    let current = releases.iter().find(|release| release.name == name && release.is_current());
    let mut said = vec![note!(
        "model_is_candidate",
        "the model will be a candidate: {name}@current changes only if an operator promotes it"
    )];
    if let Some(current) = current {
        for change in next.find_changes(current) {
            let (address, change) = (current.address(), change.describe(MAX_FORECAST_COLUMNS));
            said.push(warning!(
                "other_outputs",
                "if the model is promoted over {address}, {change}"
            ));
        }
    }
    said
}

/// Returns the name under which a job's model is listed.
pub fn qualify_name(project: Option<&str>, name: &str) -> String {
    project.map_or_else(|| name.to_owned(), |project| format!("{project}/{name}"))
}

/// Returns the columns that `predict` writes for a job's model, each with what its name does not say about its meaning.
/// Stored lists hold these texts, so they must never change.
pub(super) fn describe_outputs(spec: &JobSpec) -> Outputs {
    let (data, names) = (&spec.data, output_names(&spec.model, &spec.data));
    let of_all = |meaning: String| vec![Some(meaning); names.len()];
    let meanings = match &data.label.values {
        LabelValues::Targets(targets) => {
            let of_target = |target: &TargetSpec| {
                let kind = if target.codes.is_empty() { "class" } else { "code" };
                let meaning = target.positive.as_deref().unwrap_or(kind).to_owned();
                let is_offered = !data.is_unoffered(&target.column);
                vec![is_offered.then_some(meaning); target.output_names().len()]
            };
            targets.iter().flat_map(of_target).collect()
        }
        LabelValues::Classes(_) => of_all(data.label.column.clone()),
        LabelValues::NextToken if !spec.model.has_own_loss() => of_all("feature".to_owned()),
        _ => of_all(hash_target(spec)),
    };
    // At a node, the person's identifier precedes the predictions, and so decides their positions.
    let person = data.person_column.clone().filter(|_| !names.is_empty());
    let person = person.map(|column| (column, Some("person".to_owned())));
    Outputs::new(person.into_iter().chain(names.into_iter().zip(meanings)).collect())
}

/// Returns a digest of each target's column, kind and positive class.
///
/// It leaves out the lists of classes and codes, which [`describe_outputs`] has, and bounds. Stored lists hold such digests,
/// so the hashed text must never change.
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

    fn codes(codes: &[&str]) -> LabelSpec {
        let codes = codes.iter().map(|code| (*code).to_owned()).collect();
        LabelSpec::several(vec![TargetSpec { column: "s".into(), codes, ..TargetSpec::default() }])
    }

    /// Returns what the submitter of `second` is told.
    fn tell(first: &JobSpec, second: &JobSpec) -> String {
        let listed = Release {
            name: first.name.clone(),
            version: 1,
            finished: true,
            target: Some(hash_target(first)),
            outputs: Some(describe_outputs(first)),
            ..Release::default()
        };
        assert!(forecast(first, &[]).is_empty());
        format!("{:?}", forecast(second, &[listed]))
    }

    #[test]
    fn the_submitter_of_a_candidate_learns_which_columns_it_does_not_keep() {
        const KEPT: &str = "will be a candidate";
        const MEANING: &str = "change their meaning";
        let back = LabelSpec::binary("back", "yes", "no");
        let both = several(&[("back", "yes"), ("died", "yes")]);
        let (ward, fever) = (LabelSpec::classes("ward", ["a", "c"]), codes(&["R50", "R21"]));
        for (first, second, expected) in [
            (&back, LabelSpec::one_versus_rest("back", "yes"), KEPT),
            (&back, LabelSpec::binary("back", "no", "yes"), MEANING),
            (&back, LabelSpec::binary("died", "yes", "no"), MEANING),
            (&back, LabelSpec::time_to_event("back", "yes", "no", "days"), MEANING),
            (&back, both.clone(), "disappear: probability"),
            (&ward, LabelSpec::classes("ward", ["a", "c", "b"]), KEPT),
            (&ward, LabelSpec::classes("ward", ["a", "b", "c"]), "move: c"),
            (&ward, LabelSpec::classes("ward", ["c", "a"]), "move: a, c"),
            (&ward, LabelSpec::classes("wing", ["a", "c"]), MEANING),
            (&both, several(&[("back", "yes"), ("died", "yes"), ("fell", "yes")]), "--code"),
            (&both, several(&[("back", "yes"), ("fell", "yes"), ("died", "yes")]), "move: died"),
            (&both, several(&[("died", "yes"), ("back", "yes")]), "move: back, died"),
            (&both, several(&[("back", "yes"), ("died", "no")]), MEANING),
            (&both, several(&[("back", "yes"), ("fell", "yes")]), "disappear: died"),
            (&fever, codes(&["R50", "R21", "R11"]), KEPT),
            (&fever, codes(&["R21", "R11"]), "disappear: s=R50"),
        ] {
            let said = tell(&job(first.clone()), &job(second));
            assert!(said.contains(expected), "{expected}: {said}");
            assert_eq!(said.contains("other_outputs"), expected != KEPT, "{said}");
            assert_eq!(said.contains(MEANING), expected == MEANING, "{said}");
        }
        let (offered, mut unoffered) = (job(both.clone()), job(both));
        unoffered.data.unoffered_targets = vec!["died".to_owned()];
        assert!(tell(&offered, &unoffered).contains("become empty: died"));
        assert!(!tell(&unoffered, &offered).contains("other_outputs"));
    }

    #[test]
    fn a_person_column_moves_the_predictions() {
        let records = job(LabelSpec::binary("back", "yes", "no"));
        let mut persons = records.clone();
        persons.data.person_column = Some("patient".to_owned());
        assert!(tell(&records, &persons).contains("move: probability"));
        assert!(tell(&persons, &records).contains("disappear: patient"));
        assert!(!tell(&persons, &persons).contains("other_outputs"));
    }

    #[test]
    fn the_digest_of_a_target_stays_as_stored_lists_have_it() {
        let stored = sha256(br#"[["s","target",null,false]]"#);
        assert_eq!(hash_target(&job(codes(&["R50", "R21"]))), stored);
    }
}
