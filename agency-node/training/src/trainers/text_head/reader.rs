//! Turns rows of tokens into the head's inputs: it has an encoder compute their windows, and caches the features.

use std::sync::{Arc, Mutex, PoisonError};

use tributary_data::language::labelled::LabelledTokenizer;
use tributary_data::{Assets, PADDING};
use tributary_job::spec::{DEFAULT_EMBEDDING_NORM, DataSpec, ModelSpec, TargetSpec};

use super::features::{EncodedText, FeatureMap, Features, is_name};
use crate::batch::Rows;
use crate::built_in::read_text;
use crate::cache::RecordCache;
use crate::trainer::{Trainer, TrainerError};

/// The most tokens, with padding, whose states are in memory at once.
const TOKENS_PER_CALL: usize = 8192;

/// The features of one job's texts.
pub(super) struct Reader {
    /// Equal for readers that compute the same features.
    pub(super) identity: String,
    map: FeatureMap,
    pub(super) context: usize,
    vocabulary: usize,
    /// The numbers of special tokens before and after a text, which each of its windows repeats.
    frame: [usize; 2],
    pub(super) cache: RecordCache<Vec<u32>, Features>,
}

impl Reader {
    pub(super) fn open(
        encoder: &mut (impl Trainer + ?Sized),
        (model, data): (&ModelSpec, &DataSpec),
        assets: &Assets,
    ) -> Result<Arc<Self>, String> {
        // The description may come from a model file.
        model.validate().map_err(|error| error.to_string())?;
        let (Some(settings), Some(shape), Some(text)) =
            (model.text_features(), model.state_shape(), &data.text)
        else {
            return Err("model.text_features needs a column of texts: set data.text".to_owned());
        };
        let tokenizer = LabelledTokenizer::open(text, assets).map_err(|error| error.to_string())?;
        let (frame, window) =
            (tokenizer.frame_lengths(), text.context.min(shape.positions) as usize);
        if window <= frame[0] + frame[1] {
            return Err(
                "the tokenizer's special tokens leave no room for a text: raise data.text.context"
                    .to_owned(),
            );
        }
        let map = FeatureMap {
            settings,
            pooling: model.pooling(),
            norm: model.head_input_norm().unwrap_or(DEFAULT_EMBEDDING_NORM),
            width: shape.width as usize,
            window,
            names: Vec::new(),
        };
        let (context, vocabulary) = (text.context as usize, text.vocabulary() as usize);
        let identity = identify(encoder.name(), model, data);
        let mut reader =
            Self { identity, map, context, vocabulary, frame, cache: RecordCache::default() };
        let names = focus_names(model, data).into_iter();
        for tokens in names.filter_map(|name| tokenizer.encode(&name.replace('_', " "))) {
            for name in reader.encode(encoder, &[tokens]).map_err(|error| error.to_string())? {
                let mean = reader.map.pool(&name, |_| 1.0);
                reader.map.names.push(mean);
            }
        }
        Ok(Arc::new(reader))
    }

    /// Like [`Self::open`], but returns the last result again if it computes the same features.
    pub(super) fn open_shared(
        encoder: &mut (impl Trainer + ?Sized),
        (model, data): (&ModelSpec, &DataSpec),
        assets: &Assets,
    ) -> Result<Arc<Self>, String> {
        static LAST: Mutex<Option<Arc<Reader>>> = Mutex::new(None);
        let identity = identify(encoder.name(), model, data);
        let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(reader) = last.as_ref().filter(|reader| reader.identity == identity) {
            return Ok(reader.clone());
        }
        let reader = Self::open(encoder, (model, data), assets)?;
        *last = Some(reader.clone());
        Ok(reader)
    }

    pub(super) fn width(&self) -> usize {
        self.map.width + self.map.settings.buckets as usize
    }

    /// Returns `[rows, width]`. A row that is no valid text gets NaN.
    pub(super) fn read(
        &self,
        encoder: &mut (impl Trainer + ?Sized),
        rows: Rows<'_>,
        writes_cache: bool,
    ) -> Result<Vec<f32>, TrainerError> {
        let mut inputs = vec![f32::NAN; rows.len() * self.width()];
        let (mut uncached, mut targets) = (Vec::new(), Vec::new());
        for (row, target) in
            rows.values().chunks_exact(rows.width()).zip(inputs.chunks_exact_mut(self.width()))
        {
            if let Some(tokens) = read_text(row, self.vocabulary)
                && self.cache.get(&tokens, |features| features.write_to(target)).is_none()
            {
                uncached.push(tokens);
                targets.push(target);
            }
        }
        let per_call = TOKENS_PER_CALL.div_ceil(self.context);
        for (texts, targets) in uncached.chunks(per_call).zip(targets.chunks_mut(per_call)) {
            for ((encoded, tokens), target) in
                self.encode(encoder, texts)?.iter().zip(texts).zip(targets)
            {
                let features = self.map.compute(encoded);
                features.write_to(target);
                if writes_cache {
                    let bytes = features.bytes() + size_of_val(&tokens[..]);
                    self.cache.insert(tokens.clone(), features, bytes);
                }
            }
        }
        Ok(inputs)
    }

    fn encode(
        &self,
        encoder: &mut (impl Trainer + ?Sized),
        texts: &[Vec<u32>],
    ) -> Result<Vec<EncodedText>, TrainerError> {
        let (mut rows, mut encoded) = (Vec::new(), Vec::new());
        for text in texts {
            let tokens = self.join_windows(text);
            rows.extend(tokens.iter().map(|token| *token as f32));
            rows.resize(rows.len().next_multiple_of(self.map.window), PADDING);
            encoded.push(EncodedText { tokens, ..EncodedText::default() });
        }
        let states = encoder.token_states(Rows::new(&rows, self.map.window)?)?;
        let mut rest = &states[..];
        for text in &mut encoded {
            let Some(own) = rest.split_off(..text.tokens.len() * self.map.width) else {
                let message = "the encoder returned too few token states".to_owned();
                return Err(TrainerError::Backend { trainer: encoder.name(), message });
            };
            text.states = own.to_vec();
        }
        Ok(encoded)
    }

    /// Returns the tokens of a text's windows, all of which but the last are full.
    fn join_windows(&self, tokens: &[u32]) -> Vec<u32> {
        if tokens.len() <= self.map.window {
            return tokens.to_vec();
        }
        let (before, rest) = tokens.split_at(self.frame[0]);
        let (body, after) = rest.split_at(rest.len() - self.frame[1]);
        let parts = body.chunks(self.map.window - before.len() - after.len());
        parts.flat_map(|part| [before, part, after].concat()).collect()
    }
}

/// Returns the titles or names of the classes on which the features focus.
fn focus_names(model: &ModelSpec, data: &DataSpec) -> Vec<String> {
    let has_focus = model.text_features().is_some_and(|settings| settings.name_focus > 0.0);
    let is_used = has_focus && data.label.has_telling_titles();
    let targets = data.label.targets();
    let titles = targets.iter().filter(|_| is_used).flat_map(TargetSpec::output_titles);
    titles.filter(|title| is_name(title)).map(str::to_owned).collect()
}

fn identify(trainer: &str, model: &ModelSpec, data: &DataSpec) -> String {
    let text = data.text.as_ref().map(|text| (text.context, &text.tokenizer));
    format!("{trainer} {model:?} {text:?} {:?}", focus_names(model, data))
}
