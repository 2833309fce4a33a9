//! Tests how runs treat their own files and the user's files in a results folder.

use std::collections::BTreeMap;

use super::*;

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Returns the name and content of every file below `root`, except those in the simulator's bookkeeping subfolder
/// [`FOLDER`].
fn folder_contents(root: &Path) -> BTreeMap<String, String> {
    let names = files(root, root).unwrap().into_iter().filter(|name| !name.starts_with(FOLDER));
    names.map(|name| (name.clone(), fs::read_to_string(root.join(name)).unwrap())).collect()
}

/// Begins a run that generates `tables` and reads `inputs`.
fn begin(root: &Path, tables: &[(&str, &str)], inputs: &[PathBuf]) -> Result<(), SimulationError> {
    let folder = RunFolder::open(root)?;
    folder.check()?;
    let with_person_column = |data: DataDir| data.with_person_column(Some("who".to_owned()));
    let staged = with_person_column(DataDir::new(folder.staging_dir().join(DATA)));
    tables.iter().for_each(|(name, text)| write(&staged.root().join(name), text));
    let data = folder.begin(staged, inputs)?;
    assert_eq!(data, with_person_column(DataDir::new(root.join(DATA))));
    Ok(())
}

/// Puts results into a folder.
fn publish_results(root: &Path) {
    let folder = RunFolder::open(root).unwrap();
    for name in ["model.safetensors", "summary.json", "run/manifest.json", "run/sums/0007.bin"] {
        write(&folder.staging_dir().join(name), name);
    }
    folder.publish().unwrap();
}

#[test]
fn a_new_run_removes_what_the_last_one_left_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    write(&root.join("data/notes.txt"), "mine");
    begin(root, &[("a/train.csv", "1"), ("b/train.csv", "1"), ("test.csv", "1")], &[]).unwrap();
    publish_results(root);
    // The folder holds the user's notes, three tables and four result files.
    assert_eq!(folder_contents(root).len(), 8);
    begin(root, &[("a/train.csv", "2"), ("test.csv", "1")], &[]).unwrap();
    let remaining = [("data/a/train.csv", "2"), ("data/notes.txt", "mine"), ("data/test.csv", "1")];
    assert_eq!(
        folder_contents(root),
        BTreeMap::from(remaining.map(|(name, text)| (name.to_owned(), text.to_owned())))
    );
    assert!(!root.join("run").exists() && !root.join("data/b").exists());
}

#[test]
fn conflict_with_a_user_file_is_reported_and_nothing_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    let tables = [("a/train.csv", "1"), ("test.csv", "1")];
    begin(root, &tables, &[]).unwrap();
    publish_results(root);
    // A user's file is protected even if an earlier run wrote a file of the same name.
    for name in ["run/train.py", "report.html", "summary.json", "data/test.csv"] {
        let before = fs::read_to_string(root.join(name));
        write(&root.join(name), "mine");
        let original_contents = folder_contents(root);
        let error = begin(root, &[("test.csv", "2")], &[]).unwrap_err().to_string();
        assert!(error.contains(name) && error.contains("another --out"), "{error}");
        assert_eq!(folder_contents(root), original_contents);
        match before {
            Ok(text) => fs::write(root.join(name), text).unwrap(),
            Err(_) => fs::remove_file(root.join(name)).unwrap(),
        }
    }
    begin(root, &[("test.csv", "2")], &[]).unwrap();
}

#[test]
fn input_tables_are_preserved() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    begin(root, &[("a/train.csv", "1"), ("test.csv", "1")], &[]).unwrap();
    let input = root.join("data/a/train.csv");
    let tables = [("a/train.csv", "2"), ("test.csv", "2")];
    let error = begin(root, &tables, std::slice::from_ref(&input)).unwrap_err().to_string();
    assert!(error.contains("a/train.csv: is a table that this run reads"), "{error}");
    begin(root, &[("b/train.csv", "2"), ("test.csv", "2")], std::slice::from_ref(&input)).unwrap();
    assert_eq!(fs::read_to_string(input).unwrap(), "1");
    // A run that reads the whole `data` folder in place leaves it unchanged.
    let original_contents = folder_contents(root);
    let folder = RunFolder::open(root).unwrap();
    folder.begin(DataDir::new(root.join(DATA)), &[]).unwrap();
    assert_eq!(folder_contents(root), original_contents);
}

#[test]
fn written_files_list_ignores_paths_outside_the_folder() {
    let dir = tempfile::tempdir().unwrap();
    let (root, outside) = (dir.path().join("out"), dir.path().join("thesis"));
    fs::write(&outside, "mine").unwrap();
    let written = WrittenFiles::open("run", &root).unwrap();
    let names = ["../thesis".to_owned(), outside.to_str().unwrap().to_owned()];
    written.add(&hashes(&root, &names).unwrap()).unwrap();
    assert!(written.unmodified().unwrap().is_empty());
    begin(&root, &[("test.csv", "1")], &[]).unwrap();
    assert!(outside.exists());
}

#[test]
fn one_run_at_a_time_writes_into_a_folder() {
    let dir = tempfile::tempdir().unwrap();
    let first = RunFolder::open(dir.path()).unwrap();
    let error = RunFolder::open(dir.path()).unwrap_err().to_string();
    assert!(error.contains("another run is writing into this folder: wait"), "{error}");
    drop(first);
    RunFolder::open(dir.path()).unwrap();
}
