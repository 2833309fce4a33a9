//! The property that an answer's interval covers the truth at about its stated rate, or the answer is withheld. Generated
//! federations run on real node engines, so the row account has its noise.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fmt::Write as _;
use std::fs;

use rand_chacha::ChaCha8Rng;
use rand_core::{RngCore as _, SeedableRng as _};
use tributary_analysis_client::{SqlQuery, doubt_question};
use tributary_catalogue::Codebook;
use tributary_drafting::columns::Columns;
use tributary_evidence::replay::Replay;
use tributary_federation::conditions::Conditions;
use tributary_federation::rounds::{self, Setup};
use tributary_federation::tables::data::DataDir;
use tributary_federation::trainers::TrainerKind;
use tributary_job::JobSpec;
use tributary_job::query::{AnswerValue, Person};
use tributary_sql::Options;

const AGENCIES: [&str; 5] = ["a", "b", "c", "d", "e"];

const SQL: &str = "SELECT COUNT(*), AVG(age), SUM(age) FROM stays WHERE sex = 'female'";

/// How the tables differ from what the agencies have published.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// All tables have up to 16 times their declared rows.
    Growth,
    /// They have 40 to 100 times as many.
    ExtremeGrowth,
    /// One agency writes `F` for `female` in most of its rows.
    Spelling,
    /// One agency writes most of its ages in months.
    Bounds,
    /// At one agency, every person has more rows than the card allows.
    RowsPerPerson,
}

struct Federation {
    tables: tempfile::TempDir,
    declared: [u64; 5],
    /// The card's limit, if the agencies protect persons.
    rows_per_person: Option<u32>,
    /// The three figures of [`SQL`].
    truth: [f64; 3],
}

impl Federation {
    fn generate(fault: Fault, random: &mut ChaCha8Rng) -> Self {
        let mut between = |low: u32, high: u32| low + random.next_u32() % (high - low + 1);
        let has_persons = fault == Fault::RowsPerPerson || between(0, 1) == 1;
        let limit = if has_persons { between(2, 6) } else { 1 };
        let growth = match fault {
            Fault::Growth => between(2, 16),
            Fault::ExtremeGrowth => between(40, 100),
            _ => 1,
        };
        // A fault affects over 1,000 women, which is eight standard deviations of the account's noise.
        let (faulty, percent) = (between(0, 4) as usize, between(75, 100));
        let (tables, mut declared) = (tempfile::tempdir().unwrap(), [0; 5]);
        let (mut women, mut years) = (0.0, 0.0);
        for (agency, name) in AGENCIES.iter().enumerate() {
            let (mut text, mut rows) = ("patient,sex,age\n".to_owned(), 0);
            let has = |kind: Fault| fault == kind && agency == faulty;
            for patient in 0..between(3000, 4000) {
                let (is_woman, age) = (between(0, 1) == 1, between(50, 99));
                let is_affected = between(1, 100) <= percent;
                let female = if has(Fault::Spelling) && is_affected { "F" } else { "female" };
                let sex = if is_woman { female } else { "male" };
                let written = if has(Fault::Bounds) && is_affected { 12 * age } else { age };
                let stays = if has(Fault::RowsPerPerson) { 3 * limit } else { between(1, limit) };
                for _ in 0..stays {
                    writeln!(text, "p{patient},{sex},{written}").unwrap();
                }
                rows += u64::from(stays);
                if is_woman {
                    (women, years) = (women + f64::from(stays), years + f64::from(stays * age));
                }
            }
            declared[agency] = rows.div_ceil(growth.into());
            fs::create_dir(tables.path().join(name)).unwrap();
            fs::write(tables.path().join(name).join("train.csv"), text).unwrap();
        }
        let rows_per_person = has_persons.then_some(limit);
        Self { tables, declared, rows_per_person, truth: [women, years / women, years] }
    }

    /// Returns how many of the three intervals cover the truth, or `None` if the answer is withheld.
    fn ask(&self, seed: u64) -> Option<usize> {
        let card = "columns.sex.category.values = ['female', 'male']\ncolumns.age.number = { min = 0, max = 120 }";
        let mut codebook = Codebook::from_toml(card).unwrap();
        codebook.person = self.rows_per_person.map(|_| "patient".to_owned());
        codebook.max_records_per_person = self.rows_per_person;
        let columns = Columns::merge(AGENCIES.map(|agency| (agency, &codebook)));
        let person = codebook.person.clone().map(|column| Person::new(column, None));
        let options = Options { person, ..Options::default() };
        let (query, _) = SqlQuery::parse(SQL, &[]).unwrap().compile(&columns, &options).unwrap();
        let agencies = AGENCIES.map(str::to_owned);
        let setup = Setup {
            job: &JobSpec::from_query(query.clone(), "stays", &agencies, 1e-6).unwrap(),
            data: &DataDir::new(self.tables.path()),
            declared: &self.declared,
            trainer: TrainerKind::Reference,
            seed,
            conditions: &Conditions::default(),
        };
        let evidence = rounds::run(&setup, &mut |_| ()).unwrap().evidence;
        let run = evidence.write(&self.tables.path().join("run")).unwrap();
        let answer = Replay::verify(&run).unwrap().answer(&run).unwrap().unwrap();
        let mut doubts = doubt_question(&query, &columns);
        doubts.extend(answer.doubts(&query, columns.rows_per_person));
        let covers = |(value, truth): &(&AnswerValue, f64)| {
            let AnswerValue::Figure(figure) = value else { return false };
            figure.within.is_some_and(|(low, high)| (low..=high).contains(truth))
        };
        doubts.is_empty().then(|| answer.rows[0].iter().zip(self.truth).filter(covers).count())
    }
}

/// Returns the number of answers that were delivered, after checking their intervals.
fn count_delivered(fault: Fault, federations: u64) -> usize {
    let ask = |seed| Federation::generate(fault, &mut ChaCha8Rng::seed_from_u64(seed)).ask(seed);
    let first = 10_000 * fault as u64;
    let covered = Vec::from_iter((first..first + federations).filter_map(ask));
    let (answers, misses) = (covered.len() as f64, covered.iter().map(|n| 3 - n).sum::<usize>());
    // An answer's three intervals may miss together, so the standard error is that of one interval per answer.
    let allowed = 3.0 * (0.05 * answers + 3.0 * (0.05 * 0.95 * answers).sqrt());
    assert!(misses as f64 <= allowed, "{fault:?}: {misses} intervals of {answers} answers miss");
    println!("{fault:?}: {answers} of {federations} delivered, {misses} intervals miss");
    covered.len()
}

#[test]
fn clean_and_grown_tables_are_answered() {
    let federations = if crate::is_full_test_run() { 1000 } else { 100 };
    let delivered: usize =
        [Fault::None, Fault::Growth].map(|fault| count_delivered(fault, federations)).iter().sum();
    assert!(delivered as f64 >= 0.995 * 2.0 * federations as f64, "{delivered}");
}

#[test]
fn faulty_tables_give_a_right_answer_or_none() {
    for fault in [Fault::ExtremeGrowth, Fault::Spelling, Fault::Bounds, Fault::RowsPerPerson] {
        count_delivered(fault, if crate::is_full_test_run() { 200 } else { 20 });
    }
}
