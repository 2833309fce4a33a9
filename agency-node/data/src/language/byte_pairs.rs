//! Trains a byte-level BPE tokenizer (Sennrich et al. 2016; bytes as in GPT-2) on public text.
//!
//! A tokenizer file contains words of its training text, so that text must not be an agency's. It is instead generated
//! by a released model (Bagdasaryan et al. 2022, "Training a tokenizer for free with private federated learning").

use tokenizers::models::bpe::{BPE, BpeTrainerBuilder};
use tokenizers::normalizers::NormalizerWrapper;
use tokenizers::pre_tokenizers::byte_level::ByteLevel;
use tokenizers::{AddedToken, TokenizerBuilder};

use crate::error::DataError;

/// The token that ends a text.
pub const END_OF_TEXT: &str = "<|endoftext|>";

/// The minimum vocabulary size: all 256 bytes and the end-of-text token.
pub const MIN_VOCABULARY: u32 = 257;

/// A trained BPE tokenizer.
#[derive(Debug)]
pub struct BytePairs {
    /// The text of a `tokenizer.json`.
    pub json: String,
    /// The vocabulary size. It is smaller than requested if no further pair occurs twice in the texts.
    pub vocabulary: u32,
    /// The number of tokens in the encoded training texts.
    pub tokens: u64,
}

/// Learns at most `vocabulary` tokens from texts. Deterministic.
///
/// # Errors
/// [`DataError::Tokenizer`] if `vocabulary` is less than [`MIN_VOCABULARY`], or the library fails.
pub fn train_tokenizer(texts: &[String], vocabulary: u32) -> Result<BytePairs, DataError> {
    if vocabulary < MIN_VOCABULARY {
        let problem = format!(
            "{vocabulary} tokens: the byte tokens and the end-of-text token already need {MIN_VOCABULARY}"
        );
        return Err(DataError::Tokenizer { problem });
    }
    let to_error = |e: tokenizers::Error| DataError::Tokenizer { problem: e.to_string() };
    let bytes = || ByteLevel::default().add_prefix_space(false);
    let mut tokenizer = TokenizerBuilder::<BPE, NormalizerWrapper, _, _, _>::new()
        .with_model(BPE::default())
        .with_pre_tokenizer(Some(bytes()))
        .with_post_processor(Some(bytes()))
        .with_decoder(Some(bytes()))
        .build()
        .map_err(to_error)?;
    let mut trainer = BpeTrainerBuilder::new()
        .show_progress(false)
        .min_frequency(2)
        .vocab_size(vocabulary as usize)
        .initial_alphabet(ByteLevel::alphabet().into_iter().collect())
        .special_tokens(vec![AddedToken::from(END_OF_TEXT, true)])
        .build();
    tokenizer.train(&mut trainer, texts.iter()).map_err(to_error)?;
    let mut tokens = 0;
    for text in texts {
        tokens += tokenizer.encode(text.as_str(), false).map_err(to_error)?.len() as u64;
    }
    let vocabulary = tokenizer.get_vocab_size(true) as u32;
    Ok(BytePairs { json: tokenizer.to_string(false).map_err(to_error)?, vocabulary, tokens })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Assets;
    use crate::assets::file_sha256;
    use crate::language::detokenizer::Detokenizer;
    use crate::language::token_file::{TextLayout, TokenizerFile};
    use tributary_job::spec::{TextSpec, TokenizerSpec};

    #[test]
    fn bpe_merges_frequent_sequences_and_round_trips_unseen_text() {
        let texts: Vec<String> =
            (0..40).map(|i| format!("the river of the north {}", i % 7)).collect();
        let learned = train_tokenizer(&texts, 300).unwrap();
        assert!((260..=300).contains(&learned.vocabulary), "{}", learned.vocabulary);
        assert!(learned.tokens <= 40 * 8, "{}", learned.tokens);
        assert_eq!(train_tokenizer(&texts, 300).unwrap().json, learned.json);
        assert!(train_tokenizer(&texts, 256).is_err());
        // The result is a tokenizer file that a job can use, with an end-of-text token.
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tokenizer.json");
        std::fs::write(&path, &learned.json).unwrap();
        let sha256 = file_sha256(&path).unwrap();
        let (vocabulary, assets) = (learned.vocabulary, Assets::new(folder.path()));
        let tokenizer = TokenizerSpec::File { sha256: sha256.clone(), vocabulary };
        let text = TextSpec {
            column: "t".into(),
            context: 8,
            tokenizer: tokenizer.clone(),
            masked: false,
            prompt: None,
            end: None,
            pair: None,
            conversation: None,
            prefers_answer: false,
        };
        let file = TokenizerFile::open((&sha256, vocabulary), &text, TextLayout::Windows, &assets)
            .unwrap();
        let (mut tokens, words) = (Vec::new(), "the south, naïvely: 🦀");
        assert!(file.encode(words, &mut tokens));
        assert!(tokens.len() < words.len());
        let detokenizer = Detokenizer::open(&text, &assets).unwrap();
        assert_eq!(detokenizer.decode(&tokens).unwrap(), words);
        assert_eq!(detokenizer.separator(), file.separator());
        assert!(Detokenizer::open(&text, &Assets::none()).is_err());
    }
}
