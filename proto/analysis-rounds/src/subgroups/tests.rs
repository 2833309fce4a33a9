//! Subgroups against separate fits, their sensitivity on neighbouring tables, and the work that a row causes.

use std::cell::Cell;

use super::*;
use crate::account::Omission;
use crate::regression::Family;
use crate::regression::tests::{Random, model};
use crate::regression::{Fit, INTERCEPT};
use crate::{Contribution, Methods, Sensitivity, Table, Unit, Variable, VariableKind, sum_units};

/// The outcome `y`, the input `x`, the time `t`, and the group `g`. No row of a drawn table is in the last group.
type Row = [f64; 4];

const GROUPS: usize = 4;
const FAMILIES: [Family; 4] = [Family::Linear, Family::Logistic, Family::Poisson, Family::Cox];

fn subgroups(family: Family) -> Subgroups {
    Subgroups { model: model(family, &["x"]), by: vec![Factor::new("g", Vec::new())] }
}

fn context(is_exact: bool, has_persons: bool) -> Context {
    let number = |name: &str, min, max| Variable {
        name: name.into(),
        kind: VariableKind::Number { min, max },
    };
    let values = (0..GROUPS).map(|group| group.to_string()).collect();
    let group = Variable { name: "g".into(), kind: VariableKind::Category { values } };
    Context {
        variables: vec![
            number("y", 0.0, 1.0),
            number("x", -8.0, 8.0),
            number("t", 0.0, 9.0),
            group,
        ],
        agencies: vec!["north".into()],
        records_per_person: has_persons.then_some(u32::MAX),
        is_exact,
        methods: Methods::Version15,
    }
}

fn table(units: &[Vec<Row>]) -> Table {
    let mut table = Table::new(0, 4);
    units.iter().for_each(|unit| table.push_unit(unit.as_flattened()));
    table
}

/// Draws a row whose log-odds are `0.4 x - 1`.
fn draw_row(group: usize, random: &mut Random) -> Row {
    let x = 4.0 * random.uniform() - 2.0;
    let has_event = random.uniform() < 1.0 / (1.0 + libm::exp(1.0 - 0.4 * x));
    [f64::from(has_event), x, 1.0 + 7.0 * random.uniform(), group as f64]
}

/// Draws units of `rows` rows, which lie in consecutive groups.
fn draw_units(count: usize, rows: usize) -> Vec<Vec<Row>> {
    let mut random = Random(1);
    let mut unit = |index| (0..rows).map(|row| draw_row((index + row) % 3, &mut random)).collect();
    (0..count).map(&mut unit).collect()
}

/// Runs all rounds. The sums state a noise of `noise` but have none, so that results can be compared closely.
fn publish(method: &dyn Method, context: &Context, table: &Table, noise: f64) -> Vec<PublishedSum> {
    let (shape, mut sums) = (method.shape(context).unwrap(), Vec::new());
    let sensitivity = if context.is_exact { Sensitivity::Unbounded } else { Sensitivity::One };
    for _ in 0..shape.rounds {
        let values = sum_units(&*method.round(context, &sums), table, shape.length, sensitivity);
        sums.push(PublishedSum { values, noise });
    }
    sums
}

fn fit_groups(
    analysis: &Subgroups,
    context: &Context,
    units: &[Vec<Row>],
    noise: f64,
) -> Vec<Result<Fit, AnalysisError>> {
    let groups =
        analysis.split(context, &publish(analysis, context, &table(units), noise)).unwrap();
    groups.iter().map(|group| group.model.fit(context, &group.sums)).collect()
}

fn fit_alone(
    model: &Regression,
    context: &Context,
    units: &[Vec<Row>],
    group: usize,
    noise: f64,
) -> Fit {
    let own = |unit: &Vec<Row>| unit.iter().copied().filter(|row| row[3] == group as f64).collect();
    let units: Vec<Vec<Row>> =
        units.iter().map(own).filter(|unit: &Vec<Row>| !unit.is_empty()).collect();
    model.fit(context, &publish(model, context, &table(&units), noise)).unwrap()
}

#[track_caller]
fn assert_same(found: &Fit, expected: &Fit, tolerance: f64) {
    for (index, (own, other)) in found.terms.iter().zip(&expected.terms).enumerate() {
        let [error, expected_error] =
            [found, expected].map(|fit| fit.covariance[(index, index)].sqrt());
        assert!((own.value - other.value).abs() < tolerance * expected_error, "{own:?} {other:?}");
        assert!((error / expected_error - 1.0).abs() < tolerance, "{error} {expected_error}");
    }
}

