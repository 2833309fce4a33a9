//! How the recipe differs for a private job on long plain texts. The constants were chosen by the median agency's perplexity.
//!
//! It uses only the job's settings, the cards and the declared counts, which are public.

use crate::data::text_length::{CHARACTERS_PER_TOKEN, TextKind, windows_per_unit};
use crate::spec::derived_defaults::reading;
use crate::spec::{JobSpec, WrittenJob};

/// The learning rate as a share of that for short texts. A base already predicts prose well, so large steps do more harm than good.
const RATE_SHARE: f64 = 0.3;

/// The rounds at full signal. With few passes, fewer and larger rounds leave less noise.
pub(super) const ROUNDS: f64 = 80.0;

/// Longer texts do not lower the passes below this number, under which the noise grows steeply.
const MIN_PASSES: f64 = 4.0;

/// An agency counts at most as much as this many agencies of median size.
const MAX_WEIGHT_IN_MEDIANS: u64 = 2;

/// The lowest default of `training.max_agency_weight`. A majority of tiny agencies would otherwise leave no signal.
const MIN_WEIGHT_LIMIT: u64 = 256;

/// What is publicly known about a job's documents.
#[derive(Debug, Clone, Copy)]
pub(super) struct Corpus {
    /// The tokens that a round may read of one text, as a multiple of the context of short texts.
    length: f64,
    /// The mean weight of a record under the default limit, or under the job's if that is lower.
    pub(super) balanced_weight: f64,
    /// The mean weight of a record in this job.
    pub(super) actual_weight: f64,
}

impl Corpus {
    /// Returns `None` unless the job gets the recipe for documents.
    pub(super) fn new(job: &JobSpec, written: &WrittenJob, declared: &[u64]) -> Option<Self> {
        let length = document_length(written)?;
        let limit = job.training.max_agency_weight.unwrap_or(u64::MAX);
        let total = |limit: u64| {
            declared.iter().map(|count| limit.min(*count) as f64).sum::<f64>().max(1.0)
        };
        Some(Self {
            length,
            balanced_weight: total(limit.min(default_weight_limit(declared))) / total(u64::MAX),
            actual_weight: total(limit) / total(u64::MAX),
        })
    }

    /// Lowers the passes that short texts would get. More windows strengthen a text's gradient, as more passes weaken the
    /// noise, and the work is their product.
    pub(super) fn shorten_passes(self, passes: f64) -> f64 {
        (passes / self.length.sqrt()).round().max(MIN_PASSES).min(passes)
    }

    /// Returns the learning rate as a share of that for short texts. It is lower if large agencies keep more than the default
    /// weight, because their steps then cost the others more.
    pub(super) fn rate_share(self) -> f64 {
        RATE_SHARE * self.balanced_weight / self.actual_weight
    }
}

impl WrittenJob {
    /// Gives a job with `passes` the windows and the recipe for texts whose public length is `characters`, if they are long
    /// and the job has left its windows open.
    pub fn apply_text_length(&mut self, characters: u32) {
        let Some(text) = &self.data.text else { return };
        let windows = characters.div_ceil(CHARACTERS_PER_TOKEN).div_ceil(text.context.max(1));
        let is_open = self.data.max_windows_per_text.is_none()
            && reading::windows_per_text(&self.outline(), self, &[]).is_some();
        if is_open && self.recipe().is_some() && TextKind::Document.is_long(characters) {
            self.data.max_windows_per_text =
                Some(windows_per_unit(windows, self.data.person_column.is_some()));
        }
    }
}

/// Returns the tokens that a round may read of one text, as a multiple of the context of short texts, if the recipe trains on
/// long plain texts with noise. The default of `data.max_windows_per_text` does not count, because it is large for a small table
/// of short texts too.
pub(in crate::spec) fn document_length(written: &WrittenJob) -> Option<f64> {
    let data = &written.data;
    let texts_per_unit = windows_per_unit(1, data.person_column.is_some());
    let windows = data.max_windows_per_text.unwrap_or(1).div_ceil(texts_per_unit);
    let tokens = f64::from(windows) * f64::from(data.text.as_ref()?.context);
    let length = tokens / f64::from(TextKind::Document.short_context());
    let trains = written.recipe().is_some() && !written.only_evaluates();
    (trains && written.is_private() && data.has_documents() && length >= 2.0).then_some(length)
}

