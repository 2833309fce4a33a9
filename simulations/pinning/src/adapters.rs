//! Fills in the LoRA settings that a job omits. The values come from `tributary_job::spec::recipe`; this module supplies the
//! size of the base's weights.

use toml::{Table, Value};
use tributary_hub_client::{Model, list_weight_files};
use tributary_job::family::LoraTarget;
use tributary_job::spec::recipe::{self, BaseSize};
use tributary_training::checkpoint::Checkpoint;

/// The rank in a job without `passes`, and that of a language model with differential privacy in such a job.
const RANK_WITHOUT_RECIPE: u32 = 8;
const PRIVATE_RANK_WITHOUT_RECIPE: u32 = 1;

/// The recipe's learning rate still works with an alpha that differs from the recipe's by this factor.
const ALPHA_TOLERANCE: f64 = 3.0;

/// The standard deviation with which transformers initialises most models.
const USUAL_WEIGHT_SIZE: f64 = 0.02;

/// The settings of a job that decide the defaults of its adapters.
#[derive(Debug, Clone, Copy)]
pub(super) struct AdapterDefaults {
    pub is_private: bool,
    /// Whether the job has `passes`.
    has_recipe: bool,
    has_learning_rate: bool,
}

impl AdapterDefaults {
    pub(super) fn new(job: &Table) -> Self {
        let mode = job.get("privacy").and_then(|privacy| privacy.get("mode")?.as_str());
        let training = |key| job.get("training").and_then(|training| training.get(key));
        let only_evaluates = training("rounds").and_then(Value::as_integer) == Some(0);
        Self {
            is_private: mode.is_some_and(|mode| mode != "none"),
            has_recipe: job.contains_key("passes")
                && training("local").is_none()
                && !only_evaluates,
            has_learning_rate: training("learning_rate").is_some(),
        }
    }

    /// Completes `model.lora` for a language model, and warns if a given alpha does not suit the recipe's learning rate.
    pub(super) fn fill_language_model(
        self,
        section: &mut Table,
        (model, size): (&Model, BaseSize),
        on_note: &mut dyn FnMut(&str),
    ) -> Result<(), String> {
        if !self.has_recipe {
            let rank =
                if self.is_private { PRIVATE_RANK_WITHOUT_RECIPE } else { RANK_WITHOUT_RECIPE };
            return fill(section, rank, twice_the_rank).map(drop);
        }
        let weight_size = weight_size(model, on_note)?;
        let suited = |rank| recipe::alpha(rank, size, weight_size);
        let (rank, alpha) = fill(section, recipe::rank(size), suited)?;
        let factor = alpha / suited(rank);
        if !self.has_learning_rate && factor.max(factor.recip()) > ALPHA_TOLERANCE {
            // A step grows with alpha times the square of the rate.
            on_note(&format!(
                "the adapters have alpha {alpha}, but the default learning rate suits an alpha of {} on this base: set \
                 training.learning_rate to about {:.2} times its default",
                suited(rank),
                factor.sqrt().recip()
            ));
        }
        Ok(())
    }
}

/// Completes `model.lora` for a classifier.
pub(super) fn fill_classifier(section: &mut Table) -> Result<(), String> {
    fill(section, RANK_WITHOUT_RECIPE, twice_the_rank).map(drop)
}

fn twice_the_rank(rank: u32) -> f64 {
    2.0 * f64::from(rank)
}

/// Returns the rank and alpha that the section then has. The job's parser reports invalid ones later.
fn fill(
    section: &mut Table,
    default_rank: u32,
    default_alpha: impl Fn(u32) -> f64,
) -> Result<(u32, f64), String> {
    let lora = section.entry("lora").or_insert_with(|| Table::new().into());
    let lora = lora.as_table_mut().ok_or("model.lora: must be a section, such as { rank = 8 }")?;
    let rank = lora.entry("rank").or_insert(default_rank.into());
    let rank = rank.clone().try_into().unwrap_or(default_rank);
    let alpha = lora.entry("alpha").or_insert(default_alpha(rank).into());
    let alpha = alpha.clone().try_into().unwrap_or(default_alpha(rank));
    let all_targets =
        || Value::try_from(LoraTarget::ALL.to_vec()).unwrap_or_else(|_| Value::Array(Vec::new()));
    lora.entry("targets").or_insert_with(all_targets);
    Ok((rank, alpha))
}

fn weight_size(model: &Model, on_note: &mut dyn FnMut(&str)) -> Result<f64, String> {
    let names = list_weight_files(&model.folder).map_err(|error| error.to_string())?;
    let paths: Vec<_> = names.iter().map(|name| model.folder.join(name)).collect();
    let measured = Checkpoint::open(&paths)?.median_weight_size()?.filter(|size| *size > 0.0);
    Ok(measured.unwrap_or_else(|| {
        on_note(&format!(
            "the size of the base's weights cannot be measured, so the default alpha assumes {USUAL_WEIGHT_SIZE}: check it in \
             a simulation"
        ));
        USUAL_WEIGHT_SIZE
    }))
}
