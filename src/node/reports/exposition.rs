//! Writes the Prometheus text exposition format, version 0.0.4.
//!
//! A *series* is a name with labels, such as `records_total{direction="sent"}`, and a *sample* is
//! a series with its value. All series of one name form a *family*, which shares a type and a help
//! text.

use crate::core::duration::format_seconds;
use crate::core::histogram::Histogram;
use std::fmt::Display;
use std::time::Duration;

const NAME_PREFIX: &str = "gossip_sidecar_";

#[derive(Default)]
pub struct Exposition {
    text: String,
}

impl Exposition {
    /// Begins a family. All its samples have to follow before the next family begins.
    pub fn begin_family(&mut self, name: &str, metric_type: &str, help: &str) {
        self.text += &format!("# HELP {NAME_PREFIX}{name} {help}\n");
        self.text += &format!("# TYPE {NAME_PREFIX}{name} {metric_type}\n");
    }

    pub fn sample(&mut self, series: &str, value: impl Display) {
        self.text += &format!("{NAME_PREFIX}{series} {value}\n");
    }

    /// Writes the samples of a histogram, in seconds.
    ///
    /// `labels` is empty, or comma-separated without braces. `to_duration` converts the `bounds`
    /// and the histogram's sum from the unit in which they were recorded.
    pub fn histogram(
        &mut self,
        name: &str,
        labels: &str,
        histogram: &Histogram,
        bounds: &[u64],
        to_duration: fn(u64) -> Duration,
    ) {
        let cumulative = histogram.cumulative();
        let comma = if labels.is_empty() { "" } else { "," };
        let finite_limits = bounds.iter().map(|&bound| format_seconds(to_duration(bound)));
        for (limit, count) in finite_limits.chain(["+Inf".to_owned()]).zip(cumulative) {
            self.sample(&format!(r#"{name}_bucket{{{labels}{comma}le="{limit}"}}"#), count);
        }

        let braced = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
        self.sample(&format!("{name}_sum{braced}"), format_seconds(to_duration(histogram.sum)));
        self.sample(&format!("{name}_count{braced}"), cumulative[bounds.len()]);
    }

    pub fn finish(self) -> String {
        self.text
    }
}
