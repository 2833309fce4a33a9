//! Tests of the quartiles against sorted values, of their intervals by simulation, and of their sensitivity.

use super::*;
use crate::descriptive::simulation::{NOISE_AT_EPSILON_ONE, Random, context, run, squared_norm};
use crate::descriptive::{Characteristic, Factor, Summary};
use crate::{Method, Table};

/// A column `x` in two groups, with an optional weight of at most 4.
struct Design {
    name: &'static str,
    bounds: (f64, f64),
    is_whole: bool,
    is_weighted: bool,
    /// Draws a value for a weight.
    draw: fn(&mut Random, f64) -> f64,
}

const PLAIN: Design = Design {
    name: "normal around 0",
    bounds: (-10.0, 10.0),
    is_whole: false,
    is_weighted: false,
    draw: |random, _| random.normal(),
};

const DESIGNS: [Design; 8] = [
    PLAIN,
    Design {
        name: "skewed in wide bounds",
        bounds: (0.0, 1e9),
        draw: |random, _| (3e6 * (1.5 * random.normal()).exp()).round() / 100.0,
        ..PLAIN
    },
    Design {
        name: "narrow in wide bounds",
        bounds: (0.0, 100.0),
        draw: |random, _| 36.8 + 0.4 * random.normal(),
        ..PLAIN
    },
    Design {
        name: "whole numbers",
        bounds: (0.0, 120.0),
        is_whole: true,
        draw: |random, _| (53.0 + 14.0 * random.normal()).round().clamp(18.0, 100.0),
        ..PLAIN
    },
    Design {
        name: "small counts",
        bounds: (0.0, 1e4),
        is_whole: true,
        draw: |random, _| (3.0 * random.exponential()).floor(),
        ..PLAIN
    },
    Design {
        name: "undeclared whole numbers",
        bounds: (0.0, 365.0),
        draw: |random, _| (6.0 * random.exponential()).ceil(),
        ..PLAIN
    },
    Design {
        name: "many zeros",
        bounds: (0.0, 1e7),
        draw: |random, _| f64::from(random.uniform() > 0.4) * 900.0 * random.normal().exp(),
        ..PLAIN
    },
    Design {
        name: "weights that depend on the value",
        bounds: (0.0, 1e6),
        is_weighted: true,
        draw: |random, weight| 100.0 * (weight / 2.0 + random.normal()).exp(),
        ..PLAIN
    },
];

impl Design {
    fn summary(&self) -> Summary {
        let (min, max) = self.bounds;
        Summary {
            unweighted: false,
            groups: vec![Factor::new("group", vec![0.0, 1.0])],
            characteristics: vec![Characteristic::Number { column: "x".into(), min, max }],
            weight: self.is_weighted.then(|| "weight".into()),
            quartiles: vec![Quartiles { column: "x".into(), is_whole: self.is_whole }],
        }
    }

    fn context(&self, is_exact: bool) -> Context {
        let columns =
            [("x", self.bounds.0, self.bounds.1), ("group", 0.0, 1.0), ("weight", 0.0, 4.0)];
        context(&columns, is_exact)
    }

    /// Returns rows of which a third is in the second group.
    fn rows(&self, count: u32, random: &mut Random) -> Vec<[f64; 3]> {
        let row = |index: u32| {
            let weight = if self.is_weighted { (4.0 * random.uniform()).ceil() } else { 1.0 };
            [(self.draw)(random, weight), f64::from(index.is_multiple_of(3)), weight]
        };
        (0..count).map(row).collect()
    }

    /// Returns the quartiles of all rows and of each group.
    fn estimate(
        &self,
        rows: &[[f64; 3]],
        noise: f64,
        random: &mut Random,
    ) -> Vec<Option<[Quantile; 3]>> {
        let (summary, context, mut table) =
            (self.summary(), self.context(noise == 0.0), Table::new(0, 3));
        rows.iter().for_each(|row| table.push_unit(row));
        let sums = run(&summary, &context, &table, noise, random);
        summary.estimate_quartiles(&context, &sums).unwrap().remove(0)
    }

    /// Computes what R's `quantile` does, with type 1 on repeated values for weights.
    fn sorted_quartiles<'a>(&self, rows: impl Iterator<Item = &'a [f64; 3]>) -> [f64; 3] {
        let mut values: Vec<f64> = rows.flat_map(|row| vec![row[0]; row[2] as usize]).collect();
        values.sort_by(f64::total_cmp);
        [0.25, 0.5, 0.75].map(|share| {
            if self.is_weighted {
                return values[(values.len() as f64 * share).ceil() as usize - 1];
            }
            let position = (values.len() - 1) as f64 * share;
            let (below, above) = (values[position as usize], values[position.ceil() as usize]);
            below + position.fract() * (above - below)
        })
    }
}

