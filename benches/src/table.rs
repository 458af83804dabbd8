//! Prints results as tables in Markdown. `scripts/benchmarks.py` copies them into the guide.

#![allow(clippy::print_stdout, reason = "benchmarks print their results")]

/// Titles of a table whose rows [`compare`] prints.
pub const COMPARISONS: [&str; 5] = ["Measurement", "`cluster-host`", "Comparison", "Ratio", "Goal"];
/// Titles of a table without a comparison.
pub const FIGURES: [&str; 2] = ["Measurement", "Result"];

/// Begins a table.
pub fn header(titles: &[&str]) {
    println!("\n| {} |\n|{}", titles.join(" | "), "---|".repeat(titles.len()));
}

/// Prints one row.
pub fn row(cells: &[&str]) {
    println!("| {} |", cells.join(" | "));
}

/// Prints the time of `cluster-host` and of the comparison, both in nanoseconds, and their ratio.
pub fn compare(case: &str, ours: f64, (comparison, theirs): (&str, f64), goal: &str) {
    row(&[
        case,
        &time(ours),
        &format!("{comparison}: {}", time(theirs)),
        &format!("{:.2}", ours / theirs),
        goal,
    ]);
}

/// Returns the text of a goal, with a mark if the goal is missed.
#[must_use]
pub fn goal(text: &str, is_reached: bool) -> String {
    if is_reached { text.to_owned() } else { format!("{text} **MISSED**") }
}

/// Returns the [`goal`] that a ratio is at most `ratio_max`.
#[must_use]
pub fn ratio_goal(ratio: f64, ratio_max: f64) -> String {
    goal(&format!("ratio ≤ {ratio_max}"), ratio <= ratio_max)
}

/// Formats a time in a suitable unit.
#[must_use]
pub fn time(nanoseconds: f64) -> String {
    match nanoseconds / 1e6 {
        milliseconds @ ..1.0 => format!("{milliseconds:.2} ms"),
        milliseconds @ ..10.0 => format!("{milliseconds:.1} ms"),
        milliseconds @ ..1_000.0 => format!("{milliseconds:.0} ms"),
        milliseconds => format!("{:.2} s", milliseconds / 1e3),
    }
}

/// Formats a size in MiB.
#[must_use]
pub fn size(kib: u64) -> String {
    format!("{:.1} MiB", u32::try_from(kib).map_or(f64::NAN, f64::from) / 1_024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_fit_the_size_of_a_figure() {
        assert_eq!([331e3, 6.64e6, 24.6e6, 1.062e9].map(time), ["0.33 ms", "6.6 ms", "25 ms", "1.06 s"]);
        assert_eq!(size(1_536), "1.5 MiB");
    }

    #[test]
    fn a_ratio_without_a_figure_misses_its_goal() {
        let goals = [3.0, 3.1, f64::NAN].map(|ratio| ratio_goal(ratio, 3.0));
        assert_eq!(goals, ["ratio ≤ 3", "ratio ≤ 3 **MISSED**", "ratio ≤ 3 **MISSED**"]);
    }
}
