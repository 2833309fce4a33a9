//! Registers tables through symbolic links, and corrects the paths of datasets.

use super::*;

const DATE: &str = "2025-03-15";

impl Agency {
    fn path(&self, file: &str) -> String {
        self.table().join(file).display().to_string()
    }

    fn point(&self, link: &str, target: &str) {
        std::os::unix::fs::symlink(target, self.path("new-link")).unwrap();
        std::fs::rename(self.path("new-link"), self.path(link)).unwrap();
    }

    async fn relocate(&self, file: &str) -> Result<(), String> {
        let line = format!("dataset relocate d --path {}", self.path(file));
        self.run(&line).await.map_err(|error| format!("{error:#}"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linked_folder_follows_its_link() {
    let agency = Agency::without_dataset().await;
    agency.write("january/part.csv", &part(0..100, DATE));
    agency.write("february/part.csv", &part(0..120, DATE));
    agency.point("latest", "january");
    agency.register(&format!("--path {}/", agency.path("latest")), COLUMNS).await;
    assert_eq!(agency.load_for_job().await.unwrap(), 100);
    agency.point("latest", "february");
    std::fs::remove_dir_all(agency.path("january")).unwrap();
    assert_eq!(agency.load_for_job().await.unwrap(), 120);
    agency.run("dataset check d").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_to_the_table_of_another_budget_is_not_read_until_they_are_merged() {
    let agency = Agency::without_dataset().await;
    agency.write("d.csv", &part(0..100, DATE));
    agency.write("e.csv", &part(100..210, DATE));
    agency.point("latest.csv", "d.csv");
    agency.register(&format!("--path {}", agency.path("latest.csv")), COLUMNS).await;
    let add = format!("dataset add e --path {} --no-person --new-records", agency.path("e.csv"));
    agency.run(&add).await.unwrap();
    agency.point("latest.csv", "e.csv");
    let problem = agency.load_for_job().await.unwrap_err().to_string();
    assert!(problem.contains("dataset share-budget d --with e"), "{problem}");
    assert!(agency.problems().await.iter().any(|problem| problem.code == "two_budgets"));
    agency.run("dataset share-budget d --with e").await.unwrap();
    assert_eq!(agency.load_for_job().await.unwrap(), 110);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_path_is_corrected_with_the_checks_of_a_registration_and_no_new_budget() {
    let agency = Agency::without_dataset().await;
    agency.write("january.csv", &part(0..100, DATE));
    agency.write("e.csv", &part(200..300, DATE));
    agency.register(&format!("--path {}", agency.path("january.csv")), COLUMNS).await;
    let add = |name: &str, file: &str| {
        format!("dataset add {name} --path {} --no-person", agency.path(file))
    };
    agency.run(&(add("e", "e.csv") + " --new-records")).await.unwrap();
    // A script that repeats the registration through a link keeps working.
    agency.point("latest.csv", "january.csv");
    agency.run(&add("d", "latest.csv")).await.unwrap();
    agency.write("february.csv", &part(0..120, DATE));
    agency.point("latest.csv", "february.csv");
    let error = agency.run(&add("d", "latest.csv")).await.unwrap_err().to_string();
    assert!(error.contains("dataset relocate d --path"), "{error}");

    std::fs::remove_file(agency.path("january.csv")).unwrap();
    agency.write("copy.csv", &part(200..300, DATE));
    agency.write("other.csv", "id,entered,size,y\nstay-1,2025-03-15,3,1\n");
    for (file, reason) in [
        ("absent.csv", "absent.csv"),
        ("other.csv", "does not match its card"),
        ("e.csv", "only one budget"),
        ("copy.csv", "only one budget"),
    ] {
        let error = agency.relocate(file).await.unwrap_err();
        assert!(error.contains(reason), "{file}: {error}");
    }
    agency.load_for_job().await.unwrap_err();

    let entries = agency.storage.ledger_entries().await.unwrap().len();
    agency.relocate("latest.csv").await.unwrap();
    assert_eq!(agency.load_for_job().await.unwrap(), 120);
    assert_eq!(agency.storage.datasets().await.unwrap()[0].path, agency.path("latest.csv"));
    assert_eq!(agency.storage.ledger_entries().await.unwrap().len(), entries);
    let lines = agency.storage.audit_lines().await.unwrap();
    let moved = lines.iter().position(|line| line.contains("dataset relocate")).unwrap();
    assert!(lines[moved].contains("january.csv") && lines[moved].contains("latest.csv"));
    assert!(lines[moved + 1].contains("\"was\""), "{}", lines[moved + 1]);

    agency.run("dataset withdraw d --reason ended --yes").await.unwrap();
    assert!(agency.relocate("february.csv").await.unwrap_err().contains("withdrawn"));
}
