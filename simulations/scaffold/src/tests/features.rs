//! Tests how `tributary new` reads feature columns: bounds, text among numbers, categories, identifiers and target
//! leakage.

use tributary_drafting::Topic;
use tributary_job::spec::Transform;

use super::fixture::{Random, run_new, run_new_error, table};

/// A table of the column `x`, a noise column, and a target that depends on neither.
fn table_with_feature(rows: usize, mut cell: impl FnMut(usize, &mut Random) -> String) -> String {
    table("x,z,y", rows, |row, random| {
        format!("{},{:.3},{}", cell(row, random), random.normal(), random.flip(0.4))
    })
}

#[test]
fn sentinels_at_either_end_do_not_stretch_the_bounds() {
    // Each sentinel (a placeholder number for "unknown") occurs once in every `period` rows.
    for (sentinels, period) in [
        (&["999999999"][..], 3000),
        (&["-99999"], 50),
        (&["999", "-99"], 20),
        (&["9998", "9999"], 5),
        (&["14000"], 3000),
    ] {
        let text = table_with_feature(3000, |row, random| match sentinels.get(row % period) {
            Some(sentinel) => (*sentinel).to_owned(),
            None => random.between(90, 180).to_string(),
        });
        for family in ["trees", "mlp"] {
            let drafted = run_new(&text, &format!("--family {family}"));
            let (min, max, _) = drafted.scale("x");
            assert!(
                (85.0..=90.0).contains(&min) && (180.0..=185.0).contains(&max),
                "{sentinels:?}: {min} to {max}"
            );
            let decision = drafted.decision(Topic::Bounds, "x");
            assert!(
                decision.warning
                    && sentinels.iter().all(|sentinel| decision.text.contains(sentinel))
            );
            assert_eq!(drafted.rows_used(), 3000);
        }
    }
}

#[test]
fn bounds_cover_the_full_range_unless_most_rows_would_share_a_few_bins() {
    // Returns the feature's (minimum, maximum, transform), and whether a decision reports that values are clamped.
    let scale = |cell: fn(&mut Random) -> f64| {
        let drafted =
            run_new(&table_with_feature(4000, |_, random| format!("{:.3}", cell(random))), "");
        (
            drafted.scale("x"),
            drafted.decisions.iter().any(|decision| decision.topic == Topic::Bounds),
        )
    };
    assert_eq!(
        scale(|random| random.between(0, 99) as f64),
        ((0.0, 99.0, Transform::Identity), false)
    );
    let doses = scale(|random| [0.0, 1.0, 10.0, 100.0, 500.0][random.between(0, 4)]);
    assert_eq!((doses.0.1, doses.1), (500.0, false));
    let ((_, max, transform), is_clamped) = scale(|random| (8.0 + 1.5 * random.normal()).exp());
    assert!(max > 1e5 && transform == Transform::Log1p && !is_clamped);
    let cauchy = |random: &mut Random| (std::f64::consts::PI * (random.uniform() - 0.5)).tan();
    let ((min, max, _), is_clamped) = scale(cauchy);
    assert!(
        is_clamped && (-40.0..-5.0).contains(&min) && (5.0..40.0).contains(&max),
        "{min} to {max}"
    );
}

#[test]
fn heavy_tail_of_a_feature_is_not_clamped_if_it_predicts_a_numeric_target() {
    let mut largest: f64 = 0.0;
    let text = table("x,y", 4000, |_, random| {
        let x = random.normal() * (1.5 * random.normal()).exp();
        largest = largest.max(x);
        format!("{x:.3},{:.3}", x + 3.0 * random.normal())
    });
    assert!(run_new(&text, "").scale("x").1 > largest / 3.0);
}

