//! Tests that stored rows and features are exact, and that each text is encoded once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tributary_job::Normalisation;

use super::*;

fn read_texts(texts: &[String]) -> Dataset {
    let spec = "label = { column = 'y', positive = '1' }\n\
        text = { column = 't', context = 8, tokenizer.kind = 'bytes' }";
    let table = format!("t,y\n{},1\n", texts.join(",1\n"));
    Dataset::read_tolerant(table.as_bytes(), &toml::from_str(spec).unwrap()).unwrap().0
}

fn number_texts(numbers: impl Iterator<Item = u32>) -> Dataset {
    read_texts(&numbers.map(|number| format!("t{number}")).collect::<Vec<_>>())
}

fn all_inputs(data: &Dataset) -> Vec<f32> {
    let mut values = Vec::new();
    data.features(&Vec::from_iter(0..data.len() as u32), &Normalisation::identity(0), &mut values);
    values
}

fn encode(tokens: &[f32]) -> Vec<f32> {
    tokens.iter().flat_map(|token| [token / 3.0, 0.0]).collect()
}

/// Returns the number of encoded texts, and the new store.
fn prepare(mut data: Dataset, earlier: &[Arc<dyn RowStore>]) -> (usize, Arc<dyn RowStore>) {
    let (expected, mut out, mut rows) = (encode(&all_inputs(&data)), MemoryRows::default(), 0);
    let mut counting = |tokens: &[f32]| {
        rows += tokens.len() / 8;
        Ok::<_, DataError>(encode(tokens))
    };
    let counts = data.write_frozen_features(earlier, Some(&mut counting), &mut out).unwrap();
    assert_eq!(counts, FeatureCounts { encoded: rows, reused: data.len() - rows });
    data.use_frozen_features(Arc::new(out), 16);
    assert_eq!(all_inputs(&data), expected);
    (rows, data.frozen_features().unwrap())
}

#[test]
fn stored_rows_keep_every_bit() {
    let rows = [
        [0.0, 255.0, 3.0],
        [7.0, PADDING, PADDING],
        [PADDING, 30_000.0, PADDING],
        [PADDING; 3],
        [-0.0, f32::NAN, 0.1],
    ];
    let mut stored = StoredRows::new(3, Box::new(MemoryRows::default()));
    (0..3000).for_each(|at| stored.push(&rows[at % 5]));
    stored.retain(&Vec::from_iter((0..3000).map(|at| at % 2 == 1)));
    for row in 0..1500 {
        let mut values = vec![9.0];
        stored.write(row, &mut values);
        let expected = rows[(2 * row + 1) % 5].map(f32::to_bits);
        assert!(values[1..].iter().map(|value| value.to_bits()).eq(expected), "{row}");
    }
}

#[test]
fn each_text_is_encoded_once_whatever_its_position_and_copies() {
    let (encoded, first) = prepare(number_texts((0..2000).map(|at| at / 2 % 700)), &[]);
    assert_eq!(encoded, 700);
    let (encoded, second) = prepare(number_texts((100..710).rev()), std::slice::from_ref(&first));
    assert_eq!(encoded, 10);
    assert_eq!(prepare(number_texts(0..711), &[second.clone(), first]).0, 1);
    assert_eq!(prepare(number_texts(0..710), &[second]).0, 100, "deleted texts must be gone");
}

#[test]
fn without_an_encoder_only_the_remaining_texts_are_copied() {
    let (first, mut swept) = (prepare(number_texts(0..300), &[]).1, MemoryRows::default());
    number_texts(200..400).write_frozen_features::<DataError>(&[first], None, &mut swept).unwrap();
    assert_eq!(swept.row_count(), 100);
    assert_eq!(prepare(number_texts(200..300), &[Arc::new(swept)]).0, 0);
}

#[test]
fn a_failure_of_the_encoder_is_not_reused() {
    let mut failed = MemoryRows::default();
    let mut fail = |tokens: &[f32]| Ok::<_, DataError>(vec![f32::NAN; 2 * tokens.len()]);
    number_texts(0..5).write_frozen_features(&[], Some(&mut fail), &mut failed).unwrap();
    assert_eq!(prepare(number_texts(0..5), &[Arc::new(failed)]).0, 5);
}

#[test]
fn an_unreadable_row_is_reported() {
    let mut data = number_texts(0..5);
    data.use_frozen_features(prepare(number_texts(0..4), &[]).1, 16);
    data.check_storage().unwrap();
    assert!(all_inputs(&data)[64].is_nan());
    assert!(matches!(data.check_storage(), Err(DataError::Storage(_))));
}

#[test]
fn a_store_changes_neither_the_inputs_nor_the_split() {
    use crate::records::{Records, Source};

    let file = tempfile::Builder::new().suffix(".csv").tempfile().unwrap();
    let row = |at| format!("{},{at},0,\"[{},300]\",{}\n", at % 7, at * 3, at % 2);
    std::fs::write(&file, format!("who,x0,x1,a,y\n{}", String::from_iter((0..90).map(row))))
        .unwrap();
    let records =
        Records::new(file.path().into(), Source::File, None).unwrap().last_versions().unwrap();
    for persons in ["", "person_column = 'who'\nmax_records_per_person = 3\nrow_account = true"] {
        let spec = format!(
            "{persons}\nlabel = {{ column = 'y', positive = '1' }}\nfeatures = [\
             {{ kind = 'block', prefix = 'x', count = 2, min = 0, max = 99 }},\
             {{ kind = 'array', column = 'a', shape = [2], min = 0, max = 255 }}]"
        );
        let (spec, assets) = (toml::from_str(&spec).unwrap(), crate::Assets::none());
        let is_cancelled = AtomicBool::new(false);
        let stores: StoreFactory<'_> = &|| Ok(Box::new(MemoryRows::default()));
        let load = || records.load_into(&spec, &assets, Some(stores), &is_cancelled);
        let (stored, plain) = (load().unwrap().0, records.load(&spec, &assets).unwrap().0);
        assert!(stored.len() >= 21 && stored.arrays[0].stored.is_some());
        assert_eq!(all_inputs(&stored), all_inputs(&plain));
        assert!((0..21).all(|row| stored.is_held_out(row, 0.5) == plain.is_held_out(row, 0.5)));
        is_cancelled.store(true, Ordering::Relaxed);
        assert!(load().is_err());
    }
}
