//! Tests of what replaces and deletes an adaptation, and of which changes of a table it predates.

use std::os::unix::fs::PermissionsExt as _;

use tributary_data::records::{Records, Source};
use tributary_data::source::Format;

use super::basis::NewBasis;
use super::*;
use crate::state::releases::Delivery;

const SECRET: &[u8] = b"secret";

fn keep(store: &ReleaseStore, job: &str, datasets: &[&str], content: &str) {
    let staged = store.adaptations().stage(job).unwrap();
    fs::write(staged.folder().join(content), content).unwrap();
    let mut basis = NewBasis::new("2026-01-02".into(), datasets[0], SECRET);
    datasets.iter().for_each(|dataset| basis.add((dataset, None), None, &[]));
    basis.write(staged.folder()).unwrap();
    staged.commit().unwrap();
}

#[test]
fn an_adaptation_outlasts_its_releases_folder_and_a_failed_successor_but_not_a_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let store = ReleaseStore::in_dir(dir.path());
    store.record("ab", &Delivery::Awaited).unwrap();
    keep(&store, "ab", &["stays"], "first");
    keep(&store, "ab", &["stays"], "second");
    drop(store.adaptations().stage("ab").unwrap());
    fs::remove_dir_all(dir.path().join("releases")).unwrap();
    let folder = store.adaptations().find("ab").unwrap();
    assert!(folder.join("second").exists() && !folder.join("first").exists());
    assert!(!folder.with_extension(INCOMING).exists());
    assert_eq!(folder.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    store.delete("ab").unwrap();
    assert_eq!(store.adaptations().find("ab"), None);
}

#[test]
fn a_withdrawal_deletes_the_adaptations_that_have_read_the_dataset_and_abandoned_files() {
    let dir = tempfile::tempdir().unwrap();
    let store = ReleaseStore::in_dir(dir.path());
    for (job, datasets) in
        [("aa", &["stays"][..]), ("bb", &["visits", "stays"]), ("cc", &["visits"])]
    {
        keep(&store, job, datasets, "model");
    }
    create_folder(&dir.path().join("adaptations/killed.incoming")).unwrap();
    let running = store.adaptations().stage("dd").unwrap();
    let deleted = store.delete_derived_from(&["stays".to_owned()].into()).unwrap();
    assert_eq!(deleted, ["aa", "bb"]);
    assert_eq!(Vec::from_iter(store.adaptations().jobs().unwrap()), ["cc", "dd"]);
    drop(running);
    assert_eq!(Vec::from_iter(store.adaptations().jobs().unwrap()), ["cc"]);
}

#[test]
fn only_deleted_and_changed_records_count_as_lost() {
    let dir = tempfile::tempdir().unwrap();
    let (folder, path) = (dir.path(), dir.path().join("table.csv"));
    let open = |text: &str| {
        fs::write(&path, text).unwrap();
        Records::new(path.clone(), Source::File, None).unwrap().last_versions().unwrap()
    };
    let records = open("x,y,exported\n1.5,a,May\n1.5,a,May\n2,b,May\n");
    let mut basis = NewBasis::new("2026-01-02".into(), "stays", SECRET);
    basis.add(("stays", None), Some(&records), &["x", "y", "absent"].map(str::to_owned));
    basis.add(("unreadable", None), None, &[]);
    let basis = basis.write(folder).unwrap();
    assert_eq!(Basis::read(folder).unwrap().as_ref(), Some(&basis));
    for (text, lost) in [
        ("y,x,exported,new\nc,3,June,1\nb,2.0,June,1\na,1.50,June,1\na,1.5,June,1\n", 0),
        ("x,y\n1.5,a\n2,b\n3,c\n4,d\n", 1),
        ("x,y\n1.5,a\n1.5,a\n2,c\n", 1),
        ("x,y\n", 3),
    ] {
        let counted = basis.count_lost_records((folder, 0), &open(text), SECRET);
        assert_eq!(counted.unwrap(), lost, "{text}");
    }
    assert!(basis.count_lost_records((folder, 0), &records, b"another").is_err());
    assert!(basis.count_lost_records((folder, 1), &records, SECRET).is_err());
}

#[test]
fn a_deleted_picture_is_not_hidden_by_a_new_one_with_its_label() {
    // Each is a PNG of one grey pixel.
    const PICTURES: [&str; 2] = [
        "89504e470d0a1a0a0000000d49484452000000010000000108000000003a7e9b550000000a49444154789c6360070000\
         0900082023c38c0000000049454e44ae426082",
        "89504e470d0a1a0a0000000d49484452000000010000000108000000003a7e9b550000000a49444154789c6338010000\
         ca00c999ca5d7e0000000049454e44ae426082",
    ];
    let (dir, pictures) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::create_dir(pictures.path().join("cats")).unwrap();
    let open = |picture: &str| {
        fs::write(pictures.path().join("cats/a.png"), hex::decode(picture).unwrap()).unwrap();
        let mapping = "[file]\npicture = { width = 1, height = 1 }";
        let records =
            Records::new(pictures.path().to_owned(), Source::Format(Format::Images), Some(mapping));
        records.unwrap().last_versions().unwrap()
    };
    let mut basis = NewBasis::new("2026-01-02".into(), "pets", SECRET);
    let wanted = ["absent", "label", "p0"].map(str::to_owned);
    basis.add(("pets", None), Some(&open(PICTURES[0])), &wanted);
    let basis = basis.write(dir.path()).unwrap();
    let count =
        |picture| basis.count_lost_records((dir.path(), 0), &open(picture), SECRET).unwrap();
    assert_eq!(PICTURES.map(count), [0, 1]);
}

#[test]
fn an_adaptation_of_an_adaptation_keeps_the_records_of_both() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let path = first.path().join("table.csv");
    let open = |text: &str| {
        fs::write(&path, text).unwrap();
        Records::new(path.clone(), Source::File, None).unwrap().last_versions().unwrap()
    };
    let mut earlier = NewBasis::new("2026-01-02".into(), "stays", SECRET);
    earlier.add(("stays", None), Some(&open("x,y\n1,a\n2,b\n")), &["x".to_owned()]);
    let earlier = earlier.write(first.path()).unwrap();
    let mut basis = NewBasis::new("2026-01-03".into(), "visits", SECRET);
    basis.add(("visits", None), None, &[]);
    basis.inherit(&earlier, first.path());
    let basis = basis.write(second.path()).unwrap();
    assert_eq!(basis.find_among(&["stays".to_owned()].into()), Some("stays"));
    let lost = basis.count_lost_records((second.path(), 1), &open("x,y\n1,a\n"), SECRET);
    assert_eq!(lost.unwrap(), 1);
}
