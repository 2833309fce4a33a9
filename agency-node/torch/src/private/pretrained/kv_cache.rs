//! The key-value cache of a decoder, which avoids recomputing the prefix during generation.

use tch::Tensor;

use crate::private::{Parameters, PerSampleError};

/// Keys and values of a transformer block, each `[1, heads, tokens, head_width]`; `None` before the first token.
pub(super) type BlockCache = Option<(Tensor, Tensor)>;

/// The tokens of a text, with each block's cached keys and values for them.
#[derive(Debug, Default)]
pub(super) struct KvCache {
    tokens: Vec<i64>,
    blocks: Vec<BlockCache>,
    /// The adapter weights with which the cache was computed.
    adapters: Vec<Tensor>,
}

impl KvCache {
    /// Keeps the cache if `text` is the cached text plus one token and the adapters are unchanged. Otherwise returns an
    /// empty cache.
    pub(super) fn reuse_for(
        self,
        text: &[i64],
        parameters: &Parameters,
    ) -> Result<Self, PerSampleError> {
        let adapters = || parameters.trainable().map(|(_, _, value)| value);
        let extends_cache = text.split_last().is_some_and(|(_, before)| before == self.tokens);
        let mut is_reusable = extends_cache && !self.tokens.is_empty();
        for (cached, current) in self.adapters.iter().zip(adapters()) {
            is_reusable = is_reusable && cached.f_equal(current)?;
        }
        if is_reusable {
            return Ok(self);
        }
        let adapters = adapters().map(Tensor::shallow_clone).collect();
        Ok(Self { adapters, ..Self::default() })
    }

    pub(super) fn len(&self) -> usize {
        self.tokens.len()
    }

    /// Returns a block's cached keys and values.
    pub(super) fn block_mut(&mut self, index: usize) -> &mut BlockCache {
        if self.blocks.len() <= index {
            self.blocks.resize_with(index + 1, || None);
        }
        &mut self.blocks[index]
    }

    /// Records the tokens that the cache now covers.
    pub(super) fn with_tokens(self, tokens: Vec<i64>) -> Self {
        Self { tokens, ..self }
    }
}
