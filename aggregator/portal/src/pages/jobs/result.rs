//! The section with which the pages of a training job and of its model begin: the metric beside its baseline, the
//! curve, the download and the line that makes a prediction.

use maud::{Markup, PreEscaped, html};
use tributary_control_plane::models::transfer::file_receiver::MODEL;
use tributary_job::EvaluationPoint;
use tributary_model_files::ModelCard;
use tributary_model_files::card::{CardCalibration, calibration};
use tributary_render::chart::Mark;
use tributary_render::{Table, for_operators, message, rounds};

use crate::content::headline::{self, Figure, Metric};
use crate::request::visitor::Visitor;

/// What is known of a job's model.
pub struct ModelResult<'a> {
    /// The job's identifier.
    pub id: &'a str,
    /// The evaluations so far.
    pub evaluations: &'a [EvaluationPoint],
    /// The model's card, once the visitor may see it and the model can be exported.
    pub card: Option<&'a ModelCard>,
    /// What the reader must know before relying on the model.
    pub warnings: Vec<String>,
    /// Whether an evaluation is still to come.
    pub awaits_evaluation: bool,
}

impl ModelResult<'_> {
    /// Renders the section, or nothing if there is nothing to say yet.
    pub fn section(&self, visitor: &Visitor) -> Markup {
        let figures = headline::figures(self.evaluations, self.card);
        let has_result = !figures.is_empty() || self.card.is_some();
        if !has_result && self.warnings.is_empty() && !self.awaits_evaluation {
            return Markup::default();
        }
        let may_download = visitor.may_open("/models/{job}/{*file}");
        html! {
            section id="result" {
                h2 { "Model quality" }
                @for warning in &self.warnings { p.problem { (message(warning)) } }
                div.result {
                    div {
                        div.metrics { @for figure in &figures { (render_figure(figure)) } }
                        @if !figures.is_empty() {
                            @let records = self.card.and_then(ModelCard::describe_measured_records);
                            p.note { "Measured on " (records.as_deref().unwrap_or("the agencies' held-out records")) "." }
                        } @else if self.awaits_evaluation {
                            p { "The model's quality appears here once it has been evaluated." }
                        } @else if has_result {
                            p { "The model's quality is unknown: it was not evaluated, or noise hid the result." }
                        }
                        @if let Some(card) = self.card.filter(|_| may_download) {
                            p { a.button href={ "/models/" (self.id) "/" (MODEL) } { "Download the model" } }
                            @let terms = card.origin.iter().map(|origin| origin.terms.describe()).collect::<String>();
                            @if !terms.is_empty() { p.note { "Terms of use: " (terms) "." } }
                            (usage(card))
                        }
                    }
                    (self.curve())
                }
                @if let Some(tasks) = self.card.and_then(|card| card.tasks.as_ref()) {
                    p.note { "The figures above are means over the tasks." }
                    (tasks.section().folded())
                }
            }
        }
    }

    /// Renders the learning curve or, after a single evaluation, the calibration curve.
    fn curve(&self) -> Markup {
        let metric = Metric::choose(self.evaluations);
        let points = metric.as_ref().map(|metric| metric.points(self.evaluations));
        if let Some((metric, points)) = metric.zip(points).filter(|(_, points)| points.len() > 1) {
            let mut chart = rounds::held_out_chart(&points, metric.name);
            chart
                .reference_lines
                .extend(metric.baseline.map(|one| Mark::new("baseline", one.value, 1)));
            let rows = points.iter().map(|one| {
                [one.round.to_string(), rounds::format_with_margin(one.value, one.low, one.high)]
            });
            let table =
                Table::new_numeric("Quality by round", ["after round", metric.name]).rows(rows);
            return html! {
                div {
                    h3 { (chart.title) }
                    (PreEscaped(chart.html("quality")))
                    details { summary { "Show as a table" } (table) }
                }
            };
        }
        match self.card.and_then(|card| card.calibration.as_ref()) {
            Some(CardCalibration::Measured(measured)) if !measured.curve.is_empty() => {
                let chart = calibration::chart(measured);
                html! { div { h3 { (chart.title) } (PreEscaped(chart.html("quality"))) } }
            }
            _ => Markup::default(),
        }
    }
}

/// Returns the warnings on a model's card, whose sections the page folds.
pub fn card_warnings(card: &ModelCard) -> Vec<String> {
    let sections = card.sections();
    let mut warnings: Vec<String> =
        card.warning.iter().chain(&card.row_warnings).cloned().collect();
    warnings.extend(sections.iter().flat_map(|section| section.warnings()));
    let others = [
        (
            card.quality.as_ref().is_some_and(|quality| !quality.of_released),
            "The figures are not those of the released model: training continued after the last evaluation.",
        ),
        (
            card.privacy.epsilon.is_none(),
            "The model was trained without differential privacy, and may reveal its training records.",
        ),
        (
            card.origin.as_ref().is_some_and(|origin| !origin.withdrawn.is_empty()),
            "Data used to train this model were withdrawn.",
        ),
    ];
    warnings.extend(
        others.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()),
    );
    warnings
}

fn render_figure(Figure { name, value, interval, margin, baseline }: &Figure) -> Markup {
    html! {
        p.metric {
            span { (name) } " "
            b { (format!("{value:.3}")) } " "
            @if let Some(baseline) = baseline {
                span { "against " (format!("{:.3}", baseline.value)) " " (baseline.source) } " "
            }
            @if let Some((low, high)) = interval { span { (format!("95 % interval {low:.3} to {high:.3}")) } }
            @if let Some(margin) = margin { span { (format!("95 % margin of the difference {margin:.3}")) } }
        }
    }
}

/// Renders the line that makes a prediction with the downloaded file.
fn usage(card: &ModelCard) -> Markup {
    if !card.model.personal.is_empty() {
        return html! { p { "The file lacks the personalised layers, so only an agency's node has a complete model." } };
    }
    if card.model.tokens {
        let command = html! { pre.line { code { "tributary model generate model.safetensors --question \"...\"" } } };
        return html! {
            p { "A language model runs from the command line, as the end of this page shows." }
            (for_operators(&html! { p { "To ask the downloaded model:" } (command) }))
        };
    }
    html! {
        p.note { "To predict in Python, for a table with the model's input columns:" }
        pre.line { code { "tributary.load_model(\"" (MODEL) "\").predict(\"new.csv\")" } }
    }
}
