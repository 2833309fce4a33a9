//! Renders a model card as Markdown and as sections for the portal.

use std::fmt;

use tributary_job::evaluation::{EvaluationMetrics, Interval, Keep, SQUARED_ERROR};
use tributary_job::{EvaluationPoint, ModelSelection, Plan};
use tributary_render::{Section, Table, Text, escape_markdown};

use super::figures::nats_to_bits;
use super::{CardCalibration, Fairness, Figure, ModelCard, Origin, Quality};

/// Formats an evaluation's metric cells; `None` if the evaluation has no usable result.
type CellFormatter = fn(&EvaluationMetrics) -> Option<Vec<String>>;

/// Column heading for the error of regression and count models.
const ABSOLUTE_ERROR_HEADING: &str = "mean absolute error, in standard deviations of the label";

/// How the released parameters were chosen.
pub(super) fn describe_choice(plan: &Plan, choice: &ModelSelection) -> String {
    let keep_best_rules = plan.rules.filter(|rules| rules.keep == Keep::Best);
    match (keep_best_rules, choice.evaluation) {
        (Some(rules), Some(evaluation)) => format!(
            "the best of the evaluations by {}, the {}; by noisy readings, so another may be as good",
            rules.metric_name(),
            ordinal(evaluation + 1)
        ),
        (Some(_), None) => "the last state: no evaluation could be read".to_owned(),
        (None, _) => "the last state".to_owned(),
    }
}

/// The Markdown card. Verification compares stored cards with this text, so any change of wording invalidates them.
impl fmt::Display for ModelCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Model card: {}\n\n{}", self.job, Text::from(&self.description).markdown())?;
        if let Some(warning) = &self.warning {
            writeln!(f, "\n{}", Text::strong(warning).markdown())?;
        }
        self.sections().iter().try_for_each(|section| write!(f, "\n{}", section.markdown()))
    }
}

impl ModelCard {
    /// Returns the card's sections, without the title, description and warning.
    #[must_use]
    pub fn sections(&self) -> Vec<Section> {
        let author = |title: &str, text: &Option<String>| {
            Section::new(title).paragraph(text.as_deref().unwrap_or("The job does not say."))
        };
        let unmeasured =
            "Not measured on the agencies' records, or nothing could be read under the noise.";
        let quality = self.quality.as_ref().map(|quality| self.quality_section(quality));
        let before = [
            author("Intended use", &self.intended_use),
            author("Limits", &self.limits),
            self.model_section(),
            quality.unwrap_or_else(|| Section::new("Quality").paragraph(unmeasured)),
        ];
        let calibration = self.calibration.iter().map(CardCalibration::section);
        let middle = calibration
            .chain(self.evaluations_section())
            .chain(self.fairness.as_ref().map(Fairness::card_section));
        let after = [self.privacy_section(), self.data_section(), recompute_section()];
        before.into_iter().chain(middle).chain(after).collect()
    }

    fn model_section(&self) -> Section {
        let (model, training) = (&self.model, &self.training);
        let personal = match &model.personal[..] {
            [] => Text::default(),
            names => Text::from(format!(
                "{}: every agency trains its own and keeps them; a new one begins with those that the job's seed gives",
                names.join(", ")
            )),
        };
        let early = if training.stopped_early { "; its evaluations ended the job" } else { "" };
        let trained = format!(
            "{} rounds; {} of {} were run{early}",
            training.rounds, training.rounds_run, training.rounds_planned
        );
        let from = training.from_job.as_ref().map(|job| format!("the model of job `{job}`"));
        let facts = [
            (
                "family",
                Text::from_markdown(format!("{}, {} parameters", model.family, model.parameters)),
            ),
            ("not in this file", personal),
            ("reads", Text::from(model.inputs.join(", "))),
            ("predicts", Text::from(&model.label)),
            ("trained", Text::from(trained)),
            ("went on from", Text::from_markdown(from.unwrap_or_default())),
            ("chosen", Text::from_markdown(&training.choice)),
            ("job", Text::from_markdown(format!("`{}`", self.job_hash))),
        ];
        let base = model.base.iter().flat_map(super::Base::facts);
        Section::new("The model").facts(facts.into_iter().chain(base))
    }

