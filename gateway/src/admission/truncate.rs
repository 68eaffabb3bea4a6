//! Truncation of error messages, which may quote input of any size.

/// `text`, with its middle left out if it is longer than `max_bytes`. Both ends stay: they say what failed and what to do.
#[must_use]
pub fn truncate_middle(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let head = text.floor_char_boundary(max_bytes / 2);
    let tail = text.ceil_char_boundary(text.len() - max_bytes / 2);
    format!("{}… ({} bytes left out) …{}", &text[..head], tail - head, &text[tail..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_loses_its_middle_at_character_boundaries() {
        assert_eq!(truncate_middle("short", 5), "short");
        assert_eq!(truncate_middle(&"é".repeat(100), 6), "é… (196 bytes left out) …é");
    }
}