#[test]
fn without_noise_the_quartiles_have_eight_significant_digits() {
    let mut random = Random(1);
    for (design, count) in
        DESIGNS.iter().flat_map(|design| [2, 7, 24, 2001].map(|count| (design, count)))
    {
        let rows = design.rows(count, &mut random);
        for (index, found) in design.estimate(&rows, 0.0, &mut random).into_iter().enumerate() {
            let group = rows.iter().filter(|row| index == 0 || row[1] == (index - 1) as f64);
            let expected = design.sorted_quartiles(group);
            let size = expected.iter().fold(0.0, |size: f64, value| size.max(value.abs()));
            // Values with few digits are found exactly.
            let has_few_digits = rows.iter().all(|row| row[0].fract() == 0.0);
            let tolerance = if has_few_digits { 0.0 } else { 1e-8 * size };
            for (found, expected) in found.unwrap().into_iter().zip(expected) {
                let is_close = (found.estimate - expected).abs() <= tolerance;
                assert!(is_close, "{}, {count} rows: {found:?} is not {expected}", design.name);
            }
        }
    }
}

#[test]
fn without_noise_the_interval_lies_between_order_statistics() {
    let rows: Vec<[f64; 3]> = (1..=100).map(|value| [f64::from(value) / 10.0, 0.0, 1.0]).collect();
    let groups = PLAIN.estimate(&rows, 0.0, &mut Random(0));
    // The median's ranks are 50 -+ 1.96 * 5, rounded up.
    let median = groups[1].unwrap()[1];
    assert_eq!((median.low, median.high, groups[2]), (4.1, 6.0, None));
}

/// Returns the lowest coverage of a quartile in any group, and the mean share of the population in an interval.
fn simulate(design: &Design, rows: u32, noise: f64, repeats: u32) -> (f64, f64) {
    let mut random = Random(2);
    let population = design.rows(200_000, &mut random);
    let truth = design.sorted_quartiles(population.iter());
    let (mut covered, mut shares) = ([[0_u32; 3]; 3], Vec::new());
    for _ in 0..repeats {
        let sample = design.rows(rows, &mut random);
        for (counts, group) in covered.iter_mut().zip(design.estimate(&sample, noise, &mut random))
        {
            for ((count, found), truth) in counts.iter_mut().zip(group.unwrap()).zip(truth) {
                *count += u32::from(found.low <= truth && truth <= found.high);
                let is_inside = |row: &&[f64; 3]| found.low < row[0] && row[0] < found.high;
                shares.push(population[..500].iter().filter(is_inside).count() as f64 / 500.0);
            }
        }
    }
    let lowest = covered.into_iter().flatten().min().unwrap();
    (f64::from(lowest) / f64::from(repeats), shares.iter().sum::<f64>() / shares.len() as f64)
}

#[test]
fn noisy_intervals_cover_the_quartiles_and_are_narrow() {
    for design in &DESIGNS {
        let (coverage, share) = simulate(design, 3000, 1.0, 40);
        assert!(coverage >= 0.87 && share < 0.15, "{}: {coverage}, {share}", design.name);
    }
}

#[test]
#[ignore = "slow: 9,600 simulated tables"]
fn measure_the_coverage_of_quartiles() {
    for (rows, noise) in [(300, 0.0), (6000, NOISE_AT_EPSILON_ONE), (6000, 1.0)] {
        for design in &DESIGNS {
            let (coverage, share) = simulate(design, rows, noise, 400);
            println!(
                "{rows} rows, noise {noise}, {}: covers {coverage:.3}, spans {share:.3}",
                design.name
            );
            assert!(coverage >= if noise > 0.0 { 0.93 } else { 0.91 });
        }
    }
}

#[test]
fn quartiles_of_too_few_values_are_withheld() {
    let mut random = Random(3);
    let rows = PLAIN.rows(100, &mut random);
    assert_eq!(PLAIN.estimate(&rows, NOISE_AT_EPSILON_ONE, &mut random), [None; 3]);
}

#[test]
fn no_unit_exceeds_the_norm_of_one_whatever_the_earlier_sums_are() {
    let mut random = Random(4);
    for design in &DESIGNS {
        let (summary, context) = (design.summary(), design.context(false));
        let length = summary.shape(&context).unwrap().length;
        for size in [0.0, 1.0, 1e4, 1e308, f64::INFINITY, f64::NAN] {
            let mut sum = || {
                let values = (0..length).map(|_| size * (0.5 + random.normal())).collect();
                PublishedSum { values, noise: 1.0 }
            };
            let earlier = [sum(), sum()];
            let norm = |unit: &[f64]| squared_norm(&summary, &context, &earlier, unit);
            let (min, max) = design.bounds;
            assert!((norm(&[max, 1.0, 4.0]) - 1.0).abs() < 1e-12, "{}", design.name);
            for value in [min - 1.0, min, 0.0, 3.0, max + 1.0, f64::NAN] {
                let units =
                    [&[value, 0.0, 4.0][..], &[value, 7.0, 4.0], &[value, 0.0, 4.0, max, 1.0, 4.0]];
                assert!(units.iter().all(|unit| norm(unit) < 1.0 + 1e-12), "{value}");
            }
            summary.estimate_quartiles(&context, &earlier).unwrap();
        }
    }
}

#[test]
fn invalid_quartiles_are_refused() {
    let (summary, context) = (PLAIN.summary(), PLAIN.context(false));
    let of = |column: &str| Quartiles { column: column.into(), is_whole: false };
    for quartiles in [vec![of("group")], vec![of("x"), of("x")]] {
        let error = Summary { quartiles, ..summary.clone() }.shape(&context).unwrap_err();
        assert!(error.0.contains("named once"), "{error}");
    }
    assert_eq!(Summary { quartiles: Vec::new(), ..summary }.shape(&context).unwrap().rounds, 1);
}