    fn quality_section(&self, quality: &Quality) -> Section {
        let record_unit = if self.model.tokens { "windows of text" } else { "records" };
        let intro = format!(
            "On about {:.0} {record_unit} of the agencies that no round of this job trained on, after {} training rounds. Every \
             count carries noise of {:.1} {record_unit} (one standard deviation). Intervals hold in 95 of 100 cases.",
            quality.records, quality.measured_after, quality.noise
        );
        let personal = if self.model.personal.is_empty() {
            ""
        } else {
            "Each agency measured the model with the tensors that it keeps for itself."
        };
        let unmeasured_note = if quality.of_released {
            ""
        } else {
            "**The released model was not measured**: the job ended after another training round."
        };
        let several = quality.readings > 1;
        let wide = |text: &str| several.then(|| text.to_owned());
        let headings = ["figure", "value", "95 % interval"].into_iter().map(str::to_owned);
        let headings = headings.chain(wide("whichever was chosen"));
        let headings: Vec<String> = headings.chain(["unit", "how"].map(str::to_owned)).collect();
        let row = |figure: &Figure| {
            let Figure { name, unit, interval, among_all, method } = figure;
            let numbers = [name.clone(), format!("{:.4}", interval.value), format_range(interval)];
            let cells = numbers.into_iter().chain(wide(&format_range(among_all)));
            cells.chain([unit.clone(), method.clone()]).map(Text::from_markdown).collect::<Vec<_>>()
        };
        let mut planned = if several {
            format!(
                "The job planned {} evaluations. The wide intervals hold for all of them at once (Bonferroni; Dunn 1961), and \
                 so for whichever was chosen.",
                quality.readings
            )
        } else {
            String::new()
        };
        if let Some((metric, amount)) = &quality.optimism {
            planned += &format!(
                "\nThe best of several noisy readings looks better than it is: here by at most {amount:.4} in {metric}, on \
                 average."
            );
        }
        let table = Table::new_text("Quality of the model", headings);
        Section::new("Quality")
            .paragraph(intro)
            .paragraph(personal)
            .paragraph(Text::from_markdown(unmeasured_note))
            .table(table.rows(quality.figures.iter().map(row)))
            .paragraph(Text::from_markdown(planned))
    }