/// Sets the default of `training.max_agency_weight` for documents, if an agency exceeds it.
pub(in crate::spec) fn weight_agencies(job: &mut JobSpec, written: &WrittenJob, declared: &[u64]) {
    let limit = default_weight_limit(declared);
    let is_exceeded = declared.iter().any(|count| *count > limit);
    if is_exceeded && document_length(written).is_some() {
        job.training.max_agency_weight.get_or_insert(limit);
    }
}

fn default_weight_limit(declared: &[u64]) -> u64 {
    let mut counts = declared.to_vec();
    counts.sort_unstable();
    let median = counts.get(counts.len() / 2).copied().unwrap_or(0);
    median.saturating_mul(MAX_WEIGHT_IN_MEDIANS).max(MIN_WEIGHT_LIMIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNEQUAL: [u64; 9] = [2330, 963, 844, 239, 134, 92, 80, 52, 39];

    /// A private job on a base as wide as the reference, with these keys in `[data]` and `[training]`.
    fn parse(context: u32, data: &str, training: &str) -> WrittenJob {
        let job = include_str!("../../family/transformers/llama-8b.toml")
            .replace("[data.text]", &format!("passes = 'auto'\n[data]\n{data}\n[data.text]"))
            .replace("context = 2048", &format!("context = {context}"))
            .replace("rounds = 10\nlearning_rate = 0.001", training)
            .replace(
                "mode = \"none\"",
                "mode = 'record'\nepsilon = 8.0\ndelta = 1e-6\n[evaluation]",
            )
            .replace("rank = 8", "rank = 1")
            .replace("width = 4096", "width = 128");
        // An aggregator receives the job without its open settings.
        WrittenJob::from_toml(&WrittenJob::from_toml(&job).unwrap().to_toml().unwrap()).unwrap()
    }

    /// Returns the passes, the rounds, the learning rate and the limit on weights.
    fn resolve(job: &WrittenJob, declared: &[u64]) -> (f64, u32, f32, Option<u64>) {
        let JobSpec { training, privacy, .. } = job.resolve(declared);
        let passes = (f64::from(training.rounds) * privacy.sampling_rate).round();
        (passes, training.rounds, training.learning_rate, training.max_agency_weight)
    }

    #[test]
    fn documents_get_fewer_passes_smaller_steps_and_limited_weights() {
        for (context, windows) in [(512, 8), (256, 16)] {
            let job = parse(context, &format!("max_windows_per_text = {windows}"), "");
            assert_eq!(resolve(&job, &UNEQUAL), (4.0, 31, 0.000_92, Some(268)));
        }
        let job = parse(512, "max_windows_per_text = 2", "");
        assert_eq!(resolve(&job, &[4000; 3]), (8.0, 80, 0.0015, None));
        assert_eq!(resolve(&job, &[5, 5, 4000]).3, Some(256));
    }

    #[test]
    fn short_texts_keep_their_recipe_even_with_many_default_windows() {
        let job = parse(256, "", "");
        assert_eq!(resolve(&job, &UNEQUAL), (16.0, 89, 0.0036, None));
        assert_eq!(resolve(&job, &[10, 10, 380]), (16.0, 26, 0.0027, None));
    }

    #[test]
    fn a_public_length_changes_only_a_job_on_long_texts_with_open_windows() {
        for (data, characters, expected) in [
            ("", 16_000, "max_windows_per_text = 16"),
            ("", 1000, ""),
            ("max_windows_per_text = 2", 16_000, "max_windows_per_text = 2"),
        ] {
            let mut job = parse(256, data, "");
            job.apply_text_length(characters);
            let expected = parse(256, expected, "").resolve(&UNEQUAL);
            assert_eq!(job.resolve(&UNEQUAL), expected);
        }
    }

    #[test]
    fn a_job_without_the_limit_takes_smaller_steps() {
        let windows = "max_windows_per_text = 8";
        let unlimited = parse(512, windows, "max_agency_weight = 9999");
        assert_eq!(resolve(&unlimited, &UNEQUAL), (4.0, 31, 0.000_28, Some(9999)));
    }
}
