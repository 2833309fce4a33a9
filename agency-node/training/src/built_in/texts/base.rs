//! A frozen BERT-style encoder (Devlin et al. 2019), with its weights packed for fast matrix multiplication. It is
//! loaded once and shared by all trainers of the process that use it.
//!
//! This module is independent of adapters.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tributary_job::family::{Encoder, LoraTarget, Pooling};

use super::functions::{Norm, NormState};
use crate::built_in::panels::{LANES, Panels};
use crate::cache::RecordCache;
use crate::checkpoint;

/// The number of frozen blocks, the pooling of their output if it is pooled, and the tokens of a text.
type CacheKey = (usize, Option<Pooling>, Vec<u32>);

/// The linear layers of a block, in the order in which they are read from a checkpoint.
pub(super) const LINEAR_LAYERS: [LoraTarget; 6] = [
    LoraTarget::Query,
    LoraTarget::Key,
    LoraTarget::Value,
    LoraTarget::Output,
    LoraTarget::Up,
    LoraTarget::Down,
];

/// `y = W x + b`.
pub(super) struct Linear {
    /// The transpose of W, `[inputs, outputs]`.
    pub(super) forward: Panels<f32>,
    /// W, `[outputs, inputs]`.
    pub(super) backward: Panels<f32>,
    /// The bias, as one row.
    pub(super) bias: Panels<f32>,
}

/// One block: `norm(x + attention(x))`, then `norm(x + down(gelu(up(x))))`.
pub(super) struct Block {
    /// The linear layers, in the order of [`LINEAR_LAYERS`].
    pub(super) linear_layers: [Linear; 6],
    pub(super) norms: [Norm; 2],
}

/// The frozen base encoder.
pub(super) struct Base {
    /// Embeddings of tokens, positions and token types, row major; all tokens use token type 0.
    tables: [Vec<f32>; 3],
    /// The layer normalisation of the summed embeddings.
    norm: Norm,
    pub(super) blocks: Vec<Block>,
    pub(super) width: usize,
    pub(super) heads: usize,
    pub(super) vocabulary_size: usize,
    /// Cached outputs of the frozen blocks below the first adapter, keyed by the number of those blocks and the text's
    /// tokens.
    pub(super) cache: RecordCache<CacheKey, Arc<Panels<f32>>>,
}

impl Linear {
    fn new(weight: &[f32], bias: &[f32]) -> Self {
        let (outputs, inputs) = (bias.len(), weight.len() / bias.len().max(1));
        let (mut forward, mut backward) =
            (Panels::new(inputs, outputs), Panels::new(outputs, inputs));
        forward.fill_transposed(weight);
        backward.fill(weight);
        let mut row = Panels::new(1, outputs);
        row.fill(bias);
        Self { forward, backward, bias: row }
    }
}

impl Base {
    /// Loads the encoder with this hash from `path`, or shares an already loaded copy.
    ///
    /// # Errors
    /// As [`checkpoint::read`].
    pub(super) fn load(hash: &str, path: &Path, model: &Encoder) -> Result<Arc<Self>, String> {
        static LOADED: Mutex<BTreeMap<String, Weak<Base>>> = Mutex::new(BTreeMap::new());
        let Encoder { layers, width, heads, hidden, vocabulary, positions, .. } = *model;
        let key = format!(
            "{:?} {hash} {layers} {width} {heads} {hidden} {vocabulary} {positions}",
            model.kind
        );
        let mut loaded = LOADED.lock().unwrap_or_else(PoisonError::into_inner);
        loaded.retain(|_, base| base.strong_count() > 0);
        if let Some(base) = loaded.get(&key).and_then(Weak::upgrade) {
            return Ok(base);
        }
        let base = Arc::new(Self::read(path, model)?);
        loaded.insert(key, Arc::downgrade(&base));
        Ok(base)
    }

