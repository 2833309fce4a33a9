//! Renders a model card as Markdown and as sections for the portal. On a card, `20 rounds; 25 of 30 were run` means
//! that the released model is the one after round 20, and that the job ran 25 of its 30 planned training rounds.

use std::fmt;

use tributary_job::evaluation::{EvaluationMetrics, Interval, Keep, OWN_LOSS, SQUARED_ERROR};
use tributary_job::{EvaluationPoint, ModelSelection, Plan, Wording, period};
use tributary_render::{Section, Table, Text, escape_markdown};

use super::metrics::{format_with_margin, nats_to_bits};
use super::{CardCalibration, Figure, JSON, ModelCard, Origin, Quality};
use crate::stored;

/// Formats an evaluation's metric cells; `None` if the evaluation has no usable result.
type CellFormatter = fn(&EvaluationMetrics) -> Option<Vec<String>>;

/// Column heading for the error of regression and count models.
const ABSOLUTE_ERROR_HEADING: &str = "mean absolute error, in standard deviations of the label";

/// How the released parameters were chosen.
pub(super) fn describe_choice(plan: &Plan, choice: &ModelSelection, wording: Wording) -> String {
    let keep_best_rules = plan.rules.filter(|rules| rules.keep == Keep::Best);
    match (keep_best_rules, choice.evaluation) {
        (Some(rules), Some(evaluation)) => {
            let (metric, position) = (rules.metric_name(), ordinal(evaluation + 1));
            wording.pick(
                format!(
                    "the model with the best {metric}, from the {position} evaluation; \
                    evaluations are noisy, so another model may be equally good"
                ),
                stored::best_model(metric, &position),
            )
        }
        (Some(_), None) => wording
            .pick(
                "the final model, because no evaluation had a usable result",
                stored::FINAL_MODEL_BY_DEFAULT,
            )
            .to_owned(),
        (None, _) => wording.pick("the final model", stored::FINAL_MODEL).to_owned(),
    }
}

/// The Markdown card. Verification compares stored cards with this text, so any change of wording invalidates them.
impl fmt::Display for ModelCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Model card: {}\n\n{}", self.job, Text::from(&self.description).markdown())?;
        for warning in self.worse_than_start().iter().chain(&self.warning) {
            writeln!(f, "\n{}", Text::strong(warning).markdown())?;
        }
        let sections = self.sections_in(self.wording());
        sections.iter().try_for_each(|section| write!(f, "\n{}", section.markdown()))
    }
}

impl ModelCard {
    /// Returns the card's sections for display, without the title, description and warning.
    #[must_use]
    pub fn sections(&self) -> Vec<Section> {
        self.sections_in(Wording::Standard)
    }

    fn sections_in(&self, wording: Wording) -> Vec<Section> {
        let unspecified = wording.pick("Not specified in the job.", stored::UNSPECIFIED);
        let author_section = |title: &str, text: &Option<String>| {
            Section::new(title).paragraph(text.as_deref().unwrap_or(unspecified))
        };
        // Shown if the card has no usable evaluation of the model. Verification compares stored cards with this text,
        // so it must not change.
        let unmeasured = wording.pick(
            "Not measured on the agencies' records, or the result was indistinguishable from \
             noise.",
            stored::NOT_MEASURED,
        );
        let quality = self.quality.as_ref().map(|quality| self.quality_section(quality, wording));
        let before = [
            author_section("Intended use", &self.intended_use),
            author_section("Limits", &self.limits),
            self.model_section(wording),
            quality.unwrap_or_else(|| Section::new("Quality").paragraph(unmeasured)),
        ];
        let calibration = self.calibration.iter().map(CardCalibration::section);
        let means = self.means.iter().map(|means| {
            let section = Section::new("Means");
            if means.check.is_warning() {
                section.warn([format!("Warning: {}.", means.finding)])
            } else {
                section.paragraph(Text::from(&format!("Note: {}.", means.finding)))
            }
        });
        let base = self.quality.iter().filter_map(|quality| quality.second_model_section());
        let middle = base
            .chain(self.tasks.iter().map(super::Tasks::section))
            .chain(calibration)
            .chain(means)
            .chain(self.evaluations_section(wording))
            .chain(self.fairness.as_ref().map(|fairness| fairness.card_section(wording)));
        let after = [self.privacy_section(wording)]
            .into_iter()
            .chain(self.stages.iter().map(super::Stages::section))
            .chain([self.data_section(wording), verification_section(wording)]);
        before.into_iter().chain(middle).chain(after).collect()
    }

