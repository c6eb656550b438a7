//! Parses durations such as `30s`, and formats them as seconds.

use std::time::Duration;

/// The longest text that is parsed.
const MAX_TEXT_BYTES: usize = 64;

/// The most digits in one number of that text. A year in milliseconds has 11.
const MAX_DIGITS: usize = 11;

/// Parses `250ms`, `30s` or `1h30m`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    if has_capital_m(text) { None } else { parse_with_any_unit(text) }
}

/// Whether this is a duration with the unit `M`. That is refused, because `humantime` takes it for
/// months, while people mean minutes.
pub fn has_capital_m(text: &str) -> bool {
    text.contains('M') && parse_with_any_unit(text).is_some()
}

/// What to append to the error for an invalid duration. It is empty unless a unit is the mistake.
pub fn unit_advice(text: &str) -> &'static str {
    if has_capital_m(text) { "; instead of M, write m for minutes or d for days" } else { "" }
}

fn parse_with_any_unit(text: &str) -> Option<Duration> {
    // Overlong input can make `humantime` panic (chronotope/humantime#66).
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    if text.len() > MAX_TEXT_BYTES || numbers.any(|number| number.len() > MAX_DIGITS) {
        return None;
    }

    humantime::parse_duration(text).ok()
}

/// Formats a duration as seconds, without trailing zeros.
pub fn format_seconds(time: Duration) -> String {
    // A float would print 1.14 s as 1.1400000000000001.
    let text = format!("{}.{:09}", time.as_secs(), time.subsec_nanos());
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_have_the_decimals_that_they_need() {
        for (time, wanted) in [
            (Duration::ZERO, "0"),
            (Duration::from_secs(10), "10"),
            (Duration::from_millis(2_500), "2.5"),
            (Duration::from_micros(100), "0.0001"),
            (Duration::from_nanos(100_000_000_001), "100.000000001"),
        ] {
            assert_eq!(format_seconds(time), wanted);
        }
    }

    #[test]
    fn a_capital_m_is_refused_wherever_it_stands() {
        for text in ["5M", "0M", "5 M", "1.5M", "1h 5M", "1h5M", "1M2d"] {
            assert_eq!(parse_duration(text), None, "{text}");
            assert!(!unit_advice(text).is_empty(), "{text}");
        }

        for text in ["5m", "5ms", "2months", "M", "Monday", "5MB"] {
            assert_eq!(unit_advice(text), "", "{text}");
        }
    }

    #[test]
    fn overlong_durations_are_rejected() {
        assert_eq!(parse_duration("31622400000ms"), Some(Duration::from_secs(366 * 86_400)));
        assert_eq!(parse_duration("1h30m"), Some(Duration::from_secs(5400)));

        for text in ["18446744073709551615s1000ms", "584542046090y", "soon", ""] {
            assert_eq!(parse_duration(text), None, "{text}");
        }

        let largest_part = "99999999999y";
        let longest = largest_part.repeat(MAX_TEXT_BYTES / largest_part.len());
        assert!(parse_duration(&longest).is_some());
        assert!(parse_duration(&(longest + "9999y")).is_none());
    }
}