#[test]
fn column_with_words_among_numbers_is_still_used() {
    let stages =
        run_new(&table_with_feature(400, |row, _| ["1", "2", "3", "4a"][row % 4].to_owned()), "");
    assert_eq!(stages.values("x"), ["1", "2", "3", "4a"]);
    assert_eq!(stages.option(Topic::Category, "x"), "--number x");
    let packs = run_new(
        &table_with_feature(400, |row, _| ["none", "1", "2", "NA"][row % 4].to_owned()),
        "",
    );
    assert!(packs.decision(Topic::Words, "x").text.contains("has \"none\" in 100 rows"));
    let doses =
        run_new(&table_with_feature(400, |row, _| ["<5", "5", "6", ">6"][row % 4].to_owned()), "");
    assert_eq!(doses.values("x").len(), 4);
    let ages = table_with_feature(900, |row, random| match (row, random.between(20, 95)) {
        (0, _) => "years".to_owned(),
        (1, _) => "#DIV/0!".to_owned(),
        (2, _) => "inf".to_owned(),
        (_, 89..) => "89+".to_owned(),
        (_, age) => age.to_string(),
    });
    let drafted = run_new(&ages, "");
    assert_eq!((drafted.scale("x"), drafted.rows_used()), ((20.0, 89.0, Transform::Identity), 900));
    assert!(drafted.printed.contains("\"89+\"") && drafted.printed.contains("\"#DIV/0!\""));
    let diagnoses = table_with_feature(2000, |row, _| match row % 50 {
        code @ 0..4 => format!("V5{code}"),
        code => format!("{}.1", 400 + code),
    });
    assert_eq!(run_new(&diagnoses, "").values("x").len(), 50);
    let forced = run_new(&diagnoses, "--number x");
    assert_eq!((forced.scale("x").1, forced.rows_used()), (450.0, 2000));
}

#[test]
fn every_category_value_with_enough_rows_is_listed() {
    let text = table_with_feature(12_002, |row, _| {
        format!("c{}", if row < 12_000 { row % 1200 } else { row })
    });
    let drafted = run_new(&text, "");
    assert_eq!(drafted.values("x").len(), 1200);
    assert!(drafted.decision(Topic::Category, "x").text.contains("(2 rows)"));
}

#[test]
fn categorical_column_with_only_rare_values_is_left_out_even_if_requested() {
    let text = table_with_feature(300, |row, _| format!("name{row}"));
    for arguments in ["--category x", "--keep x", "--keep-all"] {
        let drafted = run_new(&text, arguments);
        assert!(drafted.feature("x").is_none() && drafted.decision(Topic::LeftOut, "x").warning);
    }
}

#[test]
fn numeric_codes_are_read_as_a_category() {
    let text = table("department,age,zip,y", 6000, |_, random| {
        let (department, age) = (random.between(0, 59), random.between(20, 89));
        format!(
            "{},{age},{:05},{}",
            1000 + 7 * department * department,
            990 + random.between(0, 30),
            random.flip(0.3 + 0.4 * f64::from(age > 60))
        )
    });
    let drafted = run_new(&text, "");
    assert_eq!((drafted.values("department").len(), drafted.values("zip").len()), (60, 31));
    assert_eq!(drafted.scale("age").1, 89.0);
    // Balances repeat because each customer has several rows, but they are too many and too close for codes.
    let mut customer = (0.0, 0);
    let balances = table("balance,z,y", 9000, |row, random| {
        if row % 3 == 0 {
            customer = ((6.0 + random.normal()).exp().round(), random.flip(0.3));
        }
        format!("{},{:.3},{}", customer.0, random.normal(), customer.1)
    });
    assert!(run_new(&balances, "").scale("balance").1 > 1000.0);
    let forced = run_new(&text, "--number department --category age");
    assert_eq!((forced.scale("department").0, forced.values("age").len()), (1000.0, 70));
}

