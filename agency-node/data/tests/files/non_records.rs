//! Totals, notes and further headers: registration names one setting, and with that setting this export and the next
//! are read correctly. Ordinary tables pass without a remark.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use tributary_catalogue::Codebook;
use tributary_data::records::{Records, Registration, RegistrationError, Source};
use tributary_data::source::non_records::{Depth, SkipRows};
use tributary_data::source::{Number, Row};

use super::sheet;
use super::writers::{gzip, zip};

/// A file that is replaced by later exports.
pub struct Export {
    _folder: tempfile::TempDir,
    pub path: PathBuf,
}

impl Export {
    pub fn new(name: &str, content: impl AsRef<[u8]>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let export = Self { path: folder.path().join(name), _folder: folder };
        export.replace(content);
        export
    }

    pub fn replace(&self, content: impl AsRef<[u8]>) {
        std::fs::write(&self.path, content).unwrap();
    }

    pub fn records(&self, mapping: &str) -> Records {
        Records::new(self.path.clone(), Source::File, Some(mapping)).unwrap()
    }

    /// Registers the file, and returns the registered records and the remarks.
    pub fn register(&self, mapping: &str) -> Result<(Records, Vec<String>), RegistrationError> {
        let Registration { stored, remarks, .. } = self.records(mapping).register()?;
        Ok((self.records(&format!("{mapping}\n{stored}")), remarks))
    }
}

/// Returns the number of records and the sum of the column `n`.
pub fn count_and_sum(records: &Records) -> (u64, i64) {
    let (mut table, mut row, mut sum) = (records.open().unwrap(), Row::default(), 0.0);
    table.select(&["n".to_owned()]).unwrap();
    while table.next(&mut row).unwrap() {
        sum += if let Number::Finite(number) = row.number(0) { number } else { 0.0 };
    }
    (records.check().unwrap(), sum as i64)
}

/// Irregular numbers between 101 and 1,009.
fn numbers(count: usize) -> Vec<i64> {
    (1..=count as i64).map(|at| 101 + (at * at * 37 + at * 211) % 909).collect()
}

/// Lines made from a template, in which `#` is the line's position and `$` its number.
fn lines(template: &str, numbers: &[i64]) -> String {
    let line = |(at, number): (usize, &i64)| {
        template.replace('#', &at.to_string()).replace('$', &number.to_string()) + "\n"
    };
    numbers.iter().enumerate().map(line).collect()
}

fn total(template: &str, numbers: &[i64]) -> String {
    lines(template, &[numbers.iter().sum()])
}

/// Groups of six records, each written by `group`.
fn groups(numbers: &[i64], group: impl Fn(usize, &[i64]) -> String) -> String {
    numbers.chunks(6).enumerate().map(|(at, numbers)| group(at, numbers)).collect()
}

/// Checks that an export of 30 records is refused with the expected setting, and that this setting reads that export
/// and a later one of 47 records.
#[track_caller]
fn assert_remedy<T: AsRef<[u8]>>(
    name: &str,
    mapping: &str,
    setting: &str,
    write: impl Fn(&[i64]) -> T,
) {
    let export = Export::new(name, write(&numbers(30)));
    let error = export.register(mapping).map(drop).unwrap_err().to_string();
    let line = format!("skip_rows = \"{setting}\"");
    assert!(error.contains(&line), "{name}: {error}");
    let (records, remarks) =
        export.register(&format!("[file]\n{line}\n{}", mapping.replace("[file]", ""))).unwrap();
    assert!(matches!(&remarks[..], [only] if only.contains("skipped")), "{name}: {remarks:?}");
    for count in [30, 47] {
        export.replace(write(&numbers(count)));
        assert_eq!(count_and_sum(&records), (count as u64, numbers(count).iter().sum()), "{name}");
        assert_eq!(records.suspicious_rows(Depth::AllRows), [""; 0], "{name}");
    }
}

