//! Parses durations such as `30s`, and formats them as seconds.

use std::time::Duration;

/// The longest text that is parsed.
const MAX_TEXT_BYTES: usize = 64;

/// The most digits in one number of that text. A year in milliseconds has 11.
const MAX_DIGITS: usize = 11;

/// Parses `250ms`, `30s` or `1h30m`.
pub fn parse_duration(text: &str) -> Option<Duration> {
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
