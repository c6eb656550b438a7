//! A sort for lists that are short, or seldom sorted.
//!
//! The standard library's sort is faster, but adds 3 to 7 kB to the binary for each type of item,
//! and the size of the container image is limited. This heapsort adds a tenth as much, and takes
//! O(n log n) whatever the input.

/// Sorts in place. Equal items may change their order.
pub fn sort<T: Ord>(items: &mut [T]) {
    sort_by(items, |left, right| left < right);
}

/// Like [`sort`], by the strict order `is_less`.
pub fn sort_by<T>(items: &mut [T], is_less: impl Fn(&T, &T) -> bool) {
    // Lists of addresses are usually sorted already.
    if items.is_sorted_by(|left, right| !is_less(right, left)) {
        return;
    }

    // Build a heap, which has the greatest item first.
    for parent in (0..items.len() / 2).rev() {
        sift_down(items, parent, &is_less);
    }

    // Move the greatest item behind the heap, until the heap is used up.
    for end in (1..items.len()).rev() {
        items.swap(0, end);
        sift_down(&mut items[..end], 0, &is_less);
    }
}

/// Replaces [`Vec::insert`], which is slow with musl: its `memmove` copies backwards byte by byte.
pub fn insert<T>(list: &mut Vec<T>, index: usize, mut item: T) {
    for later in &mut list[index..] {
        std::mem::swap(later, &mut item);
    }
    list.push(item);
}

/// Moves an item down until none of its children is greater.
fn sift_down<T>(heap: &mut [T], mut parent: usize, is_less: &impl Fn(&T, &T) -> bool) {
    loop {
        let left = 2 * parent + 1;
        let right = left + 1;
        let is_right_greater = right < heap.len() && is_less(&heap[left], &heap[right]);
        let child = if is_right_greater { right } else { left };
        if child >= heap.len() || !is_less(&heap[parent], &heap[child]) {
            return;
        }

        heap.swap(parent, child);
        parent = child;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::fixed_seed(256))]

        #[test]
        fn it_agrees_with_the_standard_library(mut items: Vec<u8>) {
            let mut expected = items.clone();
            expected.sort_unstable();

            sort(&mut items);
            assert_eq!(items, expected);
        }
    }
}
