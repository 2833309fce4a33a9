//! Reports each task of a classifier: its labels, the models' scores, and the gain.

use tributary_job::spec::DataSpec;
use tributary_model_files::adapted_classifier::{ByModel, Calibration, TaskRow, TaskTable};
use tributary_training::alone::own::shared_outputs;
use tributary_training::scoring::gain::Gain;
use tributary_training::scoring::parts::Scores;
use tributary_training::scoring::tasks::metric;

/// The scores of those models that were tested.
#[derive(Debug, Default)]
pub(crate) struct Models {
    pub shared: Option<Scores>,
    pub alone: Option<Scores>,
    pub adapted: Option<Scores>,
}

impl Models {
    /// Returns the table for the tasks of `data`. `shared` is the shared model's data, and `labels` has the agency's training
    /// labels `[records, tasks]`.
    pub fn table(&self, data: &DataSpec, shared: &DataSpec, labels: &[f32]) -> TaskTable {
        let (tasks, targets) = (data.label.tasks(), data.label.targets());
        let is_shared: Vec<bool> =
            shared_outputs(&data.label, shared).iter().map(|outputs| !outputs.is_empty()).collect();
        let (mut table, is_predicted) = (TaskTable::default(), data.predicted_tasks());
        for (index, task) in tasks.iter().enumerate() {
            // A model with a single label has its scores at the top level.
            let select = |scores: &Scores| scores.tasks.get(index).unwrap_or(scores).clone();
            let own = labels.iter().skip(index).step_by(tasks.len());
            let any = self.adapted.as_ref().or(self.shared.as_ref());
            table.tasks.push(TaskRow {
                name: task.name.clone(),
                target: targets[task.target].column.clone(),
                labels: Some(own.clone().filter(|label| !label.is_nan()).count()),
                cases: task.is_yes_or_no().then(|| own.filter(|label| **label == 1.0).count()),
                test_labels: any.map(|scores| select(scores).whole.records),
                ..self.row(select, task.is_yes_or_no(), [is_shared[index], is_predicted[index]])
            });
        }
        let mean = |of_shared: bool, name: &str| {
            let is_member = |index: usize| is_predicted[index] && is_shared[index] == of_shared;
            let members: Vec<usize> = (0..tasks.len()).filter(|index| is_member(*index)).collect();
            let has_auc = members.iter().any(|index| tasks[*index].is_yes_or_no());
            let row =
                self.row(|scores| scores.mean_of_tasks(is_member), has_auc, [of_shared, true]);
            let is_scored = members.len() > 1 && row.shared.or(row.adapted).is_some();
            is_scored.then(|| TaskRow { name: name.to_owned(), ..row })
        };
        if tasks.len() > 1 {
            table.mean = mean(true, "mean of the shared tasks");
            table.mean_of_new = mean(false, "mean of the new tasks");
        }
        table
    }

    /// Restricts each model's means to the tasks that the model of `data` predicts.
    pub fn on_predicted_tasks(self, data: &DataSpec) -> Self {
        if data.unoffered_targets.is_empty() {
            return self;
        }
        let is_predicted = data.predicted_tasks();
        let restrict =
            |scores: Option<Scores>| Some(scores?.mean_of_tasks(|task| is_predicted[task]));
        Self {
            shared: restrict(self.shared),
            alone: restrict(self.alone),
            adapted: restrict(self.adapted),
        }
    }

    /// Returns a row with the scores that `select` takes from each model. The flags say whether the shared model, and an adapted
    /// one, predict those tasks.
    fn row(
        &self,
        select: impl Fn(&Scores) -> Scores,
        has_auc: bool,
        [is_shared, is_adapted]: [bool; 2],
    ) -> TaskRow {
        let select = |scores: &Scores| {
            let mut scores = select(scores);
            // An undefined AUC must not give way to an accuracy.
            let all = scores.parts.iter_mut().chain([&mut scores.whole]);
            all.filter(|_| has_auc).for_each(|part| part.accuracy = None);
            scores
        };
        let models = [
            self.shared.as_ref().filter(|_| is_shared),
            self.alone.as_ref(),
            self.adapted.as_ref().filter(|_| is_adapted),
        ];
        let [shared, alone, adapted] = models.map(|scores| scores.map(select));
        let pair = adapted.as_ref().or(shared.as_ref()).zip(alone.as_ref());
        let gain = pair.and_then(|(model, alone)| Gain::in_task(model, alone));
        let calibration = compare_calibration([&shared, &alone, &adapted].map(Option::as_ref));
        let score = |scores: Option<Scores>| metric(&scores?.whole);
        TaskRow {
            metric: if has_auc { "AUC" } else { "accuracy" },
            shared: score(shared),
            alone: score(alone),
            adapted: score(adapted),
            gain: gain.map(|gain| gain.value),
            interval: gain.and_then(|gain| gain.interval),
            verdict: gain.map(|gain| gain.verdict.name()),
            calibration,
            ..TaskRow::default()
        }
    }
}

/// Collects the rates and the losses of the shared model, the agency alone and the adapted model.
fn compare_calibration(models: [Option<&Scores>; 3]) -> Calibration {
    let by_model = |number: fn(&Scores) -> Option<f64>| {
        let [shared, alone, adapted] = models.map(|scores| number(scores?));
        ByModel { shared, alone, adapted }
    };
    Calibration {
        observed: models.into_iter().find_map(|scores| Some(scores?.rates?.observed)),
        predicted: by_model(|scores| Some(scores.rates?.predicted)),
        loss: by_model(|scores| scores.whole.log_loss),
    }
}
