//! Validates a custom network's inputs and output against the job's data section.

use super::shapes::element_count;
use super::{Graph, InputKind, Target};
use crate::data::{DataSpec, FeatureSpec};
use crate::validation::SpecError;

impl Graph {
    /// Checks the inputs and output against the data.
    pub(super) fn check_data(&self, data: &DataSpec) -> Result<(), SpecError> {
        self.check_supervision(data)?;
        self.check_kinds(data)?;
        let vocabulary_size = data.text.as_ref().map_or(0, |text| u64::from(text.vocabulary()));
        let shapes = self.shapes_for(vocabulary_size)?;
        let (input_len, width) = (self.input_len(), data.input_width() as u64);
        let predicts_features = self.target == Some(Target::Features);
        let fits = if predicts_features {
            input_len.is_some_and(|input_len| input_len < width)
        } else {
            input_len == Some(width)
        };
        if !fits {
            let input_len =
                input_len.map_or("too many".to_owned(), |input_len| input_len.to_string());
            let hint = if predicts_features {
                "with `target = \"features\"` the remaining features are the targets, and at least one is needed"
            } else {
                "a numeric column counts as one input value, a categorical column as one per category, and a text as one per token"
            };
            let problem = format!(
                "the inputs take {input_len} values per record, but the data has {width}: {hint}"
            );
            return Err(SpecError::new("model.inputs", problem));
        }
        self.check_indices(data, &shapes)?;
        let output_shape = shapes.last().map_or(&[][..], Vec::as_slice);
        match self.target {
            Some(target) => self.check_target(target, data, output_shape),
            None => self.check_logits(data, output_shape),
        }
    }

    /// Checks that the data provides the network's label or target.
    fn check_supervision(&self, data: &DataSpec) -> Result<(), SpecError> {
        let (field, problem) = match self.target {
            Some(_) if data.text.is_some() => (
                "model.target",
                "applies only to numeric data, because tokens cannot be a regression target: use family \"decoder\" \
                 or \"encoder\" to train on texts without a label",
            ),
            Some(_) if data.has_label() => (
                "data.label",
                "cannot be combined with `model.target`, which sets regression targets: leave one of the two out",
            ),
            None if !data.has_label() => (
                "data.label",
                "is missing: a custom network needs a label; for texts without a label, use family \"decoder\" or \
                 \"encoder\"",
            ),
            None if !self.intervals.is_empty() && data.label.duration.is_none() => (
                "data.label.duration",
                "is missing: `model.intervals` applies to time-to-event targets, which need the column with each record's \
                 follow-up time",
            ),
            _ => return Ok(()),
        };
        Err(SpecError::new(field, problem))
    }

    /// Checks that the output has one value per class or interval.
    fn check_logits(&self, data: &DataSpec, output_shape: &[u64]) -> Result<(), SpecError> {
        let outputs = match self.intervals.len() {
            0 => data.output_width(),
            intervals => intervals,
        };
        if output_shape == [1, outputs as u64] {
            return Ok(());
        }
        let hint = match (self.intervals.len(), outputs) {
            (0, 1) => "one logit for a binary label",
            (0, _) => "one logit per class",
            _ => "one output per interval",
        };
        let problem = format!(
            "the last step has output shape {output_shape:?}, but the output must be [1, {outputs}]: {hint}"
        );
        Err(SpecError::new("model.steps", problem))
    }

    /// Checks that all inputs are tokens if the data is text, and that none are otherwise.
    fn check_kinds(&self, data: &DataSpec) -> Result<(), SpecError> {
        let is_text = data.text.is_some();
        let mismatched_input =
            self.inputs.iter().position(|input| (input.kind == InputKind::Token) != is_text);
        let Some(number) = mismatched_input else { return Ok(()) };
        let problem = if is_text {
            format!("input {number}: text data requires kind = \"token\"")
        } else {
            format!("input {number}: kind = \"token\" requires [data.text]")
        };
        Err(SpecError::new("model.inputs", problem))
    }

    /// Checks that each embedding index input reads only features of the kind `block` with bounds 0 and `count - 1`,
    /// where `count` is the number of rows in the embedding table. The upper bound, which is scaled to 1, then selects
    /// the last row.
    fn check_indices(&self, data: &DataSpec, shapes: &[Vec<u64>]) -> Result<(), SpecError> {
        let mut start = 0u64;
        for ((number, input), shape) in self.inputs.iter().enumerate().zip(shapes) {
            let end = start.saturating_add(element_count(shape).unwrap_or(u64::MAX));
            if let Some(count) = input.count {
                let max_index = f64::from(count.saturating_sub(1));
                let mut offset = 0u64;
                for feature in &data.features {
                    let (feature_start, feature_end) =
                        (offset, offset.saturating_add(feature.width() as u64));
                    offset = feature_end;
                    let is_read = feature_start < end && start < feature_end;
                    let fits = matches!(feature, FeatureSpec::Block { min, max, .. } if *min == 0.0 && *max == max_index);
                    if is_read && !fits {
                        let column = feature.columns().next().unwrap_or_default();
                        let problem = format!(
                            "input {number} indexes an embedding table of {count} rows and reads {column}, which \
                             must be a feature of the kind \"block\" with min = 0 and max = {max_index}"
                        );
                        return Err(SpecError::new("model.inputs", problem));
                    }
                }
            }
            start = end;
        }
        Ok(())
    }
}