    fn read(path: &Path, model: &Encoder) -> Result<Self, String> {
        let size = |value: u32| value as usize;
        let (width, hidden) = (size(model.width), size(model.hidden));
        let table =
            |part: &str, rows| (format!("embeddings.{part}_embeddings.weight"), vec![rows, width]);
        let (kind, position_offset) = (model.kind, size(model.kind.skipped_positions()));
        let mut required_tensors = vec![
            table("word", size(model.vocabulary)),
            table("position", size(model.positions) + position_offset),
        ];
        let types = size(kind.token_types());
        required_tensors.extend((types > 0).then(|| table("token_type", types)));
        let norm = |name: String| {
            ["weight", "bias"].map(|part| (format!("{name}LayerNorm.{part}"), vec![width]))
        };
        required_tensors.extend(norm("embeddings.".to_owned()));
        for block in 0..model.layers {
            let name = format!("encoder.layer.{block}.");
            for layer in LINEAR_LAYERS {
                let (layer, inputs, outputs) = layer.linear_layer(width, hidden);
                required_tensors.push((format!("{name}{layer}.weight"), vec![outputs, inputs]));
                required_tensors.push((format!("{name}{layer}.bias"), vec![outputs]));
            }
            required_tensors.extend(norm(format!("{name}attention.output.")));
            required_tensors.extend(norm(format!("{name}output.")));
        }
        let mut tensors = checkpoint::read(path, kind, &required_tensors)?;
        // `checkpoint::read` returns the tensors in the order of `required_tensors`.
        let mut next = || tensors.remove(0);
        let (words, mut positions) = (next(), next());
        positions.drain(..(position_offset * width).min(positions.len()));
        let tables = [words, positions, if types > 0 { next() } else { vec![0.0; width] }];
        let epsilon = kind.epsilon() as f32;
        let norm = Norm::new(&next(), &next(), epsilon);
        let blocks = (0..model.layers).map(|_| Block {
            linear_layers: std::array::from_fn(|_| Linear::new(&next(), &next())),
            norms: std::array::from_fn(|_| Norm::new(&next(), &next(), epsilon)),
        });
        let blocks = blocks.collect();
        let (heads, vocabulary_size) = (size(model.heads), size(model.vocabulary));
        Ok(Self {
            tables,
            norm,
            blocks,
            width,
            heads,
            vocabulary_size,
            cache: RecordCache::default(),
        })
    }

    /// Writes the input of the first block, `[tokens, width]`, to `out`.
    pub(super) fn embed(&self, tokens: &[u32], out: &mut Panels<f32>) {
        let (width, [words, positions, type_embedding]) = (self.width, &self.tables);
        out.resize(tokens.len(), width);
        // Also write the zeros that pad each row to a multiple of `LANES`: a previous text may have left NaN there, and
        // layer normalisation includes the padding in its row sums.
        let mut row = vec![0.0; out.panel_count() * LANES];
        for (position, token) in tokens.iter().enumerate() {
            let word = &words[*token as usize * width..][..width];
            let position_embedding = &positions[position * width..][..width];
            for (at, value) in row[..width].iter_mut().enumerate() {
                *value = word[at] + position_embedding[at] + type_embedding[at];
            }
            out.write_padded_row(position, &row);
        }
        self.norm.forward(out, &mut NormState::default());
    }

    /// Returns the output of the first `blocks` blocks for a text, from the cache or from `compute`. If `writes` is
    /// set, a computed output is added to the cache, provided that there is room. `pooling` is set if the output is
    /// the pooled one.
    pub(super) fn cached_output(
        &self,
        (blocks, pooling, tokens): (usize, Option<Pooling>, &[u32]),
        writes: bool,
        compute: impl FnOnce() -> Panels<f32>,
    ) -> Arc<Panels<f32>> {
        let key = (blocks, pooling, tokens.to_vec());
        self.cache.get(&key, Arc::clone).unwrap_or_else(|| {
            let value = Arc::new(compute());
            if writes {
                self.cache.insert(key, value.clone(), value.bytes() + size_of_val(tokens));
            }
            value
        })
    }
}
