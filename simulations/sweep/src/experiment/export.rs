//! Defines the columns of a sweep's machine-readable results: runs, means and rounds. Column names must not change:
//! `problem` is the sweep's name, `what` the training method, and `target` the target epsilon.

use std::collections::BTreeSet;

use super::frame::{Column, Frame};
use super::plan::TrainingMethod;
use super::results::{self, COLUMNS, FIGURES, OWN_PREFIX, Row, Run, own_column, settings};
use super::vary::strip_settings;
use super::{intervals, plot, sites};

/// Returns a table with one row per run, including its index and name.
pub fn runs(runs: &[Run]) -> Frame {
    let mut frame = Frame::default();
    frame.push("run", index_column(runs));
    frame.append(metric_columns(runs));
    frame.push("name", name_column(runs));
    push_method_columns(&mut frame, &Vec::from_iter(runs));
    frame
}

/// Returns the runs as CSV. Newer columns come last, because older consumers read columns by position.
pub fn csv(runs: &[Run]) -> String {
    let mut frame = metric_columns(runs);
    frame.push("run", index_column(runs));
    frame.push("name", name_column(runs));
    push_method_columns(&mut frame, &Vec::from_iter(runs));
    frame.csv()
}

/// Sets the columns that keep the algorithm, the strategy and the privacy unit apart. The released column `mode` holds
/// whichever of them names a run.
fn push_method_columns(frame: &mut Frame, runs: &[&Run]) {
    let mut push = |name: &str, field: fn(&Run) -> &Option<String>| {
        if runs.iter().any(|run| field(run).is_some()) {
            frame.set(name, Column::Text(runs.iter().map(|run| field(run).clone()).collect()));
        }
    };
    push("algorithm", |run| &run.algorithm);
    push("strategy", |run| &run.strategy);
    push("privacy_unit", |run| &run.privacy_unit);
}

fn index_column(runs: &[Run]) -> Column {
    Column::Integer((0..).zip(runs).map(|(at, _)| Some(at)).collect())
}

fn name_column(runs: &[Run]) -> Column {
    Column::Text(runs.iter().map(|run| Some(run.name.clone())).collect())
}

fn metric_columns(runs: &[Run]) -> Frame {
    let mut frame = Frame::default();
    let values: Vec<_> = runs.iter().map(|r| serde_json::to_value(r).unwrap_or_default()).collect();
    for name in COLUMNS.split(',') {
        let cells = values.iter().map(|run| &run[name]);
        let column = match name {
            "problem" | "what" | "mode" => {
                Column::Text(cells.map(|cell| cell.as_str().map(str::to_owned)).collect())
            }
            "seed" | "rounds" => Column::Integer(cells.map(|cell| cell.as_i64()).collect()),
            _ => Column::Real(cells.map(|cell| cell.as_f64()).collect()),
        };
        frame.push(name, column);
    }
    for (name, .., extract) in FIGURES {
        // `sites` gets no column, because a run's field of that name is a map from agency to metrics, not a single
        // number.
        let is_new = name != "sites" && COLUMNS.split(',').all(|column| column != name);
        if is_new && runs.iter().any(|run| extract(run).is_some()) {
            frame.push(name, Column::Real(runs.iter().map(extract).collect()));
        }
    }
    for name in BTreeSet::from_iter(runs.iter().flat_map(Run::own_figure_names)) {
        frame.set(&name, Column::Real(runs.iter().map(|run| run.figure(&name)).collect()));
    }
    for name in settings(runs) {
        frame.push(
            name,
            Column::from_texts(runs.iter().map(|run| run.settings.get(name).cloned()).collect()),
        );
    }
    frame
}

/// Returns the settings in which runs differ, except mode and epsilon, which every table already has.
fn varying_settings(runs: &[Run]) -> BTreeSet<&str> {
    let federated = || runs.iter().filter(|run| run.what == TrainingMethod::Federated);
    // Separate `[[vary]]` entries may differ in a setting that only some of them name.
    let named = federated().flat_map(|run| run.given.keys()).map(String::as_str);
    let differs = |name: &&str| {
        let values: BTreeSet<_> = federated().map(|run| setting(run, name)).collect();
        values.len() > 1
    };
    let found = named.chain(RECORDED_SETTINGS).filter(differs);
    found.chain(runs.iter().flat_map(|run| run.settings.keys()).map(String::as_str)).collect()
}

/// Settings that every federated run records.
const RECORDED_SETTINGS: [&str; 3] = ["rounds", "sampling_rate", "clip_norm"];

