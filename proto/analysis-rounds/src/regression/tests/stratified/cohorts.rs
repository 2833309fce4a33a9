//! Made-up cohorts with known coefficients, whose strata, entry times or intervals are hard to fit with noise.

use super::{Setup, Spell, table};
use crate::Table;
use crate::regression::tests::Random;

/// The coefficients of `x` and `z`.
pub(super) const TRUTH: [f64; 2] = [0.4, -0.5];

/// One person before their outcome is drawn.
#[derive(Clone, Copy)]
pub(super) struct Person {
    /// Their whole time at risk. `z` becomes 1 at the time `switch`.
    spell: Spell,
    switch: f64,
    hazard: Hazard,
}

/// A baseline hazard.
#[derive(Clone, Copy)]
enum Hazard {
    /// The cumulative hazard reaches `at_ten` at the time 10.
    Weibull { shape: f64, at_ten: f64 },
    /// The hazard is `at_sixty` at the age of 60, and rises by 9 % a year.
    Gompertz { at_sixty: f64 },
}

impl Hazard {
    fn cumulative(self, time: f64) -> f64 {
        match self {
            Self::Weibull { shape, at_ten } => at_ten * libm::pow(time / 10.0, shape),
            Self::Gompertz { at_sixty } => at_sixty / 0.09 * libm::exp(0.09 * (time - 60.0)),
        }
    }

    fn time_at(self, cumulative: f64) -> f64 {
        match self {
            Self::Weibull { shape, at_ten } => 10.0 * libm::pow(cumulative / at_ten, 1.0 / shape),
            Self::Gompertz { at_sixty } => 60.0 + libm::log(cumulative * 0.09 / at_sixty) / 0.09,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Cohort {
    pub name: &'static str,
    strata: usize,
    person: fn(&mut Random) -> Person,
    /// The length of a row's interval. Persons are the privacy unit unless it is infinite.
    interval: f64,
    has_whole_times: bool,
    has_recurrent_events: bool,
    has_weights: bool,
}

fn person(start: f64, stop: f64, x: f64, is_exposed: bool, stratum: f64, hazard: Hazard) -> Person {
    let spell = Spell { start, stop, x, stratum, weight: 1.0, ..Spell::default() };
    Person { spell, switch: if is_exposed { start } else { f64::INFINITY }, hazard }
}

/// Draws one of 40 sites, of which the largest has a fifth of the persons. Smaller sites have higher and later hazards,
/// higher values of `x`, and more exposed persons, whose follow-up is shorter.
fn at_site(random: &mut Random, rate: f64) -> Person {
    let size = random.uniform();
    let site = (libm::pow(41.0, size) - 1.0).floor();
    let level = libm::log(site + 1.0) / libm::log(41.0);
    let hazard =
        Hazard::Weibull { shape: 0.6 + 1.4 * level, at_ten: rate * libm::exp(1.5 * level) };
    let is_exposed = random.uniform() < 0.2 + 0.5 * level;
    let stop = (4.0 + 6.0 * random.uniform()) * if is_exposed { 0.8 } else { 1.0 };
    person(0.0, stop, random.normal() + 1.5 * level - 0.7, is_exposed, site, hazard)
}

/// Draws a person who enters between the ages of 40 and 80, and whose `x` has this correlation with that age.
fn aged(random: &mut Random, correlation: f64) -> Person {
    let age = 40.0 + 40.0 * random.uniform();
    let x = correlation * (age - 60.0) / 11.5
        + (1.0 - correlation * correlation).sqrt() * random.normal();
    let (stop, is_exposed) = (age + 3.0 + 7.0 * random.uniform(), random.uniform() < age / 150.0);
    person(age, stop, x, is_exposed, 0.0, Hazard::Gompertz { at_sixty: 0.015 })
}

/// Draws a person at one of four sites, whose exposure begins during follow-up.
fn switching(random: &mut Random) -> Person {
    let site = (4.0 * random.uniform()).floor();
    let hazard = Hazard::Weibull { shape: 0.7 + 0.3 * site, at_ten: 0.25 + 0.1 * site };
    let unexposed = person(0.0, 5.0 + 5.0 * random.uniform(), random.normal(), false, site, hazard);
    Person { switch: (12.0 - 2.0 * site) * random.uniform(), ..unexposed }
}

fn in_stratum(person: Person, stratum: f64) -> Person {
    Person { spell: Spell { stratum, ..person.spell }, ..person }
}

pub(super) const SITES: Cohort = Cohort {
    name: "40 unequal sites",
    strata: 40,
    person: |random| at_site(random, 0.2),
    interval: f64::INFINITY,
    has_whole_times: false,
    has_recurrent_events: false,
    has_weights: false,
};

pub(super) const AGE: Cohort =
    Cohort { name: "age as time", strata: 1, person: |random| aged(random, 0.7), ..SITES };

pub(super) const SPLIT: Cohort =
    Cohort { name: "split follow-up", strata: 4, person: switching, interval: 1.0, ..SITES };

pub(super) const ALL: [Cohort; 12] = [
    SITES,
    AGE,
    SPLIT,
    Cohort { name: "rare events", person: |random| at_site(random, 0.04), ..SITES },
    Cohort { name: "common events", person: |random| at_site(random, 1.5), ..SITES },
    Cohort { name: "weights", has_weights: true, ..SITES },
    Cohort { name: "whole years", has_whole_times: true, ..SITES },
    Cohort {
        name: "age within two sexes",
        strata: 2,
        person: |random| in_stratum(aged(random, 0.5), random.uniform().round()),
        ..AGE
    },
    Cohort { name: "whole ages", has_whole_times: true, ..AGE },
    Cohort { name: "age at entry as a term", person: |random| aged(random, 1.0), ..AGE },
    Cohort {
        name: "birth cohorts",
        strata: 8,
        person: |random| {
            let person = aged(random, 0.5);
            in_stratum(person, ((person.spell.start - 40.0) / 5.0).floor())
        },
        ..AGE
    },
    Cohort { name: "recurrent events", has_recurrent_events: true, interval: 100.0, ..SPLIT },
];

impl Cohort {
    pub fn setup(&self, is_exact: bool) -> Setup {
        let mut setup = Setup::new(self.strata, self.interval.is_finite(), is_exact);
        setup.model.weight = self.has_weights.then(|| "w".to_owned());
        setup
    }

    pub fn draw(&self, persons: usize, random: &mut Random) -> Table {
        let units: Vec<Vec<Spell>> = (0..persons).map(|_| self.follow(random)).collect();
        table(units.iter().map(Vec::as_slice))
    }

    fn follow(&self, random: &mut Random) -> Vec<Spell> {
        let Person { spell: whole, switch, hazard } = (self.person)(random);
        let round = |time: f64| if self.has_whole_times { time.floor() } else { time };
        let (mut start, end, switch) = (round(whole.start), round(whole.stop), round(switch));
        let weight =
            if self.has_weights { 0.3 + 3.5 * random.uniform() * random.uniform() } else { 1.0 };
        let mut spells = Vec::new();
        while start < end {
            let z = f64::from(start >= switch);
            let limit = end.min(start + self.interval).min(if z == 0.0 { switch } else { end });
            let risk = libm::exp(TRUTH[0] * whole.x + TRUTH[1] * z);
            let time =
                hazard.time_at(hazard.cumulative(start) - libm::log(random.uniform()) / risk);
            let stop = limit.min(if self.has_whole_times { time.ceil() } else { time });
            spells.push(Spell { start, stop, event: f64::from(time <= limit), z, weight, ..whole });
            start = if time <= limit && !self.has_recurrent_events { end } else { stop };
        }
        spells
    }
}
