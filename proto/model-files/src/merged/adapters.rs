//! Matches low-rank adapters to the tensors in a base model's files, and adds them to those tensors.

use std::collections::BTreeMap;

use serde_json::Value;
use tributary_job::family::Export;

use super::shard::Shard;
use crate::ModelDescription;
use crate::peft::{LORA_SUFFIXES, PREFIX};

/// The parts of a tensor's name that only wrap a model. transformers adds, removes and reorders them when it loads
/// weights, for example for GPT-2 and for the decoder of a model that also reads images.
const WRAPPERS: [&str; 3] = ["model", "language_model", "transformer"];

/// The model types whose linear layers are stored as `[inputs, outputs]`.
const TRANSPOSED_TYPES: [&str; 2] = ["gpt2", "openai-gpt"];

/// The adapters of a model, by the name of the stored tensor that each one changes.
#[derive(Debug)]
pub(super) struct Adapters<'a>(BTreeMap<String, Adapter<'a>>);

/// The adapter of one linear layer (Hu et al. 2022, section 4.1).
#[derive(Debug)]
pub(super) struct Adapter<'a> {
    /// The matrix A, `[rank, inputs]`.
    down: &'a [f32],
    /// The matrix B, `[outputs, rank]`.
    up: &'a [f32],
    rank: usize,
    scale: f32,
    is_transposed: bool,
}

impl<'a> Adapters<'a> {
    /// Finds the tensor of each adapter. `config` is the base model's `config.json`.
    pub(super) fn new(
        description: &ModelDescription,
        parameters: &'a [f32],
        config: &Value,
        shards: &[Shard],
    ) -> Result<Self, String> {
        let Export::Adapters(export) = description.model.family().export(&description.data) else {
            return Err("the model has no adapters".to_owned());
        };
        let rank = export.lora.rank.max(1) as usize;
        let scale = (export.lora.alpha / rank as f64) as f32;
        let model_type = config.get("model_type").and_then(Value::as_str);
        let is_transposed = model_type.is_some_and(|name| TRANSPOSED_TYPES.contains(&name));
        let layout = description.layout();
        let values: BTreeMap<&str, &[f32]> = layout
            .tensors()
            .iter()
            .filter_map(|tensor| {
                Some((
                    tensor.name.strip_prefix(PREFIX)?,
                    parameters.get(tensor.offset..)?.get(..tensor.len())?,
                ))
            })
            .collect();
        let mut stored = BTreeMap::<_, Vec<_>>::new();
        for (name, shape) in shards.iter().flat_map(Shard::shapes) {
            stored.entry(without_wrappers(name)).or_default().push((name, shape));
        }
        let mut adapters = BTreeMap::new();
        let [down_suffix, up_suffix] = LORA_SUFFIXES;
        for (name, down) in &values {
            let Some(layer) = name.strip_suffix(down_suffix) else { continue };
            let up =
                values.get(format!("{layer}{up_suffix}").as_str()).copied().unwrap_or_default();
            let adapter = Adapter { down, up, rank, scale, is_transposed };
            match stored.get(&without_wrappers(&format!("{layer}.weight"))).map(Vec::as_slice) {
                Some(&[(name, shape)]) if shape == adapter.shape() => {
                    adapters.insert(name.to_owned(), adapter)
                }
                _ => {
                    return Err(format!(
                        "the base model does not store the layer {layer} under that name and size: load the adapter \
                         in PEFT, and call its merge_and_unload"
                    ));
                }
            };
        }
        Ok(Self(adapters))
    }

    /// Returns the adapter of a stored tensor, if it has one.
    pub(super) fn get(&self, tensor: &str) -> Option<&Adapter<'a>> {
        self.0.get(tensor)
    }
}

impl Adapter<'_> {
    /// Returns the shape of the stored tensor.
    fn shape(&self) -> [usize; 2] {
        let (inputs, outputs) = (self.down.len() / self.rank, self.up.len() / self.rank);
        if self.is_transposed { [inputs, outputs] } else { [outputs, inputs] }
    }

    /// Adds `scale * B A` to the values of the stored tensor.
    pub(super) fn add_to(&self, weights: &mut [f32]) {
        let inputs = (self.down.len() / self.rank).max(1);
        let outputs = self.up.len() / self.rank;
        let mut change = vec![0.0; inputs];
        for (output, factors) in self.up.chunks_exact(self.rank).enumerate() {
            change.fill(0.0);
            for (factor, row) in factors.iter().zip(self.down.chunks_exact(inputs)) {
                add_multiple(&mut change, (0, 1), *factor, row);
            }
            let places = if self.is_transposed { (output, outputs) } else { (output * inputs, 1) };
            add_multiple(weights, places, self.scale, &change);
        }
    }
}

/// Adds `factor * values` to every `step`-th element of `sums`, from `first` on. This crate is not optimised in the dev
/// profile, where a loop with iterators is several times slower.
fn add_multiple(sums: &mut [f32], (first, step): (usize, usize), factor: f32, values: &[f32]) {
    let (mut place, mut index, places, count) = (first, 0, sums.len(), values.len());
    while index < count && place < places {
        sums[place] += factor * values[index];
        place += step;
        index += 1;
    }
}

fn without_wrappers(name: &str) -> String {
    name.split('.').skip_while(|part| WRAPPERS.contains(part)).collect::<Vec<_>>().join(".")
}
