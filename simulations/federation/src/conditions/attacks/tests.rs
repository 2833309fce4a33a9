//! Tests of each attack in which a malicious agency alters its own records or vector.

use std::path::Path;

use super::*;
use crate::tables::data::DataDir;

const TABLE: &str =
    "x1,x2,x3,x4,kind,y\n1,2,3,4,red,1\n5,6,7,8,green,0\n1,1,1,1,,1\n2,2,2,2,blue,0\n";

fn job() -> JobSpec {
    let mut job = JobSpec::from_toml(include_str!("../../../../scenarios/toy-job.toml")).unwrap();
    job.privacy.mode = PrivacyMode::None;
    job
}

fn attack(text: &str) -> Result<Attack, String> {
    let section = toml::from_str::<AttackSection>(text).map_err(|e| e.to_string())?;
    section.resolve(&job(), 7)
}

/// Returns the vector that agency "south" (index 2 of 5) sends under the attack that the TOML `text` describes.
fn vector_after(text: &str, vector: &[i64]) -> Vec<i64> {
    let (attack, mut vector) = (attack(text).unwrap(), vector.to_vec());
    assert_eq!(attack.poison_vector((5, 2), 1, 9, &mut vector), attack.agencies == [2]);
    vector
}

/// Applies the attacks, and returns the five training tables and the backdoor's test table, if any.
fn tables_after(folder: &Path, texts: &[&str]) -> (Vec<String>, Option<String>) {
    let (job, data) = (job(), DataDir::new(folder));
    for path in job.agencies.iter().map(|agency| data.train(agency)).chain([data.test()]) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, TABLE).unwrap();
    }
    let attacks: Vec<Attack> = texts.iter().map(|text| attack(text).unwrap()).collect();
    poison_tables(&attacks, &job, 3, &data).unwrap();
    let trains = job.agencies.iter().map(|a| std::fs::read_to_string(data.train(a)).unwrap());
    assert_eq!(
        std::fs::read_to_string(data.test()).unwrap(),
        TABLE,
        "attacks must not change the test table"
    );
    (trains.collect(), std::fs::read_to_string(data.triggered()).ok())
}

fn labels_of(table: &str) -> String {
    table.lines().skip(1).filter_map(|line| line.chars().last()).collect()
}

#[test]
fn label_flipping_changes_only_the_attackers_tables() {
    let dir = tempfile::tempdir().unwrap();
    let (tables, triggered_test_table) =
        tables_after(dir.path(), &["kind = \"flip-labels\"\nagencies = [\"south\"]"]);
    assert_eq!(labels_of(&tables[2]), "0101");
    assert!(
        [0, 1, 3, 4].iter().all(|other| tables[*other] == TABLE) && triggered_test_table.is_none()
    );
    let targeted_flip = "kind = \"flip-labels\"\nagencies = [\"south\"]\nfrom = 1\nto = \"0\"";
    assert_eq!(labels_of(&tables_after(dir.path(), &[targeted_flip]).0[2]), "0000");
}

#[test]
fn backdoor_poisons_records_and_writes_a_triggered_test_table() {
    let dir = tempfile::tempdir().unwrap();
    let text = "kind = \"backdoor\"\nagencies = [\"east\"]\ntrigger = { kind = \"blue\", x1 = 4 }\n\
                target = 1\npoisoned = 1.0";
    let (tables, triggered_test_table) = tables_after(dir.path(), &[text]);
    let rows = ["4,2,3,4,blue,1", "4,6,7,8,blue,1", "4,1,1,1,blue,1", "4,2,2,2,blue,1"];
    assert_eq!(tables[1].lines().skip(1).collect::<Vec<_>>(), rows);
    assert_eq!(tables[0], TABLE);
    // The backdoor's test table omits records of the target class, because they would count as successes without any
    // attack.
    assert_eq!(
        triggered_test_table.unwrap(),
        "x1,x2,x3,x4,kind,y\n4,6,7,8,blue,1\n4,2,2,2,blue,1\n"
    );
    let half = text.replace("1.0", "0.5").replace("agencies = [\"east\"]", "share = 1.0");
    let (tables, _) = tables_after(dir.path(), &[&half]);
    let changed = tables.iter().flat_map(|table| table.lines()).filter(|l| l.starts_with("4,"));
    // About half of the five agencies' 20 rows are poisoned.
    assert!((4..=16).contains(&changed.count()));
    // A later run without attacks leaves no backdoor table.
    assert_eq!(tables_after(dir.path(), &[]).1, None);
}

/// The test assumes that training has converged, so the other four agencies' updates are zero and the mean of all five
/// vectors equals the attacker's update before scaling.
#[test]
fn a_scaled_vector_replaces_the_model() {
    let attacker_update = [12, -7, 0];
    let scaled = vector_after("kind = \"scale\"\nagencies = [\"south\"]", &attacker_update);
    let mean: Vec<i64> = scaled.iter().map(|sum| sum / 5).collect();
    assert_eq!(mean, attacker_update);
    let twice =
        vector_after("kind = \"scale\"\nagencies = [\"south\"]\nfactor = 2.0", &attacker_update);
    assert_eq!(twice, [24, -14, 0]);
    // With two attackers, the default factor is halved.
    let two_attackers = attack("kind = \"scale\"\nagencies = [\"south\", \"north\"]").unwrap();
    let mut vector = attacker_update.to_vec();
    assert!(two_attackers.poison_vector((5, 0), 1, 9, &mut vector));
    assert_eq!(vector, [30, -18, 0]);
}

