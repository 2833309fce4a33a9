//! Fits a growing text into a model's context, and says what the model could not read.
//!
//! This module reads no files.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_data::input_only_token;
use tributary_job::family::transformers::Task;
use tributary_job::spec::{ModelSpec, TextSpec, Tokenization};
use tributary_training::TrainerError;
use tributary_training::decoding::Decoding;

/// Maximum number of tokens from one call to a trainer, whose header holds a random number for each.
const MAX_CALL_TOKENS: usize = 8192;

/// The tokens that a model can read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Context {
    /// The most tokens at a time.
    length: usize,
    /// Whether an encoder reads the prompt. The prompt and the answer then each have the whole length.
    has_encoder: bool,
    /// The most new tokens for which a full context makes room at once.
    stride: usize,
}

/// A prompt, and how it is continued.
pub(super) struct Continuation<'a> {
    pub prompt: &'a [u32],
    /// The number of start tokens, which stay when the text loses its beginning.
    pub start: usize,
    pub endings: Vec<Vec<u32>>,
    pub max_tokens: usize,
    pub temperature: f64,
    pub seed: u64,
}

impl Context {
    /// Returns the context of the model's base or, without one, that of its training.
    pub fn new(model: &ModelSpec, text: &TextSpec) -> Self {
        let (positions, has_encoder) = match model {
            ModelSpec::Pretrained(model) => (model.resolved.network.positions, false),
            ModelSpec::Transformers(model) => {
                (model.resolved.architecture.positions, model.task() == Task::Seq2seq)
            }
            _ => (text.context, false),
        };
        // Without this tokenization, the trainer appends an end token to an encoder's prompt.
        let appended = has_encoder && text.tokenization != Some(Tokenization::Seq2seq);
        let length = (positions as usize).saturating_sub(usize::from(appended)).max(1);
        // Dropping tokens invalidates a pretrained model's cache, so it must be rare.
        let stride = if model.tunes_language_model() { length.div_ceil(4) } else { 1 };
        Self { length, has_encoder, stride }
    }

    /// Returns the new tokens without their ending, and a warning if the context was too short. `generate` is the trainer's
    /// method of that name.
    pub fn continue_prompt(
        self,
        continuation: &Continuation<'_>,
        mut generate: impl FnMut(&[f32], &Decoding) -> Result<Vec<u32>, TrainerError>,
    ) -> Result<(Vec<u32>, Option<String>), TrainerError> {
        let Continuation { prompt, max_tokens, temperature, seed, .. } = *continuation;
        let endings = continuation.endings.clone();
        let mut decoding = Decoding { temperature, draws: Vec::new(), endings };
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let start = continuation.start.min(self.length - self.stride);
        let encode = |token: &u32| {
            if self.has_encoder { input_only_token(*token) } else { *token as f32 }
        };
        let mut text: Vec<f32> = prompt.iter().map(encode).collect();
        let (mut written, mut dropped, mut is_full) = (Vec::new(), 0, false);
        'writing: while written.len() < max_tokens {
            let wanted = max_tokens - written.len();
            let (excess, room) = self.make_room(text.len(), written.len(), wanted);
            if room == 0 {
                is_full = true;
                break;
            }
            text.drain(start..start + excess);
            dropped += excess;
            let count = wanted.min(room).min(MAX_CALL_TOKENS);
            decoding.draws = (0..count).map(|_| draw_uniform(&mut rng)).collect();
            // An ending may span two calls, so the trainer cannot recognise every one.
            for token in generate(&text, &decoding)? {
                written.push(token);
                text.push(token as f32);
                if let Some(length) = decoding.strip_ending(&written).map(<[u32]>::len) {
                    written.truncate(length);
                    break 'writing;
                }
            }
        }
        Ok((written, self.describe_loss(prompt.len(), dropped, is_full)))
    }

    /// Returns how many tokens a text of `length` must lose, and how many can then follow. Its last `written` tokens are
    /// generated ones.
    fn make_room(self, length: usize, written: usize, wanted: usize) -> (usize, usize) {
        if self.has_encoder {
            return ((length - written).saturating_sub(self.length), self.length - written);
        }
        // The last new token is not read.
        if length <= self.length {
            return (0, self.length + 1 - length);
        }
        let room = wanted.min(self.stride);
        (length + room - 1 - self.length, room)
    }

    fn describe_loss(self, prompt: usize, dropped: usize, is_full: bool) -> Option<String> {
        let length = self.length;
        let mut losses = Vec::new();
        if prompt > length {
            losses.push(format!(
                "the prompt has {prompt}, so the first {dropped} tokens were dropped: shorten the prompt"
            ));
        } else if dropped > 0 {
            losses.push(format!(
                "after {} new tokens it was full, so the rest was written without up to {dropped} of the first tokens: \
                 shorten the prompt, or ask for fewer tokens",
                length + 1 - prompt
            ));
        }
        if is_full {
            losses.push("the answer was cut at that length".to_owned());
        }
        let losses = losses.join("; ");
        (!losses.is_empty()).then(|| format!("context holds {length} tokens; {losses}"))
    }
}

