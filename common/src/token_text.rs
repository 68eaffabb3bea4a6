//! The text format of token files: one token per line.

/// The lines of `text` that are not blank, with their 1-based numbers, and without surrounding white space or a byte order mark.
pub fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim)).filter(|(_, line)| !line.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_editors_add_is_no_part_of_a_token() {
        assert_eq!(lines("\u{feff}first\r\n\r\n second \n").collect::<Vec<_>>(), [(1, "first"), (3, "second")]);
        assert_eq!(lines("\u{feff}\n").next(), None);
    }
}