#[test]
fn each_group_of_records_gets_the_result_of_its_own_fit() {
    let mut units = draw_units(900, 1);
    // Rows with a missing or an unlisted group change nothing.
    units.extend([f64::NAN, GROUPS as f64].map(|group| vec![[1.0, 8.0, 1.0, group]]));
    for (family, noise) in FAMILIES.into_iter().flat_map(|family| [(family, 0.0), (family, 0.5)]) {
        let (analysis, context) = (subgroups(family), context(noise == 0.0, false));
        assert_eq!(
            analysis.shape(&context).unwrap().rounds,
            analysis.model.shape(&context).unwrap().rounds
        );
        let fits = fit_groups(&analysis, &context, &units, noise);
        for group in [0, 2] {
            let alone = fit_alone(&analysis.model, &context, &units, group, noise);
            assert_same(fits[group].as_ref().unwrap(), &alone, 1e-5);
        }
        let is_withheld = |fit: &Fit| fit.terms.iter().all(|term| term.withheld.is_some());
        assert!(fits[3].as_ref().map_or(true, is_withheld), "{family:?} {:?}", fits[3]);
    }
}

#[test]
fn a_separated_group_does_not_spoil_the_others() {
    let mut units = draw_units(600, 2);
    let separated = units.iter_mut().flatten().filter(|row| row[3] == 1.0);
    separated.for_each(|row| row[0] = f64::from(row[1] > 0.0));
    let (analysis, context) = (subgroups(Family::Logistic), context(true, true));
    let fits = fit_groups(&analysis, &context, &units, 0.0);
    assert!(fits[1].as_ref().unwrap_err().0.contains("separation"), "{:?}", fits[1]);
    let alone = fit_alone(&analysis.model, &context, &units, 2, 0.0);
    assert_same(fits[2].as_ref().unwrap(), &alone, 1e-6);
}

#[test]
fn persons_who_survive_into_further_groups_keep_their_weight() {
    // A person has a row for each period until the event, so the number of groups depends on the outcome.
    let mut random = Random(2);
    let mut person = |_| {
        let rows: Vec<Row> = (0..3).map(|group| draw_row(group, &mut random)).collect();
        let last = rows.iter().position(|row| row[0] == 1.0).unwrap_or(2);
        rows[..=last].to_vec()
    };
    let units: Vec<Vec<Row>> = (0..3000).map(&mut person).collect();
    let (analysis, context) = (subgroups(Family::Logistic), context(false, true));
    let groups =
        analysis.split(&context, &publish(&analysis, &context, &table(&units), 2.0)).unwrap();
    assert_eq!(groups.iter().map(|group| group.overlap.limit).collect::<Vec<_>>(), [3, 3, 3, 1]);
    let mean = units.iter().map(Vec::len).sum::<usize>() as f64 / 3000.0;
    assert!((groups[0].overlap.mean - mean).abs() < 1e-4, "{:?}", groups[0].overlap);
    let fit = analysis.model.fit(&context, &groups[0].sums).unwrap();
    assert_eq!(fit.terms[0].name, INTERCEPT);
    assert_same(&fit, &fit_alone(&analysis.model, &context, &units, 0, 2.0 * 3.0_f64.sqrt()), 1e-3);
}

#[test]
fn a_few_persons_in_several_groups_do_not_raise_the_noise() {
    let limit = |shared: usize| {
        let units = [draw_units(900, 1), draw_units(shared, 2)].concat();
        let (analysis, context) = (subgroups(Family::Linear), context(false, true));
        let length = analysis.shape(&context).unwrap().length;
        let values =
            sum_units(&*analysis.round(&context, &[]), &table(&units), length, Sensitivity::One);
        analysis.split(&context, &[PublishedSum { values, noise: 0.1 }]).unwrap()[0].overlap.limit
    };
    assert_eq!([limit(0), limit(15), limit(60)], [1, 1, 2]);
}

#[test]
fn no_record_or_person_moves_any_round_by_more_than_one() {
    for methods in [Methods::Version14, Methods::Version15] {
        assert_units_are_bounded(methods);
    }
}

fn assert_units_are_bounded(methods: Methods) {
    let extreme =
        |group: usize| [1.0, if group.is_multiple_of(2) { 8.0 } else { -8.0 }, 0.01, group as f64];
    let records = [0, 3, GROUPS].map(|group| vec![extreme(group)]);
    let persons = [4, 400].map(|rows| (0..rows).map(|row| extreme(row % GROUPS)).collect());
    // The blocks of persons who have rows in one group are not scaled, so only the clipping of the total protects.
    let units = draw_units(300, 1);
    for (family, has_persons) in
        FAMILIES.into_iter().flat_map(|family| [(family, false), (family, true)])
    {
        let (analysis, context) =
            (subgroups(family), Context { methods, ..context(false, has_persons) });
        let sums = publish(&analysis, &context, &table(&units), 1.0);
        let added: &[Vec<Row>] = if has_persons { &persons } else { &records };
        for (round, before) in sums.iter().enumerate() {
            let program = analysis.round(&context, &sums[..round]);
            let shift = |unit: &Vec<Row>, sensitivity| {
                let neighbour =
                    table(&[&units[..150], std::slice::from_ref(unit), &units[150..]].concat());
                let after = sum_units(&*program, &neighbour, before.values.len(), sensitivity);
                after.iter().zip(&before.values).map(|(a, b)| (a - b) * (a - b)).sum::<f64>().sqrt()
            };
            let largest =
                added.iter().map(|unit| shift(unit, Sensitivity::One)).fold(0.0, f64::max);
            assert!((0.3..=1.0).contains(&largest), "{family:?}, round {round}: {largest}");
            if has_persons && round == 1 {
                assert!(shift(&added[0], Sensitivity::Unbounded) > 1.5, "{family:?}");
            }
        }
    }
}

