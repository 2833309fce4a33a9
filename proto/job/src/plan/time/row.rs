//! The time that one processor core needs for one row of each model family, from a count of operations.

use crate::family::LoraSpec;
use crate::family::graph::Graph;
use crate::spec::{DataSpec, JobSpec, ModelSpec};

/// Seconds per multiply-add in a product of large matrices, which corresponds to 50 GFLOP/s.
const MATRIX_STEP: f64 = 4e-11;

/// Seconds per multiply-add in small products, and in custom networks.
const SMALL_STEP: f64 = 2.5e-10;

/// The cost of an activation of a custom network, in multiply-adds.
const STEPS_PER_ACTIVATION: f64 = 4.0;

/// Seconds of overhead of one libtorch operation.
const OPERATION: f64 = 1e-5;

/// Seconds per attention score, logit or activation of a transformer. They dominate in narrow models.
const ELEMENT: f64 = 5e-9;

/// Seconds of overhead per row and block in a forward pass of the libtorch or transformers trainer. It was measured
/// with libtorch, on a GPT-2 of width 16.
const BLOCK: f64 = 1.2e-3;

/// Seconds per weight of a block, which is read from main memory for every row.
const WEIGHT: f64 = 2e-10;

/// Seconds per trained parameter to store, clip and add the gradient of one row of a transformer.
const CLIPPED_PARAMETER: f64 = 5e-9;

/// Seconds to pass one level of a tree, or to add a row to a histogram.
const TREE_STEP: f64 = 3e-9;

/// Seconds to parse, hash and store a text or picture apart from its contents, and to fetch it for a round.
const STORING: f64 = 2e-5;
const FETCHING: f64 = 6e-6;

/// Seconds to produce a token, to decode a value of a picture or array, and to parse a cell of a table.
const TOKEN: f64 = 1e-6;
const PIXEL: f64 = 2e-8;
const CELL: f64 = 2e-7;

/// Seconds to copy one input value into a batch.
const INPUT: f64 = 2e-9;

/// The seconds of the work on one row.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RowSeconds {
    /// Reading the row from its source, once.
    pub(super) reading: f64,
    /// The model's frozen layers, whose output a node keeps.
    pub(super) frozen: f64,
    /// The trainer's forward and backward pass through the other layers, for each use.
    pub(super) gradient: f64,
    /// The node's own work for each use, which neither a GPU nor more threads shorten.
    pub(super) handling: f64,
}

impl RowSeconds {
    /// Estimates a row with this many tokens, or else of full length, for a model with `parameters` trained parameters.
    pub(super) fn new(spec: &JobSpec, parameters: f64, tokens: Option<f64>) -> Self {
        let data = &spec.data;
        let inputs = (data.input_width() - count_skipped_inputs(data)) as f64;
        let cells = CELL * data.features.len() as f64;
        let tokens = data.text.as_ref().map(|text| tokens.unwrap_or(text.context.into()));
        let (reading, fetching) = match (tokens, spec.model.image()) {
            (Some(tokens), _) => (STORING + TOKEN * tokens + cells, FETCHING),
            (None, Some(_)) => (STORING + PIXEL * inputs, FETCHING),
            (None, None) => (CELL * (data.features.len() + 1) as f64 + PIXEL * inputs, 0.0),
        };
        let model = Self::of_model(spec, parameters, tokens);
        Self { reading, handling: model.handling + fetching + INPUT * inputs, ..model }
    }

    fn of_model(spec: &JobSpec, parameters: f64, tokens: Option<f64>) -> Self {
        if let Some(transformer) = Transformer::new(spec) {
            let skipped = count_skipped_inputs(&spec.data) * spec.data.output_width();
            return transformer.row_seconds(parameters - skipped as f64, tokens);
        }
        // A backward pass costs twice as much as a forward pass.
        let gradient = match &spec.model {
            ModelSpec::Graph(network) => return Self::of_graph(network),
            ModelSpec::Cnn(model) => {
                let blocks = model.shape().map(|shape| shape.blocks).unwrap_or_default();
                let products = blocks.iter().map(|block| {
                    (block.inputs * block.filters * block.convolved[0] * block.convolved[1]) as f64
                });
                let steps = products.sum::<f64>() * f64::from(model.kernel).powi(2);
                3.0 * (MATRIX_STEP * steps + SMALL_STEP * parameters)
            }
            ModelSpec::Trees(model) => {
                let levels =
                    f64::from(model.candidates.max(model.trees_per_round)) * f64::from(model.depth);
                TREE_STEP * levels * spec.data.output_width().max(1) as f64
            }
            // Only the weights of a record's own inputs are read in the first layer.
            ModelSpec::Mlp(model) if spec.data.has_words() => {
                let data = &spec.data;
                let width =
                    model.hidden.first().map_or(data.output_width(), |w| *w as usize) as f64;
                let upper = parameters - width * data.input_width() as f64;
                3.0 * (SMALL_STEP * width * data.max_nonzero_inputs() as f64 + MATRIX_STEP * upper)
            }
            _ => 3.0 * MATRIX_STEP * parameters,
        };
        Self { gradient, ..Self::default() }
    }

