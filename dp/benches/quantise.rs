//! Benchmarks quantisation to signed integers (used when noise is added afterwards) and directly to lanes, the modular
//! integers that secure aggregation sums. A throughput of 1 Gelem/s is 1 ns per coordinate. An iteration quantises a
//! million coordinates, so its time in ms equals the time per coordinate in ns.
#![allow(missing_docs, clippy::unwrap_used)]

use std::time::Duration;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use tributary_dp::{SecretRng, quantise, quantise_into_lanes, quantise_into_narrow_lanes};

fn quantiser(c: &mut Criterion) {
    const COORDINATES: usize = 1_000_000;
    let mut group = c.benchmark_group("quantise");
    group.sample_size(20);
    group.warm_up_time(Duration::from_millis(500)).measurement_time(Duration::from_secs(2));
    group.throughput(Throughput::Elements(COORDINATES as u64));
    let mut rng = SecretRng::from_os().unwrap();
    let values_f64: Vec<f64> = (0..COORDINATES).map(|i| (i as f64 * 0.7).sin()).collect();
    let values_f32: Vec<f32> = values_f64.iter().map(|v| *v as f32).collect();
    let (scale, clamp) = (1e5, 1 << 30);
    let (mut lanes, mut narrow_lanes) = (Vec::new(), Vec::new());
    group.bench_function("f64_to_i64", |b| {
        b.iter(|| quantise(&values_f64, scale, clamp, &mut rng));
    });
    group.bench_function("f64_to_u32", |b| {
        b.iter(|| quantise_into_lanes(&values_f64, scale, clamp, &mut rng, &mut lanes));
    });
    group.bench_function("f32_to_u32", |b| {
        b.iter(|| quantise_into_lanes(&values_f32, scale, clamp, &mut rng, &mut lanes));
    });
    group.bench_function("f64_to_u16", |b| {
        b.iter(|| quantise_into_narrow_lanes(&values_f64, 1e3, 1000, &mut rng, &mut narrow_lanes));
    });
    group.bench_function("f32_to_u16", |b| {
        b.iter(|| quantise_into_narrow_lanes(&values_f32, 1e3, 1000, &mut rng, &mut narrow_lanes));
    });
    group.finish();
}

criterion_group!(benches, quantiser);
criterion_main!(benches);
