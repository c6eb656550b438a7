//! Sizes and durations in units that a person can read at a glance.

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const TWO_DAYS_MS: u64 = 2 * DAY_MS;

/// A size such as `2.5 KiB`, rounded to the nearest tenth.
pub fn readable_size(bytes: u64) -> String {
    let (unit_bytes, unit) = match bytes {
        0..KIB => return format!("{bytes} B"),
        KIB..MIB => (KIB, "KiB"),
        MIB.. => (MIB, "MiB"),
    };

    let half_a_tenth = unit_bytes.div_ceil(20);
    let rounded = bytes.saturating_add(half_a_tenth);
    let whole_units = rounded / unit_bytes;
    let tenths = (rounded % unit_bytes) * 10 / unit_bytes;
    format!("{whole_units}.{tenths} {unit}")
}

/// A duration such as `3 min`, rounded down.
pub fn readable_duration(ms: u64) -> String {
    match ms {
        0..SECOND_MS => format!("{ms} ms"),
        SECOND_MS..MINUTE_MS => format!("{} s", ms / SECOND_MS),
        MINUTE_MS..HOUR_MS => format!("{} min", ms / MINUTE_MS),
        HOUR_MS..TWO_DAYS_MS => format!("{} h", ms / HOUR_MS),
        TWO_DAYS_MS.. => format!("{} d", ms / DAY_MS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_rounded_down() {
        for (ms, wanted) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (59_999, "59 s"),
            (3_599_999, "59 min"),
            (172_799_999, "47 h"),
            (172_800_000, "2 d"),
        ] {
            assert_eq!(readable_duration(ms), wanted);
        }
    }
}