#[test]
fn government_downloads_need_one_setting() {
    assert_remedy("wonder.txt", "", "Notes=Total&County=,Year=&n=&Rate=", |n| {
        let group = |year, n: &[i64]| {
            lines(&format!("\t\"{year}\"\t\"County #\"\t$\t7.5"), n)
                + &total(&format!("\"Total\"\t\"{year}\"\t\t$\t7.5"), n)
        };
        let notes = "\"---\"\n\"Dataset: Deaths\"\n\"Caveats:\"\n\"1. Rates are marked, see\"\n\"2024.\"\n\"---\"\n";
        format!(
            "\"Notes\"\t\"Year\"\t\"County\"\tn\tRate\n{}{}{notes}",
            groups(n, group),
            total("\"Total\"\t\t\t$\t7.5", n)
        )
    });
    assert_remedy(
        "wisqars.csv",
        "",
        "Year=Total,Year=Injury Outcome: Fatal,Year=Data sources:",
        |n| {
            let sum = tributary_value::number::format_thousands(n.iter().sum::<i64>());
            let notes = "\"\",\"\",\"\"\n\"Injury Outcome: Fatal\",\"\",\"\"\n\"Data sources:\",\"\",\"\"\n";
            format!(
                "\"Year\",\"n\",\"Rate\"\n{}\"Total\",\"{sum}\",\"1.25\"\n{notes}",
                lines("\"19#\",\"$\",\"1.25\"", n)
            )
        },
    );
    assert_remedy("profiles.csv", "", "n=&Trend=&Lower=", |n| {
        let titles = "Incidence Report by County\n\n\"All Sites, 2017-2021\"\n\nSorted by Rate\n\n";
        let rate = "Age-Adjusted Incidence Rate([rate note]) - cases per 100,000 of the population";
        let notes =
            "\nCreated on 10/14/2024 12:57 pm.\n\nTrend\n   Rising when above 0, or else stable.\n";
        let records = lines("\"County #, Texas\",48#,41.5,1.5,$,stable,0.5", n);
        format!("{titles}County, FIPS,\"{rate}\",Lower,n,Trend,Lower\n{records}{notes}")
    });
    assert_remedy("census.csv", "", "GEO_ID=Geography", |n| {
        let labels = "Geography,Geographic Area Name,Estimate!!Total,Margin of Error!!Total,\n";
        format!("GEO_ID,NAME,n,margin,\n{labels}{}", lines("0400000US#,State #,$,*****,", n))
    });
    assert_remedy("nation.csv", "", "name=Area,n=(persons),name=United States", |n| {
        let labels = "Area,Resident population\n,(persons)\n";
        format!("name,n\n{labels}{}{}", total("United States,$", n), lines("State #,$", n))
    });
}

#[test]
fn totals_are_found_with_any_caption_or_none() {
    let records = |n: &[i64]| format!("ward,sex,n\n{}", lines("w#,f,$", n));
    for (last, setting) in [
        ("TOTAL:,,$", "ward=TOTAL:&sex="),
        ("all,Total,$", "ward=all"),
        ("Total,$", "ward=Total&n="),
        ("All wards,both,$", "ward=All wards"),
        (",,$", "ward=&sex="),
    ] {
        assert_remedy("t.csv", "", setting, |n| records(n) + &total(last, n));
    }
    for (subtotal, setting) in [
        ("w@ Total,,$", "ward=* Total&sex="),
        ("Total w@,,$", "ward=Total *&sex="),
        ("w@,All,$", "sex=All"),
        ("w@,,$", "sex="),
    ] {
        for is_above in [false, true] {
            assert_remedy("t.csv", "", setting, |n| {
                let group = |at: usize, n: &[i64]| {
                    let mut parts = [lines("w@,f,$", n), total(subtotal, n)];
                    parts.rotate_left(usize::from(is_above));
                    parts.concat().replace('@', &at.to_string())
                };
                format!("ward,sex,n\n{}", groups(n, group))
            });
        }
    }
    assert_remedy("counties.csv", "", "level=040", |n| {
        let group = |at, n: &[i64]| {
            total(&format!("040,S{at},$"), n) + &lines(&format!("050,C{at}-#,$"), n)
        };
        format!("level,name,n\n{}", groups(n, group))
    });
}

