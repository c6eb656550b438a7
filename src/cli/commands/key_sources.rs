//! Which map each key of a follower's copy has come from. Only that map can tell, by lacking the
//! key, that the key is gone. A map of another [`Lineage`] has never had it.
//!
//! [`KeySources`] can be saved as lines, of which a later one overrules an earlier one:
//!
//! ```text
//! map LINEAGE SIDECAR    the map that is followed, and the id of the sidecar that has shown it
//! lasting KEY            the key is from that map, like any key without a line
//! passing KEY            the key has a ttl, or is a default
//! lost LINEAGE KEY       the key is from an earlier map
//! ```

use crate::api::decoding::decode_path;
use crate::core::store::Lineage;
use crate::text::encoding::percent_encode;
use std::collections::{BTreeSet, HashMap};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// A value without a TTL, from the map that is followed.
    Lasting,
    /// A value with a TTL, or a default. It would have ended without a deletion, so it does not
    /// outlive its map.
    TtlOrDefault,
    /// A value without a TTL, from a map that the sidecar no longer has.
    Lost(Lineage),
}

#[derive(Default)]
pub struct KeySources {
    lineage: Lineage,
    sidecar: String,
    /// The keys that are not [`Source::Lasting`].
    exceptions: HashMap<String, Source>,
    /// The lines for the changes since [`KeySources::take_new_lines`].
    new_lines: String,
}

impl KeySources {
    /// Skips what is no whole and valid line, such as the last one after a power cut.
    pub fn parse(text: &str) -> Self {
        let mut sources = Self::default();
        for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            sources.apply(line);
        }
        sources.new_lines = String::new();
        sources
    }

    fn apply(&mut self, line: &str) -> Option<()> {
        let (source, key) = match line.split(' ').collect::<Vec<_>>()[..] {
            ["map", lineage, sidecar] => {
                self.set_map(Lineage::parse(lineage)?, sidecar);
                return Some(());
            }
            ["lasting", key] => (Source::Lasting, key),
            ["passing", key] => (Source::TtlOrDefault, key),
            ["lost", lineage, key] => (Source::Lost(Lineage::parse(lineage)?), key),
            _ => return None,
        };
        self.set(&decode_path(key).ok()?, source);
        Some(())
    }

    /// The lineage of the map that is followed.
    pub fn lineage(&self) -> Lineage {
        self.lineage
    }

    /// Whether the key is from another map than the one that is followed.
    pub fn is_lost(&self, key: &str) -> bool {
        matches!(self.of(key), Source::Lost(lineage) if lineage != self.lineage)
    }

    fn of(&self, key: &str) -> Source {
        self.exceptions.get(key).copied().unwrap_or(Source::Lasting)
    }

    pub fn set(&mut self, key: &str, source: Source) {
        if self.of(key) == source {
            return;
        }

        match source {
            Source::Lasting => self.exceptions.remove(key),
            _ => self.exceptions.insert(key.to_owned(), source),
        };
        write_key_line(&mut self.new_lines, key, source);
    }

    /// From now on follows the map that this sidecar has, which lacks the `absent` keys.
    pub fn follow(&mut self, lineage: Lineage, sidecar: &str, absent: &BTreeSet<String>) {
        // A process loses no map. If its lineage changes, it has merged another map into its own.
        let is_other_map = lineage != self.lineage && sidecar != self.sidecar;
        if is_other_map {
            for key in absent {
                if self.of(key) == Source::Lasting {
                    self.set(key, Source::Lost(self.lineage));
                }
            }
        }
        self.set_map(lineage, sidecar);
    }

    fn set_map(&mut self, lineage: Lineage, sidecar: &str) {
        if lineage != self.lineage || sidecar != self.sidecar {
            self.lineage = lineage;
            self.sidecar = sidecar.to_owned();
            self.new_lines += &self.map_line();
        }
    }

    /// Forgets all keys but these.
    pub fn retain(&mut self, keys: &BTreeSet<String>) {
        self.exceptions.retain(|key, _| keys.contains(key));
    }

    pub fn has_new_lines(&self) -> bool {
        !self.new_lines.is_empty()
    }

    pub fn take_new_lines(&mut self) -> String {
        std::mem::take(&mut self.new_lines)
    }

    /// The map's line comes last. Files whose list is cut short then count as from an unnamed map,
    /// and are kept.
    pub fn all_lines(&self) -> String {
        let mut text = String::new();
        for (key, source) in &self.exceptions {
            write_key_line(&mut text, key, *source);
        }
        text + &self.map_line()
    }

    fn map_line(&self) -> String {
        format!("map {} {}\n", self.lineage, self.sidecar)
    }
}

fn write_key_line(text: &mut String, key: &str, source: Source) {
    match source {
        Source::Lasting => *text += "lasting ",
        Source::TtlOrDefault => *text += "passing ",
        Source::Lost(lineage) => *text += &format!("lost {lineage} "),
    }
    percent_encode(text, key);
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &str = "map 00000000000a one\npassing a%20%0A\npassing b\nlasting b\n\
                          lost 00000000000a b\nmap 00000000000b two\n";

    #[test]
    fn the_changes_are_written_as_they_are_read() {
        let [first, second] =
            ["00000000000a", "00000000000b"].map(|text| Lineage::parse(text).unwrap());
        let mut sources = KeySources::default();
        sources.follow(first, "one", &BTreeSet::new());
        sources.set("a \n", Source::TtlOrDefault);
        sources.set("b", Source::TtlOrDefault);
        sources.set("b", Source::Lasting);
        sources.follow(second, "two", &["a \n".into(), "b".into()].into());
        assert_eq!(sources.take_new_lines(), STORED);

        for text in [STORED, &sources.all_lines(), &format!("{STORED}later line\nlasting b")] {
            let read = KeySources::parse(text);
            assert_eq!((read.lineage, &read.exceptions), (second, &sources.exceptions));
            assert!(read.is_lost("b") && !read.is_lost("a \n"));
        }
    }

    #[test]
    fn a_sidecar_whose_lineage_changes_while_it_runs_has_lost_nothing() {
        let mut sources = KeySources::parse(STORED);
        sources.follow(Lineage::UNNAMED, "two", &["c".into()].into());
        assert!(!sources.is_lost("c"));
    }
}
