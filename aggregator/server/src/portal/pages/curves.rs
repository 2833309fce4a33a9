//! A job's figures by round, as charts that fit any window.

use tributary_pages::chart::{Chart, Mark, Place};
use tributary_pages::rounds::Reading;

/// About so many rounds of a long job are drawn: what is spent grows smoothly.
const POINTS: usize = 200;

const AXIS: &str = "secure rounds";

/// Epsilon after each round, below what was reserved.
pub fn spent(by_round: &[f64], reserved: f64) -> Chart {
    let every = by_round.len().div_ceil(POINTS).max(1);
    let rounds = (1_usize..).zip(by_round.iter().copied());
    let drawn =
        rounds.filter(|(round, _)| round % every == 0 || [1, by_round.len()].contains(round));
    let marks = drawn.enumerate().flat_map(|(rank, (round, spent))| {
        let both = [("spent", spent), ("reserved", reserved)];
        both.map(|(series, value)| Mark { series: series.to_owned(), ..mark(rank, round, value) })
    });
    Chart { title: "Privacy spent by round".into(), axis: AXIS.into(), marks: marks.collect() }
}

/// What evaluations have said, with their intervals.
pub fn quality(readings: &[Reading], measure: &str) -> Chart {
    let one = |(rank, Reading { round, value, low, high, .. }): (usize, Reading)| Mark {
        within: Some((low, high)),
        interval: format!("95 % interval {low:.3} to {high:.3}"),
        ..mark(rank, round as usize, value)
    };
    let marks = readings.iter().copied().enumerate().map(one).collect();
    Chart { title: format!("Held-out {measure} by round"), axis: AXIS.into(), marks }
}

fn mark(rank: usize, round: usize, value: f64) -> Mark {
    Mark {
        group: round.to_string(),
        place: Some(Place { rank, at: round as f64 }),
        value: Some(value),
        shown: format!("{value:.3}"),
        ..Mark::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_long_job_some_rounds_are_drawn_and_always_the_first_and_the_last() {
        let by_round: Vec<f64> = (1..=10_001).map(|round| f64::from(round).sqrt()).collect();
        let mut marks = spent(&by_round, 120.0).marks;
        marks.retain(|mark| mark.series == "spent");
        assert!(marks.len() <= POINTS + 2, "{}", marks.len());
        let ends = [&marks[0], marks.last().unwrap()].map(|mark| (&*mark.group, &*mark.shown));
        assert_eq!(ends, [("1", "1.000"), ("10001", "100.005")]);
        let reading = Reading { round: 7, value: 0.7, low: 0.68, high: 0.75, released: false };
        let drawn = quality(&[reading], "AUC").html("a");
        assert!(drawn.contains("7: 0.700, 95 % interval 0.680 to 0.750"), "{drawn}");
    }
}
