//! Links each line of `LOG_CHANGES` to the change before it, so that a reader can tell whether a
//! line is missing.
//!
//! A *renewal* writes the same value again. It is not logged, but it gives the key a new version,
//! which would look like that of a missing line. So a pod remembers which change its own renewals
//! go back to. After a renewal through another pod, or one that is forgotten, a reader sees a gap
//! where there is none. A reader never overlooks a gap.

use crate::core::store::{Entry, LocalChange, Version};

/// At 32 bytes each.
const MAX_RENEWED_KEYS: usize = 2048;

#[derive(Default)]
pub struct Renewals {
    /// Sorted by `key_hash`, which no two share.
    latest: Vec<Renewal>,
}

struct Renewal {
    key_hash: u64,
    version: Version,
    /// The write that an unbroken series of renewals has repeated.
    original: Version,
}

/// Whether a write only renews the value. Giving a permanent value a time to live is more than
/// that, or a key could be made to vanish without a trace.
pub fn is_renewal(&LocalChange { old, new, .. }: &LocalChange<'_>) -> bool {
    let expires = |entry: &Entry| entry.value_expiry().is_some();
    old.is_some_and(|old| old.value() == new.value() && expires(old) == expires(new))
}

impl Renewals {
    /// The version of the write or deletion behind an entry, apart from renewals.
    pub fn original_of(&self, entry: &Entry) -> Version {
        let version = entry.written_version();
        match self.search(entry.hash()) {
            Ok(index) if self.latest[index].version == version => self.latest[index].original,
            _ => version,
        }
    }

    pub fn remember(&mut self, renewed: &Entry, original: Version) {
        let renewal = Renewal { key_hash: renewed.hash(), version: renewed.version, original };

        match self.search(renewal.key_hash) {
            Err(index) if self.latest.len() < MAX_RENEWED_KEYS => {
                self.latest.insert(index, renewal);
            }
            // In a full list, a new key takes the place of its neighbour, which keeps the order.
            Ok(index) | Err(index) => self.latest[index.min(MAX_RENEWED_KEYS - 1)] = renewal,
        }
    }

    fn search(&self, key_hash: u64) -> Result<usize, usize> {
        self.latest.binary_search_by_key(&key_hash, |renewal| renewal.key_hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Timestamp;

    fn at(ms: u64) -> Version {
        Version::new(Timestamp::from_unix_ms(ms), 0, 2)
    }

    #[test]
    fn a_renewal_keeps_the_value_and_whether_it_expires() {
        let entry = |value: &[u8], expires_at| Entry::new("k", at(1), value, expires_at);
        let renews = |old: Option<Entry>, new| {
            let old = old.as_ref();
            is_renewal(&LocalChange { replaced: old, old, new: &new, now: Timestamp::BEGINNING })
        };

        assert!(renews(Some(entry(b"on", None)), entry(b"on", None)));
        assert!(renews(
            Some(entry(b"on", Some(Timestamp::from_unix_ms(5)))),
            entry(b"on", Some(Timestamp::from_unix_ms(9)))
        ));

        assert!(!renews(Some(entry(b"on", None)), entry(b"on", Some(Timestamp::from_unix_ms(9)))));
        assert!(!renews(Some(entry(b"on", Some(Timestamp::from_unix_ms(5)))), entry(b"on", None)));
        assert!(!renews(Some(entry(b"on", None)), entry(b"off", None)));
        assert!(!renews(None, entry(b"", None)));
    }

    #[test]
    fn a_write_from_elsewhere_ends_a_series_of_renewals() {
        let mut renewals = Renewals::default();
        renewals.remember(&Entry::lasting("k", at(2), "on"), at(1));

        assert_eq!(renewals.original_of(&Entry::lasting("k", at(2), "on")), at(1));
        assert_eq!(renewals.original_of(&Entry::lasting("k", at(3), "on")), at(3));
        assert_eq!(renewals.original_of(&Entry::lasting("other", at(2), "on")), at(2));
    }

    #[test]
    fn each_key_above_the_limit_displaces_one_other() {
        let keys = (0..2 * MAX_RENEWED_KEYS).map(|number| number.to_string());
        let entries: Vec<Entry> = keys.map(|key| Entry::lasting(&key, at(2), "on")).collect();

        let mut renewals = Renewals::default();
        for entry in &entries {
            renewals.remember(entry, at(1));
            assert_eq!(renewals.original_of(entry), at(1));
        }

        let remembered = entries.iter().filter(|entry| renewals.original_of(entry) == at(1));
        assert_eq!(remembered.count(), MAX_RENEWED_KEYS);
    }
}
