//! Tests of the features' arithmetic. The tests of the built-in text trainer cover the whole head.

use tributary_job::family::{Pooling, TextFeatures};

use super::features::{EncodedText, FeatureMap, is_name};

/// Returns the features of two tokens whose states are the first two axes.
fn features(names: &[[f32; 3]]) -> [f32; 6] {
    let map = FeatureMap {
        settings: TextFeatures { buckets: 3, ..TextFeatures::default() },
        pooling: Pooling::Mean,
        norm: 4.0,
        width: 3,
        window: 8,
        names: names.iter().map(|name| name.to_vec()).collect(),
    };
    let text = EncodedText { tokens: vec![5, 3], states: vec![1.0, 0.0, 0.0, 0.0, 1.0, 0.0] };
    let mut row = [f32::NAN; 6];
    map.compute(&text).write_to(&mut row);
    row
}

#[test]
fn an_unrelated_name_leaves_the_mean_and_the_words_as_they_are() {
    for found in [features(&[]), features(&[[0.28, 0.0, 0.96]])] {
        let expected = [2.0, 2.0, 0.0, 2.0, 0.0, 2.0];
        assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-5), "{found:?}");
    }
}

#[test]
fn a_token_that_resembles_a_name_gains_weight_at_the_same_norm() {
    let found = features(&[[1.0, 0.0, 0.0]]);
    assert!((found[0] / found[1] - (1.0 + 2_f32.sqrt())).abs() < 1e-3, "{found:?}");
    assert!((found[5] / found[3] - 2.5_f32.exp()).abs() < 1e-3, "{found:?}");
    assert!((found.iter().map(|v| v * v).sum::<f32>() - 16.0).abs() < 1e-4);
}

#[test]
fn codes_are_not_names() {
    assert!(["knee", "42 falls", "膝", "Rücken"].into_iter().all(is_name));
    assert!(!["42", "S72.1", "c3", "-"].into_iter().any(is_name));
}
