//! The start of a linear model on words: each output begins as the similarity between a text and that output's title.
//!
//! Titles are public, so this costs no privacy. It gives a usable model for the codes that have too few records to outweigh
//! the noise.

use super::{Initial, ParameterLayout};
use crate::data::{DataSpec, Words};
use crate::family::ModelSpec;

/// The initial logit of a text that equals a title, for a yes-or-no task and for a class. A class must outweigh all others.
const TITLE_LOGITS: (f64, f64) = (10.0, 20.0);

impl DataSpec {
    /// Returns the first input and the settings of the text that is compared with the outputs' titles, if there is one.
    #[must_use]
    pub fn text_for_titles(&self) -> Option<(usize, Words)> {
        self.words()
            .find(|(_, words)| !words.terms.are_codes())
            .filter(|_| self.label.has_telling_titles())
    }
}

impl ParameterLayout {
    /// Returns the layout of a job's model with its initial values. The model and the data must be valid.
    #[must_use]
    pub fn for_data(model: &ModelSpec, data: &DataSpec) -> Self {
        let mut layout = Self::from_model(model, data.feature_width(), data.output_width());
        if let (ModelSpec::Mlp(_), [weights, _biases]) = (model, &mut layout.tensors[..])
            && data.has_words()
        {
            let (positions, values): (Vec<usize>, Vec<f32>) = title_weights(data).unzip();
            weights.initial = Initial::Sparse;
            (weights.positions, weights.listed) = (positions.into(), values.into());
        }
        layout
    }
}

/// Returns the initial weights that are not zero, with their positions in `[outputs, inputs]`. They read the first text.
fn title_weights(data: &DataSpec) -> impl Iterator<Item = (usize, f32)> {
    let (mut weights, width) = (Vec::new(), data.input_width());
    if let Some((first_input, words)) = data.text_for_titles() {
        let mut start = first_input;
        for target in data.label.targets().iter() {
            let logit = if target.classes.is_empty() { TITLE_LOGITS.0 } else { TITLE_LOGITS.1 };
            let factor = (logit / (words.norm * words.norm)) as f32;
            for title in target.output_titles().map(|title| words.encode(title)) {
                let entries = title.buckets.into_iter().zip(title.values);
                weights.extend(entries.map(|(at, value)| (start + at as usize, factor * value)));
                start += width;
            }
        }
    }
    weights.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::family::Mlp;

    #[test]
    fn an_untrained_model_prefers_the_code_whose_title_a_text_repeats() {
        let data: DataSpec = toml::from_str(
            "label = { column = 'y', classes = ['1', '2', 'pilot'], titles = ['nurse', 'civil engineer', ''] }\n\
             features = [{ kind = 'category', column = 'c', values = ['a', 'b'] }, { kind = 'words', column = 't' }]",
        )
        .unwrap();
        let linear = ModelSpec::Mlp(Mlp { hidden: Vec::new() });
        let parameters = ParameterLayout::for_data(&linear, &data).initial_parameters(1);
        let (first, words) = data.words().next().unwrap();
        let logits = |text: &str| {
            let text = words.encode(text);
            let rows = parameters.chunks_exact(data.input_width());
            let entries = || text.buckets.iter().zip(&text.values);
            let logit = |row: &[f32]| entries().map(|(at, v)| row[first + *at as usize] * v).sum();
            rows.map(logit).map(f32::round).collect::<Vec<f32>>()
        };
        assert_eq!(logits("Civil Engineers"), [0.0, 20.0, 0.0]);
        assert_eq!(logits("pilot"), [0.0, 0.0, 20.0]);
        assert_eq!(logits("senior nurse"), [14.0, 0.0, 0.0]);
    }
}
