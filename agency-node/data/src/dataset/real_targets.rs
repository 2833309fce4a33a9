//! The targets of records as they were read, for local scores. No round may use them, because sensitivities rest on the bounds.

use tributary_job::spec::{DataSpec, ModelSpec};

use super::Dataset;

/// The numeric labels that are beyond their bounds.
#[derive(Default)]
pub(super) struct UnclampedLabels {
    /// Record indices, in ascending order, and their labels.
    pub(super) values: Vec<(u32, f32)>,
    is_used: bool,
}

impl UnclampedLabels {
    /// Returns the label that replaces a record's clamped one, if any.
    pub(super) fn get(&self, row: u32) -> Option<f32> {
        let values = self.is_used.then_some(&self.values)?;
        values.binary_search_by_key(&row, |(row, _)| *row).ok().map(|at| values[at].1)
    }

    /// Keeps and renumbers the records for which `is_retained` is true.
    pub(super) fn retain(&mut self, is_retained: &[bool]) {
        let (mut counted, mut retained) = (0, 0);
        self.values.retain_mut(|(row, _)| {
            retained +=
                is_retained[counted..*row as usize].iter().filter(|is_kept| **is_kept).count();
            (counted, *row) = (*row as usize, retained as u32);
            is_retained[counted]
        });
    }
}

impl Dataset {
    /// Stops clamping the labels and the arrays that `model` predicts, so that a local score is the real error. Other inputs
    /// stay clamped, as they are in predictions. The table must have been read with `spec`.
    pub fn use_real_targets(&mut self, spec: &DataSpec, model: &ModelSpec) {
        self.unclamped_labels.is_used = true;
        let features = spec.features.iter().zip(spec.target_mask(model));
        let are_targets =
            features.filter(|(feature, _)| feature.is_array()).map(|(_, is_target)| is_target);
        for (arrays, _) in
            self.arrays.iter_mut().zip(are_targets).filter(|(_, is_target)| *is_target)
        {
            arrays.remove_bounds();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_clamped_until_a_table_is_used_for_local_scores() {
        let spec = "label = { column = 'y', min = 0, max = 4 }\nfeatures = [{ kind = 'numeric', column = 'x', min = 0, max = 1 }]";
        let spec: DataSpec = toml::from_str(spec).unwrap();
        let mut data = Dataset::read_csv("x,y\n0,-3\n0,2\n0,9\n".as_bytes(), &spec).unwrap();
        assert_eq!(data.labels(&[0, 1, 2]), [0.0, 2.0, 4.0]);
        data.use_real_targets(&spec, &ModelSpec::None);
        assert_eq!(data.labels(&[0, 1, 2]), [-3.0, 2.0, 9.0]);
        data.unclamped_labels.retain(&[false, true, true]);
        assert_eq!(data.unclamped_labels.values, [(1, 9.0)]);
    }
}
