//! Sorting by text, and operations on sorted lists.

/// The number of leading bytes that are equal.
pub(crate) fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let whole = 8 * a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0).take_while(|(a, b)| a == b).count();
    whole + a[whole..].iter().zip(&b[whole..]).take_while(|(a, b)| a == b).count()
}

/// Keeps the elements of `list` that are in `other`. Both are sorted.
pub(crate) fn intersect(list: &mut Vec<u32>, other: &[u32]) {
    list.retain(|element| other.binary_search(element).is_ok());
}

/// Returns the ids in the order of their texts.
///
/// Label sets share long prefixes and lie scattered in memory. So each round skips the common prefix of a group and sorts it by
/// a copy of the next eight bytes, and comparisons read no text.
pub(crate) fn by_text<'a>(items: impl Iterator<Item = (u32, &'a str)>) -> Vec<u32> {
    const SMALL_GROUP: usize = 12;
    let mut items: Vec<(u64, &[u8], u32)> = items.map(|(id, text)| (0, text.as_bytes(), id)).collect();
    let mut groups = vec![&mut items[..]];
    while let Some(group) = groups.pop() {
        if group.len() > SMALL_GROUP {
            let shared = group.iter().fold(group[0].1, |prefix, item| &prefix[..common_prefix(prefix, item.1)]).len();
            for (key, text, _) in &mut *group {
                *text = &text[shared..];
                *key = leading_word(text);
            }
            group.sort_unstable_by_key(|item| item.0);
            if group[0].0 != group[group.len() - 1].0 {
                groups.extend(group.chunk_by_mut(|a, b| a.0 == b.0).filter(|tied| tied.len() > 1));
                continue;
            }
        }
        group.sort_unstable_by_key(|item| item.1);
    }
    items.iter().map(|item| item.2).collect()
}

fn leading_word(text: &[u8]) -> u64 {
    u64::from_be_bytes(text.first_chunk().copied().unwrap_or_else(|| std::array::from_fn(|at| text.get(at).copied().unwrap_or(0))))
}
