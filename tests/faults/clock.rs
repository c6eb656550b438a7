//! Wrong clocks for single processes. libfaketime provides them without changing the machine's.

use crate::machine;
use crate::scenario::Unfinished;
use std::path::Path;

const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";

/// The environment that loads the library, and leaves the monotonic clock alone.
const PRELOAD: [(&str, &str); 2] =
    [("LD_PRELOAD", FAKETIME), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];

/// A clock that can be set while processes go by it.
pub struct Clock {
    /// The file from which the processes read the offset.
    file: String,
}

impl Clock {
    /// A clock that is right; an error if this machine cannot have one.
    pub fn new() -> Result<Self, Unfinished> {
        if !Path::new(FAKETIME).exists() {
            let why = format!("{FAKETIME} is missing (apt-get install faketime)");
            return Err(Unfinished::Impossible(why));
        }

        let clock = Self { file: machine::temp_path("clock") };
        clock.set("+0s")?;
        Ok(clock)
    }

    /// Sets how far the clock is ahead, such as `+300s`.
    pub fn set(&self, offset: &str) -> Result<(), String> {
        std::fs::write(&self.file, offset).map_err(|error| format!("{}: {error}", self.file))
    }

    /// The environment of a process that goes by this clock.
    pub fn environment(&self) -> Vec<(&str, &str)> {
        let source = [("FAKETIME_TIMESTAMP_FILE", &*self.file), ("FAKETIME_CACHE_DURATION", "1")];
        [PRELOAD, source].concat()
    }
}

impl Drop for Clock {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.file);
    }
}
