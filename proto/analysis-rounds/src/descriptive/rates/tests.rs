//! Tests of the rates against direct sums, of their intervals by simulation, and of their sensitivity.

use super::*;
use crate::Table;
use crate::account::{Fate, Omission};
use crate::descriptive::simulation::{NOISE_AT_EPSILON_ONE, Random, context, run, squared_norm};

/// The start, the stop, the event, the group and the weight.
type Row = [f64; 5];

struct Design {
    name: &'static str,
    /// The upper bound of the times.
    bound: f64,
    has_persons: bool,
    is_weighted: bool,
    /// Draws a unit's rows.
    draw: fn(&mut Random) -> Vec<Row>,
}

/// Returns a row that ends in the event after `time`, or is censored after `limit`.
fn follow(random: &mut Random, time: f64, limit: f64, weight: f64) -> Vec<Row> {
    let group = f64::from(random.uniform() < 0.3);
    vec![[0.0, time.min(limit), f64::from(time < limit), group, weight]]
}

const PLAIN: Design = Design {
    name: "constant hazard",
    bound: 20.0,
    has_persons: false,
    is_weighted: false,
    draw: |random| {
        let (time, limit) = (40.0 * random.exponential(), 20.0 * random.uniform());
        follow(random, time, limit, 1.0)
    },
};

const DESIGNS: [Design; 7] = [
    PLAIN,
    Design {
        name: "rare events",
        draw: |random| {
            let time = 4000.0 * random.exponential();
            follow(random, time, 10.0, 1.0)
        },
        ..PLAIN
    },
    Design {
        name: "early events",
        draw: |random| {
            let time = random.exponential().powi(4);
            follow(random, time, 20.0, 1.0)
        },
        ..PLAIN
    },
    Design {
        name: "skewed times in wide bounds",
        bound: 36_500.0,
        draw: |random| {
            let (time, limit) = (50.0 * random.exponential(), 5.0 * random.normal().exp());
            follow(random, time, limit, 1.0)
        },
        ..PLAIN
    },
    Design {
        name: "weights that depend on the risk",
        is_weighted: true,
        draw: |random| {
            let weight = 1.0 + 3.0 * random.uniform();
            let time = 100.0 * random.exponential() / weight;
            follow(random, time, 15.0, weight)
        },
        ..PLAIN
    },
    Design {
        name: "yearly rows until death",
        has_persons: true,
        draw: |random| {
            let (death, change) = (20.0 * random.exponential(), 10.0 * random.uniform());
            let row = |year: f64| {
                [
                    year,
                    death.min(year + 1.0),
                    f64::from(death <= year + 1.0),
                    f64::from(year > change),
                    1.0,
                ]
            };
            (0..10).map(f64::from).filter(|year| *year < death).map(row).collect()
        },
        ..PLAIN
    },
    Design {
        name: "recurrent events of frail persons",
        has_persons: true,
        draw: |random| {
            let (hazard, group) = (0.15 * random.exponential(), f64::from(random.uniform() < 0.3));
            let (mut rows, mut start) = (Vec::new(), 0.0);
            while start < 10.0 {
                let stop: f64 = start + random.exponential() / hazard;
                rows.push([start, stop.min(10.0), f64::from(stop < 10.0), group, 1.0]);
                start = stop;
            }
            rows
        },
        ..PLAIN
    },
];

impl Design {
    fn rates(&self) -> Rates {
        Rates {
            entry: self.has_persons.then(|| Quantity::from_column("start")),
            exit: Quantity::from_column("stop"),
            event: "event".into(),
            event_value: 1.0,
            groups: vec![Factor::new("group", vec![0.0, 1.0])],
            weight: self.is_weighted.then(|| "weight".into()),
            display: None,
        }
    }

    fn context(&self, is_exact: bool) -> Context {
        let times = ["start", "stop"].map(|name| (name, 0.0, self.bound));
        let others = [("event", 0.0, 1.0), ("group", 0.0, 1.0), ("weight", 0.0, 4.0)];
        let context = context(&[&times[..], &others].concat(), is_exact);
        Context { records_per_person: self.has_persons.then_some(u32::MAX), ..context }
    }

    fn units(&self, count: u32, random: &mut Random) -> Vec<Vec<Row>> {
        (0..count).map(|_| (self.draw)(random)).collect()
    }

    fn estimate(&self, units: &[Vec<Row>], noise: f64, random: &mut Random) -> RateEstimates {
        let (rates, context, mut table) =
            (self.rates(), self.context(noise == 0.0), Table::new(0, 5));
        units.iter().for_each(|unit| table.push_unit(unit.as_flattened()));
        rates.estimate(&context, &run(&rates, &context, &table, noise, random), 1).unwrap()
    }
}

/// Returns the rates of the two groups, and then the overall rate.
fn all_rates(estimates: RateEstimates) -> impl Iterator<Item = Rate> {
    estimates.groups.into_iter().chain(estimates.overall)
}

