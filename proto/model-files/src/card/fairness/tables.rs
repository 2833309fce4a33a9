//! Tables of per-group metrics and per-agency attribution, shared by terminal output, web pages and model cards.

use tributary_job::Wording;
use tributary_job::evaluation::Interval;
use tributary_job::fairness::{AgencyPart, Attribution, GroupFigure, GroupFigures, Metric, OTHER};

use tributary_render::Table;

use super::Fairness;
use super::criteria::metric_label;
use crate::card::metrics::format_with_margin;
use crate::stored;

/// Placeholder for a metric that is indistinguishable from noise.
const UNKNOWN: &str = "-";

impl Fairness {
    /// Returns one table per group column, with each group's metrics and 95 % intervals.
    pub(super) fn group_tables(&self, wording: Wording) -> Vec<Table> {
        let figures = self.checked.as_ref().map(|checked| &checked.figures[..]);
        figures
            .unwrap_or_default()
            .iter()
            .map(|column| build_group_table(column, wording))
            .collect()
    }

    /// Explains the group metrics and their limitations.
    pub(super) fn groups_explanation(&self, wording: Wording) -> Option<String> {
        self.checked.as_ref()?;
        let threshold_note = self.threshold.map(|threshold| {
            wording.pick(
                format!(
                    " A record is predicted positive if it has a probability of at least \
                    {threshold}."
                ),
                stored::threshold_note(threshold),
            )
        });
        let threshold_note = threshold_note.unwrap_or_default();
        Some(wording.pick(
            format!(
                "The agencies computed these metrics on held-out records, which this job \
                never trained on. Noise affects every value, including the record counts. If the \
                privacy unit is a person, each person counts as one record.{threshold_note} \
                Calibration is the mean predicted probability minus the share of positive \
                records. The 95 % confidence intervals of the gate's criteria hold \
                simultaneously; those in the tables hold individually. The results do not apply \
                to other groups, to individuals within a group or to other data."
            ),
            stored::groups_explanation(&threshold_note),
        ))
    }

    /// Returns the attribution table.
    pub(super) fn attribution_table(&self) -> Option<Table> {
        self.attribution.as_ref().map(build_attribution_table)
    }

    /// Returns two paragraphs: the introduction to the attribution table, and its limitations.
    pub(super) fn attribution_explanation(&self) -> Option<[String; 2]> {
        let Attribution { groups: [high, low], label, is_ranked_only, .. } =
            self.attribution.as_ref()?;
        let records = match label {
            Some(true) => "positive records",
            Some(false) => "negative records",
            None => "records",
        };
        let contents = if *is_ranked_only {
            "Agencies are ranked by how much this gap would shrink without their data. A range of \
             ranks means that noise leaves the order uncertain."
        } else {
            "The table estimates how this gap would change without each agency's data."
        };
        let gap = format!(
            "The model gives {records} of {high} a higher probability on average \
            than those of {low}. {contents}"
        );
        let ranking_note = if *is_ranked_only {
            " For a neural network it uses only the last layer, which gives a ranking but no \
             effect sizes."
        } else {
            ""
        };
        let limits = format!(
            "The attribution does not identify individual records.{ranking_note} Each \
                agency's data steward can inspect its own records with: tributary node fairness \
                records"
        );
        Some([gap, limits])
    }
}

fn build_group_table(figures: &GroupFigures, wording: Wording) -> Table {
    let names = Metric::ALL.map(metric_label);
    let row = |group: &GroupFigure| {
        let figure =
            |metric: Metric| format_or_unknown(group.figures.get(&metric), format_with_margin);
        let leading_cells = [group.name.clone(), format!("{:.0}", group.records)];
        leading_cells.into_iter().chain(Metric::ALL.map(figure)).collect::<Vec<String>>()
    };
    // If the job lists all groups, the catch-all group contains only noise.
    let is_shown = |group: &&GroupFigure| group.name != OTHER || !group.figures.is_empty();
    let headings = [figures.column.clone(), "records".to_owned()].into_iter().chain(names);
    let title = wording.pick("Metrics by", stored::METRICS_BY);
    Table::new_numeric(format!("{title} {}", figures.column), headings)
        .rows(figures.groups.iter().filter(is_shown).map(row))
}

fn build_attribution_table(attribution: &Attribution) -> Table {
    let Attribution { groups, is_ranked_only, agencies, .. } = attribution;
    let change = |part: &AgencyPart| {
        if *is_ranked_only {
            format_or_unknown(part.change.as_ref(), |change| rank_range(change, agencies))
        } else {
            format_or_unknown(part.change.as_ref(), |Interval { value, low, high }| {
                format!("{value:+.3} ({low:+.3} to {high:+.3})")
            })
        }
    };
    let share = |share: &Option<Interval>| {
        format_or_unknown(share.as_ref(), |Interval { value, low, high }| {
            let half_width = (high - value).max(value - low);
            format!("{:.1} % \u{b1} {:.1}", 100.0 * value, 100.0 * half_width)
        })
    };
    let row = |part: &AgencyPart| {
        let leading_cells = [part.agency.clone(), change(part)];
        leading_cells.into_iter().chain(part.positives.iter().map(share)).collect::<Vec<String>>()
    };
    let change = if *is_ranked_only { "rank" } else { "change of the gap" };
    let positives = groups.iter().map(|group| format!("positive among {group}"));
    // Each row describes the agency that is named in the column "without": how the gap would change without its data,
    // and the share of positive labels among its own records in each group. The headings appear in model cards, so
    // their wording is fixed.
    let headings = ["without", change].map(str::to_owned).into_iter().chain(positives);
    Table::new_numeric("Attribution of the gap to agencies", headings)
        .rows(agencies.iter().map(row))
}

/// Formats an agency's range of possible ranks; agencies with overlapping intervals cannot be ordered.
fn rank_range(change: &Interval, agencies: &[AgencyPart]) -> String {
    let changes = || agencies.iter().filter_map(|part| part.change);
    let first = 1 + changes().filter(|other| other.high < change.low).count();
    let last = changes().filter(|other| other.low <= change.high).count();
    if first == last { first.to_string() } else { format!("{first} to {last}") }
}

fn format_or_unknown(figure: Option<&Interval>, show: impl Fn(&Interval) -> String) -> String {
    figure.map_or_else(|| UNKNOWN.to_owned(), show)
}
