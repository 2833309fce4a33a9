//! Chooses how much of the shared adapters an agency keeps.
//!
//! This module reads no files and needs no trainer.

use tributary_job::ParameterLayout;
use tributary_model_files::adapted::{Candidate, Strength};
use tributary_model_files::peft::LORA_SUFFIXES;
use tributary_training::TrainerError;

/// The strengths that are tried. The first of equally good ones wins.
const STRENGTHS: [f32; 6] = [1.0, 0.75, 0.5, 0.25, 0.125, 0.0];

/// The adapters from which a local training can start.
pub(super) struct Adapters<'a> {
    pub layout: &'a ParameterLayout,
    pub shared: &'a [f32],
    /// New adapters output zero, so they also stand for the base model.
    pub new: &'a [f32],
}

impl Adapters<'_> {
    /// Returns adapters whose output is that of the shared ones times `strength`. At 0 they are the new ones.
    pub fn scale(&self, strength: f32) -> Vec<f32> {
        if strength == 0.0 {
            return self.new.to_vec();
        }
        let ([_, up_suffix], mut scaled) = (LORA_SUFFIXES, self.shared.to_vec());
        for tensor in self.layout.tensors().iter().filter(|tensor| tensor.name.ends_with(up_suffix))
        {
            for value in &mut scaled[tensor.offset..][..tensor.len()] {
                *value *= strength;
            }
        }
        scaled
    }
}

/// Returns the `given` strength, or else the one with the lowest loss. `measure` returns a strength's loss if it is finite.
pub(super) fn choose(
    given: Option<f32>,
    mut measure: impl FnMut(f32) -> Result<Option<f64>, TrainerError>,
) -> Result<Strength, TrainerError> {
    let mut candidates = Vec::new();
    for strength in given.map_or_else(|| STRENGTHS.to_vec(), |strength| vec![strength]) {
        if let Some(loss) = measure(strength)? {
            candidates.push(Candidate { strength, validation_perplexity: loss.exp() });
        }
    }
    let best = candidates
        .iter()
        .min_by(|a, b| a.validation_perplexity.total_cmp(&b.validation_perplexity));
    let value = best.ok_or(TrainerError::NonFinite)?.strength;
    Ok(Strength { value, candidates })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_strength_may_be_partial_or_zero() {
        let choose_near = |optimum: f32, given| {
            let measure = |strength: f32| Ok(Some(f64::from(strength - optimum).abs()));
            choose(given, measure).unwrap().value.to_string()
        };
        assert_eq!([2.0, 0.3, -1.0].map(|optimum| choose_near(optimum, None)), ["1", "0.25", "0"]);
        assert_eq!(choose_near(0.0, Some(0.6)), "0.6");
        assert_eq!(choose(None, |_| Ok(None)), Err(TrainerError::NonFinite));
    }
}
