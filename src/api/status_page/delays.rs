//! Shows the replication delay, which is how long the writes of other pods took to arrive here, as
//! a sentence and as a bar chart in SVG.
//!
//! The histogram has a bucket for each bound in `DELAY_BOUNDS_MS`, and one more for longer delays.

use crate::core::duration::format_seconds;
use crate::core::histogram::{DELAY_BOUNDS_MS, Histogram};
use crate::text::encoding::Sink;
use crate::text::units::readable_duration;
use std::time::Duration;

const BUCKETS: usize = DELAY_BOUNDS_MS.len() + 1;

// The layout of the chart, in SVG units. `y` grows downwards.
const COLUMN_WIDTH: usize = 30;
const BAR_MARGIN: usize = 2;
const BAR_WIDTH: usize = COLUMN_WIDTH - 2 * BAR_MARGIN;
const MAX_BAR_HEIGHT: u64 = 72;
const BASELINE_Y: u64 = MAX_BAR_HEIGHT;
const LABEL_Y: u64 = BASELINE_Y + 14;
const CHART_WIDTH: usize = COLUMN_WIDTH * BUCKETS;
const CHART_HEIGHT: u64 = BASELINE_Y + 20;

pub fn write_delays(out: &mut String, delays: &Histogram) {
    out.push_str("<h2>Propagation delay</h2>\n");

    let cumulative = delays.cumulative();
    let total = cumulative[BUCKETS - 1];
    if total == 0 {
        return out.push_str("<p>No write from another pod has arrived yet.</p>\n");
    }

    let half = describe_percentile(&cumulative, total, 50);
    let nearly_all = describe_percentile(&cumulative, total, 99);
    writeln!(out, "<p>Half of {total} records arrived {half}, 99 % {nearly_all}.</p>");

    let counts = std::array::from_fn(|bucket| match bucket {
        0 => cumulative[0],
        _ => cumulative[bucket] - cumulative[bucket - 1],
    });
    write_chart(out, counts);
}

/// How soon `percent` of the records had arrived, such as "within 5 ms".
fn describe_percentile(cumulative: &[u64], total: u64, percent: u64) -> String {
    let rank = (u128::from(total) * u128::from(percent)).div_ceil(100);
    for (&bound_ms, &count) in DELAY_BOUNDS_MS.iter().zip(cumulative) {
        if u128::from(count) >= rank {
            return format!("within {}", readable_duration(bound_ms));
        }
    }

    let last_bound_ms = DELAY_BOUNDS_MS[DELAY_BOUNDS_MS.len() - 1];
    format!("after more than {}", readable_duration(last_bound_ms))
}

fn write_chart(out: &mut String, counts: [u64; BUCKETS]) {
    write!(out, "<svg viewBox=\"0 0 {CHART_WIDTH} {CHART_HEIGHT}\" role=img>");
    out.push_str("<title>Records by delay in ms</title>");

    write_bars(out, counts);
    write!(out, "<line x2={CHART_WIDTH} y1={BASELINE_Y} y2={BASELINE_Y} />");
    for bucket in 0..BUCKETS {
        let centre_x = bucket * COLUMN_WIDTH + COLUMN_WIDTH / 2;
        write!(out, "<text x={centre_x} y={LABEL_Y}>{}</text>", label(bucket));
    }

    out.push_str("</svg>\n");
}

/// Draws all bars as one path, which is shorter than an element for each.
fn write_bars(out: &mut String, counts: [u64; BUCKETS]) {
    let max_count = counts.into_iter().max().unwrap_or_default();

    out.push_str("<path d=\"");
    for (bucket, count) in counts.into_iter().enumerate() {
        if count == 0 {
            continue;
        }

        let scaled = u128::from(count) * u128::from(MAX_BAR_HEIGHT) / u128::from(max_count);
        // A bucket that is not empty is always visible.
        let height = scaled.max(1);
        let left_x = bucket * COLUMN_WIDTH + BAR_MARGIN;
        // Move to the baseline, draw up, right and down, and close the shape.
        write!(out, "M{left_x} {BASELINE_Y}v-{height}h{BAR_WIDTH}v{height}z");
    }
    out.push_str("\"/>");
}

/// The upper bound of a bucket. Of the bounds in milliseconds, only the first has its unit.
fn label(bucket: usize) -> String {
    match DELAY_BOUNDS_MS.get(bucket) {
        Some(bound_ms) if bucket == 0 => format!("{bound_ms} ms"),
        Some(bound_ms @ ..1_000) => bound_ms.to_string(),
        Some(&bound_ms) => format!("{} s", format_seconds(Duration::from_millis(bound_ms))),
        None => format!("&gt;{}", label(bucket - 1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(delays_ms: &[u64]) -> String {
        let mut delays = Histogram::default();
        for &delay_ms in delays_ms {
            delays.record(delay_ms, &DELAY_BOUNDS_MS);
        }

        let mut out = String::new();
        write_delays(&mut out, &delays);
        out
    }

    #[test]
    fn delays_are_summed_up_in_words_and_bars() {
        let mut delays_ms = vec![3; 98];
        delays_ms.extend([400, 20_000]);
        let text = section(&delays_ms);

        let sentence = "Half of 100 records arrived within 5 ms, 99 % within 500 ms.";
        assert!(text.contains(sentence), "{text}");
        assert!(text.contains("M62 72v-72h26v72z") && text.contains("M362 72v-1h26v1z"), "{text}");

        assert!(section(&[20_000]).contains("Half of 1 records arrived after more than 10 s"));
    }
}
