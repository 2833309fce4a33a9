//! Finds the columns in which some agencies differ from the rest: a column that they lack, other category values, or
//! numbers in another unit. Such a column means different things at different agencies, which neither a model nor a
//! pooled statistic can take into account.
//!
//! The comparison reads all agencies' records, which only a simulation may do.

use std::collections::HashMap;

use tributary_data::Dataset;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues, Scale};
use tributary_value::terminal::printable;

use crate::error::join_truncated;
use crate::tables::checks::ColumnWarning;

/// Maximum number of an agency's records that are compared, at equal distances.
pub(crate) const MAX_SAMPLE: usize = 4000;

/// Minimum number of values from which an agency's distribution is judged.
const MIN_VALUES: usize = 10;

/// An agency's share of missing or unlisted cells stands out only if it exceeds the others' by this many standard errors.
const MIN_STANDARD_ERRORS: f64 = 4.0;

/// It must also exceed their share by this much, for missing and for unlisted cells.
const MIN_MISSING_GAP: f64 = 0.5;
const MIN_UNLISTED_GAP: f64 = 0.25;

/// The share of an agency's cells from which a category value counts as common there.
const COMMON_SHARE: f64 = 0.1;

/// An agency lacks a value only if it would be expected to have this many cells with it.
const MIN_EXPECTED_CELLS: f64 = 8.0;

/// The ratio of medians that suggests another unit, if the interquartile ranges do not overlap either.
const MIN_UNIT_RATIO: f64 = 3.0;

/// The ratio between all numbers of two agencies that suggests another unit, even among few rows or without a majority.
const MIN_RANGE_RATIO: f32 = 10.0;

/// Medians on two scales differ by at least the first ratio, and neighbouring ones on one scale by at most the second.
const MIN_SCALE_RATIO: f32 = 8.0;
const MAX_SAME_SCALE_RATIO: f32 = 2.0;

/// The share of the ordinary agencies whose numbers may overlap with those of an agency that has another unit.
const MAX_OVERLAPPING_SHARE: f64 = 0.1;

/// The most distinct values of a numeric column that may be codes.
const MAX_CODES: usize = 6;

/// A sample of one agency's cells in one column.
pub(crate) struct Cells<'a> {
    agency: &'a str,
    /// Number of cells in the sample.
    count: usize,
    /// The cells that are neither missing nor unlisted, in ascending order: scaled numbers, or indices of categories.
    values: Vec<f32>,
    /// The share of all cells that have an unlisted value.
    unlisted: f64,
}

/// Agencies with an unusual share of some kind of cell.
struct Gap {
    names: String,
    /// Their share, in percent.
    share: f64,
    /// The other agencies' share, in percent.
    usual: f64,
}