#[test]
fn a_last_row_of_matching_means_is_found() {
    let table = |n: &[i64], error: f64| {
        let mean = n.iter().sum::<i64>() as f64 / n.len() as f64 + error;
        format!("ward,sex,n\n{}Average,,{mean:.1}\n", lines("w#,f,$", n))
    };
    assert_remedy("t.csv", "", "ward=Average&sex=", |n| table(n, 0.0));
    for ordinary in [table(&numbers(30), 2.0), table(&numbers(30), 0.0) + "w30,f,417\n"] {
        let export = Export::new("t.csv", ordinary);
        assert_eq!(export.records("").suspicious_rows(Depth::AllRows), [""; 0]);
    }
}

/// Checks that a table is refused, and that the setting in the error leaves exactly the records `n`.
#[track_caller]
fn assert_setting(table: &str, setting: &str, n: &[i64]) {
    let (export, line) = (Export::new("t.csv", table), format!("skip_rows = \"{setting}\""));
    let error = export.register("").map(drop).unwrap_err().to_string();
    assert!(error.contains(&line) && error.contains("may have further totals"), "{error}");
    let (records, _) = export.register(&format!("[file]\n{line}")).unwrap();
    assert_eq!(count_and_sum(&records), (n.len() as u64, n.iter().sum()));
    assert_eq!(records.suspicious_rows(Depth::AllRows), [""; 0]);
}

/// A table of counties by four years, followed by the nation's rows.
fn counties_and_nation(n: &[i64]) -> String {
    let county = |(at, n)| lines(&format!("County {at},202#,$"), n);
    let counties: String = n.chunks(4).enumerate().map(county).collect();
    let nation: Vec<i64> = (0..4).map(|year| n.iter().skip(year).step_by(4).sum()).collect();
    format!("area,year,n\n{counties}{}", lines("United States,202#,$", &nation))
}

#[test]
fn a_category_that_sums_the_others_is_found() {
    let n = numbers(80);
    assert_setting(&counties_and_nation(&n), "area=United States", &n);
    let by_sex = |(at, n): (usize, &[i64])| {
        total(&format!("C{at},T,$"), n) + &lines(&format!("C{at},sex #,$"), n)
    };
    let by_sex: String = n.chunks(2).enumerate().map(by_sex).collect();
    let large: Vec<i64> = n.iter().map(|n| n * 10_007).collect();
    for (table, setting) in [
        (format!("area,sex,n\n{by_sex}"), "--skip-rows sex=T "),
        (counties_and_nation(&large), "area=United States"),
    ] {
        let error = Export::new("t.csv", table).register("").map(drop).unwrap_err().to_string();
        assert!(error.contains(setting), "{error}");
    }
    let export = Export::new("t.csv", counties_and_nation(&numbers(15_000)));
    let found = export.records("").suspicious_rows(Depth::Bounded);
    assert!(found.concat().contains("4 lines, from line 15002"), "{found:?}");
}

#[test]
fn a_numeric_code_that_sums_the_others_is_found() {
    let n = numbers(80);
    let by_sex =
        |(at, n): (usize, &[i64])| total(&format!("{at},9,$"), n) + &lines(&format!("{at},#,$"), n);
    let by_sex: String = n.chunks(2).enumerate().map(by_sex).collect();
    let export = Export::new("t.csv", format!("area,sex,n\n{by_sex}"));
    let found = export.records("").suspicious_rows(Depth::AllRows);
    assert!(found.concat().contains("40 lines"), "{found:?}");
    // Sorted by sex, no total stands beside its parts.
    let sums: Vec<i64> = n.iter().take(40).zip(&n[40..]).map(|(a, b)| a + b).collect();
    let parts = [lines("#,1,$", &n[..40]), lines("#,9,$", &sums), lines("#,2,$", &n[40..])];
    assert_setting(&format!("area,sex,n\n{}", parts.concat()), "sex=9", &n);
}

