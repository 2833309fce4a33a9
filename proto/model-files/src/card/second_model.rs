//! The comparison with the second model that an evaluation scored on the same records: a pretrained base, the model that the
//! job started from, or another job's model.

use serde::{Deserialize, Serialize};
use tributary_job::evaluation::{Interval, LOSS_CAP};
use tributary_job::{Job, LabelScale, ModelState};
use tributary_render::{Section, Table};

use super::figure::Figure;
use super::metrics::{LOSSES, Quality, figures_of, format_with_margin};
use super::per_record::{BITS_PER_TOKEN, cap_warning};
use super::{ModelCard, Tasks};

/// One metric of the second model, measured on the same records as the model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BaseFigure {
    /// The name of the model's [`Figure`].
    pub name: String,
    /// The second model's value, with its 95 % interval.
    pub base: Interval,
    /// The model's value minus the second model's, with its 95 % interval.
    pub difference: Interval,
    /// For a paired difference in loss, the wider estimate that also holds if noise hides a few records on which the models differ
    /// much.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cautious_difference: Option<Interval>,
}

impl BaseFigure {
    /// Returns the difference as far as both estimates agree on it, from which every verdict follows.
    pub(super) fn certain_difference(&self) -> Interval {
        let (own, cautious) =
            (self.difference, self.cautious_difference.unwrap_or(self.difference));
        Interval {
            value: own.value,
            low: own.low.min(cautious.low),
            high: own.high.max(cautious.high),
        }
    }

    /// Returns a clause if the difference looks clear only as long as noise hides no large ones.
    pub(super) fn doubt(&self) -> Option<String> {
        let is_clear = |interval: Interval| interval.low > 0.0 || interval.high < 0.0;
        let cautious = self.cautious_difference?;
        (is_clear(self.difference) && !is_clear(self.certain_difference())).then(|| {
            format!(
                "noise could hide a few records on which the models differ much, and the difference that allows for them, {}, \
                 does not show which model is better",
                format_with_margin(&cautious)
            )
        })
    }
}

/// A second model other than the pretrained base without adapters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecondModel {
    /// The model that the job started from.
    Start,
    /// The model of the job with this hash.
    Job(String),
}

impl SecondModel {
    pub(super) fn from_job(job: &Job) -> Option<Self> {
        let other = job.spec().compared_with.as_ref().map(|other| Self::Job(other.job.clone()));
        other.or(job.spec().scores_start().then_some(Self::Start))
    }
}

impl ModelCard {
    /// Returns the warning that the evaluation shows a higher loss than that of the model that the job started from.
    #[must_use]
    pub fn worse_than_start(&self) -> Option<String> {
        self.quality.as_ref()?.worse_than_start()
    }
}

impl Quality {
    /// See [`ModelCard::worse_than_start`].
    pub(super) fn worse_than_start(&self) -> Option<String> {
        let loss = self.loss_of_second().filter(|loss| loss.certain_difference().low > 0.0)?;
        (self.second_model == Some(SecondModel::Start)).then(|| {
            format!(
                "The model is worse than the model that it started from: on held-out records, its {} is higher by {}.",
                loss.name.replace('_', " "),
                format_with_margin(&loss.difference)
            )
        })
    }

