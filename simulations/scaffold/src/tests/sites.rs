//! Tests that every site of a table becomes an agency that holds that site's rows.

use std::collections::BTreeSet;

use tributary_scenario_loader::scenario::Scenario;

use super::fixture::{Drafted, run_new, table};

fn draft(sites: &[&str]) -> Drafted {
    let row = |row: usize, x: usize, y: usize| format!("{},{x},{y}", sites[row % sites.len()]);
    let rows = table("city,x,y", 60 * sites.len(), |at, random| {
        row(at, random.between(0, 99), random.flip(0.5))
    });
    run_new(&rows, "--site city")
}

/// Splits the table as a run does, and returns the sites in each agency's rows.
fn sites_by_agency(drafted: &Drafted, agencies: &[String]) -> BTreeSet<Vec<String>> {
    let folder = drafted.folder.path();
    let data = Scenario::load(&folder.join("new/scenario.toml"))
        .unwrap()
        .data(&folder.join("out"))
        .unwrap();
    let sites = |agency: &String| {
        let text = std::fs::read_to_string(data.train(agency)).unwrap();
        let cells = text
            .lines()
            .skip(1)
            .map(|line| line.split(',').next().unwrap().trim_matches('"').to_owned());
        cells.collect::<BTreeSet<_>>().into_iter().collect()
    };
    agencies.iter().map(sites).collect()
}

#[test]
fn sites_in_any_script_become_agencies_with_a_printed_mapping() {
    let sites = ["Αθήνα", "София", "東京", "大阪", "Ward A+", "Ward A/", "New York"];
    let drafted = draft(&sites);
    let agencies = &drafted.job.agencies;
    assert_eq!(sites_by_agency(&drafted, agencies), sites.map(|site| vec![site.to_owned()]).into());
    assert!(agencies.contains(&"new-york".to_owned()));
    for agency in agencies.iter().filter(|agency| *agency != "new-york") {
        assert!(drafted.printed.contains(&format!("\" is {agency}")), "{}", drafted.printed);
    }
}

#[test]
fn spellings_of_one_site_are_reported_and_can_be_joined() {
    let drafted = draft(&["Boston", "BOSTON", "Salem", "Lowell"]);
    assert_eq!(drafted.job.agencies.len(), 4);
    assert!(drafted.printed.contains("`agencies` with \"boston\""), "{}", drafted.printed);
    let mut job: toml::Table = drafted.job_text.parse().unwrap();
    let agencies = ["boston", "lowell", "salem"].map(str::to_owned);
    job.insert("agencies".into(), agencies.to_vec().into());
    std::fs::write(drafted.folder.path().join("new/job.toml"), job.to_string()).unwrap();
    assert!(
        sites_by_agency(&drafted, &agencies)
            .contains(&vec!["BOSTON".to_owned(), "Boston".to_owned()])
    );
}

#[test]
fn a_rare_spelling_stays_with_its_site() {
    let rows = table("city,x,y", 180, |at, random| {
        let city = if at == 0 { "BOSTON" } else { ["Boston", "Salem", "Lowell"][at % 3] };
        format!("{city},{},{}", random.between(0, 99), random.flip(0.5))
    });
    let drafted = run_new(&rows, "--site city");
    assert_eq!(drafted.job.agencies, ["boston", "lowell", "salem"]);
    assert!(!drafted.printed.contains("BOSTON"), "{}", drafted.printed);
}