#[test]
fn corrupt_sums_cause_no_panic() {
    let units = table(&draw_units(6, 3));
    for value in [f64::NAN, f64::INFINITY, -1e300, 1e300, 0.0] {
        let (analysis, context) = (subgroups(Family::Cox), context(false, true));
        let shape = analysis.shape(&context).unwrap();
        let mut sums = Vec::new();
        for round in 0..shape.rounds as usize {
            sum_units(&*analysis.round(&context, &sums), &units, shape.length, Sensitivity::One);
            sums.push(PublishedSum {
                values: vec![value; shape.length / (1 + round % 3)],
                noise: value,
            });
        }
        assert_eq!(analysis.split(&context, &sums).unwrap().len(), GROUPS);
    }
}

/// Counts the batches and the rows that it computes.
struct Counting<'a> {
    size: usize,
    work: &'a Cell<[usize; 2]>,
}

impl RoundProgram for Counting<'_> {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        out.dense(self.size, 0).0[0] = 0.01 * unit.rows().len() as f64;
        let [batches, rows] = self.work.get();
        self.work.set([batches + 1, rows + unit.rows().len()]);
    }
}

#[test]
fn the_work_for_each_size_of_program_does_not_depend_on_the_groups() {
    let (analysis, context) = (subgroups(Family::Linear), context(false, true));
    let run = |groups: &[usize]| {
        let work = [Cell::new([0; 2]), Cell::new([0; 2])];
        let blocks = [1, 2, 1, 1].map(|size| Block {
            program: Box::new(Counting { size, work: &work[size - 1] }),
            scale: 1.0,
        });
        let reader = GroupReader::new(&analysis.by, &context).unwrap();
        let round = GroupRound::new(reader, blocks.into(), 2, &context);
        let unit = groups.iter().map(|group| [0.0, 0.0, 1.0, *group as f64]).collect();
        let sum = sum_units(&round, &table(&[unit]), 2 * GROUPS, Sensitivity::One);
        for group in 0..GROUPS {
            let rows = groups.iter().filter(|own| **own == group).count();
            assert_eq!(sum[2 * group], 0.01 * rows as f64, "{groups:?}");
        }
        [work[0].get(), work[1].get()]
    };
    for group in 1..=GROUPS {
        assert_eq!(run(&[group]), run(&[0]));
    }
    for groups in [[0, 1, 2, 3, 4, 0], [4; 6], [1, 3, 1, 3, 1, 1]] {
        assert_eq!(run(&groups), run(&[0; 6]));
    }
}

#[test]
fn a_row_in_no_group_is_counted_once() {
    let (analysis, context) = (subgroups(Family::Linear), context(false, false));
    let findings = |row: Row| {
        let mut findings = Vec::new();
        analysis.row_check(&context)(&row, &mut findings);
        findings
    };
    let left_out = |reason, variable| [Finding { fate: Fate::LeftOut(reason), variable }];
    assert_eq!(findings([1.0, 0.0, 1.0, 2.0]), []);
    assert_eq!(findings([1.0, 0.0, 1.0, f64::NAN]), left_out(Omission::Missing, 3));
    assert_eq!(findings([1.0, 0.0, 1.0, GROUPS as f64]), left_out(Omission::Unlisted, 3));
    assert_eq!(findings([1.0, f64::NAN, 1.0, f64::NAN]), left_out(Omission::Missing, 1));
}

#[test]
fn missing_factors_are_refused() {
    let ungrouped = Subgroups { by: Vec::new(), ..subgroups(Family::Linear) };
    assert!(ungrouped.shape(&context(false, false)).is_err());
}

#[test]
fn the_groups_of_a_cox_model_without_noise_share_the_sums_that_a_default_policy_allows() {
    let mut context = context(true, false);
    let levels = |count: usize| (0..count).map(|level| level.to_string()).collect::<Vec<_>>();
    for (groups, terms, ph_test) in [(6, 12, false), (6, 12, true), (20, 5, false), (2, 60, false)]
    {
        context.variables[3].kind = VariableKind::Category { values: levels(groups) };
        let mut analysis = subgroups(Family::Cox);
        analysis.model.inputs[0].levels = levels(terms + 1);
        let term = |level| vec![crate::regression::Factor { input: 0, level: Some(level) }];
        analysis.model.terms = (1..=terms).map(term).collect();
        analysis.model.cox.ph_test = ph_test;
        let lengths = [analysis.shape(&context), analysis.model.shape(&context)]
            .map(|shape| shape.unwrap().length);
        assert!(lengths.iter().all(|length| *length <= 95_000), "{groups}, {terms}: {lengths:?}");
    }
}
