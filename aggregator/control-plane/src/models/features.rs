//! Lets a job continue an earlier model after the cards have gained columns or values, which that model cannot read.

use tributary_job::spec::{DataSpec, FeatureSpec, printable};
use tributary_messages::{Diagnostic, warning};

use crate::text::join_truncated;

/// Maximum number of columns that the warning names. The protocol limits its length.
const MAX_NAMED_COLUMNS: usize = 6;

/// Gives a job the features of the `earlier` job whose model it continues, if it only adds to them, as a new draft does after
/// the codebook has grown. Returns a warning that names what the job does not use.
pub(crate) fn keep_earlier(data: &mut DataSpec, earlier: &DataSpec) -> Option<Diagnostic> {
    let is_extended = |old: &FeatureSpec| data.features.iter().any(|new| extends(new, old));
    let only_adds = earlier.features.iter().all(is_extended)
        && earlier.dates.iter().all(|date| data.dates.contains(date));
    if !only_adds || earlier.features.is_empty() {
        return None;
    }
    let describe = |new: &FeatureSpec| match new {
        _ if earlier.features.iter().all(|old| old.name() != new.name()) => new.name().to_owned(),
        FeatureSpec::Category { column, .. } => format!("new values of {column}"),
        _ => format!("the wider bounds of {}", new.name()),
    };
    let added = data.features.iter().filter(|new| !earlier.features.contains(new));
    let added = printable(&join_truncated(added.map(describe), MAX_NAMED_COLUMNS)?);
    data.features.clone_from(&earlier.features);
    data.dates.clone_from(&earlier.dates);
    Some(warning!(
        "earlier_features",
        "the job keeps the features of the model that it continues, and does not use {added}. To use them, train a new \
         model without --from-job"
    ))
}

/// Whether `new` is `old`, perhaps with further values or wider bounds.
fn extends(new: &FeatureSpec, old: &FeatureSpec) -> bool {
    use FeatureSpec::{Category, Numeric};
    new.name() == old.name()
        && match (new, old) {
            (Category { values: all, .. }, Category { values, .. }) => {
                values.iter().all(|value| all.contains(value))
            }
            (
                Numeric { min: low, max: high, transform: wanted, .. },
                Numeric { min, max, transform, .. },
            ) => {
                new == old
                    || (low <= min
                        && max <= high
                        && (low, high) != (min, max)
                        && wanted == transform)
            }
            _ => new == old,
        }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::{LabelSpec, Transform};

    use super::*;

    fn data(max_age: f64, wards: &str, further: Option<&str>) -> DataSpec {
        let number = |name, max| FeatureSpec::numeric(name, 0.0, max, Transform::Identity);
        let values = wards.split(' ').map(str::to_owned).collect();
        let mut features = Vec::from_iter(further.map(|name| number(name, 1.0)));
        features.extend([
            number("age", max_age),
            FeatureSpec::Category { column: "ward".to_owned(), values },
        ]);
        DataSpec::new(LabelSpec::classes("y", ["a", "b"].map(str::to_owned)), features)
    }

    #[test]
    fn only_a_job_that_adds_to_the_earlier_features_gets_them() {
        let earlier = data(110.0, "heart lung", None);
        let mut grown = data(120.0, "eye heart lung", Some("bmi"));
        let warning = keep_earlier(&mut grown, &earlier).unwrap().to_string();
        assert_eq!(grown, earlier);
        assert!(warning.contains("bmi, the wider bounds of age, new values of ward"), "{warning}");
        for other in
            [earlier.clone(), data(90.0, "heart lung", Some("bmi")), data(110.0, "eye lung", None)]
        {
            let mut unchanged = other.clone();
            assert!(keep_earlier(&mut unchanged, &earlier).is_none() && unchanged == other);
        }
    }
}
