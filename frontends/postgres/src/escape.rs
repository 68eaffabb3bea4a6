//! Backslash escapes, as in `E'…'` strings and in the text format of `COPY`.

/// Replaces the escapes of `text`. Only SQL strings have the Unicode escapes `\u` and `\U`. `None` if one of those is invalid.
pub(crate) fn unescape(mut text: &[u8], has_unicode: bool) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    while let Some(at) = text.iter().position(|byte| *byte == b'\\').filter(|at| at + 1 < text.len()) {
        out.extend_from_slice(&text[..at]);
        let letter = text[at + 1];
        text = &text[at + if matches!(letter, b'0'..=b'7') { 1 } else { 2 }..];
        match letter {
            b'0'..=b'7' => out.push(number(&mut text, 8, 3)? as u8),
            b'x' => out.push(number(&mut text, 16, 2).map_or(letter, |value| value as u8)),
            b'u' | b'U' if has_unicode => {
                let character = char::from_u32(number(&mut text, 16, if letter == b'u' { 4 } else { 8 })?)?;
                out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => out.push(CONTROLS.iter().find(|(name, _)| *name == letter).map_or(letter, |(_, byte)| *byte)),
        }
    }
    out.extend_from_slice(text);
    Some(out)
}

/// The letters that stand for control characters.
pub(crate) const CONTROLS: [(u8, u8); 6] = [(b'b', 8), (b't', 9), (b'n', 10), (b'v', 11), (b'f', 12), (b'r', 13)];

/// Consumes at least one digit.
fn number(text: &mut &[u8], radix: u32, max_digits: usize) -> Option<u32> {
    let count = text.iter().take(max_digits).take_while(|byte| char::from(**byte).is_digit(radix)).count();
    u32::from_str_radix(str::from_utf8(text.split_off(..count)?).ok()?, radix).ok()
}
