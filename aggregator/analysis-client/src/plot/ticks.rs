//! The ticks of an axis of estimates, which is linear or, for ratios, logarithmic.

use tributary_render::svg::Scale;

/// Returns round numbers within the axis range as candidate ticks, in order of preference. For ratios, `range` holds
/// the natural logarithms of the axis ends, but the returned values are ratios.
pub(super) fn candidate_ticks(range: (f64, f64), is_ratio: bool) -> Vec<f64> {
    let (low, high) = if is_ratio { (range.0.exp(), range.1.exp()) } else { range };
    // The value that means no effect comes first: 1 for ratios, and 0 otherwise.
    let mut ticks = vec![f64::from(is_ratio)];
    // A wide logarithmic axis gets ticks at 1, 2 and 5 times the powers of ten. Other axes get equally spaced values.
    if is_ratio && high / low > 4.0 {
        let mut powers: Vec<i32> = (-300..=300).collect();
        powers.sort_by_key(|power| power.abs());
        for mantissa in [1.0, 2.0, 5.0] {
            ticks.extend(powers.iter().map(|power| mantissa * 10_f64.powi(*power)));
        }
    } else if (high - low).is_finite() {
        ticks.extend(Scale::new((low, high), (0.0, 1.0)).ticks(7));
    }
    ticks.retain(|tick| (low..=high).contains(tick));
    ticks
}

pub(super) fn format_tick(tick: f64) -> String {
    // Rounding to 12 significant digits removes floating-point error such as 0.30000000000000004.
    let tick: f64 = format!("{tick:.11e}").parse().unwrap_or(tick);
    if tick == 0.0 || (1e-4..1e7).contains(&tick.abs()) {
        tick.to_string()
    } else {
        format!("{tick:e}")
    }
}