#[test]
fn a_caption_in_the_middle_of_a_large_text_is_found() {
    let n = numbers(60_000);
    let (above, below) = (lines("A#,$", &n[..30_000]), lines("Z#,$", &n[30_000..]));
    for caption in ["Total", "United States"] {
        let middle = total(&format!("{caption},$"), &n);
        let export = Export::new("t.csv", format!("area,n\n{above}{middle}{below}"));
        let found = export.records("").suspicious_rows(Depth::Bounded);
        assert!(found.concat().contains("line 30002"), "{caption}: {found:?}");
    }
}

#[test]
fn every_margin_of_a_cross_table_is_named() {
    let n = numbers(36);
    let mut cells = std::collections::BTreeMap::<_, i64>::new();
    for (at, number) in n.iter().enumerate() {
        for state in [format!("S{}", at % 4), "US-Total".to_owned()] {
            for owner in [["public", "private", "mixed"][at / 4 % 3], "Total Industry"] {
                for fuel in [["coal", "gas", "wind"][at / 12], "Total"] {
                    *cells.entry((state.clone(), owner, fuel)).or_default() += number * 101;
                }
            }
        }
    }
    let rows =
        cells.iter().map(|((state, owner, fuel), n)| format!("{state},{owner},{fuel},{n}\n"));
    let table = format!("state,owner,fuel,n\n{}", rows.collect::<String>());
    let n: Vec<i64> = n.iter().map(|n| n * 101).collect();
    assert_setting(&table, "owner=Total Industry,fuel=Total,state=US-Total", &n);
}

#[test]
fn a_rounded_total_and_a_total_above_numeric_identifiers_are_found() {
    let n = numbers(30);
    let (records, sum) = (lines("1#,$", &n), n.iter().sum::<i64>());
    assert_setting(&format!("id,n\n{records}Total,{}\n", sum + 3), "id=Total", &n);
    assert_setting(&format!("id,n\nTotal,{sum}\n{records}"), "id=Total", &n);
}

#[test]
fn a_header_below_a_long_title_is_named_with_its_setting() {
    for delimiter in [",", "\t"] {
        let records = lines("w#,f,$", &numbers(30));
        let table = format!("{}ward,sex,n\n{records}", lines("Remark #", &numbers(25)));
        let export = Export::new("t.csv", table.replace(',', delimiter));
        let error = export.register("").map(drop).unwrap_err().to_string();
        assert!(error.contains("--lines-above 25 "), "{error}");
        assert_eq!(count_and_sum(&export.register("[file]\nlines_above = 25").unwrap().0).0, 30);
    }
}

#[test]
fn a_value_that_the_card_lists_is_skipped_only_by_a_rule_that_names_it() {
    let table = "id,test,n\na,Glucose,1\nb,\"Cholesterol, Total\",2\nc,None,4\n,Not done for a reason,\nTotal,Glucose,7\n";
    let export = Export::new("t.csv", table);
    let card = |column: &str, values: &str| {
        Codebook::from_toml(&format!("columns.{column}.category.values = [{values}]")).unwrap()
    };
    let listed = card("test", "'Glucose', 'cholesterol, total', 'None', 'Not done for a reason'");
    for (rules, without_card, with_card) in [
        ("totals", (3, 5), (4, 7)),
        ("notes", (4, 14), (5, 14)),
        ("test=* Total,id=Total", (3, 5), (4, 7)),
        ("test=", (4, 10), (5, 14)),
        ("test=Glucose&id=Total", (4, 7), (4, 7)),
        ("test=Glucose", (3, 6), (3, 6)),
        ("test=Glu*", (3, 6), (3, 6)),
    ] {
        let records = export.records(&format!("[file]\nskip_rows = '{rules}'"));
        assert_eq!(count_and_sum(&records), without_card, "{rules}");
        assert_eq!(count_and_sum(&records.with_codebook(&listed)), with_card, "{rules}");
    }
    let mapping = "[file]\nskip_rows = 'totals'\n[columns.lab]\nfrom = 'test'\nvalues = { 'Cholesterol, Total' = 'chol' }";
    let mapped = export.records(mapping).with_codebook(&card("lab", "'chol', 'other'"));
    assert_eq!(count_and_sum(&mapped), (4, 7));
    assert_eq!(Vec::from_iter(mapped.mapping().spared_values()), [("test", "Cholesterol, Total")]);
    // Spared values would change the dataset's version.
    let named = export.records("[file]\nskip_rows = 'test=Glucose'").with_codebook(&listed);
    assert!(named.mapping().spared_values().is_empty());
}

