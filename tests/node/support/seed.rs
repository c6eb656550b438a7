//! The seed of the tests' random choices.

/// The variable `SEED`, which `./test.sh search` draws. Without it, each run chooses the same.
pub fn seed() -> u64 {
    std::env::var("SEED").map_or(1, |text| text.parse().expect("SEED is a number"))
}
