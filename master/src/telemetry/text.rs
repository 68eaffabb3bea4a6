//! Length limits for the text in reports.

/// The longest id, name, address, version or state that is kept.
pub(super) const MAX_LABEL_BYTES: usize = 256;

/// A copy of the first `limit` bytes of `text`, or of fewer if the limit falls within a character.
pub(super) fn truncated(text: &str, limit: usize) -> String {
    text[..text.floor_char_boundary(limit)].to_owned()
}