#[test]
fn a_rule_that_skips_records_gives_a_warning() {
    let n = numbers(30);
    let export = Export::new(
        "t.csv",
        format!("kind,n\n{}{}", lines("Total,$", &n[..9]), lines("Part,$", &n[9..])),
    );
    let remarks = |rules: &str| {
        export.register(&format!("[file]\nskip_rows = '{rules}'")).unwrap().1.concat()
    };
    assert!(
        remarks("kind=Total")
            .contains("9 of the rows that --skip-rows skips in this table look like records")
    );
    assert!(!remarks("kind=Total,no-others").contains("warning"));
}

#[test]
fn a_statistic_by_formula_is_skipped_only_in_its_own_column() {
    for (formula, expected) in [
        ("SUMIF(A2:A3,\"a\",C2:C3)", (2, 3)),
        ("SUMIF(Stays[ward],\"a\",Stays[n])", (2, 3)),
        ("ROUND(STDEV(C2:C3),1)", (2, 3)),
        ("_xlfn.QUARTILE.INC(C2:C3,1)", (2, 3)),
        ("SUMIF(C2:C3,1,B2:B3)", (3, 10)),
        ("SUMIF(C2:C3,1,Other!C2:C3)", (3, 10)),
        ("LOOKUP(9,C2:C3)", (3, 10)),
    ] {
        let cell = format!("<c><f>{}</f><v>7</v></c>", formula.replace(',', "&#44;"));
        let export = Export::new("t.xlsx", sheet(&format!("ward,age,n|a,41,1|b,42,2|c,43,{cell}")));
        assert_eq!(count_and_sum(&export.register("").unwrap().0), expected, "{formula}");
    }
}