/// Returns the value that a setting has in a run, as text.
fn setting(run: &Run, name: &str) -> Option<String> {
    let recorded_value = match name {
        _ if run.what != TrainingMethod::Federated => None,
        "rounds" => Some(run.rounds.to_string()),
        "sampling_rate" => Some(run.sampling_rate.to_string()),
        "clip_norm" => Some(run.clip_norm.to_string()),
        _ => run.given.get(name).cloned(),
    };
    recorded_value.or_else(|| run.settings.get(name).cloned())
}

/// Returns a table with one row per group of runs that differ only in their seed, with each metric's mean over the
/// seeds and its confidence interval.
pub fn means(rows: &[Row], runs: &[Run]) -> Frame {
    let mut frame = Frame::default();
    let text = |extract: &dyn Fn(&Row) -> String| {
        Column::Text(rows.iter().map(|row| Some(extract(row))).collect())
    };
    let real =
        |extract: &dyn Fn(&Row) -> Option<f64>| Column::Real(rows.iter().map(extract).collect());
    frame.push("problem", text(&|row| row.problem.clone()));
    frame.push("label", text(&Row::export_label));
    frame.push("what", text(&|row| row.what.name()));
    frame.push("mode", text(&|row| strip_settings(&row.settings, &row.mode).to_owned()));
    frame.push("target", real(&|row| row.target));
    frame.push("epsilon", real(&|row| row.epsilon));
    for name in varying_settings(runs) {
        let extract = |row: &Row| {
            // Runs of a row differ in the seed alone.
            runs.iter().find(|run| row.has(run)).and_then(|run| setting(run, name))
        };
        frame.push(name, Column::from_texts(rows.iter().map(extract).collect()));
    }
    let seeds = rows.iter().map(|row| i64::try_from(row.seeds).ok());
    frame.push("seeds", Column::Integer(seeds.collect()));
    for (name, ..) in results::figures(rows) {
        let interval_bound = |row: &Row, sign: f64| {
            row.figure(name)
                .filter(|_| row.has_intervals())
                .map(|(mean, half_width)| mean + sign * half_width)
        };
        frame.push(name, real(&|row| row.figure(name).map(|(mean, _)| mean)));
        frame.push(&format!("{name}_low"), real(&|row| interval_bound(row, -1.0)));
        frame.push(&format!("{name}_high"), real(&|row| interval_bound(row, 1.0)));
    }
    let first_runs = rows.iter().filter_map(|row| runs.iter().find(|run| row.has(run)));
    push_method_columns(&mut frame, &Vec::from_iter(first_runs));
    frame
}

/// Returns the mean learning curves, with one row for each row of [`means`], training round and metric. `row` counts from 0.
pub fn curves(rows: &[Row], runs: &[Run]) -> Frame {
    let mut lines = Vec::new();
    for (index, row) in (0..).zip(rows) {
        let group: Vec<&Run> = runs.iter().filter(|run| row.has(run)).collect();
        lines.extend(intervals::curves(&group).into_iter().map(|point| (index, row, point)));
    }
    let bound = |sign: f64| {
        let bounds = lines.iter().map(|(_, row, point)| {
            row.has_intervals().then_some(point.mean + sign * point.half_width)
        });
        Column::Real(bounds.collect())
    };
    let mut frame = Frame::default();
    frame.push("row", Column::Integer(lines.iter().map(|(index, ..)| Some(*index)).collect()));
    frame.push(
        "label",
        Column::Text(lines.iter().map(|(_, row, _)| Some(plot::row_label(row))).collect()),
    );
    frame.push(
        "round",
        Column::Integer(lines.iter().map(|(.., point)| Some(point.round.into())).collect()),
    );
    frame.push(
        "metric",
        Column::Text(lines.iter().map(|(.., point)| Some(own_column(&point.metric))).collect()),
    );
    frame.push("mean", Column::Real(lines.iter().map(|(.., point)| Some(point.mean)).collect()));
    frame.push("low", bound(-1.0));
    frame.push("high", bound(1.0));
    frame
}

