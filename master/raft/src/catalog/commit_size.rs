//! The sizes of commits and keys, computed without encoding them.

use dulse_shared::wire::Commit;

/// The JSON overhead of one commit: its field names, brackets and trailing comma.
const COMMIT_FRAMING_BYTES: usize = 48;
/// The maximum JSON overhead of one key or value: quotes, brackets, commas, and a revision of
/// twenty digits.
const TEXT_FRAMING_BYTES: usize = 26;

fn texts(Commit { expect, expect_none, rows }: &Commit) -> impl Iterator<Item = &str> {
    let conditions = expect.iter().map(|(key, _)| key.as_str());
    let gaps = expect_none.iter().flat_map(|(from, to)| [from.as_str(), to.as_str()]);
    let writes = rows.iter().flat_map(|(key, value)| [Some(key.as_str()), value.as_deref()]);
    conditions.chain(gaps).chain(writes.flatten())
}

/// The total size of a commit's keys and values.
pub fn text_bytes(commit: &Commit) -> usize {
    texts(commit).map(str::len).sum()
}

/// An upper bound on a commit's size as JSON.
pub fn json_bytes(commit: &Commit) -> usize {
    COMMIT_FRAMING_BYTES + texts(commit).map(json_text_bytes).sum::<usize>()
}

/// An upper bound on a string's size as an element of a JSON list.
pub fn json_text_bytes(text: &str) -> usize {
    let escaped =
        |byte: u8| usize::from(byte == b'"' || byte == b'\\') + 5 * usize::from(byte < b' ');
    TEXT_FRAMING_BYTES + text.len() + text.bytes().map(escaped).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*};

    use super::*;

    const TEXT: &str = "[\\x00-\\x7fé\\u{2028}]{0,12}";

    proptest! {
        #[test]
        fn the_json_size_is_never_underestimated(
            expect in vec((TEXT, any::<u64>()), 0..4),
            expect_none in vec((TEXT, TEXT), 0..4),
            rows in vec((TEXT, option::of(TEXT.prop_map(Into::into))), 0..4),
        ) {
            let commit = Commit { expect, expect_none, rows };
            prop_assert!(json_bytes(&commit) > serde_json::to_vec(&commit).unwrap().len());
        }
    }
}
