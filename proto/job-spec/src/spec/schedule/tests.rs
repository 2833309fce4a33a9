//! Tests of the operation that the schedule assigns to each round.

use proptest::prelude::*;

use super::*;

/// Returns a schedule of `training` training rounds, with an evaluation after every `every` of them and at the end.
fn schedule(statistics: bool, training: u32, every: Option<u32>) -> Schedule {
    let evaluations = every.map_or(1, |every| training.div_ceil(every));
    Schedule { statistics, training, every, evaluations, queries: 0, checks: 0 }
}

#[test]
fn schedule_interleaves_training_and_evaluation() {
    use Operation::{Evaluation as E, Statistics as S, Training as T};
    let s = schedule(true, 10, Some(4));
    let all: Vec<_> = (0..s.rounds()).filter_map(|r| s.operation(r)).collect();
    assert_eq!(all, [S, T, T, T, T, E, T, T, T, T, E, T, T, E]);
    // `trained_before(i)` counts the training rounds before evaluation `i`.
    assert_eq!((s.trained_before(0), s.trained_before(1), s.trained_before(2)), (4, 8, 10));
    let evaluated_at_end = schedule(false, 2, None);
    assert_eq!(
        (0..4).map(|r| evaluated_at_end.operation(r)).collect::<Vec<_>>(),
        [Some(T), Some(T), Some(E), None]
    );
}

#[test]
fn query_has_one_round_and_no_training() {
    let query = Schedule { evaluations: 0, queries: 1, ..schedule(false, 0, None) };
    let rounds = [0, 1].map(|round| query.operation(round));
    assert_eq!(rounds, [Some(Operation::Query), None]);
    assert_eq!((query.rounds(), query.training_rounds_in(1)), (1, 0));
}

#[test]
fn one_evaluation_has_all_its_attempts_and_several_share_the_spare_ones() {
    // `evaluation_attempts` takes the maximum attempts per round and the job's number of spare attempts. The
    // evaluations share those spare attempts, and together always have at least as many retries as a single round may
    // use.
    assert_eq!(schedule(true, 10, None).evaluation_attempts(3, 0), 3);
    assert_eq!(schedule(true, 10, None).evaluation_attempts(3, 10), 3);
    let five_evaluations = schedule(true, 10, Some(2));
    assert_eq!(five_evaluations.evaluation_attempts(3, 4), 9);
    assert_eq!(five_evaluations.evaluation_attempts(3, 0), 7);
    assert_eq!(five_evaluations.evaluation_attempts(1, 40), 5);
    assert_eq!(Schedule { evaluations: 0, ..five_evaluations }.evaluation_attempts(3, 4), 0);
}

proptest! {
    /// Counting round by round agrees with the formulas, and the last round is an evaluation.
    #[test]
    fn round_count_formulas_match_enumeration(
        statistics in any::<bool>(),
        training in 1u32..60,
        every in proptest::option::of(1u32..70),
    ) {
        let s = schedule(statistics, training, every);
        let (mut trained, mut evaluated) = (0, 0);
        for round in 0..s.rounds() {
            prop_assert_eq!(s.training_rounds_in(round), trained);
            prop_assert_eq!(s.evaluations_in(round), evaluated);
            match s.operation(round).unwrap() {
                Operation::Training => {
                    trained += 1;
                    prop_assert_eq!(s.rounds_up_to(trained), round + 1);
                }
                Operation::Evaluation => {
                    prop_assert_eq!(s.trained_before(evaluated), trained);
                    evaluated += 1;
                }
                other => prop_assert_eq!((other, round), (Operation::Statistics, 0)),
            }
        }
        prop_assert_eq!((trained, evaluated), (training, s.evaluations));
        prop_assert_eq!(s.evaluations_in(s.rounds()), s.evaluations);
        prop_assert_eq!(s.operation(s.rounds() - 1), Some(Operation::Evaluation));
        prop_assert_eq!(s.operation(s.rounds()), None);
    }
}