    fn model_section(&self, wording: Wording) -> Section {
        let (model, training) = (&self.model, &self.training);
        let personal = match &model.personal[..] {
            [] => Text::default(),
            names => Text::from(wording.pick(
                format!(
                    "{}: not in the model file, because each agency trains and keeps its own; a \
                     new agency initialises them from the job's seed",
                    names.join(", ")
                ),
                stored::personalised_tensors(names),
            )),
        };
        let early_stop = if training.stopped_early {
            wording.pick("; stopped early based on the evaluations", stored::STOPPED_EARLY)
        } else {
            ""
        };
        let trained = format!(
            "{} rounds; {} of {} were run{early_stop}",
            training.rounds, training.rounds_run, training.rounds_planned
        );
        let predecessor = training.from_job.as_ref().map(|job| format!("the model of job `{job}`"));
        let details = self.details.clone().unwrap_or_default();
        let size = details.describe_size(model.parameters);
        let facts = [
            ("family", Text::from_markdown(format!("{}, {size}", model.family))),
            (wording.pick("personalised tensors", stored::PERSONALISED), personal),
            (wording.pick("inputs", stored::INPUTS), Text::from(model.inputs.join(", "))),
            ("predicts", Text::from(&model.label)),
            ("trained", Text::from(trained)),
            (
                wording.pick("continued from", stored::CONTINUED_FROM),
                Text::from_markdown(predecessor.unwrap_or_default()),
            ),
            (
                wording.pick("model selection", stored::SELECTION),
                Text::from_markdown(&training.choice),
            ),
            ("job", Text::from_markdown(format!("`{}`", self.job_hash))),
        ];
        let base = model.base.iter().flat_map(super::Base::facts);
        Section::new("The model").facts(facts.into_iter().chain(details.facts()).chain(base))
    }

    fn quality_section(&self, quality: &Quality, wording: Wording) -> Section {
        let record_unit = self.name_counted_unit(quality);
        let which = if self.training.rounds_planned == 0 {
            ", without training the model".to_owned()
        } else {
            format!(
                " that the agencies held out from this job's training, after {} training rounds",
                quality.measured_after
            )
        };
        let intro = wording.pick(
            format!(
                "Evaluated on about {:.0} {record_unit}{which}. The noise in each count has a \
                 standard deviation of {:.1} {record_unit}. Intervals are 95 % confidence intervals.",
                quality.records, quality.noise
            ),
            stored::quality_intro(
                quality.records,
                quality.measured_after,
                quality.noise,
                record_unit,
            ),
        );
        let personal = if self.model.personal.is_empty() {
            ""
        } else {
            wording.pick(
                "Each agency evaluated the model with its own personalised tensors.",
                stored::PERSONALISED_EVALUATION,
            )
        };
        let unmeasured_note = if quality.of_released {
            ""
        } else {
            wording.pick(
                "**The released model was not measured**: training continued after this \
                 evaluation.",
                stored::RELEASED_NOT_MEASURED,
            )
        };
        let has_several_evaluations = quality.readings > 1;
        let optional_cell = |text: &str| has_several_evaluations.then(|| text.to_owned());
        let headings = [wording.pick("metric", stored::METRIC), "value", "95 % interval"]
            .into_iter()
            .map(str::to_owned);
        let headings = headings.chain(optional_cell(
            wording.pick("simultaneous interval", stored::SIMULTANEOUS_INTERVAL),
        ));
        let headings: Vec<String> = headings
            .chain(["unit", wording.pick("interval method", stored::METHOD)].map(str::to_owned))
            .collect();
        let row = |figure: &Figure| {
            let Figure { name, unit, interval, among_all, method } = figure;
            let numbers = [name.clone(), format!("{:.4}", interval.value), format_range(interval)];
            let cells = numbers.into_iter().chain(optional_cell(&format_range(among_all)));
            cells.chain([unit.clone(), method.clone()]).map(Text::from_markdown).collect::<Vec<_>>()
        };
        let mut selection_note = if has_several_evaluations {
            wording.pick(
                format!(
                    "The job planned {} evaluations. The simultaneous intervals hold for all of \
                     them at once (Bonferroni; Dunn 1961), so they remain valid after model \
                     selection.",
                    quality.readings
                ),
                stored::simultaneous_intervals(quality.readings),
            )
        } else {
            String::new()
        };
        if let Some((metric, amount)) = &quality.optimism {
            selection_note += &wording.pick(
                format!(
                    "\nSelecting the best of several noisy evaluations gives an optimistic \
                    estimate. The expected bias in {metric} is at most {amount:.4}."
                ),
                stored::selection_bias(metric, *amount),
            );
        }
        let pooling_note = quality.largest_agency_percent.map(|percent| {
            format!(
                "The scores pool all agencies, of which the largest declared {percent} % of the records. They can \
                 improve even if the model becomes worse at the smaller agencies."
            )
        });
        let table = Table::new_text("Quality of the model", headings);
        Section::new("Quality")
            .paragraph(intro)
            .paragraph(pooling_note.unwrap_or_default())
            .paragraph(personal)
            .paragraph(Text::from_markdown(unmeasured_note))
            .table(table.rows(quality.figures.iter().map(row)))
            .paragraph(Text::from_markdown(selection_note))
    }

