//! Chooses a language model's tokens from its logits. This module is independent of the trainers.

use serde::{Deserialize, Serialize};

/// How a text is continued. It carries its random numbers, so every trainer samples alike, and a call can be repeated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Decoding {
    /// The sampling temperature; 0 picks the most probable token.
    pub temperature: f64,
    /// One uniform number in [0, 1) for each token that may be generated.
    pub draws: Vec<f64>,
    /// The token sequences that end a text. None of them is empty.
    pub endings: Vec<Vec<u32>>,
}

impl Decoding {
    /// Returns the tokens that follow `text`, including their ending. `next_logits` maps a text to its next token's logits.
    ///
    /// # Errors
    /// Those of `next_logits`.
    pub fn continue_text<E>(
        &self,
        text: &[f32],
        mut next_logits: impl FnMut(&[f32]) -> Result<Vec<f32>, E>,
    ) -> Result<Vec<u32>, E> {
        let (mut text, mut tokens) = (text.to_vec(), Vec::new());
        for draw in &self.draws {
            let token = choose_token(&next_logits(&text)?, self.temperature, *draw);
            tokens.push(token);
            if self.strip_ending(&tokens).is_some() {
                break;
            }
            text.push(token as f32);
        }
        Ok(tokens)
    }

    /// Returns `tokens` without their ending, or `None` if they have not ended.
    pub fn strip_ending<'a>(&self, tokens: &'a [u32]) -> Option<&'a [u32]> {
        self.endings.iter().find_map(|ending| tokens.strip_suffix(ending.as_slice()))
    }
}

/// Returns the token at the quantile `draw` of the logits' distribution. At temperature 0, it returns the first of the most
/// probable tokens, as transformers does.
pub fn choose_token(logits: &[f32], temperature: f64, draw: f64) -> u32 {
    let max_logit = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let best = logits.iter().position(|logit| *logit >= max_logit).unwrap_or(0);
    if temperature == 0.0 {
        return best as u32;
    }
    let weight = |logit: &f32| (f64::from(logit - max_logit) / temperature).exp();
    let mut remaining_weight = draw * logits.iter().map(weight).sum::<f64>();
    for (token, logit) in logits.iter().enumerate() {
        remaining_weight -= weight(logit);
        if remaining_weight < 0.0 {
            return token as u32;
        }
    }
    best as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_choice_is_the_first_of_the_best_tokens() {
        assert_eq!(choose_token(&[f32::NAN, 1.0, 3.0, 3.0], 0.0, 0.9), 2);
    }

    #[test]
    fn continuation_stops_after_an_ending_that_it_has_written_whole() {
        let endings = vec![vec![0, 1], vec![2, 3]];
        let decoding = Decoding { temperature: 0.0, draws: vec![0.0; 6], endings };
        let count_up = |text: &[f32]| {
            let mut logits = vec![0.0; 8];
            logits[text.len()] = 1.0;
            Ok::<_, ()>(logits)
        };
        assert_eq!(decoding.continue_text(&[0.0], count_up), Ok(vec![1, 2, 3]));
    }
}
