//! Tests of the selection of benchmark cells (each a program with fixed arguments), and of the metrics derived from
//! sample output. The `virtual` benchmark runs many nodes in one process.

use super::*;

const TRIBUTARY_OUTPUT: &str = r#"
{"bench":"mask","kernel":"vaes-avx2","bits":16,"d":1000000,"masks":9,"ns_per_parameter_and_mask":0.17,"gb_per_s":11.9}
{"bench":"mask","kernel":"vaes-avx2","bits":32,"d":1000000,"masks":9,"ns_per_parameter_and_mask":0.34,"gb_per_s":11.9}
{"bench":"mask","kernel":"portable","bits":32,"d":10000000,"masks":9,"ns_per_parameter_and_mask":2.1,"gb_per_s":1.9}
{"bench":"mask","kernel":"vaes-avx2","bits":32,"d":10000000,"masks":9,"ns_per_parameter_and_mask":0.36,"gb_per_s":11.1}
{"bench":"node","d":1000000,"masks":9,"bits":32,"quantise_s":0.003,"mask_s":0.0035,"hash_s":0.002,"total_s":0.008}
{"bench":"node","d":10000000,"masks":9,"bits":16,"quantise_s":0.03,"mask_s":0.02,"hash_s":0.01,"total_s":0.06}
{"bench":"node","d":10000000,"masks":9,"bits":32,"quantise_s":0.03,"mask_s":0.035,"hash_s":0.02,"total_s":0.085}
{"bench":"round","nodes":10,"dim":10000000,"bits":26,"round_s":{"median":1.25,"min":1.1,"max":1.4,"n":5},"peak_rss_bytes":100000000,"node_peak_rss_bytes":60000000,"model_bytes":40000000,"bytes_up_per_parameter":3.26,"bytes_down_per_parameter":4.0,"transport":"mtls-loopback","processes":11,"max_abs_error":1e-7}
{"bench":"round","nodes":100,"dim":1,"bits":30,"round_s":{"median":0.2,"min":0.1,"max":0.3,"n":5},"peak_rss_bytes":30000000,"model_bytes":4,"bytes_up_per_parameter":2000.0}
{"bench":"virtual","nodes":1000,"dim":100000,"dropout":0.05,"round_s":9.5,"exact":true,"later":"kept"}
"#;

const FLOWER: &str = r#"
{"bench":"flower_node","d":10000000,"masks":9,"quantise_s":{"median":0.3},"mask_s":{"median":0.73},"total_s":{"median":1.02}}
{"bench":"flower_node","d":20000000,"masks":9,"total_s":{"median":2.5}}
{"bench":"flower_round","nodes":10,"dim":10000000,"secagg":true,"round_s":{"median":12.5}}
{"bench":"flower_round","nodes":10,"dim":10000000,"secagg":false,"round_s":{"median":2.5}}
{"bench":"flower_round","nodes":10,"dim":1000000,"secagg":false,"round_s":{"median":0.5}}
"#;

fn summarise_output(tributary: &str, flower: &str, peers: bool) -> Value {
    let lines = Cell::new("", Program::Secagg, "").read(&format!("{tributary}{flower}"));
    summarise(&lines.unwrap(), peers)
}

#[test]
fn figures_are_derived_from_tributary_output() {
    let file = summarise_output(TRIBUTARY_OUTPUT, "", false);
    assert_eq!(file["mask_ns_per_parameter_u16"], 0.17);
    assert_eq!(file["mask_ns_per_parameter_u32"], 0.36);
    // A key such as `10x1e7` means 10 nodes and a vector of 1e7 parameters.
    assert_eq!(file["round_seconds"], json!({"10x1e7": 1.25, "100x1": 0.2}));
    assert_eq!(file["peak_rss_over_model"], json!({"10x1e7": 2.5}));
    assert_eq!(file["node_peak_rss_over_model"], json!({"10x1e7": 1.5}));
    assert_eq!(file["bytes_up_per_parameter"], json!({"10x1e7": 3.26}));
    assert_eq!(file["overhead_seconds_100_nodes"], 0.2);
    assert_eq!(file["virtual"]["exact"], true);
    // `later` stands for a field that the summary does not know. Such fields are preserved.
    assert_eq!(file["virtual"]["later"], "kept");
    let lines = file["lines"].as_array().unwrap();
    assert_eq!(lines.len(), 10);
    assert_eq!(lines[7]["transport"], "mtls-loopback");
    assert!(file.get("flower").is_none() && file.get("flower_node_ratio").is_none());
}