/// Returns the rate of group 0 or 1, or of both for 2, and its sandwich standard error.
fn direct_rate(units: &[Vec<Row>], group: usize) -> (f64, f64) {
    let totals = |unit: &Vec<Row>| {
        let rows = unit.iter().filter(|row| group == 2 || row[3] == group as f64);
        rows.fold((0.0, 0.0), |(events, time), [start, stop, event, _, weight]| {
            (events + weight * event, time + weight * (stop - start))
        })
    };
    let totals: Vec<(f64, f64)> = units.iter().map(totals).collect();
    let time: f64 = totals.iter().map(|(_, time)| time).sum();
    let rate = totals.iter().map(|(events, _)| events).sum::<f64>() / time;
    let squares: f64 = totals.iter().map(|(events, time)| (events - rate * time).powi(2)).sum();
    (rate, squares.sqrt() / time)
}

#[test]
fn without_noise_rates_and_standard_errors_are_those_of_the_sandwich() {
    let mut random = Random(1);
    for design in DESIGNS.iter().filter(|design| design.name != "rare events") {
        let units = design.units(2000, &mut random);
        let estimates = design.estimate(&units, 0.0, &mut random);
        assert_eq!((estimates.event_limit, estimates.time_limit), (None, None));
        for (group, found) in all_rates(estimates).enumerate() {
            let (rate, std_error) = direct_rate(&units, group);
            let ratios = [
                found.events.value / found.time.value / rate,
                found.std_error.unwrap() / std_error,
            ];
            assert!(
                ratios.iter().all(|ratio| (ratio - 1.0).abs() < 1e-9),
                "{}: {ratios:?}",
                design.name
            );
        }
    }
}

#[test]
fn a_group_without_events_has_the_score_interval_of_a_poisson_count() {
    let units = vec![vec![[0.0, 10.0, 0.0, 0.0, 1.0]]; 10];
    let estimates = PLAIN.estimate(&units, 0.0, &mut Random(0));
    let (low, high) = estimates.groups[0].interval.unwrap();
    assert!(low == 0.0 && (high - 0.038_414_59).abs() < 1e-8, "{low} to {high}");
    assert_eq!(estimates.groups[1].interval, None);
}

/// Returns the lowest and the highest coverage of the three rates, the mean width of their intervals relative to that of
/// the sandwich without noise, and the share of the intervals that are shown.
fn simulate(design: &Design, units: u32, noise: f64, repeats: u32) -> [f64; 4] {
    let mut random = Random(2);
    let population = design.units(units * repeats, &mut random);
    let truth = [0, 1, 2].map(|group| direct_rate(&population, group));
    let (mut hits, mut width) = ([const { Vec::new() }; 3], 0.0);
    for sample in population.chunks(units as usize) {
        let rates = all_rates(design.estimate(sample, noise, &mut random));
        for ((hits, found), (rate, std_error)) in hits.iter_mut().zip(rates).zip(truth) {
            let Some((low, high)) = found.interval else { continue };
            hits.push(f64::from(low <= rate && rate <= high));
            width += (high - low) / (3.92 * std_error * f64::from(repeats).sqrt());
        }
    }
    let shown = hits.iter().map(Vec::len).sum::<usize>() as f64;
    let mut covered = hits.map(|hits| hits.iter().sum::<f64>() / hits.len() as f64);
    covered.sort_by(f64::total_cmp);
    [covered[0], covered[2], width / shown, shown / f64::from(3 * repeats)]
}

#[test]
fn noisy_intervals_cover_the_rates() {
    for design in &DESIGNS {
        let [lowest, _, width, shown] = simulate(design, 1500, 1.0, 60);
        assert!(
            lowest >= 0.86 && width < 2.5 && shown == 1.0,
            "{}: {lowest}, {width}",
            design.name
        );
    }
}

#[test]
#[ignore = "slow: 10,500 simulated tables"]
fn measure_the_coverage_of_rates() {
    for (units, noise) in [(500, 0.0), (5000, NOISE_AT_EPSILON_ONE), (5000, 1.0)] {
        for design in &DESIGNS {
            let [lowest, highest, width, shown] = simulate(design, units, noise, 500);
            println!(
                "{units} units, noise {noise}, {}: covers {lowest:.3} to {highest:.3}, width {width:.2}, shown {shown:.3}",
                design.name
            );
            assert!(lowest >= 0.91 && shown > 0.9);
        }
    }
}

#[test]
fn a_person_who_is_too_rare_to_stand_out_is_beyond_the_stated_limit() {
    let (design, mut random) = (&DESIGNS[5], Random(3));
    let mut units = design.units(3000, &mut random);
    let usual = direct_rate(&units, 2).0;
    units.push(vec![[0.0, 20.0, 1.0, 0.0, 1.0]; 500]);
    let estimates = design.estimate(&units, 1.0, &mut random);
    assert!(estimates.event_limit.unwrap() <= 4.0 && estimates.time_limit.unwrap() <= 40.0);
    let Rate { events, time, .. } = estimates.overall.unwrap();
    assert!((events.value / time.value / usual - 1.0).abs() < 0.05);
}