#[test]
fn identifiers_are_distinguished_from_unique_measurements() {
    let text = table("PatientID,serial,ticket,amount_paid,y", 2000, |row, random| {
        // 733 and 119 are coprime to 2000, so each multiplication permutes the row numbers.
        let shuffled = row * 733 % 2000;
        let paid = random.between(0, 1 << 40);
        format!(
            "{},{shuffled},{},{paid},{}",
            3 * shuffled,
            5 * (row * 119 % 2000),
            random.flip(0.5)
        )
    });
    let drafted = run_new(&text, "");
    for column in ["PatientID", "serial"] {
        assert_eq!(drafted.option(Topic::LeftOut, column), format!("--keep {column}"));
    }
    assert_eq!(drafted.option(Topic::Identifier, "ticket"), "--ignore ticket");
    assert!(drafted.feature("ticket").is_some());
    let mut mentions = drafted.printed.lines().filter(|line| line.contains("amount_paid"));
    assert!(mentions.all(|line| line.starts_with("Ranges in the files")), "{}", drafted.printed);
    let changed = run_new(&text, "--keep serial --ignore ticket");
    assert!(changed.feature("serial").is_some() && changed.feature("ticket").is_none());
    assert!(run_new_error(&text, "--keep serial --ignore serial").contains("both name"));
    assert!(run_new_error(&text, "--ignore seriall").contains("serial"));
}

#[test]
fn a_repeated_person_identifier_becomes_the_person() {
    for (name, has_one_label_per_person) in
        [("patient_id", true), ("SubjectNo", false), ("who", true)]
    {
        let text = table(&format!("{name},weight,y"), 2400, |row, random| {
            let person = row / 8;
            let label = if has_one_label_per_person {
                person * person * 7919 % 101 % 2
            } else {
                random.flip(0.5)
            };
            format!("{person},{}.5,{label}", 2000 + person * 37 % 1009)
        });
        let drafted = run_new(&text, "");
        assert!(
            drafted.feature(name).is_none() && drafted.feature("weight").is_some(),
            "{}",
            drafted.printed
        );
        // A column that only determines the target may be a group.
        let option = if name == "who" { "--person who" } else { "--person none" };
        assert_eq!(drafted.option(Topic::Identifier, name), option);
        assert_eq!(
            run_new(&text, "--person none").option(Topic::Identifier, name),
            format!("--person {name}")
        );
        assert!(!run_new(&text, &format!("--person {name}")).has_warning());
    }
}

#[test]
fn target_leakage_is_reported() {
    let text = table("score,code,refund,petal,z,y", 300, |_, random| {
        let score = random.normal();
        let y = usize::from(score > 0.3);
        let refund = if y == 1 { random.between(5, 90).to_string() } else { String::new() };
        let petal = 1.0 + 3.0 * y as f64 + random.uniform();
        format!("{score:.4},{},{refund},{petal:.2},{:.3},{y}", ["a", "b"][y], random.normal())
    });
    let drafted = run_new(&text, "");
    for column in ["score", "code", "refund"] {
        assert!(drafted.decision(Topic::LeftOut, column).warning, "{column}");
    }
    let forced_category = run_new(&text, "--category code");
    assert!(
        forced_category.feature("code").is_some()
            && forced_category.decision(Topic::Leak, "code").warning
    );
    // The classes form separate clusters in `petal`, as they may in a legitimate feature, so it is kept with a warning.
    assert!(drafted.feature("petal").is_some() && drafted.decision(Topic::Leak, "petal").warning);
    // `log` and `pounds` are the target in another form, whereas `near` is only correlated with it.
    let text = table("log,pounds,near,y", 300, |_, random| {
        let y = (3.0 + random.normal()).exp();
        format!("{:.3},{:.1},{:.3},{y:.3}", y.ln(), 2.2 * y, y + 3.0 * random.normal())
    });
    let drafted = run_new(&text, "");
    assert_eq!(drafted.job.data.features, [drafted.feature("near").unwrap().clone()]);
}

#[test]
fn duplicate_column_name_is_reported() {
    let text = table("a,a,z,y", 100, |row, random| {
        format!("{},1,{:.3},{}", row % 7, random.normal(), row % 2)
    });
    assert!(run_new(&text, "").decision(Topic::LeftOut, "a").text.contains("same name"));
}