/// Returns at most one warning for each feature, and one for a numeric label.
pub(super) fn find(spec: &DataSpec, silos: &[(String, Dataset)]) -> Vec<ColumnWarning> {
    let (mut differences, mut position, mut category) = (Vec::new(), 0, 0);
    // The findings are: missing cells, another unit, unlisted values, and other codes.
    let mut report = |column: &str, findings: [Option<String>; 4]| {
        let reason = format!("{:?}", Vec::from_iter(findings.iter().map(Option::is_some)));
        let findings: Vec<String> = findings.into_iter().flatten().collect();
        if !findings.is_empty() {
            let warning = format!("{}: {}", printable(column), findings.join("; "));
            differences.push(ColumnWarning::new(column, &reason, warning));
        }
    };
    let views: Vec<_> = silos.iter().map(|(_, data)| data.columns()).collect();
    for feature in &spec.features {
        let at = position;
        position += match feature {
            FeatureSpec::Category { .. } => 1,
            FeatureSpec::Array { .. } => 0,
            _ => feature.width(),
        };
        let sites = silos.iter().zip(&views);
        let sites = sites
            .map(|((agency, data), view)| Cells::sample(agency, data, |row| view.cell(row, at)));
        match feature {
            FeatureSpec::Block { .. }
            | FeatureSpec::Vector { .. }
            | FeatureSpec::Words { .. }
            | FeatureSpec::Array { .. } => {}
            FeatureSpec::Numeric { column, .. } => {
                let sites: Vec<Cells<'_>> = sites.collect();
                let Some(scale) = Scale::from_feature(feature) else { continue };
                let to_value =
                    |cell: f32| scale.exact_min_value_for(cell.max((-1.0_f32).next_up()));
                let unit = other_unit(&sites, to_value);
                let codes = unit.is_none().then(|| other_codes(&sites, to_value)).flatten();
                report(column, [lacking(&sites), unit, None, codes]);
            }
            FeatureSpec::Category { column, values } => {
                let mut sites: Vec<Cells<'_>> = sites.collect();
                for (site, (_, data)) in sites.iter_mut().zip(silos) {
                    let coverage = data.category_coverage().get(category).copied();
                    site.unlisted =
                        coverage.unwrap_or_default().unlisted as f64 / data.len() as f64;
                }
                report(
                    column,
                    [lacking(&sites), None, unlisted(&sites), other_values(&sites, values)],
                );
                category += 1;
            }
        }
    }
    // Counts depend on the exposure, so only a continuous label has a unit to compare.
    if matches!(spec.label.values, LabelValues::Number { .. }) {
        let sites =
            silos.iter().map(|(agency, data)| Cells::sample(agency, data, |row| data.label(row)));
        report(
            &spec.label.column,
            [None, other_unit(&sites.collect::<Vec<_>>(), f64::from), None, None],
        );
    }
    differences
}

