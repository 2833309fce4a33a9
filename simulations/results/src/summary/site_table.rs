//! The lines of a run's summary that show what each agency gains on its own test rows.

use tributary_value::number::format_thousands;

use super::Summary;
use super::sites::{Site, Tally};

/// Maximum number of agencies that are listed. The report has all of them.
const MAX_LISTED: usize = 6;

/// Returns the lines, or none if the agencies have no test rows of their own. Single agencies are listed only if the
/// run has a warning about them.
pub(super) fn lines(summary: &Summary) -> Vec<String> {
    let Some(sites) = &summary.sites else { return Vec::new() };
    let metric =
        |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.4}"));
    let verdict = summary.site_verdict().map(|Tally { compared, better, worse }| {
        format!(
            ", {} for each agency alone; significantly better at {better} of {compared} agencies, and worse at {}",
            metric(sites.alone),
            worse.len()
        )
    });
    // The line before this one may give a module's accuracy.
    let name = if summary.own_loss.is_some() { " (loss)" } else { "" };
    let mut lines = vec![format!(
        "own rows   {} federated{name}{}",
        metric(sites.shared),
        verdict.unwrap_or_default()
    )];
    let is_any_ill_served =
        !summary.harmed_sites().is_empty() || !summary.miscalibrated_sites().is_empty();
    if !summary.only_tells_sites_apart() && !is_any_ill_served {
        return lines;
    }
    let mut listed: Vec<&Site> = sites.agencies.iter().collect();
    if listed.len() > MAX_LISTED {
        listed.sort_by_key(|site| std::cmp::Reverse((site.is_harmed, site.test_records)));
        listed.truncate(MAX_LISTED - 1);
    }
    let width = listed.iter().map(|site| site.agency.len()).max().unwrap_or(0);
    lines.extend(listed.iter().map(|site| {
        let alone = sites.alone.map(|_| format!(", {} alone", metric(site.alone)));
        let means = summary.site_means(site);
        let means = means
            .map(|[predicted, observed]| format!("; {predicted} predicted, {observed} observed"));
        format!(
            "           {:<width$} {}{}{} ({} records)",
            site.agency,
            metric(site.shared),
            alone.unwrap_or_default(),
            means.unwrap_or_default(),
            format_thousands(site.test_records)
        )
    }));
    if listed.len() < sites.agencies.len() {
        lines.push(format!("           the report has all {} agencies", sites.agencies.len()));
    }
    lines
}