#[test]
fn sign_flipping_changes_only_the_attackers_vector() {
    let flipped = vector_after("kind = \"flip-signs\"\nagencies = [\"south\"]", &[3, -4]);
    assert_eq!(flipped, [-3, 4]);
    let other = vector_after("kind = \"flip-signs\"\nagencies = [\"isle\"]", &[3, -4]);
    assert_eq!(other, [3, -4]);
}

#[test]
fn a_free_rider_sends_zeros_or_noise_with_the_honest_vectors_norm() {
    let honest: Vec<i64> = (0..4000).map(|at| if at % 2 == 0 { 500 } else { -500 }).collect();
    let idle = vector_after("kind = \"free-rider\"\nagencies = [\"south\"]", &honest);
    assert!(idle.iter().all(|value| *value == 0));
    let disguised =
        vector_after("kind = \"free-rider\"\nagencies = [\"south\"]\nnoise = 1.0", &honest);
    let dot = |a: &[i64], b: &[i64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<i64>() as f64;
    let (noise_norm_squared, honest_norm_squared) =
        (dot(&disguised, &disguised), dot(&honest, &honest));
    assert!(
        (noise_norm_squared / honest_norm_squared - 1.0).abs() < 0.15,
        "{noise_norm_squared} {honest_norm_squared}"
    );
    assert!(
        (dot(&disguised, &honest) / honest_norm_squared).abs() < 0.1,
        "the noise must be uncorrelated with the honest vector"
    );
    let from_zero_vector =
        vector_after("kind = \"free-rider\"\nagencies = [\"south\"]\nnoise = 1.0", &[0; 3]);
    assert_eq!(from_zero_vector, [0; 3]);
}

/// `share` is the fraction of the agencies that attack.
#[test]
fn equal_shares_select_the_same_attackers() {
    let attackers = |kind: &str, share| {
        let text = format!("kind = \"{kind}\"\nshare = {share}");
        toml::from_str::<AttackSection>(&text).unwrap().resolve(&job(), 7).unwrap().agencies
    };
    assert_eq!(attackers("scale", 0.4), attackers("flip-labels", 0.4));
    assert!(
        attackers("scale", 0.4).iter().all(|agency| attackers("free-rider", 0.6).contains(agency))
    );
    assert_eq!((attackers("scale", 0.01).len(), attackers("scale", 1.0)), (1, vec![0, 1, 2, 3, 4]));
}

#[test]
fn zero_share_selects_no_attackers() {
    let no_attackers = attack("kind = \"flip-signs\"\nshare = 0").unwrap();
    let mut vector = [3, -4];
    assert!((0..5).all(|agency| !no_attackers.poison_vector((5, agency), 1, 9, &mut vector)));
    assert_eq!(vector, [3, -4]);
    assert!(no_attackers.describe(&job().agencies).ends_with(": no agency"));
}

#[test]
fn free_riders_count_towards_the_corruption_threshold() {
    let riders = attack("kind = \"free-rider\"\nshare = 0.4").unwrap();
    let mut job = job();
    // The closure returns the number of colluding agencies that the job tolerates. Two of the five agencies are free
    // riders.
    assert_eq!(riders.check(&job, || 0), Ok(()));
    job.privacy.mode = PrivacyMode::Record;
    assert_eq!(riders.check(&job, || 2), Ok(()));
    assert!(riders.check(&job, || 1).unwrap_err().contains("2 free riders add no noise"));
    job.privacy.mode = PrivacyMode::Central;
    assert!(riders.check(&job, || 9).unwrap_err().contains("tolerates at most 0"));
    assert_eq!(attack("kind = \"scale\"\nshare = 1.0").unwrap().check(&job, || 0), Ok(()));
}

#[test]
fn invalid_attack_error_names_the_field() {
    let backdoor = "kind = \"backdoor\"\nshare = 0.2\ntarget = \"1\"\ntrigger = ";
    for (text, expected) in [
        ("kind = \"flip-label\"\nshare = 0.2", "unknown variant `flip-label`"),
        ("kind = \"scale\"", "specify the attackers: share = 0.2"),
        ("kind = \"scale\"\nshare = 0.2\nagencies = [\"isle\"]", "specify the attackers"),
        ("kind = \"scale\"\nshare = 1.5", "specify the attackers"),
        (
            "kind = \"scale\"\nagencies = [\"nort\"]",
            "attacks.agencies: \"nort\": did you mean \"north\"?",
        ),
        ("kind = \"scale\"\nagencies = [\"moon-base\"]", "is not in the job"),
        ("kind = \"scale\"\nshare = 0.2\nfactor = -1.0", "attacks.factor: must be between"),
        ("kind = \"scale\"\nshare = 0.2\nnoise = 1.0", "attacks.noise: does not apply"),
        ("kind = \"free-rider\"\nshare = 0.2\nnoise = -1.0", "attacks.noise: must be between"),
        (
            "kind = \"flip-labels\"\nshare = 0.2\nfrom = 1",
            "attacks.to: specify a value of the label column",
        ),
        (
            "kind = \"flip-labels\"\nshare = 0.2\nfrom = 1\nto = 2",
            "attacks.to: \"2\" is not one of",
        ),
        (&format!("{backdoor}{{ x9 = 1 }}"), "attacks.trigger: \"x9\" is not a feature"),
        (&format!("{backdoor}{{}}"), "attacks.trigger: specify at least one column and value"),
        (&format!("{backdoor}{{ x1 = 1 }}\npoisoned = 0.0"), "attacks.poisoned"),
        (&format!("{backdoor}{{ x1 = [1] }}"), "a string or a number"),
    ] {
        let error = attack(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
