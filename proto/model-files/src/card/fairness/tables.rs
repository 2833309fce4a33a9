//! Tables of per-group metrics and per-agency attribution, shared by terminals, pages and model cards.

use tributary_job::evaluation::Interval;
use tributary_job::fairness::{AgencyPart, Attribution, GroupFigure, GroupFigures, Metric, OTHER};

use tributary_render::Table;

use super::Fairness;
use super::lines::metric_label;
use crate::card::text::format_with_margin;

/// Placeholder for a metric that is indistinguishable from noise.
const UNKNOWN: &str = "-";

impl Fairness {
    /// Returns one table per group column, with each group's metrics and 95 % intervals.
    pub(super) fn group_tables(&self) -> Vec<Table> {
        let figures = self.checked.as_ref().map(|checked| &checked.figures[..]);
        figures.unwrap_or_default().iter().map(build_group_table).collect()
    }

    /// Explains the group metrics and their limitations.
    pub(super) fn groups_explanation(&self) -> Option<String> {
        self.checked.as_ref()?;
        let threshold_note = self.threshold.map(|threshold| {
            format!(
                " A record counts as chosen if the model gives it a probability of at least {threshold}."
            )
        });
        Some(format!(
            "Counted by the agencies on records that they hold out: no round of this job trained on them. Noise moves every \
             figure, the numbers of records as well. Where the job protects persons, each counts as one record.{} \
             Calibration is the average probability less the share of positive records. The intervals of all lines hold at \
             once in 95 of 100 cases, that of a single figure by itself. Nothing here is about other groups, about people \
             within a group, or about data of others.",
            threshold_note.unwrap_or_default()
        ))
    }

    /// Returns the attribution table.
    pub(super) fn attribution_table(&self) -> Option<Table> {
        self.attribution.as_ref().map(build_attribution_table)
    }

    /// Explains the attribution table and its limitations.
    pub(super) fn attribution_explanation(&self) -> Option<[String; 2]> {
        let Attribution { groups: [high, low], label, is_ranked_only, .. } =
            self.attribution.as_ref()?;
        let records = match label {
            Some(true) => "positive records",
            Some(false) => "negative records",
            None => "records",
        };
        let gap = format!(
            "The model gives {records} of {high} a higher probability on average than those of {low}. {}",
            match is_ranked_only {
                true => {
                    "The agency without whose data this gap would shrink most comes first; where noise leaves the place open, \
                     it says between which."
                }
                false => "Without the data of an agency, so the estimate, this gap would change:",
            }
        );
        let sizes = if *is_ranked_only {
            " By how much: of a network the last layer alone was looked at, which tells the order."
        } else {
            ""
        };
        let limits = format!(
            "What this cannot say: which records.{sizes} Each agency's steward can see its own: agency-node fairness \
             records"
        );
        Some([gap, limits])
    }
}

fn build_group_table(figures: &GroupFigures) -> Table {
    let names = Metric::ALL.map(metric_label);
    let row = |group: &GroupFigure| {
        let figure =
            |metric: Metric| format_or_unknown(group.figures.get(&metric), format_with_margin);
        let own = [group.name.clone(), format!("{:.0}", group.records)];
        own.into_iter().chain(Metric::ALL.map(figure)).collect::<Vec<String>>()
    };
    // If the job lists all groups, the catch-all group contains only noise.
    let is_shown = |group: &&GroupFigure| group.name != OTHER || !group.figures.is_empty();
    let headings = [figures.column.clone(), "records".to_owned()].into_iter().chain(names);
    Table::new_numeric(format!("Figures by {}", figures.column), headings)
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
        let own = [part.agency.clone(), change(part)];
        own.into_iter().chain(part.positives.iter().map(share)).collect::<Vec<String>>()
    };
    let change = if *is_ranked_only { "place" } else { "change of the gap" };
    let positives = groups.iter().map(|group| format!("positive among {group}"));
    let headings = ["without", change].map(str::to_owned).into_iter().chain(positives);
    Table::new_numeric("Whose data widened the gap", headings).rows(agencies.iter().map(row))
}

/// Formats an agency's range of possible ranks; agencies with overlapping intervals cannot be ordered.
fn rank_range(own: &Interval, agencies: &[AgencyPart]) -> String {
    let all = || agencies.iter().filter_map(|part| part.change);
    let first = 1 + all().filter(|other| other.high < own.low).count();
    let last = all().filter(|other| other.low <= own.high).count();
    if first == last { first.to_string() } else { format!("{first} to {last}") }
}

fn format_or_unknown(figure: Option<&Interval>, show: impl Fn(&Interval) -> String) -> String {
    figure.map_or_else(|| UNKNOWN.to_owned(), show)
}
