//! Durations as text.

use std::time::Duration;

/// Every duration that we accept fits in this many characters and consecutive digits.
const MAX_LENGTH: usize = 64;
const MAX_DIGITS: usize = 11;

/// Parses `250ms`, `30s` or `1h30m`. Overlong input is rejected first, because it can make `humantime` panic
/// (chronotope/humantime#66).
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    let is_short = text.len() <= MAX_LENGTH && numbers.all(|number| number.len() <= MAX_DIGITS);
    if is_short { humantime::parse_duration(text).ok() } else { None }
}

/// Formats seconds without trailing zeros. Avoids floats, whose formatting code would bloat the binary.
pub fn seconds(time: Duration) -> String {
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
            assert_eq!(seconds(time), wanted);
        }
    }

    #[test]
    fn overlong_durations_are_rejected() {
        assert_eq!(parse_duration("31622400000ms"), Some(Duration::from_secs(366 * 86_400)));
        assert_eq!(parse_duration("1h30m"), Some(Duration::from_secs(5400)));
        for text in ["18446744073709551615s1000ms", "584542046090y", "soon", ""] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        let longest = "99999999999y".repeat(MAX_LENGTH / 12);
        assert!(
            parse_duration(&longest).is_some() && parse_duration(&(longest + "9999y")).is_none()
        );
    }
}