#[test]
fn events_beyond_the_limit_are_capped_and_a_higher_limit_counts_them() {
    let design = Design { has_persons: true, ..PLAIN };
    let (rates, context, mut table) = (design.rates(), design.context(false), Table::new(0, 5));
    let event = [0.0, 1.0, 1.0, 0.0, 1.0];
    (0..1000).for_each(|_| table.push_unit(&event));
    (0..3).for_each(|_| table.push_unit([event; 16].as_flattened()));
    let mut sums = run(&rates, &context, &table, 0.0, &mut Random(0));
    // The three persons would be lost in this much noise.
    sums[0].noise = 5.0;
    for (max_events, limit, events) in [(1, 2.0, 1003.0), (10, 16.0, 1048.0)] {
        let estimates = rates.estimate(&context, &sums, max_events).unwrap();
        assert_eq!(estimates.event_limit, Some(limit));
        assert!((estimates.groups[0].events.value - events).abs() < 1e-3, "{estimates:?}");
    }
}

#[test]
fn time_that_is_lost_in_the_noise_has_no_interval_and_is_not_taken_for_zero() {
    let mut random = Random(5);
    let units = PLAIN.units(3, &mut random);
    for rate in all_rates(PLAIN.estimate(&units, NOISE_AT_EPSILON_ONE, &mut random)) {
        assert!(rate.interval.is_none() && rate.time.noise > 100.0, "{rate:?}");
    }
}

#[test]
fn no_unit_exceeds_the_norm_of_one() {
    let design = Design { has_persons: true, is_weighted: true, ..PLAIN };
    let context = design.context(false);
    for rates in [design.rates(), Rates { groups: Vec::new(), ..design.rates() }] {
        let norm = |rows: &[Row]| squared_norm(&rates, &context, &[], rows.as_flattened());
        let largest = [0.0, 20.0, 1.0, 1.0, 4.0];
        for copies in [1, 2, 4096, 10_000] {
            assert!((norm(&vec![largest; copies]) - 1.0).abs() < 1e-12, "{copies}");
        }
        let mut random = Random(4);
        for count in (1..2000).map(|index| 1 + index % 9) {
            let mut row = || {
                let [start, stop, event, group, weight] = [(); 5].map(|()| random.uniform());
                [
                    20.0 * start.powi(9),
                    20.0 * stop.powi(3),
                    event.round(),
                    group.round(),
                    4.0 * weight,
                ]
            };
            let rows: Vec<Row> = (0..count).map(|_| row()).collect();
            assert!(norm(&rows) < 1.0 + 1e-12, "{rows:?}");
        }
    }
}

#[test]
fn every_row_that_adds_nothing_has_a_reason() {
    let design = Design { has_persons: true, is_weighted: true, ..PLAIN };
    let (rates, context) = (design.rates(), design.context(false));
    let left_out = |reason, variable| vec![(Fate::LeftOut(reason), variable)];
    for (row, expected) in [
        ([1.0, 2.0, 0.0, 0.0, 1.0], Vec::new()),
        ([f64::NAN, 2.0, 1.0, 0.0, 1.0], left_out(Omission::Missing, 0)),
        ([2.0, 2.0, 1.0, 0.0, 1.0], left_out(Omission::EntryAfterExit, 1)),
        ([3.0, 2.0, 1.0, 0.0, 1.0], left_out(Omission::EntryAfterExit, 1)),
        ([1.0, 2.0, f64::NAN, 0.0, 1.0], left_out(Omission::Missing, 2)),
        ([1.0, 2.0, 1.0, 0.5, 1.0], left_out(Omission::Unlisted, 3)),
        ([1.0, 2.0, 1.0, 0.0, -1.0], left_out(Omission::Invalid, 4)),
    ] {
        let mut findings = Vec::new();
        rates.row_check(&context)(&row, &mut findings);
        let found: Vec<_> =
            findings.iter().map(|finding| (finding.fate, finding.variable)).collect();
        assert_eq!(squared_norm(&rates, &context, &[], &row) == 0.0, !found.is_empty());
        assert_eq!(found, expected);
    }
}

#[test]
fn invalid_settings_are_refused() {
    let (rates, context) = (PLAIN.rates(), PLAIN.context(false));
    let refusal = |rates: &Rates, context: &Context| rates.shape(context).unwrap_err().0;
    assert!(
        refusal(&rates, &Design { bound: 0.0, ..PLAIN }.context(false))
            .contains("never ends after")
    );
    assert!(
        refusal(&Rates { event_value: f64::NAN, ..rates.clone() }, &context).contains("finite")
    );
    assert!(
        rates.estimate(&context, &[PublishedSum { values: vec![0.0], noise: 1.0 }], 1).is_err()
    );
}