    /// Returns the headings and cell formatter of the evaluations table. `share explained` is R squared, or the
    /// explained deviance for counts.
    fn evaluation_columns(&self, wording: Wording) -> (Vec<&'static str>, CellFormatter) {
        let mut measured = self.evaluations.iter().filter_map(|point| point.measured.as_ref());
        // A model with a `target` instead of a label is trained on the mean squared error, which `log_loss` then holds.
        if self.model.target.is_some() {
            return (vec!["records", SQUARED_ERROR], |m| {
                Some(vec![format_with_margin(&m.log_loss)])
            });
        }
        if measured.clone().any(|m| m.concordance().is_some()) {
            return (vec!["records", "log loss, nats", "concordance"], |m| {
                let concordance = m.auc.as_ref().map(format_with_margin).unwrap_or_default();
                Some(vec![format_with_margin(&m.log_loss), concordance])
            });
        }
        if measured.clone().any(|m| m.accuracy.is_none() && m.misses.is_none() && !m.averages_tasks)
        {
            return (vec!["records", OWN_LOSS], |m| Some(vec![format_with_margin(&m.log_loss)]));
        }
        // `misses` holds the regression metrics of a numeric or count label.
        if measured.any(|m| m.misses.is_some()) {
            return (vec!["records", "share explained", ABSOLUTE_ERROR_HEADING], |m| {
                Some(vec![
                    format_optional(m.misses?.explained),
                    format_with_margin(&m.misses?.absolute),
                ])
            });
        }
        if self.model.tokens {
            let loss = wording.pick("bits per token", stored::BITS_PER_TOKEN);
            let is_per_record = self.quality.as_ref().is_some_and(|q| q.counted.is_some());
            (
                vec![if is_per_record { "records" } else { "windows" }, "accuracy", loss, "AUC"],
                |m| {
                    Some(vec![
                        format_optional(m.accuracy),
                        format_with_margin(&nats_to_bits(&m.log_loss)),
                        format_optional(m.auc),
                    ])
                },
            )
        } else {
            (vec!["records", "accuracy", "log loss, nats", "AUC"], |m| {
                Some(vec![
                    format_optional(m.accuracy),
                    format_with_margin(&m.log_loss),
                    format_optional(m.auc),
                ])
            })
        }
    }

    /// Returns the table of all evaluations; `None` if there are fewer than two.
    fn evaluations_section(&self, wording: Wording) -> Option<Section> {
        let (headings, figures) = self.evaluation_columns(wording);
        let row = |point: &EvaluationPoint| {
            let metrics = point.measured.as_ref().and_then(|m| Some((m.records, figures(m)?)));
            let cells = match metrics {
                Some((records, figures)) => {
                    [format!("{records:.0}")].into_iter().chain(figures).collect()
                }
                None => {
                    vec![wording.pick("too noisy to report", stored::NO_USABLE_RESULT).to_owned()]
                }
            };
            [point.trained.to_string()].into_iter().chain(cells).collect::<Vec<String>>()
        };
        let headings = ["after training round"].into_iter().chain(headings);
        let table = Table::new_numeric("Evaluations over rounds", headings);
        let section = Section::new("Evaluations over rounds");
        (self.evaluations.len() > 1)
            .then(|| section.table(table.rows(self.evaluations.iter().map(row))))
    }

    fn privacy_section(&self, wording: Wording) -> Section {
        let privacy = &self.privacy;
        let total = privacy
            .all_stages
            .iter()
            .map(|total| Text::strong(&format!("The model, with all its stages: {total}.")));
        let section = total
            .fold(Section::new("Privacy"), Section::paragraph)
            .paragraph(Text::from_markdown(format!(
                "Mode `{}`: {}.",
                privacy.mode, privacy.promise
            )))
            .warn(&privacy.not_covered);
        let Some(epsilon) = privacy.epsilon else {
            return section.paragraph(Text::strong("No differential privacy."));
        };
        let [statistics, training, evaluation] = privacy.releases;
        let fairness = match privacy.comparisons {
            0 => String::new(),
            count => {
                wording.pick(format!(", {count} for fairness"), stored::fairness_attempts(count))
            }
        };
        let cost = wording.pick(
            format!(
                "Epsilon {epsilon:.4} at delta {:e} applies to {} in this job, against an \
                 aggregator that colludes with the tolerated number of agencies. It includes \
                 every reserved attempt, whether or not it was used: {statistics} for statistics, \
                 {training} for training, {evaluation} for evaluation{fairness}. The privacy \
                 statement (`privacy-statement.json`) covers the other adversaries and can be \
                 recomputed.",
                privacy.delta, privacy.unit
            ),
            stored::privacy_cost(
                epsilon,
                privacy.delta,
                &privacy.unit,
                privacy.releases,
                &fairness,
            ),
        );
        let composition_note = self.training.from_job.as_ref().map(|job| {
            wording.pick(
                format!(
                    "**This epsilon covers this job only.** Training continued from the model \
                    of job `{job}`. For data used in both jobs, that job's releases also count, \
                    and the privacy costs add up."
                ),
                stored::composition_note(job),
            )
        });
        section
            .paragraph(Text::from_markdown(cost))
            .paragraph(Text::from_markdown(composition_note.unwrap_or_default()))
    }

