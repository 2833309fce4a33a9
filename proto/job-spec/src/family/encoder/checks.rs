//! Validates an encoder's settings against each other and against the job's data.

use super::Encoder;
use crate::data::{DataSpec, TextSpec, TokenizerSpec};
use crate::validation::{SpecError, check_sha256, require};

/// Allowed range of the fraction of masked tokens.
const MASKING: std::ops::RangeInclusive<f64> = 0.01..=0.5;

impl Encoder {
    /// Checks that the encoder's settings are consistent.
    pub(super) fn check_parts(&self) -> Result<(), SpecError> {
        match (&self.base, &self.lora) {
            (Some(base), Some(lora)) => {
                check_sha256("model.base", base)?;
                lora.validate(self.layers)?;
            }
            (None, None) if !self.kind.is_bert() || self.origin.is_some() => {
                let problem = "is missing: an encoder without a base model must use the BERT architecture and omit \
                    model.origin";
                return Err(SpecError::new("model.base", problem));
            }
            (None, None) => {}
            (Some(_), None) => {
                let problem = "is missing: with a base model, only adapters are trained";
                return Err(SpecError::new("model.lora", problem));
            }
            (None, Some(_)) => {
                let problem = "is missing: adapters need a base model; set model.base, or remove model.lora to \
                               train all of the encoder's parameters";
                return Err(SpecError::new("model.base", problem));
            }
        }
        if let Some(origin) = &self.origin {
            origin.check()?;
        }
        let problem = "applies only to a base model: remove it";
        require(self.base.is_some() || self.pooling.is_mean(), "model.pooling", problem)?;
        require(self.base.is_some() || !self.normalise, "model.normalise", problem)?;
        let problem =
            "comparing text pairs requires a base model with adapters on at least one block";
        require(!self.pairs || self.trains_adapters(), "model.lora.layers", problem)?;
        match self.masking {
            Some(share) if !MASKING.contains(&share) => {
                let problem =
                    format!("{share}: must be between {} and {}", MASKING.start(), MASKING.end());
                Err(SpecError::new("model.masking", problem))
            }
            Some(_) if self.base.is_some() => {
                let problem = "adapters on a base model are trained on labels: leave out masking, or leave out base and lora";
                Err(SpecError::new("model.masking", problem))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the data suits the encoder's task.
    pub(super) fn check_task(&self, text: &TextSpec, data: &DataSpec) -> Result<(), SpecError> {
        let refuse = |field: &str, problem: &str| Err(SpecError::new(field, problem));
        if self.pairs != text.pair.is_some() {
            return refuse(
                "model.pairs",
                "must be true if and only if data.text.pair names the column with the second text of each pair",
            );
        }
        match (data.is_language_model(), self.masking) {
            (true, _) if self.base.is_some() => {
                refuse("data.label", "is missing: adapters are trained on labelled texts")
            }
            (true, None) => refuse(
                "model.masking",
                "is missing: without a label an encoder predicts masked tokens; set the fraction to mask (0.15 is \
                 usual)",
            ),
            (true, Some(_)) if !text.masked => {
                refuse("data.text.masked", "must be true: masking needs a mask token")
            }
            (false, Some(_)) => refuse(
                "model.masking",
                "masked tokens are predicted only without a label: leave out model.masking or data.label",
            ),
            _ => Ok(()),
        }
    }

    /// Checks that the encoder has an embedding for every token of the tokenizer.
    pub(super) fn check_vocabulary(&self, text: &TextSpec) -> Result<(), SpecError> {
        let (vocabulary, tokens) = (self.vocabulary, text.vocabulary());
        if matches!(text.tokenizer, TokenizerSpec::File { .. }) {
            if tokens <= vocabulary {
                return Ok(());
            }
            let problem = format!(
                "the tokenizer has {tokens} tokens, but the model has embeddings for only {vocabulary}"
            );
            return Err(SpecError::new("data.text.tokenizer.vocabulary", problem));
        }
        // A base model trained with masking also has an embedding for the mask token.
        if vocabulary == tokens || (!text.masked && vocabulary == tokens.saturating_add(1)) {
            return Ok(());
        }
        let problem = format!(
            "is {vocabulary}, but the byte or character tokenizer has {tokens} tokens{}; a base model with its own \
             tokenizer needs data.text.tokenizer.kind = \"file\"",
            if text.masked { " including the mask token" } else { "" }
        );
        Err(SpecError::new("model.vocabulary", problem))
    }
}
