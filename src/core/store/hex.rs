//! Lower-case hex digits, in which versions, hashes and times are written.

pub const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";

const NOT_A_DIGIT: u8 = u8::MAX;

/// The value of each byte as a hex digit. A table is faster than a branch between digits and
/// letters, which would be mispredicted every other time.
static DIGIT_VALUES: [u8; 256] = {
    let mut values = [NOT_A_DIGIT; 256];
    let mut digit = 0;
    while digit < HEX_DIGITS.len() {
        values[HEX_DIGITS[digit] as usize] = digit as u8;
        digit += 1;
    }
    values
};

/// Parses a text of exactly `digits` hex digits. `digits` must not exceed 16.
pub fn parse_hex(text: impl AsRef<[u8]>, digits: usize) -> Option<u64> {
    let text = text.as_ref();
    if text.len() != digits {
        return None;
    }

    let mut number = 0;
    for &byte in text {
        let digit = DIGIT_VALUES[usize::from(byte)];
        if digit == NOT_A_DIGIT {
            return None;
        }
        number = (number << 4) | u64::from(digit);
    }
    Some(number)
}
