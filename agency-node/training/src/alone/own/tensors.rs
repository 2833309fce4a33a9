//! Converts an agency's own model to named lists of numbers, and back.

use std::collections::BTreeMap;

use tributary_job::spec::DataSpec;

use super::features::{Features, min_width};
use super::{OwnModel, list_tasks};
use crate::alone::regression::Layer;

/// Lists of numbers by name.
pub type Tensors = BTreeMap<String, Vec<f32>>;

/// The names of the factors of the scores that are inputs.
const SCORE_FACTORS: [&str; 3] = ["factors.shared", "factors.titles", "factors.tasks"];

impl OwnModel {
    /// Returns everything that the model has learned.
    #[must_use]
    pub fn to_tensors(&self) -> Tensors {
        let mut tensors = Tensors::new();
        let mut add = |name: &str, values: &[f32]| tensors.insert(name.to_owned(), values.to_vec());
        add("weight", &[self.weight]);
        add("factors.inputs", &self.features.factors);
        add("means", &self.features.means);
        SCORE_FACTORS.iter().zip(&self.factors).for_each(|(name, values)| _ = add(name, values));
        for (index, task) in self.tasks.iter().enumerate() {
            let Some(Layer { weights, biases }) = &task.layer else { continue };
            let classes: Vec<f32> = task.classes.iter().map(|class| *class as f32).collect();
            add(&format!("tasks.{index}.reads_tasks"), &[f32::from(task.is_poorly_labelled)]);
            add(&format!("tasks.{index}.classes"), &classes);
            add(&format!("tasks.{index}.weights"), weights);
            add(&format!("tasks.{index}.biases"), biases);
            if !task.evidence.is_empty() {
                add(&format!("tasks.{index}.evidence"), &task.evidence);
            }
        }
        tensors
    }

    /// Restores a model from [`Self::to_tensors`] and the arguments of [`Self::fit`]. Returns `None` if they do not agree.
    #[must_use]
    pub fn from_tensors(data: &DataSpec, shared: &DataSpec, mut tensors: Tensors) -> Option<Self> {
        if data.label.targets().is_empty() || tensors.values().flatten().any(|v| !v.is_finite()) {
            return None;
        }
        let mut take = |name: &str| tensors.remove(name);
        let (weight, inputs, means) =
            (*take("weight")?.first()?, take("factors.inputs")?, take("means")?);
        let factors = [take(SCORE_FACTORS[0])?, take(SCORE_FACTORS[1])?, take(SCORE_FACTORS[2])?];
        let has_outputs = factors[1..].iter().all(|all| all.len() == data.output_width());
        if inputs.len() != means.len() || inputs.len() < min_width(data) || !has_outputs {
            return None;
        }
        let shared = Some(shared).filter(|_| !factors[0].is_empty());
        let (features, mut tasks) = (Features::new(data, inputs, means), list_tasks(data, shared));
        for (index, task) in tasks.iter_mut().enumerate() {
            let mut take = |part: &str| take(&format!("tasks.{index}.{part}"));
            let Some(weights) = take("weights") else { continue };
            task.is_poorly_labelled = take("reads_tasks")? == [1.0];
            task.classes = take("classes")?.into_iter().map(|class| class as u32).collect();
            let is_ordered = task.classes.is_sorted_by(|a, b| a < b);
            if !is_ordered || task.task.is_yes_or_no() != task.classes.is_empty() {
                return None;
            }
            let (biases, width) = (take("biases")?, task.width(features.width(), &factors));
            if biases.len() != task.outputs() || weights.len() != width * biases.len() {
                return None;
            }
            if let Some(evidence) = take("evidence") {
                let are_shares = evidence.iter().all(|share| (0.0..=1.0).contains(share));
                if evidence.len() != task.shared.len() || !are_shares {
                    return None;
                }
                task.evidence = evidence;
            }
            task.layer = Some(Layer { weights, biases });
        }
        let has_shared = tasks.iter().all(|task| task.shared.end <= factors[0].len());
        (has_shared && tensors.is_empty()).then_some(Self { features, weight, factors, tasks })
    }
}