    fn data_section(&self, wording: Wording) -> Section {
        let silos = &self.silos;
        let minimum_note = match silos.min_survivors {
            0 => String::new(),
            minimum => wording.pick(
                format!("; every unmasked sum included at least {minimum} agencies"),
                stored::minimum_survivors(minimum),
            ),
        };
        let unnamed = if silos.named.is_empty() {
            wording.pick("\nThe job does not permit naming the agencies.", stored::AGENCIES_UNNAMED)
        } else {
            ""
        };
        let intro = wording.pick(
            format!(
                "The job had {} agencies with {} declared records in \
                 total{minimum_note}.{unnamed}",
                silos.agencies, silos.declared_records
            ),
            stored::data_intro(silos.agencies, silos.declared_records, &minimum_note, unnamed),
        );
        let table = Table::new_numeric("Agencies", ["agency", "declared records"]);
        let rows = silos.named.iter().map(|(name, records)| [name.clone(), records.to_string()]);
        let section = Section::new("Data")
            .paragraph(Text::from_markdown(intro))
            .paragraphs(silos.mean_weight_share.map(super::describe_weight_share))
            .paragraphs(super::participation::describe_missed_rounds(&silos.missed_rounds))
            .paragraphs(period::describe(&silos.periods))
            .table(table.rows(rows));
        let account = self.row_account.iter().map(|account| Text::from(account.counts_line()));
        let section = account
            .chain(self.row_note.clone().map(Text::from))
            .chain(self.row_warnings.iter().map(|warning| Text::strong(warning)))
            .fold(section, Section::paragraph);
        let Some(Origin { terms, markings, withdrawn }) = &self.origin else { return section };
        let terms = match terms.describe() {
            none if none.is_empty() => none,
            terms => wording.pick(
                format!("The model inherits the datasets' terms of use: {terms}."),
                stored::inherited_terms(&terms),
            ),
        };
        let marked = match &markings[..] {
            [] => String::new(),
            markings => wording.pick(
                format!("The datasets are marked {}.", markings.join("; ")),
                stored::markings(markings),
            ),
        };
        let withdrawal_note = match &withdrawn[..] {
            [] => String::new(),
            dates => wording.pick(
                format!(
                    "**Data used to train this model were withdrawn** ({}). No further job uses \
                     them, but removing their influence requires retraining the model.",
                    escape_markdown(&dates.join(", "))
                ),
                stored::withdrawal_note(dates),
            ),
        };
        section.paragraph(terms).paragraph(marked).paragraph(Text::from_markdown(withdrawal_note))
    }
}

fn verification_section(wording: Wording) -> Section {
    Section::new(wording.pick("Verification", stored::VERIFICATION))
        .paragraph(Text::from_markdown(wording.pick(
            format!(
                "Every number on this card is derived from the job's evidence (`tributary job \
                export`): the manifest, the signed job log and the published sums. Put \
                `model.safetensors` and `{}` in the evidence folder and run:",
                JSON
            ),
            stored::verification_intro(JSON),
        )))
        .command(
            wording.pick("tributary model verify --run EVIDENCE", stored::VERIFICATION_COMMAND),
        )
        .paragraph(wording.pick(
            "This command recomputes every model state, the best evaluation and the stopping \
             decision from the sums, and checks the model and this card against them. Also \
             compare the job's hash with the one that the agencies approved.",
            stored::VERIFICATION_EFFECT,
        ))
}

fn format_optional(interval: Option<Interval>) -> String {
    interval.map(|interval| format_with_margin(&interval)).unwrap_or_default()
}

fn format_range(interval: &Interval) -> String {
    format!("{:.4} to {:.4}", interval.low, interval.high)
}

fn ordinal(n: u32) -> String {
    let suffix = match (n % 10, n % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    format!("{n}{suffix}")
}