    /// Returns the card's section that compares the two models; `None` if no second model was scored. Verification compares
    /// stored cards with this text.
    pub(super) fn second_model_section(&self) -> Option<Section> {
        let loss = self.loss_of_second()?;
        let (other, subject) = match &self.second_model {
            None => ("base", "The pretrained model without any adapters".to_owned()),
            Some(SecondModel::Start) => {
                ("starting", "The model that training started from".to_owned())
            }
            Some(SecondModel::Job(hash)) => ("other", format!("The model of job {hash:.12}")),
        };
        let verdict = match (loss.certain_difference(), &self.second_model) {
            (Interval { high, .. }, None) if high < 0.0 => "Tuning lowered the loss.",
            (Interval { low, .. }, None) if low > 0.0 => {
                "Tuning raised the loss: the base is better on these records."
            }
            (_, None) => "The evaluation does not show that tuning changed the loss.",
            (Interval { high, .. }, _) if high < 0.0 => "This model has the lower loss.",
            (Interval { low, .. }, _) if low > 0.0 => "This model has the higher loss.",
            _ => "The evaluation does not show which model has the lower loss.",
        };
        let row = |base: &BaseFigure| {
            let model = self.figures.iter().find(|figure| figure.name == base.name)?.interval;
            let [base_value, model, difference] =
                [base.base, model, base.difference].map(|interval| format_with_margin(&interval));
            Some([base.name.clone(), base_value, model, difference])
        };
        let (title, column) =
            (format!("Comparison with the {other} model"), format!("{other} model"));
        let table =
            Table::new_numeric(&title, ["metric", column.as_str(), "this model", "difference"]);
        let mut intro = format!(
            "{verdict} {subject} was evaluated on the same records. Margins are those of 95 % intervals."
        );
        if let Some(doubt) = loss.doubt() {
            intro += &format!(" Note that {doubt}.");
        }
        if let Some(warning) =
            cap_warning("the base", loss.base).filter(|_| loss.name == BITS_PER_TOKEN)
        {
            intro += &format!(" Note that {warning}.");
        }
        Some(
            Section::new(&title)
                .paragraph(intro)
                .table(table.rows(self.base.iter().filter_map(row))),
        )
    }

    /// Returns the second model's loss, whose difference is the one that is measured in pairs.
    fn loss_of_second(&self) -> Option<&BaseFigure> {
        self.base.iter().find(|figure| LOSSES.contains(&figure.name.as_str()))
    }
}

/// Returns the second model's figures from an evaluation whose vector has a pairing, and none from any other. `own` are the
/// model's figures from the same sum.
pub(super) fn paired_figures(
    (job, state): (&Job, &ModelState),
    own: &[Figure],
    (round, sum): (u32, &[u8]),
) -> Vec<BaseFigure> {
    let in_unit = |found: Interval| found.map(|loss| loss * loss_unit(job, state));
    let (paired, cautious) = job.loss_difference(sum).unzip();
    let (paired, cautious) = (paired.map(in_unit), cautious.map(in_unit));
    let is_loss = |name: &str| {
        own.iter()
            .find(|own| LOSSES.contains(&own.name.as_str()))
            .is_some_and(|loss| loss.name == name)
    };
    let Some(other_sum) = job.compared_sum(sum) else {
        let loss = own.iter().find(|figure| is_loss(&figure.name)).zip(paired);
        return Vec::from_iter(loss.map(|(Figure { name, interval, .. }, difference)| {
            BaseFigure {
                name: name.clone(),
                base: interval.minus(difference),
                difference,
                cautious_difference: cautious,
            }
        }));
    };
    // Only a numeric label needs a normalisation, so the card of any other job is also built from a state without models.
    let compared = job.plan().compared_model(state);
    let normalisation = compared.as_ref().map_or(&state.normalisation, |(_, own)| own.as_ref());
    let point = job.evaluation_points([(round, &other_sum[..])]).pop();
    let others =
        point.and_then(|point| figures_of(job, normalisation, &point, Some(&other_sum[..]), 1));
    let measured = |figures: &[Figure], sum: &[u8]| -> Vec<(String, Interval)> {
        let figures = figures.iter().map(|figure| (figure.name.clone(), figure.interval));
        figures
            .chain(Tasks::new(job, state, &[(round, sum)]).iter().flat_map(Tasks::named_metrics))
            .collect()
    };
    let own_metrics = measured(own, sum);
    let compare = |(name, base): (String, Interval)| {
        let (_, model) = own_metrics.iter().find(|(own, _)| *own == name)?;
        let difference = paired.filter(|_| is_loss(&name)).unwrap_or_else(|| model.minus(base));
        let cautious_difference = cautious.filter(|_| is_loss(&name));
        Some(BaseFigure { name, base, difference, cautious_difference })
    };
    measured(&others.unwrap_or_default(), &other_sum).into_iter().filter_map(compare).collect()
}

/// Returns the factor that converts a loss of an evaluation's sum to the unit of the card's figure.
fn loss_unit(job: &Job, state: &ModelState) -> f64 {
    if let Some((min, max)) = job.network_scoring().map(|scoring| scoring.loss_bounds()) {
        return (max - min) / LOSS_CAP;
    }
    LabelScale::from_data(&job.spec().data, &state.normalisation)
        .map_or(1.0, |scale| scale.loss_normaliser())
}
