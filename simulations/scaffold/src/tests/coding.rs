//! Tests the drafts that read texts, learn several targets or lists of codes, or take their codes from a public list.

use tributary_drafting::Topic;
use tributary_job::spec::{BoundsFrom, ModelSpec, TargetSpec};

use super::fixture::{Drafted, run_new, run_new_error, run_new_on_json, run_new_with_card, table};

const PARTS: [&str; 3] = ["knee", "hand", "eye"];

/// Reports with the targets `y` (classes), `fatal` (yes or no; not at the site `s2`), `parts` (lists) and `cost` (numbers).
fn reports() -> String {
    table("site,story,title,age,y,fatal,parts,cost", 600, |row, random| {
        let (part, other) = (random.between(0, 2), random.between(0, 2));
        let fatal = if row % 3 == 2 { "" } else { ["no", "yes"][random.flip(0.3)] };
        let parts = match row {
            7 => "toe;knee".to_owned(),
            _ if part == other => PARTS[part].to_owned(),
            _ => format!("{};{}", PARTS[part], PARTS[other]),
        };
        let (site, age, cost) = (row % 3, random.between(18, 60), random.uniform() * 900.0);
        let code = if row == 5 { 9 } else { part + 1 };
        format!(
            "s{site},hurt his {} on day {row},worker {},{age},0{code},{fatal},{parts},{cost:.2}",
            PARTS[part],
            random.between(0, 3)
        )
    })
}

/// Runs `tributary new` with `--codes` and a file with this text.
fn with_codes<T>(list: &str, arguments: &str, run: impl FnOnce(&str, &str) -> T) -> T {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("codes.csv");
    std::fs::write(&path, list).unwrap();
    run(&reports(), &format!("{arguments} --codes {}", path.display()))
}

fn target(drafted: &Drafted, column: &str) -> TargetSpec {
    let targets = drafted.job.data.label.targets();
    targets.iter().find(|target| target.column == column).unwrap().clone()
}

#[test]
fn texts_become_hashed_words_of_a_regression_in_the_order_of_the_options() {
    let drafted = run_new(&reports(), "--text title --text STORY");
    let words = drafted.job.data.features.iter().filter_map(|feature| {
        feature.words().map(|words| (feature.name(), words.buckets, words.max_words, words.norm))
    });
    // The column `parts` holds lists, which the draft finds by itself.
    assert_eq!(
        Vec::from_iter(words),
        [("title", 8192, 256, 4.0), ("story", 2048, 256, 1.5), ("parts", 2048, 64, 1.5)]
    );
    assert!(matches!(&drafted.job.model, ModelSpec::Mlp(model) if model.hidden.is_empty()));
    assert!(drafted.feature("age").is_some() && !drafted.printed.contains("The card gives"));

    let card = "[columns.title]\ncharacters = 30\n";
    let short = run_new_with_card(&reports(), card, "--text title").unwrap();
    assert_eq!(short.feature("title").unwrap().words().unwrap().max_words, 60);
}

#[test]
fn several_targets_keep_every_row_and_name_their_suppliers() {
    let drafted = run_new(&reports(), "--target fatal,parts --text story --site site");
    assert_eq!(target(&drafted, "y").classes, ["01", "02", "03"]);
    assert_eq!(target(&drafted, "fatal").positive.as_deref(), Some("yes"));
    assert_eq!(target(&drafted, "parts").codes, ["eye", "hand", "knee"], "toe is rare");
    assert_eq!(drafted.rows_used(), 600);
    for line in ["of fatal come from 2 of 3 agencies: s0, s1.", "of y, parts come from all 3"] {
        assert!(drafted.printed.contains(line), "{}", drafted.printed);
    }
    let inverted = run_new(&reports(), "--target fatal --positive no");
    assert_eq!(target(&inverted, "fatal").positive.as_deref(), Some("no"));
    assert_eq!(target(&inverted, "y").classes.len(), 3);
}

