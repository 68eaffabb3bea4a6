//! `lineage`: prints the upstream or downstream dependencies of a table or a column, as a tree or as JSON.

use super::show::TableArgs;
use crate::derived::support::offline::{LoadedProject, load};
use anyhow::{Result, anyhow};
use clap::Args;
use derived::artifact::ancestry::{self, Ancestry, Edges, reversed};
use operations::deploy::connectors;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// Options of `lineage`.
#[derive(Clone, Debug, Args)]
pub struct LineageArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Show the lineage of this column instead of the table.
    #[arg(long, value_name = "COLUMN")]
    column: Option<String>,
    /// Show upstream dependencies. This is the default unless --down is given.
    #[arg(long)]
    up: bool,
    /// Show downstream dependents.
    #[arg(long)]
    down: bool,
}

/// Runs the command.
pub async fn run(args: LineageArgs) -> Result<ExitCode> {
    let loaded = load(&args.table.dir, &args.table.env, &args.table.url).await?;
    let name = &args.table.table;
    let known = loaded.compiled.items();
    if !known.iter().any(|i| i.name == *name) && loaded.table(name).is_none() {
        loaded.artifact(name)?;
    }
    let (edges, root) = match &args.column {
        None => (tables(&loaded), name.clone()),
        Some(column) => {
            let root = ancestry::column(name, loaded.table(name).as_ref(), column).map_err(|e| anyhow!("{e}"))?;
            (ancestry::columns(loaded.compiled.artifacts()), root)
        }
    };
    if args.table.json {
        let found = Ancestry::of(&edges, &root, args.up || !args.down, args.down);
        println!("{}", serde_json::to_string_pretty(&found)?);
        return Ok(ExitCode::SUCCESS);
    }
    println!("{root}");
    if args.up || !args.down {
        tree(&edges, &root, "← ", 1, &mut BTreeSet::new());
    }
    if args.down {
        tree(&reversed(&edges), &root, "→ ", 1, &mut BTreeSet::new());
    }
    Ok(ExitCode::SUCCESS)
}

fn tables(loaded: &LoadedProject) -> Edges {
    let edges = loaded.compiled.items().into_iter().map(|i| (i.name, i.inputs.into_iter().collect())).collect();
    ancestry::with_connectors(edges, connectors::declared(&loaded.compiled).into_iter().map(|(_, connector)| connector))
}

/// A name that was shown before is not followed again.
fn tree(edges: &Edges, root: &str, arrow: &str, depth: usize, seen: &mut BTreeSet<String>) {
    for next in edges.get(root).into_iter().flatten() {
        let again = !seen.insert(next.clone()) && edges.get(next).is_some_and(|n| !n.is_empty());
        println!("{}{arrow}{next}{}", "  ".repeat(depth), if again { " (see above)" } else { "" });
        if !again {
            tree(edges, next, arrow, depth + 1, seen);
        }
    }
}
