//! The ranges of the [sorted index](super::sorted_index), each with a few dozen consecutive keys,
//! in a two-level list that resembles a shallow B-tree.
//!
//! The list is divided into *groups*, so that inserting a range moves only a few other ranges. Each
//! range and each group keeps the digest of its values. The digest of all keys with some prefix is
//! then the sum of a few such digests. So the `ETag` of a long list is computed from its ranges
//! rather than from its keys.

use super::digest::Digest;
use super::shards::Handle;

/// A larger group is split.
const MAX_GROUP_RANGES: usize = 128;

/// Lists grow by this many items. If they doubled, half of the index's memory might be unused.
const GROWTH: usize = 8;

/// The keys from `start` up to, but not including, the start of the next range.
pub struct Range {
    start: Box<[u8]>,
    handles: Vec<Handle>,
    /// The XOR of the range's digest. The digest's count is the number of handles.
    xor: u64,
}

impl Range {
    pub fn new(start: &[u8]) -> Self {
        Self { start: start.into(), handles: Vec::new(), xor: 0 }
    }

    pub fn add(&mut self, handle: Handle, digest: Digest) {
        reserve_one(&mut self.handles);
        self.handles.push(handle);
        self.xor ^= digest.xor;
    }

    fn remove_handle(&mut self, handle: Handle) {
        let index = self.handles.iter().position(|&other| other == handle);
        self.handles.swap_remove(index.expect("each value has a handle in its range"));
    }

    fn digest(&self) -> Digest {
        Digest { xor: self.xor, count: self.handles.len() }
    }
}

/// Neighbouring ranges; at least one.
struct Group {
    ranges: Vec<Range>,
    digest: Digest,
}

impl Group {
    fn new(ranges: Vec<Range>) -> Self {
        Self { digest: ranges.iter().map(Range::digest).sum(), ranges }
    }
}

/// The indices of a range in the list. They are valid until ranges are split or joined.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    group: usize,
    range: usize,
}

/// Ranges that cover all possible keys: the first one starts at the empty key.
pub struct Ranges {
    groups: Vec<Group>,
    /// The length of all ranges' starts together.
    bound_bytes: usize,
}

impl Ranges {
    pub fn new() -> Self {
        Self { groups: vec![Group::new(vec![Range::new(b"")])], bound_bytes: 0 }
    }

    pub fn bound_bytes(&self) -> usize {
        self.bound_bytes
    }

    /// The range that a key belongs to.
    pub fn find(&self, key: &[u8]) -> Place {
        let has_started = |range: &Range| *range.start <= *key;
        let group = self.groups.partition_point(|group| has_started(&group.ranges[0])) - 1;
        let range = self.groups[group].ranges.partition_point(has_started) - 1;
        Place { group, range }
    }

    pub fn next(&self, Place { group, range }: Place) -> Option<Place> {
        if range + 1 < self.groups[group].ranges.len() {
            Some(Place { group, range: range + 1 })
        } else if group + 1 < self.groups.len() {
            Some(Place { group: group + 1, range: 0 })
        } else {
            None
        }
    }

    pub fn previous(&self, Place { group, range }: Place) -> Option<Place> {
        if range > 0 {
            Some(Place { group, range: range - 1 })
        } else if group > 0 {
            Some(Place { group: group - 1, range: self.groups[group - 1].ranges.len() - 1 })
        } else {
            None
        }
    }

    pub fn handles(&self, place: Place) -> &[Handle] {
        &self.range(place).handles
    }

    /// The start of a range and, unless it is the last, its exclusive end.
    pub fn bounds(&self, place: Place) -> (&[u8], Option<&[u8]>) {
        let end = self.next(place).map(|next| &*self.range(next).start);
        (&self.range(place).start, end)
    }

    /// The digest of all ranges before this one.
    pub fn digest_before(&self, Place { group, range }: Place) -> Digest {
        let groups = self.groups[..group].iter().map(|group| group.digest);
        let ranges = self.groups[group].ranges[..range].iter().map(Range::digest);
        groups.chain(ranges).sum()
    }

    pub fn add(&mut self, place: Place, handle: Handle, digest: Digest) {
        let group = &mut self.groups[place.group];
        group.ranges[place.range].add(handle, digest);
        group.digest.join(digest);
    }

    pub fn remove(&mut self, place: Place, handle: Handle, digest: Digest) {
        let range = self.range_mut(place);
        range.remove_handle(handle);
        shrink_if_sparse(&mut range.handles);

        self.update_digest(place, digest, Digest::default());
    }

    pub fn update_digest(&mut self, place: Place, before: Digest, after: Digest) {
        self.range_mut(place).xor ^= before.xor ^ after.xor;
        self.groups[place.group].digest.update(before, after);
    }

    /// Takes the keys of `upper` out of the range at `place`, and inserts `upper` after that range.
    pub fn split(&mut self, place: Place, upper: Range) {
        let lower = self.range_mut(place);
        for &handle in &upper.handles {
            lower.remove_handle(handle);
        }
        lower.xor ^= upper.xor;
        shrink_if_sparse(&mut lower.handles);

        self.bound_bytes += upper.start.len();
        let group = &mut self.groups[place.group];
        reserve_one(&mut group.ranges);
        group.ranges.insert(place.range + 1, upper);

        if group.ranges.len() > MAX_GROUP_RANGES {
            let upper_group = Group::new(group.ranges.split_off(MAX_GROUP_RANGES / 2));
            group.digest.subtract(upper_group.digest);
            shrink_if_sparse(&mut group.ranges);
            self.groups.insert(place.group + 1, upper_group);
        }
    }

    /// Gives a range the keys of the next one, which is removed.
    pub fn join_with_next(&mut self, place: Place) {
        let Some(next) = self.next(place) else { return };

        let group = &mut self.groups[next.group];
        let upper = group.ranges.remove(next.range);
        group.digest.subtract(upper.digest());
        shrink_if_sparse(&mut group.ranges);
        if group.ranges.is_empty() {
            self.groups.remove(next.group);
        }
        self.bound_bytes -= upper.start.len();

        self.update_digest(place, Digest::default(), upper.digest());
        let handles = &mut self.range_mut(place).handles;
        handles.reserve_exact(upper.handles.len());
        handles.extend_from_slice(&upper.handles);
    }

    fn range(&self, place: Place) -> &Range {
        &self.groups[place.group].ranges[place.range]
    }

    fn range_mut(&mut self, place: Place) -> &mut Range {
        &mut self.groups[place.group].ranges[place.range]
    }
}

fn reserve_one<T>(list: &mut Vec<T>) {
    if list.len() == list.capacity() {
        list.reserve_exact(GROWTH);
    }
}

fn shrink_if_sparse<T>(list: &mut Vec<T>) {
    if list.capacity() >= list.len() + 2 * GROWTH {
        list.shrink_to(list.len() + GROWTH);
    }
}
