//! Dependency graph of definitions: takes the inputs of each table by name, and reports a cycle if there is one.

use common::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};

/// Which table reads which, by name.
pub(crate) type Graph<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// Refuses definitions that read each other in a circle. A table may read itself: its compiler has
/// checked that it reads earlier windows only.
///
/// # Errors
/// `InvalidArgument`, naming the circle.
pub(crate) fn check_acyclic(graph: &Graph<'_>) -> Result<()> {
    let mut done = BTreeSet::new();
    for name in graph.keys() {
        visit(graph, name, &mut done)?;
    }
    Ok(())
}

/// Depth-first search with an explicit stack: a chain of definitions can be longer than the thread's stack allows.
fn visit<'a>(graph: &Graph<'a>, start: &'a str, done: &mut BTreeSet<&'a str>) -> Result<()> {
    let inputs = |name: &str| graph.get(name).map_or(&[][..], Vec::as_slice).iter();
    let mut path = vec![(start, inputs(start))];
    let mut entered = BTreeSet::from([start]);
    while let Some((name, remaining)) = path.last_mut() {
        let name = *name;
        match remaining.find(|input| **input != name && !done.contains(**input)).copied() {
            Some(input) if entered.insert(input) => path.push((input, inputs(input))),
            Some(input) => {
                let circle: Vec<_> = path.iter().map(|(name, _)| *name).skip_while(|name| *name != input).chain([input]).collect();
                return Err(Error::invalid(format!("definitions form a dependency cycle: {}", circle.join(" → "))));
            }
            None => {
                done.insert(name);
                path.pop();
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_chain_does_not_overflow_the_stack() {
        let names: Vec<String> = (0..50_000).map(|i| format!("t{i:05}")).collect();
        let mut graph: Graph<'_> = names.windows(2).map(|pair| (pair[0].as_str(), vec![pair[1].as_str()])).collect();
        check_acyclic(&graph).unwrap();
        graph.insert("t49999", vec!["t49999", "t49998"]);
        assert!(check_acyclic(&graph).unwrap_err().message.ends_with(": t49998 → t49999 → t49998"));
    }
}
