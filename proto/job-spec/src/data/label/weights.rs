//! Class weights for training.

use super::{LabelSpec, LabelValues};
use crate::validation::SpecError;

/// Minimum ratio of the smallest class weight to the largest. A class with less weight would be lost in the noise.
const MIN_WEIGHT_RATIO: f64 = 1e-4;

impl LabelSpec {
    /// Returns the weight of each class in the order of the model's outputs (negative first for binary labels); the
    /// largest is 1. Empty if the job sets no class weights.
    #[must_use]
    pub fn weights(&self) -> Vec<f64> {
        if self.class_weights.is_empty() {
            return Vec::new();
        }
        let weight_for = |class: &str| {
            let mut entries = self.class_weights.iter();
            entries
                .find(|(value, _)| value.trim() == class.trim())
                .map_or(1.0, |(_, weight)| *weight)
        };
        let weights: Vec<f64> = match &self.values {
            LabelValues::Binary { positive, negative } => {
                vec![
                    negative.as_ref().map_or(1.0, |negative| weight_for(negative)),
                    weight_for(positive),
                ]
            }
            LabelValues::Classes(classes) => {
                classes.iter().map(|class| weight_for(class)).collect()
            }
            _ => return Vec::new(),
        };
        let largest = weights.iter().copied().fold(0.0, f64::max);
        weights.into_iter().map(|weight| weight / largest).collect()
    }

    /// Checks that the weights name existing classes, are positive and are within the ratio limit.
    pub(super) fn check_weights(&self) -> Result<(), SpecError> {
        if self.class_weights.is_empty() {
            return Ok(());
        }
        let refuse = |problem: String| Err(SpecError::new("data.label.class_weights", problem));
        let classes: Vec<&str> = match &self.values {
            _ if self.duration.is_some() => Vec::new(),
            LabelValues::Binary { positive, negative } => [Some(positive), negative.as_ref()]
                .into_iter()
                .flatten()
                .map(|v| v.trim())
                .collect(),
            LabelValues::Classes(classes) => classes.iter().map(|class| class.trim()).collect(),
            _ => Vec::new(),
        };
        if classes.is_empty() {
            return refuse(
                "only binary and multiclass labels have class weights: remove this setting"
                    .to_owned(),
            );
        }
        let mut seen = std::collections::BTreeSet::new();
        for (value, weight) in &self.class_weights {
            let value = value.trim();
            if !classes.contains(&value) {
                let unlisted_hint = "; without `negative`, the negative class always has weight 1";
                let one_versus_rest =
                    matches!(self.values, LabelValues::Binary { negative: None, .. });
                let listed = if classes.len() > 8 {
                    "which are listed in `classes`".to_owned()
                } else {
                    format!("{classes:?}")
                };
                let hint = if one_versus_rest { unlisted_hint } else { "" };
                return refuse(format!(
                    "{value:?} is not among the label's values, {listed}{hint}"
                ));
            }
            if !seen.insert(value) {
                return refuse(format!("{value:?} is listed twice"));
            }
            if !(weight.is_finite() && *weight > 0.0) {
                return refuse(format!("{value:?} has weight {weight}: a weight must be above 0"));
            }
        }
        if self.weights().iter().any(|weight| *weight < MIN_WEIGHT_RATIO) {
            refuse("the largest weight may be at most 10,000 times the smallest".to_owned())
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ratios_count_and_the_largest_weight_is_one() {
        let weights = |mut label: LabelSpec, given: &[(&str, f64)]| {
            label.class_weights =
                given.iter().map(|(value, weight)| ((*value).to_owned(), *weight)).collect();
            label.check_weights().map(|()| label.weights()).map_err(|error| error.problem)
        };
        let binary = LabelSpec::binary("y", "yes", "no");
        let one_versus_rest = LabelSpec::one_versus_rest("y", "yes");
        let classes = LabelSpec::classes("y", ["a", "b ", "c"]);
        assert_eq!(weights(binary.clone(), &[]), Ok(vec![]));
        assert_eq!(weights(binary.clone(), &[("yes", 4.0)]), Ok(vec![0.25, 1.0]));
        assert_eq!(weights(binary.clone(), &[("yes", 4.0), ("no", 8.0)]), Ok(vec![1.0, 0.5]));
        assert_eq!(weights(one_versus_rest.clone(), &[("yes", 0.5)]), Ok(vec![1.0, 0.5]));
        assert_eq!(weights(classes.clone(), &[("b", 2.0)]), Ok(vec![0.5, 1.0, 0.5]));
        for (label, given, expected) in [
            (
                binary.clone(),
                &[("si", 2.0)][..],
                "\"si\" is not among the label's values, [\"yes\", \"no\"]",
            ),
            (one_versus_rest, &[("no", 2.0)], "the negative class always has weight 1"),
            (binary.clone(), &[("yes", 0.0)], "above 0"),
            (binary.clone(), &[("yes", f64::NAN)], "above 0"),
            (binary, &[("yes", 1e5)], "10,000 times"),
            (classes, &[("b", 2.0), (" b", 3.0)], "listed twice"),
            (LabelSpec::number("y", 0.0, 1.0), &[("1", 2.0)], "only binary"),
        ] {
            let error = weights(label, given).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