/// Returns a uniform number in [0, 1), from the top 53 of 64 random bits.
pub(super) fn draw_uniform(rng: &mut impl RngCore) -> f64 {
    (rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Continues the tokens below `prompt` by counting, up to the ending 40, 41. Returns the new tokens, the warning, and
    /// the text of each call.
    fn count(
        has_encoder: bool,
        prompt: u32,
        max_tokens: usize,
    ) -> (Vec<u32>, String, Vec<Vec<f32>>) {
        let (mut next, mut calls) = (prompt..100, Vec::new());
        let prompt: Vec<u32> = (0..prompt).collect();
        let endings = vec![vec![40, 41]];
        let continuation = Continuation {
            prompt: &prompt,
            start: 1,
            endings,
            max_tokens,
            temperature: 0.0,
            seed: 1,
        };
        let context = Context { length: 6, has_encoder, stride: 2 };
        let result = context.continue_prompt(&continuation, |text, decoding| {
            assert!(has_encoder || text.len() + decoding.draws.len() <= 7);
            calls.push(text.to_vec());
            Ok(next.by_ref().take(decoding.draws.len()).collect())
        });
        let (tokens, warning) = result.unwrap();
        (tokens, warning.unwrap_or_default(), calls)
    }

    #[test]
    fn a_text_that_just_fits_is_read_whole_in_one_call() {
        let calls = vec![vec![0.0, 1.0, 2.0, 3.0]];
        assert_eq!(count(false, 4, 3), (vec![4, 5, 6], String::new(), calls));
    }

    #[test]
    fn a_full_context_keeps_the_start_token_and_reports_the_loss() {
        let (tokens, warning, calls) = count(false, 4, 5);
        assert_eq!(tokens, [4, 5, 6, 7, 8]);
        assert_eq!(calls[1..], [vec![0.0, 3.0, 4.0, 5.0, 6.0]]);
        assert!(
            warning.contains("after 3 new tokens") && warning.contains("up to 2 "),
            "{warning}"
        );
        assert!(count(false, 9, 1).1.contains("the prompt has 9, so the first 3 tokens"));
    }

    #[test]
    fn an_ending_may_span_two_calls() {
        assert_eq!(count(false, 39, usize::MAX).0, [39]);
    }

    #[test]
    fn an_answer_takes_no_room_from_an_encoder() {
        assert_eq!(count(true, 6, 6).1, "");
        let (tokens, warning, calls) = count(true, 8, 7);
        assert_eq!(tokens.len(), 6);
        assert_eq!(calls, [[0, 3, 4, 5, 6, 7].map(input_only_token).to_vec()]);
        assert!(warning.contains("first 2 tokens") && warning.contains("was cut"), "{warning}");
    }
}