/// Returns what sets some agencies apart in a column of a query or an analysis. `is_numeric` also compares the units.
pub(crate) fn describe(sites: &[Cells<'_>], is_numeric: bool) -> Option<String> {
    // Cases that differ between agencies do not make a pooled statistic wrong, so only a change of scale is reported.
    let unit = || {
        other_unit(sites, f64::from)
            .filter(|_| has_two_scales(sites))
            .or_else(|| distant_ranges(sites))
    };
    let unit = is_numeric.then(unit).flatten();
    let findings: Vec<String> = lacking(sites).into_iter().chain(unit).collect();
    (!findings.is_empty()).then(|| findings.join("; "))
}

impl<'a> Cells<'a> {
    /// Wraps a sample in which NaN stands for a missing cell.
    pub(crate) fn new(agency: &'a str, mut values: Vec<f32>) -> Self {
        let count = values.len();
        values.retain(|value| !value.is_nan());
        values.sort_unstable_by(f32::total_cmp);
        Self { agency, count, values, unlisted: 0.0 }
    }

    fn sample(agency: &'a str, data: &Dataset, cell: impl Fn(u32) -> f32) -> Self {
        let count = data.len().min(MAX_SAMPLE);
        Self::new(agency, (0..count).map(|at| cell((at * data.len() / count) as u32)).collect())
    }

    fn missing(&self) -> f64 {
        (1.0 - self.values.len() as f64 / self.count.max(1) as f64 - self.unlisted).max(0.0)
    }
}

/// Names the agencies that lack a column which others have.
fn lacking(sites: &[Cells<'_>]) -> Option<String> {
    let Gap { names, share, usual } = outstanding(sites, Cells::missing, MIN_MISSING_GAP)?;
    Some(format!(
        "{share:.0} % is missing at {names}, against {usual:.0} % elsewhere, so the column says little there"
    ))
}

/// Names the agencies whose values the job does not list, although it lists those of the others.
fn unlisted(sites: &[Cells<'_>]) -> Option<String> {
    let Gap { names, share, usual } = outstanding(sites, |site| site.unlisted, MIN_UNLISTED_GAP)?;
    Some(format!(
        "{share:.0} % is in none of the job's categories at {names}, against {usual:.0} % elsewhere: check the coding \
         there"
    ))
}

/// Returns the agencies whose share is far above that of the agency at the lower quartile.
fn outstanding<'a>(
    sites: &[Cells<'a>],
    share: impl Fn(&Cells<'a>) -> f64,
    min_gap: f64,
) -> Option<Gap> {
    let mut shares: Vec<f64> =
        sites.iter().filter(|site| site.count >= MIN_VALUES).map(&share).collect();
    shares.sort_by(f64::total_cmp);
    let low = *shares.get(shares.len().saturating_sub(1) / 4)?;
    let (odd, rest): (Vec<_>, Vec<_>) = sites.iter().partition(|site| {
        // A share's standard error is at most `0.5 / sqrt(count)`.
        share(site) - low >= min_gap.max(MIN_STANDARD_ERRORS * 0.5 / (site.count as f64).sqrt())
    });
    let percent = |sites: &[&Cells<'a>]| {
        let cells = sites.iter().map(|site| share(site) * site.count as f64).sum::<f64>();
        100.0 * cells / sites.iter().map(|site| site.count as f64).sum::<f64>()
    };
    (!odd.is_empty()).then(|| Gap {
        names: names(&odd),
        share: percent(&odd),
        usual: percent(&rest),
    })
}

/// Names the agencies at which a value is common that most others lack.
fn other_values(sites: &[Cells<'_>], listed: &[String]) -> Option<String> {
    let count_values = |site: &Cells<'_>| -> HashMap<usize, f64> {
        let runs = site.values.chunk_by(|a, b| a == b);
        runs.filter_map(|run| Some((*run.first()? as usize, run.len() as f64))).collect()
    };
    let counts: Vec<_> = sites.iter().map(count_values).collect();
    let (mut odd, mut values, mut is_shared) = (Vec::new(), Vec::new(), false);
    for (site, own) in sites.iter().zip(&counts).filter(|(site, _)| site.values.len() >= MIN_VALUES)
    {
        let mut is_odd = false;
        for (value, count) in own {
            let share = count / site.values.len() as f64;
            if share < COMMON_SHARE {
                continue;
            }
            let others = sites.iter().zip(&counts).filter(|(other, _)| {
                other.agency != site.agency
                    && share * other.values.len() as f64 >= MIN_EXPECTED_CELLS
            });
            let has_value = others.map(|(_, counts)| counts.contains_key(value));
            let (with, without): (Vec<bool>, Vec<bool>) = has_value.partition(|has| *has);
            if without.len() > with.len() {
                (is_odd, is_shared) = (true, is_shared || !with.is_empty());
                values.push(*value);
            }
        }
        odd.extend(is_odd.then_some(site));
    }
    // If most agencies have values of their own, the column is local by nature, like a town or the site itself.
    let is_local = 2 * odd.len() > sites.len() && (!is_shared || sites.len() > 4);
    values.sort_unstable();
    values.dedup();
    let values =
        values.iter().filter_map(|value| listed.get(*value)).map(|text| format!("{text:?}"));
    (!odd.is_empty() && !is_local).then(|| {
        format!(
            "values that most agencies lack are common at {} ({}): check the coding there",
            names(&odd),
            join_truncated(values, ", ")
        )
    })
}

/// Like [`other_values`], for a numeric column with so few values that they may be codes, such as 0 and 1 at most
/// agencies but 1 and 2 at one.
fn other_codes(sites: &[Cells<'_>], to_value: impl Fn(f32) -> f64) -> Option<String> {
    let mut codes: Vec<f32> = sites.iter().flat_map(|site| site.values.iter().copied()).collect();
    codes.sort_unstable_by(f32::total_cmp);
    codes.dedup();
    if codes.len() > MAX_CODES {
        return None;
    }
    let index = |value: &f32| codes.partition_point(|code| code < value) as f32;
    let sites =
        sites.iter().map(|site| Cells { values: site.values.iter().map(index).collect(), ..*site });
    let listed: Vec<String> = codes.iter().map(|code| round(to_value(*code)).to_string()).collect();
    other_values(&sites.collect::<Vec<_>>(), &listed)
}

/// Names the agencies whose numbers hardly overlap with those of the typical agency. `to_value` converts a cell to the
/// table's unit.
fn other_unit(sites: &[Cells<'_>], to_value: impl Fn(f32) -> f64) -> Option<String> {
    let quantiles = |site: &Cells<'_>| {
        [0.1, 0.25, 0.5, 0.75, 0.9].map(|rank| {
            site.values
                .get((rank * site.values.len() as f64) as usize)
                .map_or(0.0, |cell| to_value(*cell))
        })
    };
    let sites = sites.iter().filter(|site| site.values.len() >= MIN_VALUES);
    let mut sites: Vec<(&Cells<'_>, [f64; 5])> =
        sites.map(|site| (site, quantiles(site))).collect();
    sites.sort_by(|a, b| a.1[2].total_cmp(&b.1[2]));
    let (_, usual) = *sites.get(sites.len() / 2)?;
    let is_below = |a: &[f64; 5], b: &[f64; 5]| {
        a[4] < b[0] || (a[3] < b[1] && a[2] > 0.0 && b[2] >= MIN_UNIT_RATIO * a[2])
    };
    let are_apart = |a: &[f64; 5], b: &[f64; 5]| is_below(a, b) || is_below(b, a);
    let (mut odd, rest): (Vec<_>, Vec<_>) =
        sites.iter().partition(|(_, own)| are_apart(own, &usual));
    // If most agencies differ, the column describes the agencies, like a latitude.
    if odd.len() > rest.len() {
        return None;
    }
    // Another unit leaves a gap. An agency at the end of a continuous range of agencies merely has other cases.
    odd.retain(|(_, own)| {
        let overlapping = rest.iter().filter(|(_, other)| !are_apart(own, other)).count();
        overlapping as f64 <= MAX_OVERLAPPING_SHARE * rest.len() as f64
    });
    let medians = |sites: &[(&Cells<'_>, [f64; 5])]| {
        let medians =
            sites.iter().map(|(site, own)| format!("{} at {}", round(own[2]), site.agency));
        join_truncated(medians, ", ")
    };
    // Without a majority, either side may have the wrong unit.
    let others = if odd.len() == rest.len() {
        medians(&rest)
    } else {
        format!("{} elsewhere", round(usual[2]))
    };
    (!odd.is_empty()).then(|| {
        format!(
            "the median is {}, against {others}, and the values hardly overlap: check the unit there",
            medians(&odd)
        )
    })
}

/// Whether the agencies' medians are positive and form two groups that lie far apart.
fn has_two_scales(sites: &[Cells<'_>]) -> bool {
    let mut medians: Vec<f32> =
        sites.iter().filter_map(|site| site.values.get(site.values.len() / 2).copied()).collect();
    medians.sort_by(f32::total_cmp);
    let ratios = medians.iter().zip(medians.iter().skip(1)).map(|(low, high)| high / low);
    let gaps: Vec<f32> = ratios.filter(|ratio| *ratio > MAX_SAME_SCALE_RATIO).collect();
    medians.iter().all(|median| *median > 0.0)
        && matches!(gaps[..], [gap] if gap >= MIN_SCALE_RATIO)
}

/// Names two agencies of which one has only far larger numbers than the other.
fn distant_ranges(sites: &[Cells<'_>]) -> Option<String> {
    let ranges = sites.iter().filter_map(|site| {
        let range = *site.values.first()?..*site.values.last()?;
        (range.start > 0.0 && !range.is_empty()).then_some((site.agency, range))
    });
    let low = ranges.clone().min_by(|a, b| a.1.end.total_cmp(&b.1.end))?;
    let high = ranges.max_by(|a, b| a.1.start.total_cmp(&b.1.start))?;
    (high.1.start >= MIN_RANGE_RATIO * low.1.end).then(|| {
        let [low, high] = [low, high]
            .map(|(agency, range)| format!("{} to {} at {agency}", range.start, range.end));
        format!("the values run from {low}, and from {high}: check the unit there")
    })
}

fn names(sites: &[&Cells<'_>]) -> String {
    join_truncated(sites.iter().map(|site| site.agency), ", ")
}

/// Rounds to four significant digits. Scaling leaves an error of about 1e-7 of the bounds, so tiny values become 0.
fn round(value: f64) -> f64 {
    if value.abs() < 1e-5 { 0.0 } else { format!("{value:.3e}").parse().unwrap_or(value) }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::{LabelSpec, Transform};

    use super::*;

    /// Returns the warnings for `sites` agencies. `cells` gives the `weight` and `sex` of an agency's row.
    fn warnings(sites: usize, cells: impl Fn(usize, usize) -> String) -> Vec<String> {
        let values = ["f", "m", "female", "male"].map(str::to_owned).to_vec();
        let weight = FeatureSpec::numeric("weight", 0.0, 300.0, Transform::Identity);
        let features = vec![weight, FeatureSpec::Category { column: "sex".into(), values }];
        let spec = DataSpec::new(LabelSpec::binary("y", "1", "0"), features);
        let silo = |site: usize| {
            let rows: String = (0..100).map(|row| format!("{},1\n", cells(site, row))).collect();
            (
                format!("s{site}"),
                Dataset::read_csv(format!("weight,sex,y\n{rows}").as_bytes(), &spec).unwrap(),
            )
        };
        let silos: Vec<_> = (0..sites).map(silo).collect();
        find(&spec, &silos).into_iter().map(|difference| difference.text).collect()
    }

    #[test]
    fn a_few_far_larger_numbers_suggest_another_unit() {
        let beside = |other: [f32; 2]| {
            describe(&[Cells::new("a", vec![150.0, 199.0]), Cells::new("b", other.to_vec())], true)
        };
        let expected =
            "the values run from 1.5 to 2 at b, and from 150 to 199 at a: check the unit there";
        assert_eq!(beside([1.5, 2.0]).as_deref(), Some(expected));
        assert_eq!(beside([1.5, 140.0]), None);
    }

    #[test]
    fn statistics_warn_of_another_scale_but_not_of_other_cases() {
        let is_warned = |factors: [f32; 3]| {
            let cells = |factor: f32| (20..90_u8).map(|age| f32::from(age) * factor).collect();
            describe(&factors.map(|factor| Cells::new("a", cells(factor))), true).is_some()
        };
        assert!(is_warned([1.0, 1.1, 12.0]));
        assert!(!is_warned([1.0, 1.1, 5.0]));
        assert!(!is_warned([1.0, 3.0, 30.0]));
    }

    fn usual(site: usize, row: usize) -> String {
        format!("{},{}", 50 + site % 9 + row % 40, ["f", "m", "unknown"][row % 3])
    }

    #[test]
    fn similar_agencies_cause_no_warning() {
        assert_eq!(warnings(40, usual), Vec::<String>::new());
    }

    #[test]
    fn a_continuous_range_of_agencies_is_not_another_unit() {
        let found = warnings(9, |site, row| format!("{},f", 20 + 12 * site + row % 50));
        assert_eq!(found, Vec::<String>::new());
    }

    #[test]
    fn other_numeric_codes_are_found() {
        let found =
            warnings(5, |site, row| format!("{},f", 10 * (row % 2 + usize::from(site == 3))));
        let [weight] = &found[..] else { panic!("{found:?}") };
        assert!(weight.contains("common at s3 (\"20\")"), "{weight}");
    }

    #[test]
    fn each_column_gets_one_warning_that_names_only_the_odd_agencies() {
        for sites in [3, 40] {
            let found = warnings(sites, |site, row| match site {
                1 => format!(",{}", ["female", "male"][row % 2]),
                2 => format!("{},{}", 2.2 * (50 + row % 40) as f64, ["f", "m", "unknown"][row % 3]),
                _ => usual(site, row),
            });
            let [weight, sex] = &found[..] else { panic!("{found:?}") };
            assert!(weight.starts_with("weight: 100 % is missing at s1, against 0 %"), "{weight}");
            assert!(weight.contains("check the unit") && weight.contains("s2"), "{weight}");
            assert!(sex.contains("common at s1 (\"female\", \"male\")"), "{sex}");
        }
        let found =
            warnings(
                5,
                |site, row| if site == 3 { format!("60,{}", row % 2) } else { usual(site, row) },
            );
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].starts_with("sex: 100 % is in none of the job's categories at s3,"),
            "{found:?}"
        );
    }
}