    fn of_graph(network: &Graph) -> Self {
        let [trained, frozen] = network.record_costs();
        // The frozen part computes one record at a time.
        let [forward, frozen] = [(trained, network.microbatch), (frozen, 1)].map(|(cost, rows)| {
            SMALL_STEP
                * (cost.multiply_adds as f64 + STEPS_PER_ACTIVATION * cost.activations as f64)
                + OPERATION * cost.operations as f64 / f64::from(rows)
        });
        Self { frozen, gradient: 3.0 * forward, ..Self::default() }
    }
}

/// Returns the inputs of a record that are zero, and that a model on words therefore does not read.
fn count_skipped_inputs(data: &DataSpec) -> usize {
    if data.has_words() {
        data.feature_width().saturating_sub(data.max_nonzero_inputs())
    } else {
        0
    }
}

/// The dimensions of a model that consists of transformer blocks.
struct Transformer<'a> {
    /// The number of blocks, their width, their feed-forward width and their heads.
    sizes: [u32; 4],
    /// The weights of all blocks together, if they do not follow from the sizes.
    weights: Option<f64>,
    /// The logits per token.
    logits: f64,
    /// The most tokens or image patches that attend to each other.
    positions: u32,
    /// The adapters; `None` if all weights are trained.
    lora: Option<&'a LoraSpec>,
    /// Whether the trainer keeps the output of the blocks before the first adapter.
    keeps_frozen: bool,
    /// The trainer's overhead per row and block, in seconds.
    overhead: f64,
}

impl<'a> Transformer<'a> {
    fn new(spec: &'a JobSpec) -> Option<Self> {
        let text = spec.data.text.as_ref();
        let usual = |sizes| Self {
            sizes,
            weights: None,
            logits: 0.0,
            positions: text.map_or(0, |text| text.context),
            lora: None,
            keeps_frozen: true,
            overhead: BLOCK,
        };
        Some(match &spec.model {
            ModelSpec::Decoder(model) => Self {
                logits: text?.vocabulary().into(),
                ..usual([model.layers, model.width, model.hidden, model.heads])
            },
            ModelSpec::Encoder(model) => Self {
                logits: model.masking.unwrap_or(0.0) * f64::from(model.vocabulary),
                positions: model.positions,
                lora: model.lora.as_ref(),
                // The built-in trainer computes single texts on a base.
                overhead: if model.lora.is_some() && !model.pairs { OPERATION } else { BLOCK },
                ..usual([model.layers, model.width, model.hidden, model.heads])
            },
            ModelSpec::Pretrained(model) => {
                let base = &model.resolved.network;
                let tables = if base.tied { 1.0 } else { 2.0 };
                let embeddings = tables * f64::from(base.vocabulary) * f64::from(base.width);
                Self {
                    weights: Some(base.parameter_count() as f64 - embeddings),
                    logits: base.vocabulary.into(),
                    lora: Some(&model.lora),
                    ..usual([base.layers, base.width, base.hidden, base.heads])
                }
            }
            ModelSpec::Transformers(model) => {
                let base = &model.resolved.architecture;
                Self {
                    weights: Some(base.linear_parameters as f64),
                    logits: if base.task.has_head() { 0.0 } else { base.vocabulary.into() },
                    positions: base.positions,
                    lora: Some(&model.lora),
                    keeps_frozen: model.trains_head_alone(),
                    ..usual([base.layers, base.width, base.hidden, base.heads])
                }
            }
            _ => return None,
        })
    }

    fn row_seconds(&self, parameters: f64, tokens: Option<f64>) -> RowSeconds {
        let [layers, width, hidden, heads] = self.sizes.map(f64::from);
        let tokens = tokens.unwrap_or(self.positions.into());
        let attended = tokens.min(self.positions.into());
        let weights = self.weights.map_or(width * (4.0 * width + 2.0 * hidden), |all| all / layers);
        let per_token = MATRIX_STEP * (weights + 2.0 * width * attended)
            + ELEMENT * (heads * attended + 4.0 * width + hidden);
        let block = self.overhead + WEIGHT * weights + tokens * per_token;
        let trained = self.lora.map_or(layers, |lora| lora.blocks(self.sizes[0]).len() as f64);
        let frozen = (layers - trained) * block;
        if trained == 0.0 {
            return RowSeconds {
                frozen,
                handling: 3.0 * SMALL_STEP * parameters,
                ..RowSeconds::default()
            };
        }
        let forward = trained * block + tokens * self.logits * (MATRIX_STEP * width + ELEMENT);
        // A frozen base needs no gradients of its weights.
        let passes = if self.lora.is_some() { 2.0 } else { 3.0 };
        let gradient = passes * forward + CLIPPED_PARAMETER * parameters;
        if self.keeps_frozen {
            RowSeconds { frozen, gradient, ..RowSeconds::default() }
        } else {
            RowSeconds { gradient: frozen + gradient, ..RowSeconds::default() }
        }
    }
}