#[test]
fn a_public_list_keeps_its_rare_codes_and_reports_the_unlisted_ones() {
    let list = "Code,Title\n01,leg\n02,arm\n03,arm\n0400,\"nose, or ear\"\n";
    let drafted = with_codes(
        list,
        "--text story --ignore title --ignore age --ignore site --ignore fatal \
        --ignore parts --ignore cost",
        run_new,
    );
    assert_eq!(drafted.classes(), ["01", "02", "03", "0400"]);
    assert_eq!(drafted.job.data.label.titles, ["leg", "arm", "arm", "nose, or ear"]);
    assert_eq!(drafted.job.data.bounds_from, BoundsFrom::Public);
    let unlisted = drafted.decision(Topic::Rows, "y");
    assert!(unlisted.warning && unlisted.text.contains("\"09\" in 1 row"), "{unlisted:?}");

    let list =
        "target,code,title\nparts,knee,\nparts,ear,\nfatal,yes,death\ny,01,a\ny,02,b\ny,03,c\n";
    let drafted = with_codes(list, "--target parts --target fatal", run_new);
    assert_eq!(target(&drafted, "parts").codes, ["knee", "ear"]);
    assert_eq!(target(&drafted, "fatal").titles, ["death"]);
    assert!(drafted.decision(Topic::Classes, "parts").text.contains("\"toe\""));
    assert!(drafted.decision(Topic::Classes, "y").text.contains("\"09\""));
}

#[test]
fn more_outputs_get_fewer_buckets() {
    for (codes, buckets) in [(64, 8192), (65, 4096), (1001, 2048), (1500, 2048), (1501, 1024)] {
        let list =
            (1..=codes).fold("code\n".to_owned(), |text, code| text + &format!("{code:02}\n"));
        let drafted = with_codes(&list, "--text story", run_new);
        assert_eq!(drafted.feature("story").unwrap().width(), buckets, "{codes}");
    }
}

#[test]
fn a_card_gives_the_titles_of_its_codes() {
    let card =
        "[columns.y]\ncategory = { values = ['leg', 'arm', 'head'], codes = ['01', '02', '03'] }\n";
    let drafted = run_new_with_card(&reports(), card, "--text story").unwrap();
    assert_eq!(drafted.classes(), ["01", "02", "03"]);
    assert_eq!(drafted.job.data.label.titles, ["leg", "arm", "head"]);
    assert_eq!(drafted.rows_used(), 599);
    let without_texts = run_new_with_card(&reports(), card, "").unwrap();
    assert_eq!(without_texts.classes(), ["leg", "arm", "head"]);
}

#[test]
fn classes_with_a_separator_are_lists_only_if_their_parts_are_codes() {
    let labels = |cells: [&'static str; 3]| {
        table("x,story,y", 300, move |row, _| format!("{},a b c {row},{}", row % 7, cells[row % 3]))
    };
    let lists = labels(["0801", "0850", "0801;0850"]);
    for arguments in ["", "--multilabel y", "--text story"] {
        assert_eq!(target(&run_new(&lists, arguments), "y").codes, ["0801", "0850"]);
    }
    assert_eq!(run_new(&lists, "--text story --category y").classes().len(), 3);
    let commas = run_new(&labels(["R50", "R21", "\"R99, R21\""]), "--multilabel y");
    assert_eq!(target(&commas, "y").codes, ["R21", "R50", "R99"]);
    let names = run_new(&labels(["burn; hot", "burn; acid", "cut"]), "--text story");
    assert!(names.classes().len() == 3 && !names.printed.contains("--multilabel"));
}

#[test]
fn lists_in_json_lines_are_a_target() {
    let line = |row: usize| {
        let codes = [&PARTS[..1], &PARTS[1..], &[]][row % 3];
        format!("{}\n", serde_json::json!({ "story": format!("a b c {row}"), "y": codes }))
    };
    let rows: String = (0..90).map(line).collect();
    let drafted = run_new_on_json(&rows, "--text story").unwrap();
    assert_eq!(target(&drafted, "y").codes, ["eye", "hand", "knee"]);
    assert_eq!(drafted.rows_used(), 90);
}

