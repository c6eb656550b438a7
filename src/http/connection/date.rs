//! Formats a time as an HTTP date (RFC 9110, section 5.6.7).
//!
//! The response to a GET has two dates. With `httpdate`, which parses dates for us and is the
//! reference in the tests below, they would take a sixth of the request's instructions.

const SECONDS_PER_DAY: u64 = 86_400;

/// Unix time began on a Thursday.
const WEEKDAYS: [[u8; 3]; 7] = [*b"Thu", *b"Fri", *b"Sat", *b"Sun", *b"Mon", *b"Tue", *b"Wed"];

/// A year is counted from March, so that its leap day comes last.
const MONTHS_FROM_MARCH: &[u8; 36] = b"MarAprMayJunJulAugSepOctNovDecJanFeb";

const DAYS_FROM_YEAR_0_TO_1970: u64 = 719_468;
const DAYS_IN_400_YEARS: u64 = 146_097;
const DAYS_IN_4_YEARS: u64 = 1_461;

/// From March on, the lengths of the months repeat: 31, 30, 31, 30, 31.
const DAYS_IN_5_MONTHS: u64 = 153;

static TWO_DIGITS: [[u8; 2]; 100] = {
    let mut pairs = [[0; 2]; 100];
    let mut number = 0;
    while number < 100 {
        pairs[number as usize] = [b'0' + number / 10, b'0' + number % 10];
        number += 1;
    }
    pairs
};

/// `Sun, 06 Nov 1994 08:49:37 GMT`.
pub fn http_date(unix_seconds: u64) -> [u8; 29] {
    let days = unix_seconds / SECONDS_PER_DAY;
    let seconds = unix_seconds % SECONDS_PER_DAY;
    let CalendarDay { year, month, day } = CalendarDay::after_1970(days);

    let mut text = *b"Www, DD Mmm YYYY hh:mm:ss GMT";
    text[0..3].copy_from_slice(&WEEKDAYS[(days % 7) as usize]);
    text[5..7].copy_from_slice(&two_digits(day));
    text[8..11].copy_from_slice(&MONTHS_FROM_MARCH[3 * month..][..3]);
    text[12..14].copy_from_slice(&two_digits(year / 100));
    text[14..16].copy_from_slice(&two_digits(year));
    text[17..19].copy_from_slice(&two_digits(seconds / 3600));
    text[20..22].copy_from_slice(&two_digits(seconds / 60 % 60));
    text[23..25].copy_from_slice(&two_digits(seconds % 60));
    text
}

fn two_digits(number: u64) -> [u8; 2] {
    TWO_DIGITS[(number % 100) as usize]
}

struct CalendarDay {
    year: u64,
    /// 0 for March.
    month: usize,
    day: u64,
}

impl CalendarDay {
    /// Each step divides by the mean length of a unit. The small addends round in such a way that
    /// the long century, year or month falls into its place.
    fn after_1970(days: u64) -> Self {
        let quarter_days = 4 * (days + DAYS_FROM_YEAR_0_TO_1970) + 3;
        let century = quarter_days / DAYS_IN_400_YEARS;
        let day_of_century = quarter_days % DAYS_IN_400_YEARS / 4;

        let quarter_days = 4 * day_of_century + 3;
        let year = 100 * century + quarter_days / DAYS_IN_4_YEARS;
        let day_of_year = quarter_days % DAYS_IN_4_YEARS / 4;

        let fifth_days = 5 * day_of_year + 2;
        let month = (fifth_days / DAYS_IN_5_MONTHS) as usize;
        let day = fifth_days % DAYS_IN_5_MONTHS / 5 + 1;

        let is_january_or_february = month >= 10;
        Self { year: year + u64::from(is_january_or_february), month, day }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    fn assert_like_httpdate(unix_seconds: u64) {
        let expected = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(unix_seconds));
        assert_eq!(String::from_utf8_lossy(&http_date(unix_seconds)), expected);
    }

    #[test]
    fn every_day_of_a_calendar_cycle_is_written_as_httpdate_writes_it() {
        for day in 0..=DAYS_IN_400_YEARS {
            assert_like_httpdate(day * SECONDS_PER_DAY);
        }
    }

    #[test]
    fn every_second_of_a_day_is_written_as_httpdate_writes_it() {
        let leap_day_of_2028 = 1_835_395_200;
        for second in 0..=SECONDS_PER_DAY {
            assert_like_httpdate(leap_day_of_2028 + second);
        }
    }
}
