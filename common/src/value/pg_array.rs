//! The parser of PostgreSQL's text format of one-dimensional arrays, such as `{1,NULL,"a b"}`.

/// The elements of an array. `None` for invalid text, several dimensions, or more than `limit` elements.
#[must_use]
pub fn split(text: &str, limit: usize) -> Option<Vec<Option<String>>> {
    let mut rest = text.trim_ascii().strip_prefix('{')?.strip_suffix('}')?.trim_ascii();
    let mut elements = Vec::new();
    while !rest.is_empty() && elements.len() < limit {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',')?.trim_ascii_start();
        }
        let (element, after) = element(rest)?;
        elements.push(element);
        rest = after.trim_ascii_start();
    }
    rest.is_empty().then_some(elements)
}

/// The first element of `text`, and the text after it.
fn element(text: &str) -> Option<(Option<String>, &str)> {
    let is_quoted = text.starts_with('"');
    let (mut chars, mut value) = (text[usize::from(is_quoted)..].chars(), String::new());
    while is_quoted || !(chars.as_str().is_empty() || chars.as_str().starts_with(',')) {
        match chars.next()? {
            '\\' => value.push(chars.next()?),
            '"' if is_quoted => return Some((Some(value), chars.as_str())),
            '"' | '{' | '}' if !is_quoted => return None,
            other => value.push(other),
        }
    }
    let value = value.trim_ascii_end();
    (!value.is_empty()).then(|| ((!value.eq_ignore_ascii_case("null")).then(|| value.to_owned()), chars.as_str()))
}
