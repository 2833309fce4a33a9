//! Terminal output: headings, durations and progress bars.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

/// Prints a heading for the next piece of work.
pub fn heading(title: &str) {
    println!("\n== {title}");
}

const STEPS_TEMPLATE: &str = "  {prefix:8} [{bar:30}] {pos}/{len} {wide_msg}";

/// A bar that counts steps, with a message. Hidden if the output is not a terminal.
pub fn steps_bar(label: &str, total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total);
    // Fall back to the default style if the template is invalid; a test checks that it is valid.
    if let Ok(style) = ProgressStyle::with_template(STEPS_TEMPLATE) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar.set_prefix(label.to_owned());
    bar
}

/// Formats a duration: `0.42 s`, `12.3 s`, `3 min 05 s`.
pub fn format_duration(duration: Duration) -> String {
    let s = duration.as_secs_f64();
    if s < 10.0 {
        format!("{s:.2} s")
    } else if s < 100.0 {
        format!("{s:.1} s")
    } else {
        format!("{} min {:02} s", duration.as_secs() / 60, duration.as_secs() % 60)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_format_depends_on_the_magnitude() {
        assert_eq!(format_duration(Duration::from_millis(420)), "0.42 s");
        assert_eq!(format_duration(Duration::from_millis(12_340)), "12.3 s");
        assert_eq!(format_duration(Duration::from_secs(185)), "3 min 05 s");
    }

    #[test]
    fn the_template_parses() {
        assert!(ProgressStyle::with_template(STEPS_TEMPLATE).is_ok());
    }
}