#[test]
fn every_format_is_examined() {
    let csv = |n: &[i64]| {
        format!(
            "ward,age,n\n{}{}* Provisional figures.,,\n",
            lines("w#,4#,$", n),
            total("Total,,$", n)
        )
    };
    let setting = "ward=Total&age=,ward=* Provisional figures.";
    assert_remedy("t.csv.gz", "", setting, |n| gzip(csv(n).as_bytes()));
    assert_remedy("t.zip", "", setting, |n| zip(&[("t.csv", csv(n))]));
    assert_remedy("t.xlsx", "", setting, |n| sheet(&csv(n).replace('\n', "|")));
    assert_remedy("t.jsonl", "", "ward=Total,note=Source: *", |n| {
        lines(r#"{"ward": "w#", "n": $}"#, n)
            + &total(r#"{"n": $, "ward": "Total"}"#, n)
            + r#"{"note": "Source: registry"}"#
    });
    let layout = "[file]\nlayout = [{ name = 'ward', width = 6 }, { name = 'n', width = 6 }]";
    assert_remedy("t.txt", layout, "ward=Total,ward=Source: *", |n| {
        let records: String = n.iter().map(|n| format!("heart {n:6}\n")).collect();
        format!("{records}Total {:6}\nSource: made up in 2024\n", n.iter().sum::<i64>())
    });
    assert_remedy("t.parquet", "", "ward=Total", |n| parquet(n, true));
    assert_remedy("months.csv.gz", "", "ward=ward", |n| {
        let month = |n| gzip(format!("\u{feff}ward,n\n{}", lines("w#,$", n)).as_bytes());
        n.chunks(12).flat_map(month).collect::<Vec<u8>>()
    });
}

/// Returns a Parquet file with a row for each number, and optionally their total.
fn parquet(numbers: &[i64], has_total: bool) -> Vec<u8> {
    let (mut wards, mut numbers) =
        (vec![ByteArray::from("heart"); numbers.len()], numbers.to_vec());
    if has_total {
        wards.push("Total".into());
        numbers.push(numbers.iter().sum());
    }
    let export = Export::new("t.parquet", "");
    let schema = parse_message_type("message t { required binary ward (UTF8); required int64 n; }");
    let (file, schema) = (File::create(&export.path).unwrap(), Arc::new(schema.unwrap()));
    let mut writer = SerializedFileWriter::new(file, schema, Default::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    column.typed::<ByteArrayType>().write_batch(&wards, None, None).unwrap();
    column.close().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    column.typed::<Int64Type>().write_batch(&numbers, None, None).unwrap();
    column.close().unwrap();
    group.close().unwrap();
    writer.close().unwrap();
    std::fs::read(&export.path).unwrap()
}

#[test]
fn ordinary_tables_get_no_remark() {
    let n = numbers(40);
    let knees = groups(&n, |_, n| {
        lines("Total knee replacement,$", &n[..2])
            + &lines("Total,$", &n[2..3])
            + &lines("Partial,$", &n[3..])
    });
    for table in [
        format!("procedure,n\n{knees}"),
        // A kind of loss with large amounts and empty cells, a disability in the last row, and a ranking.
        format!(
            "loss,days,n\n{}",
            groups(&n, |_, n| lines("Partial,1#,$", &n[1..]) + &lines("Total,,9$", &n[..1]))
        ),
        format!("extent,n\n{}Permanent Total,98765\n", lines("Temporary,$", &n)),
        format!("a,b,c,n\n1,2,3,4\n{}", "2,1,4,3\n4,3,1,2\n3,4,2,1\n".repeat(9)),
        // A repeated row below rounding errors.
        format!("u,v,n\n{}{}", lines("1e-12,-2e-12,$", &n), "-749.43728,958.40296,5\n".repeat(2)),
        format!("grade,n\n{}", lines("better,$\naverage,555", &n)),
        // Equal sums that follow from the design, and sums that are too small to mean anything.
        format!("arm,n\n{}", lines("control,$\nlow,$\ncontrol,$\nhigh,$", &n)),
        format!("arm,n\n{}", lines("before,$\nafter,$", &n)),
        format!(
            "arm,id,n\n{}",
            "low,a,101\nhigh,a,303\nmid,a,202\nmid,b,202\nlow,b,101\nhigh,b,303\n".repeat(2)
        ),
        "arm,n\na,1\nb,0\nc,1\na,0\nb,1\nc,1\na,0\nb,0\nc,0\n".to_owned(),
        format!("name,sex,n\n{}Max,m,7\n", lines("P#,f,$", &n)),
        format!("name,sex,n\n{}\nAl,,7\nBo,m,9\n", lines("P#,f,$", &n)),
        "id,n\n1,1\n2,2\n3,3\n".to_owned(),
        "group,n\na,10\nb,20\nc,30\nd,60\n".to_owned(),
        format!("dose\n1\n{}", lines("$", &(0..16).map(|power| 1 << power).collect::<Vec<_>>())),
        format!("name,age,n\nAl,unknown,Suppressed\n{}Bo,,\n", lines("P#,4#,$", &n)),
        format!(
            "text,n\n{}Note: I would not buy it again.,\n",
            lines("It was as good as they say.,$", &n)
        ),
        format!("id,n\nP,absent\n{}Q,absent\n", lines("P#,$", &n)),
    ] {
        let remarks = Export::new("t.csv", &table).register("").map(|(_, remarks)| remarks);
        assert_eq!(remarks.map_err(|error| error.to_string()), Ok(Vec::new()), "{table}");
    }
}

#[test]
fn a_collection_of_texts_has_no_notes() {
    let texts = ["First Citizen:", "42", "Speak, speak.", "Source: unknown", "All:"];
    let export =
        Export::new("t.jsonl", texts.map(|text| format!("{{\"text\": \"{text}\"}}\n")).concat());
    assert_eq!(export.register("").unwrap().1, [""; 0]);
}

#[test]
fn the_owner_can_overrule_a_finding() {
    let n = numbers(30);
    let export = Export::new(
        "t.csv",
        format!("ward,n\n{}{}Source: x,\n", lines("w#,$", &n), total("Total,$", &n)),
    );
    for (mapping, advice, rows) in [
        ("", "--skip-rows none", 32),
        ("[file]\nskip_rows = 'notes'", "--skip-rows notes,no-others", 31),
    ] {
        let error = export.register(mapping).map(drop).unwrap_err().to_string();
        assert!(error.ends_with(advice), "{error}");
        let setting = advice.trim_start_matches("--skip-rows ");
        let (records, _) = export.register(&format!("[file]\nskip_rows = '{setting}'")).unwrap();
        assert_eq!(count_and_sum(&records).0, rows);
    }
    let (filtered, _) = export.register("rows = \"ward != 'Total' and not missing(n)\"").unwrap();
    assert_eq!(count_and_sum(&filtered).0, 30);
    assert!("3".parse::<SkipRows>().unwrap_err().contains("--lines-above"));
}

#[test]
fn a_rule_that_would_skip_a_record_is_not_proposed() {
    assert_remedy("t.csv", "", "ward=Total&knee=", |n| {
        let records = lines("w#,Total,$", &n[..9]) + &lines("w#,Partial,$", &n[9..]);
        format!("ward,knee,n\n{records}{}", total("Total,,$", n))
    });
    let export =
        Export::new("t.csv", "ward,age,n\na,41,1\nNew wing,,\nb,42,2\nSource: registry,,\n");
    assert_eq!(count_and_sum(&export.register("[file]\nskip_rows = 'notes'").unwrap().0), (3, 3));
    let reordered = format!("a,b,n\n{0}b,a,n\n{0}", lines("x,#,$", &numbers(9)));
    let error = Export::new("t.csv", reordered).register("").map(drop).unwrap_err().to_string();
    assert!(
        error.contains("line 11 looks like a header with other columns")
            && error.contains("Export the table with one header"),
        "{error}"
    );
}

#[test]
fn a_registered_table_is_read_as_before_and_its_suspicious_rows_are_named() {
    let n = numbers(30);
    let table = format!("ward,n\n{}", lines("w#,$", &n));
    let export = Export::new("t.csv", &table);
    let (records, _) = export.register("").unwrap();
    export.replace(table + &total("Everywhere,$", &n));
    assert_eq!(count_and_sum(&records).0, 31);
    let expected = "not every row seems to be a record: line 32 looks like a total of other rows. \
        The table may have further totals that were not found";
    assert_eq!(records.suspicious_rows(Depth::AllRows), [expected]);
}

#[test]
fn a_large_table_is_read_in_full_only_if_its_ends_are_suspicious() {
    let n: Vec<i64> = (0..60_000).map(|at| 100_000 + at * 7919 % 100_003).collect();
    let half = lines("a ward with a long name,$", &n[..30_000]);
    let table = format!("ward,n\n{half}{}", lines("a ward with a long name,$", &n[30_000..]));
    let with_total = table.clone() + &total("x,$", &n);
    for (name, content, expected) in [
        ("t.csv", with_total.clone().into_bytes(), Some("line 60002 looks like a total")),
        ("t.csv.gz", gzip(with_total.as_bytes()), Some("line 60002 looks like a total")),
        (
            "t.csv",
            format!("ward,n\n{half}ward,n\n{half}").into_bytes(),
            Some("line 30002 looks like a repeated"),
        ),
        ("t.parquet", parquet(&n, true), Some("line 60001 looks like a total")),
        ("t.parquet", parquet(&n, false), None),
        // The middle of a file with ordinary ends is not parsed.
        ("t.csv", format!("ward,n\n{half}Source: registry\n{half}").into_bytes(), None),
    ] {
        let export = Export::new(name, content);
        let found = Records::plain(&export.path).examine_ends().0.found;
        let problem = found.map(|found| found.problem);
        assert_eq!(problem.is_some(), expected.is_some(), "{name}: {problem:?}");
        assert!(problem.unwrap_or_default().contains(expected.unwrap_or_default()), "{name}");
    }
}
