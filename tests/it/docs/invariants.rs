//! Each numbered invariant in `ARCHITECTURE.md` names at least one test, and each named test exists.

use super::markdown::{Document, collapse_whitespace, heading};
use super::{files, read, repository};

/// The numbered items of the section "Invariants", each joined into one line.
fn invariants(prose: &str) -> Vec<String> {
    let mut lines = prose.lines();
    let (level, _) = lines.find_map(|line| heading(line).filter(|(_, title)| *title == "Invariants")).expect("a section \"Invariants\"");
    let mut items: Vec<String> = Vec::new();
    for line in lines.take_while(|line| heading(line).is_none_or(|(other, _)| other > level)) {
        if line.split_once(". ").is_some_and(|(number, _)| number.parse::<u32>().is_ok()) {
            items.push(String::new());
        }
        if let Some(item) = items.last_mut() {
            item.push_str(line);
            item.push(' ');
        }
    }
    items.iter().map(String::as_str).map(collapse_whitespace).collect()
}

/// The function names in the list of code spans that follows `Test:` or `Tests:`.
fn named_tests(item: &str) -> Vec<&str> {
    let (mut names, mut in_list) = (Vec::new(), false);
    let pieces: Vec<&str> = item.split('`').collect();
    for pair in pieces.as_chunks::<2>().0 {
        let before = pair[0].trim();
        in_list = before.ends_with("Test:") || before.ends_with("Tests:") || (in_list && [",", "and", ", and"].contains(&before));
        if in_list {
            names.push(pair[1].rsplit_once("::").map_or(pair[1], |(_, name)| name));
        }
    }
    names
}

#[test]
fn every_invariant_names_existing_tests() {
    let items = invariants(&Document::parse(&read(&repository().join("ARCHITECTURE.md"))).prose);
    assert!(!items.is_empty(), "the section \"Invariants\" has no numbered items");
    let sources: Vec<String> = files(&repository(), "rs").into_iter().map(|file| read(&file)).collect();
    let mut problems = Vec::new();
    for item in &items {
        let names = named_tests(item);
        if names.is_empty() {
            problems.push(format!("add \"Test: `function_name`\" to: {item}"));
        }
        for name in names {
            let signature = format!("fn {name}(");
            if !sources.iter().any(|source| source.contains(&signature)) {
                problems.push(format!("no .rs file has the function `{name}`"));
            }
        }
    }
    assert!(problems.is_empty(), "ARCHITECTURE.md:\n{}", problems.join("\n"));
}

#[test]
fn test_names_are_extracted() {
    let items = invariants("## Invariants\n1. `x` holds. Tests: `a`,\n   `m::b`. See `y`.\n2. No test.\n## Next\n3. Test: `c`\n");
    assert_eq!(items.len(), 2);
    assert_eq!(named_tests(&items[0]), ["a", "b"]);
    assert!(named_tests(&items[1]).is_empty());
}