/// Returns each agency's mean scores, with one row for each row of [`means`] and agency. `row` counts from 0.
pub fn agencies(rows: &[Row], runs: &[Run]) -> Frame {
    let by_row = Vec::from_iter(rows.iter().map(|row| row.scores_by_site(runs)));
    let mut lines = Vec::new();
    for (index, (row, by_agency)) in (0..).zip(rows.iter().zip(&by_row)) {
        lines.extend(by_agency.iter().map(|(agency, scores)| (index, row, *agency, scores)));
    }
    let mut frame = Frame::default();
    frame.push("row", Column::Integer(lines.iter().map(|(index, ..)| Some(*index)).collect()));
    let labels = lines.iter().map(|(_, row, ..)| Some(plot::row_label(row)));
    frame.push("label", Column::Text(labels.collect()));
    let names = lines.iter().map(|(.., agency, _)| Some((*agency).to_owned()));
    frame.push("agency", Column::Text(names.collect()));
    for name in sites::metric_names(&by_row) {
        let is_taken = ["row", "agency"].contains(&name);
        let column = if is_taken { format!("{OWN_PREFIX}{name}") } else { own_column(name) };
        for (suffix, sign) in [("", 0.0), ("_low", -1.0), ("_high", 1.0)] {
            let values = lines.iter().map(|(_, row, _, scores)| {
                let values = scores.get(name).filter(|_| sign == 0.0 || row.has_intervals())?;
                let (mean, deviation) = results::mean_and_deviation(values);
                Some(mean + sign * intervals::half_width(deviation, values.len()))
            });
            frame.push(&format!("{column}{suffix}"), Column::Real(values.collect()));
        }
    }
    frame
}