    /// Returns the headings and cell formatter of the evaluations table.
    fn evaluation_columns(&self) -> (&'static [&'static str], CellFormatter) {
        let mut measured = self.evaluations.iter().filter_map(|point| point.measured.as_ref());
        if self.model.target.is_some() {
            return (&["records", SQUARED_ERROR], |m| Some(vec![format_with_margin(&m.log_loss)]));
        }
        if measured.any(|m| m.misses.is_some()) {
            return (&["records", "share explained", ABSOLUTE_ERROR_HEADING], |m| {
                Some(vec![
                    format_optional(m.misses?.explained),
                    format_with_margin(&m.misses?.absolute),
                ])
            });
        }
        if self.model.tokens {
            (&["windows", "accuracy", "bits a token", "AUC"], |m| {
                Some(vec![
                    format_optional(m.accuracy),
                    format_with_margin(&nats_to_bits(&m.log_loss)),
                    format_optional(m.auc),
                ])
            })
        } else {
            (&["records", "accuracy", "log loss, nats", "AUC"], |m| {
                Some(vec![
                    format_optional(m.accuracy),
                    format_with_margin(&m.log_loss),
                    format_optional(m.auc),
                ])
            })
        }
    }

    /// Returns the table of all evaluations; `None` if there are fewer than two.
    fn evaluations_section(&self) -> Option<Section> {
        let (headings, figures) = self.evaluation_columns();
        let row = |point: &EvaluationPoint| {
            let found = point.measured.as_ref().and_then(|m| Some((m.records, figures(m)?)));
            let cells = match found {
                Some((records, figures)) => {
                    [format!("{records:.0}")].into_iter().chain(figures).collect()
                }
                None => vec!["drowned in noise".to_owned()],
            };
            [point.trained.to_string()].into_iter().chain(cells).collect::<Vec<String>>()
        };
        let headings = ["after training round"].iter().chain(headings).copied();
        let table = Table::new_numeric("Evaluations over rounds", headings);
        let section = Section::new("Evaluations over rounds");
        (self.evaluations.len() > 1)
            .then(|| section.table(table.rows(self.evaluations.iter().map(row))))
    }

    fn privacy_section(&self) -> Section {
        let privacy = &self.privacy;
        let section = Section::new("Privacy")
            .paragraph(Text::from_markdown(format!(
                "Mode `{}`: {}.",
                privacy.mode, privacy.promise
            )))
            .warn(&privacy.not_covered);
        let Some(epsilon) = privacy.epsilon else {
            return section.paragraph(Text::strong("No differential privacy."));
        };
        let [statistics, training, evaluation] = privacy.releases;
        let groups = match privacy.comparisons {
            0 => String::new(),
            count => format!(", {count} that compare groups"),
        };
        let cost = format!(
            "Epsilon {epsilon:.4} at delta {:e} for {} in this job, against the aggregator with the tolerated colluders. It \
             counts every attempt that was reserved, used or not: {statistics} of statistics, {training} of training, \
             {evaluation} of evaluation{groups}. The privacy statement (`privacy-statement.json`) has the other adversaries \
             and can be recomputed.",
            privacy.delta, privacy.unit
        );
        let before = self.training.from_job.as_ref().map(|job| {
            format!(
                "**That is this job alone.** It went on from the model of job `{job}`: for data that was in both, what that job \
                 released counts as well, and the costs add up."
            )
        });
        section
            .paragraph(Text::from_markdown(cost))
            .paragraph(Text::from_markdown(before.unwrap_or_default()))
    }

    fn data_section(&self) -> Section {
        let silos = &self.silos;
        let least = match silos.min_survivors {
            0 => String::new(),
            least => format!("; no sum of fewer than {least} of them was opened"),
        };
        let unnamed =
            if silos.named.is_empty() { "\nThe job does not let this card name them." } else { "" };
        let intro = format!(
            "{} agencies with {} declared records together{least}.{unnamed}",
            silos.agencies, silos.declared_records
        );
        let table = Table::new_numeric("Agencies", ["agency", "declared records"]);
        let rows = silos.named.iter().map(|(name, records)| [name.clone(), records.to_string()]);
        let section =
            Section::new("Data").paragraph(Text::from_markdown(intro)).table(table.rows(rows));
        let Some(Origin { terms, markings, withdrawn }) = &self.origin else { return section };
        let terms = match terms.describe() {
            none if none.is_empty() => none,
            words => format!("The terms of these data hold for the model, too: {words}."),
        };
        let marked = match &markings[..] {
            [] => String::new(),
            markings => format!("They are marked {}.", markings.join("; ")),
        };
        let withdrawal_note = match &withdrawn[..] {
            [] => String::new(),
            days => format!(
                "**Data that the model has seen were withdrawn** ({}). No further job uses them; to be without them a model has \
                 to be trained again.",
                escape_markdown(&days.join(", "))
            ),
        };
        section.paragraph(terms).paragraph(marked).paragraph(Text::from_markdown(withdrawal_note))
    }
}

fn recompute_section() -> Section {
    Section::new("Recompute")
        .paragraph(Text::from_markdown(format!(
            "Every figure here follows from the job's evidence (`aggregator job export`): manifest, signed record and published \
             sums. With `model.safetensors` and `{}` in the folder of the evidence",
            super::JSON
        )))
        .command("simulate verify --run EVIDENCE")
        .paragraph(
            "recomputes every state from the sums, which evaluation was best and whether the job was over, and compares the \
             model and this card with it. Compare the job's hash with the one that the agencies approved.",
        )
}

fn format_optional(interval: Option<Interval>) -> String {
    interval.map(|interval| format_with_margin(&interval)).unwrap_or_default()
}

fn format_range(interval: &Interval) -> String {
    format!("{:.4} to {:.4}", interval.low, interval.high)
}

/// Formats an estimate with its margin of error.
pub(super) fn format_with_margin(interval: &Interval) -> String {
    let half_width = (interval.high - interval.value).max(interval.value - interval.low);
    format!("{:.4} ± {half_width:.4}", interval.value)
}

fn ordinal(n: u32) -> String {
    let end = match (n % 10, n % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    format!("{n}{end}")
}