#[test]
fn ratios_are_flowers_time_over_ours() {
    let file = summarise_output(TRIBUTARY_OUTPUT, FLOWER, true);
    assert_eq!(file["flower_node_ratio"], 12.0);
    assert_eq!(file["flower_node_ratios"], json!({"1e7": 12.0}));
    assert_eq!(file["flower_round_ratio"], json!({"10x1e7": 10.0}));
    assert_eq!(file["flower_plain_ratio"], json!({"10x1e7": 2.0}));
    assert_eq!(file["flower"].as_array().unwrap().len(), 5);
}

#[test]
fn empty_output_gives_an_empty_result_file() {
    let file = summarise_output("", "", true);
    assert_eq!(file["round_seconds"], json!({}));
    assert_eq!(file["flower_round_ratio"], json!({}));
    for absent in ["mask_ns_per_parameter_u16", "virtual", "flower_node_ratio"] {
        assert!(file[absent].is_null(), "{absent}");
    }
}

fn cells(quick: bool, rounds: Option<u32>, names: &[&str]) -> Result<Vec<Cell>> {
    let cells = names.iter().map(ToString::to_string).collect();
    let args = SecaggArgs { peers: !quick, quick, cells, rounds };
    select(plan(&args), &args.cells)
}

fn names(quick: bool, wanted: &[&str]) -> String {
    let cells = cells(quick, None, wanted).unwrap();
    cells.into_iter().map(|cell| cell.name).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_full_plan_has_flower_beside_ours_and_the_quick_one_is_small() {
    assert_eq!(
        names(false, &[]),
        "kernel flower-node-1e6 flower-node-1e7 10x1e6 flower-secagg-10x1e6 flower-plain-10x1e6 10x1e7 \
         flower-secagg-10x1e7 flower-plain-10x1e7 50x1e7 100x1e7 10x1e8 100x1 virtual-1000x1e5"
    );
    assert_eq!(names(true, &[]), "kernel 10x1e6 100x1 virtual-200x1e4");
}

#[test]
fn selected_cell_includes_its_flower_counterparts() {
    assert_eq!(names(false, &["10x1e6"]), "10x1e6 flower-secagg-10x1e6 flower-plain-10x1e6");
    assert_eq!(names(false, &["flower-node-1e6"]), "flower-node-1e6");
    let error = cells(false, None, &["10x1e9"]).unwrap_err().to_string();
    assert!(error.contains("10x1e9") && error.contains("virtual-1000x1e5"), "{error}");
}

#[test]
fn cells_have_the_expected_arguments_and_every_round_benchmark_gets_the_round_count() {
    let scripts = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../benchmarks/secagg");
    let cells = cells(false, Some(7), &[]).unwrap();
    // Flower's node script takes the dimension, the number of masks and the number of repetitions. Its round script
    // takes the dimension, whether to use secure aggregation (1 or 0) and the number of rounds.
    let arguments: Vec<_> = cells.iter().map(|cell| cell.arguments.as_str()).collect();
    assert_eq!(
        arguments[2..6],
        ["10000000 9 5", "round --nodes 10 --dim 1000000 --rounds 7", "1000000 1 7", "1000000 0 7"]
    );
    assert!(arguments[3..13].iter().all(|line| line.ends_with(" 7")), "{arguments:?}");
    assert_eq!(arguments[13], "virtual --nodes 1000 --dim 100000 --dropout 0.05");
    for cell in &cells {
        if let Program::Script(_, script) = cell.program {
            assert!(scripts.join(script).is_file(), "{script}");
        }
    }
}

#[test]
fn cell_fails_if_its_output_reports_an_inexact_sum() {
    let cell = cells(false, None, &["virtual-1000x1e5"]).unwrap().remove(0);
    assert!(cell.read(TRIBUTARY_OUTPUT).is_ok());
    assert!(cell.read(&TRIBUTARY_OUTPUT.replace("true", "false")).is_err());
}

#[test]
fn large_powers_of_ten_use_exponent_notation() {
    for (d, key) in [(10_000, "1e4"), (10_000_000, "1e7"), (10_000_000_000_000_000_000, "1e19")] {
        assert_eq!(format_dimension(d), key);
    }
    for d in [0, 1, 9, 10, 1000, 9_999, 20_000, 999_999, 1_000_001, u64::MAX] {
        assert_eq!(format_dimension(d), d.to_string());
    }
}