#[test]
fn an_unnamed_list_in_json_lines_is_an_input_unless_it_holds_no_codes() {
    let line = |row: usize| {
        let codes = [&["I10", "E11.9"][..], &["E11.9"], &["J45", "I10"], &[]][row % 4];
        let notes = [format!("first note {row}"), format!("second note {row}")];
        let y = ["no", "yes"][row / 4 % 2];
        format!("{}\n", serde_json::json!({ "codes": codes, "notes": notes, "y": y }))
    };
    let drafted = run_new_on_json(&(0..400).map(line).collect::<String>(), "").unwrap();
    assert!(drafted.feature("codes").is_some() && drafted.job.data.has_words());
    assert!(drafted.printed.contains("[--family trees]"), "{}", drafted.printed);
    assert!(drafted.job_text.contains("notes: holds nested lists"), "{}", drafted.job_text);
    assert_eq!(drafted.rows_used(), 400);
}

#[test]
fn a_target_that_the_table_lacks_is_kept_with_a_warning() {
    let list = "target,code,title\nweather,01,rain\nweather,02,snow\n";
    let drafted =
        with_codes(list, "--target weather --target injured --multilabel weather", run_new);
    assert!(drafted.printed.contains("No agency of the job offers weather, injured"));
    assert_eq!(target(&drafted, "weather").titles, ["rain", "snow"]);
    assert_eq!(target(&drafted, "injured"), TargetSpec::of_unknown_kind("injured"));
}

#[test]
fn none_among_the_labels_of_several_targets_is_reported() {
    let rows = table("age,y,grade,codes", 300, |row, random| {
        let (grade, codes) =
            (["1", "2", "3", "None"][row % 4], ["11", "12", "11;12", "None"][row % 4]);
        format!("{},{},{grade},{codes}", random.between(18, 60), ["no", "yes"][random.flip(0.5)])
    });
    let printed = run_new(&rows, "--target grade,codes --category grade").printed;
    for expected in [
        "\"grade\" has \"None\" in 75 rows, which is read as a missing",
        "75 rows, which means that no code",
    ] {
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
fn what_cannot_be_combined_is_refused_by_name() {
    for (arguments, expected) in [
        ("--text story --family trees", "\"trees\" cannot read texts"),
        ("--target fatal --family trees", "\"trees\" cannot learn several targets"),
        ("--target cost", "\"cost\" holds numbers"),
        ("--target fatal --duration age", "--duration"),
        ("--target fatal --positive maybe", "no yes-or-no target has"),
        ("--target fatal,prats", "did you mean \"parts\""),
        ("--target Y", "twice"),
        ("--text y", "--target and --text"),
        ("--multilabel parts", "no target"),
    ] {
        let error = run_new_error(&reports(), arguments);
        assert!(error.contains(expected), "{arguments}: {error}");
    }
    for (list, arguments, expected) in [
        ("code,title\n01,a\n01,b\n", "", "row 2 repeats"),
        ("code,name\n01,a\n02,b\n", "", "rename them"),
        ("code,title\n01,a\n02,b\n", "--target fatal", "needs a column \"target\""),
        ("target,code,title\nz,01,a\nz,02,b\n", "", "none for"),
        ("code,title\n71,a\n72,b\n73,c\n", "", "no row of column"),
    ] {
        let error = with_codes(list, arguments, run_new_error);
        assert!(error.contains(expected), "{list}: {error}");
    }
}

#[test]
fn every_hint_gives_a_job_that_reads_what_it_read_before() {
    let mut followed = 0;
    for arguments in
        ["--site site", "--site site --text story", "--site site --text title --target fatal,parts"]
    {
        let before = run_new(&reports(), arguments);
        for option in before.decisions.iter().filter_map(|decision| decision.option.as_deref()) {
            let arguments = format!("{arguments} {option}");
            let after = match arguments.strip_suffix("--codes FILE") {
                Some(others) => with_codes("target,code\nparts,toe\nparts,knee\n", others, run_new),
                None => run_new(&reports(), &arguments.replace("VALUE", "03")),
            };
            let (flag, named) = option.split_once(' ').unwrap();
            for name in before.job.data.features.iter().map(|feature| feature.name()) {
                let is_removed = flag == "--ignore" && name == named;
                assert_eq!(after.feature(name).is_none(), is_removed, "{arguments}: {name}");
            }
            if flag == "--text" {
                assert!(after.feature(named).unwrap().words().is_some(), "{arguments}");
            }
            followed += 1;
        }
    }
    assert!(followed >= 9, "{followed}");
}