/// Returns a table with one row per round of each run: the cumulative epsilon and, where evaluated, the primary metric.
pub fn rounds(runs: &[Run]) -> Frame {
    let (mut run_indices, mut round_numbers, mut epsilon, mut quality) =
        (vec![], vec![], vec![], vec![]);
    for (at, run) in (0..).zip(runs) {
        let last = run.curve.last().map_or(0, |(round, _)| *round as usize);
        for round in 1..=last.max(run.epsilon_by_round.len()) {
            run_indices.push(Some(at));
            round_numbers.push(i64::try_from(round).ok());
            epsilon.push(run.epsilon_by_round.get(round - 1).copied());
            let curve_point = run.curve.iter().find(|(after, _)| *after as usize == round);
            quality.push(curve_point.map(|(_, value)| *value));
        }
    }
    let mut frame = Frame::default();
    frame.push("run", Column::Integer(run_indices));
    frame.push("round", Column::Integer(round_numbers));
    frame.push("epsilon", Column::Real(epsilon));
    frame.push("quality", Column::Real(quality));
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example_runs() -> Vec<Run> {
        let run = |seed: u32, accuracy: f64| Run {
            problem: "toy".into(),
            name: format!("toy-{seed}"),
            mode: "record, partition.alpha 0.1".into(),
            target: Some(1.0),
            settings: [("partition.alpha".to_owned(), "0.1".to_owned())].into(),
            seed,
            accuracy: Some(accuracy),
            curve: vec![(2, accuracy)],
            epsilon_by_round: vec![0.5, 0.75, 1.0],
            ..Run::default()
        };
        vec![run(0, 0.5), run(1, 0.75)]
    }

    #[test]
    fn round_rows_refer_to_runs_by_number() {
        let runs = example_runs();
        let csv = super::runs(&runs).csv();
        assert!(csv.starts_with("run,problem,what,mode,target,seed,accuracy,"), "{csv}");
        assert!(csv.contains(
            ",partition.alpha,name\n0,toy,federated,\"record, partition.alpha 0.1\",1,0,0.5,"
        ));
        let table = super::csv(&runs);
        let last = table.lines().map(|line| line.rsplitn(4, ',').take(3).collect::<Vec<_>>());
        let expected =
            [["name", "run", "partition.alpha"], ["toy-0", "0", "0.1"], ["toy-1", "1", "0.1"]];
        assert_eq!(last.collect::<Vec<_>>(), expected);
        let expected = "run,round,epsilon,quality\n0,1,0.5,\n0,2,0.75,0.5\n0,3,1,\n1,1,0.5,\n";
        assert!(rounds(&runs).csv().starts_with(expected));
    }

    /// `Run::learning_rate` is a pair (the rates in the first and in the last round), but the column must hold the
    /// single value from `[[vary]]`.
    #[test]
    fn learning_rate_column_holds_the_varied_value() {
        let listed = [("learning_rate".to_owned(), "0.1".to_owned())];
        let with_learning_rate =
            |run: Run| Run { learning_rate: (0.1, 0.1), settings: listed.clone().into(), ..run };
        let table = csv(&example_runs().into_iter().map(with_learning_rate).collect::<Vec<_>>());
        let lines: Vec<Vec<&str>> =
            table.lines().map(|line| line.rsplitn(4, ',').take(3).collect()).collect();
        assert_eq!(lines[0], ["name", "run", "learning_rate"]);
        assert_eq!(lines[1], ["toy-0", "0", "0.1"]);
    }

    #[test]
    fn regression_runs_have_a_squared_error_column() {
        let as_regression = |run: Run| Run { accuracy: None, squared_error: Some(0.25), ..run };
        let runs: Vec<Run> = example_runs().into_iter().map(as_regression).collect();
        for csv in [super::runs(&runs).csv(), csv(&runs)] {
            let (names, cells) = csv.split_once('\n').unwrap();
            assert!(names.contains("seconds,squared_error,partition.alpha,"), "{csv}");
            assert!(cells.lines().all(|line| line.contains(",0.25,0.1,")), "{csv}");
        }
        let rows = results::rows(&runs);
        assert_eq!(rows[0].quality(), ((0.25, 0.0), "mean squared error"));
        let means = means(&intervals::rows(&rows), &runs).csv();
        assert!(means.contains("seeds,squared_error,") && !means.contains("accuracy"), "{means}");
        let table = results::markdown(&rows, &runs);
        assert!(table.contains("| mean squared error |") && !table.contains("accuracy"), "{table}");
    }

    #[test]
    fn means_have_every_setting_in_which_runs_differ() {
        let make_run = |mode: &str, rounds: u32, clip_norm: f64, listed: &[&str]| Run {
            mode: mode.into(),
            settings: listed.iter().map(|name| ((*name).to_owned(), "1".to_owned())).collect(),
            accuracy: Some(0.5),
            ..Run { rounds, clip_norm, sampling_rate: 0.1, ..Run::default() }
        };
        let pooled = Run { what: TrainingMethod::Pooled, ..make_run("none", 0, 0.0, &[]) };
        let columns = |runs: &[Run]| {
            let csv = means(&intervals::rows(&results::rows(runs)), runs).csv();
            // Skip the first six columns, from `problem` to `epsilon`.
            let count = csv.lines().next().unwrap().split(',').count() - 6;
            let cells = |line: &str| {
                let all: Vec<String> = line.split(',').map(str::to_owned).collect();
                // Count columns from the end, because a baseline's label contains a comma.
                all[all.len() - count..].to_vec()
            };
            csv.lines().map(cells).collect::<Vec<_>>()
        };
        // Two `[[vary]]` entries, of which the second sets different rounds and a learning rate.
        let rate = [("learning_rate".to_owned(), "4".to_owned())].into();
        let second = Run { given: rate, ..make_run("b", 20, 1.0, &[]) };
        let runs = [pooled, make_run("a", 10, 1.0, &["delta"]), second];
        let expected = [
            ["delta", "learning_rate", "rounds", "seeds"],
            ["", "", "", "1"],
            ["1", "", "10", "1"],
            ["", "4", "20", "1"],
        ];
        let found = columns(&runs);
        assert!(found.iter().zip(expected).all(|(line, all)| line[..4] == all), "{found:?}");
        let runs = [make_run("a", 9, 1.0, &["rounds"]), make_run("b", 9, 2.5, &["rounds"])];
        let found = columns(&runs);
        assert_eq!(
            (&found[0][..2], &found[2][..2]),
            (
                &["clip_norm".to_owned(), "rounds".to_owned()][..],
                &["2.5".to_owned(), "9".to_owned()][..]
            )
        );
    }

    #[test]
    fn means_have_the_ends_of_their_intervals() {
        let runs = example_runs();
        let csv = |runs: &[Run]| means(&intervals::rows(&results::rows(runs)), runs).csv();
        let both = csv(&runs);
        let names = "problem,label,what,mode,target,epsilon,partition.alpha,seeds,accuracy,accuracy_low,\
                     accuracy_high\n";
        assert!(both.starts_with(names), "{both}");
        // With only two seeds the interval around the mean accuracy of 0.625 is so wide that its lower bound is
        // negative. `-0.9` is the start of that bound's text.
        let row = "toy,\"record, partition.alpha 0.1\",federated,record,1,,0.1,2,0.625,-0.9";
        assert!(both.contains(row), "{both}");
        // The table of runs has the same `what` and `mode` values as the table of means.
        assert!(super::csv(&[runs[0].for_export()]).contains("\ntoy,federated,record,1,0,0.5,"));
        assert!(csv(&runs[..1]).ends_with(",1,,0.1,1,0.5,,\n"));
    }
}