#[test]
fn unsupported_file_format_is_named_in_the_error() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("table");
    let sas = [&[0; 12][..], b"\xc2\xea\x81\x60\xb3\x14\x11\xcf"].concat();
    let portable = [&[b'@'; 40][..], b"ASCII SPSS PORT FILE"].concat();
    for (start, expected) in [
        (&b"HEADER RECORD*******LIBV8   HEADER RECORD"[..], "SAS transport file (.xpt)"),
        (&sas, "SAS data set (.sas7bdat)"),
        (b"$FL3@(#) IBM SPSS", "SPSS data file (.zsav)"),
        (&portable, "SPSS portable file (.por)"),
        (b"BZh91AY&SY", "bzip2"),
        (b"\xfd7zXZ\0\0", "xz"),
    ] {
        std::fs::write(&path, [start, b"\x01\xfe,\n\x80"].concat()).unwrap();
        let error = super::write(&super::options(&path, "y")).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn space_aligned_table_error_does_not_suggest_a_delimiter() {
    let error = run_new_error("age   weight  y\n5     100     1\n41    7       0\n", "");
    assert!(
        error.contains("aligned with several blanks") && !error.contains("--delimiter"),
        "{error}"
    );
}

#[test]
fn whole_numbers_named_like_an_identifier_are_a_category() {
    let text = table("party,clinic_id,y", 3000, |_, random| {
        format!("{},{},{}", random.between(1, 7), random.between(1, 7), random.flip(0.4))
    });
    let drafted = run_new(&text, "");
    assert_eq!(drafted.scale("party"), (1.0, 7.0, Transform::Identity));
    assert_eq!(drafted.values("clinic_id").len(), 7);
}

#[test]
fn kept_dates_become_time_month_weekday_and_hour() {
    let names = |cell: fn(usize) -> String| {
        let drafted = run_new(&table_with_feature(300, |row, _| cell(row)), "--keep x");
        assert_eq!(
            (&drafted.job.data.dates[..], drafted.rows_used()),
            (&["x".to_owned()][..], 300)
        );
        let names = drafted.job.data.features.iter().map(|feature| feature.name());
        names.collect::<Vec<_>>().join(" ")
    };
    let parts = "decimal_year(x) month(x) weekday(x)";
    assert_eq!(
        names(|row| format!("{}.{}.2020", 1 + row % 28, 1 + row % 12)),
        format!("{parts} z")
    );
    let timestamp = |row: usize| match row {
        7 => "pending".to_owned(),
        _ => format!("2021-03-{:02} {:02}:30:00", 1 + row % 28, row % 24),
    };
    assert_eq!(names(timestamp), format!("{parts} hour(x) z"));
}

#[test]
fn dates_in_an_unknown_format_become_no_categories() {
    for (year, days, options) in
        [("24", 28, "--date D/M/YY --first-year 1950"), ("2024", 12, "--date D/M/YYYY")]
    {
        let rows = table_with_feature(2000, |row, _| {
            format!("{}/{}/{year}", 1 + row % days, 1 + row % 11)
        });
        let drafted = run_new(&rows, "");
        assert!(drafted.feature("x").is_none(), "{}", drafted.job_text);
        assert!(drafted.decision(Topic::Kind, "x").text.contains("use --date"));
        assert!(run_new_error(&rows, "--keep x").contains("use --date"));
        let drafted = run_new(&rows, &format!("--keep x {options}"));
        assert_eq!(
            (&drafted.job.data.dates[..], drafted.rows_used()),
            (&["x".to_owned()][..], 2000)
        );
        assert!(run_new(&rows, "--category x").values("x").len() > 100);
    }
}

#[test]
fn a_category_of_dates_is_read_in_the_run_as_in_the_draft() {
    let rows = table_with_feature(300, |row, _| format!("{}/1/2024", 13 + row % 3));
    let drafted = run_new(&rows, "--category x");
    assert_eq!((drafted.values("x")[0].as_str(), drafted.rows_used()), ("2024-01-13", 300));
    let test = std::fs::read_to_string(drafted.folder.path().join("out/data/test.csv")).unwrap();
    assert!(test.contains("2024-01-13"), "{test}");
}

#[test]
fn section_numbers_are_categories() {
    let rows = table_with_feature(600, |row, _| format!("1.{}", 1 + row % 12));
    assert_eq!(run_new(&rows, "").values("x").len(), 12);
}
