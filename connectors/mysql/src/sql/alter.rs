//! The clauses of ALTER TABLE that keep all values. An unknown clause counts as a rewrite.

use super::column_type::ColumnType;
use super::parser::Parser;

pub(super) const PRIMARY: &str = "primary|`primary`|\"primary\"";
const HARMLESS: [&str; 10] = [
    "add index|key|unique|fulltext|spatial|constraint|foreign|check|partition",
    "drop foreign|check",
    "rename index|key",
    "enable|disable keys",
    "coalesce partition",
    "partition by",
    "remove partitioning",
    "alter|algorithm|lock|comment|auto_increment|force|engine|row_format|key_block_size|tablespace",
    "stats_persistent|stats_auto_recalc|stats_sample_pages|pack_keys|checksum|max_rows|min_rows|avg_row_length",
    "compression|encryption|encrypted|page_compressed|page_compression_level|autoextend_size",
];

/// An effect whose harm depends on the table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Caveat {
    /// It drops a secondary index or a constraint.
    DropsIndex,
    DropsColumn(String),
    /// It changes the character set of columns that are defined later.
    SetsCharset,
    Redefines(ColumnDefinition),
}

/// The result of MODIFY, or of CHANGE under the same name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ColumnDefinition {
    pub name: String,
    pub ty: ColumnType,
    pub is_nullable: bool,
    /// Whether the statement succeeds on a column with nulls, and gives them a value.
    pub fills_nulls: bool,
    pub is_auto_increment: bool,
}

/// The caveats of all clauses, or `None` if one may change rows. `parser` is after the table's name.
pub(super) fn caveats(mut parser: Parser<'_>, is_strict: bool) -> Option<Vec<Caveat>> {
    // These take lists of partitions. Reorganizing LIST partitions deletes the rows that no new one accepts.
    if parser.eat("analyze|check|optimize|rebuild|reorganize partition") {
        return (!parser.has("values in")).then(Vec::new);
    }
    let (mut caveats, mut depth) = (Vec::new(), 0);
    let clauses = parser.tokens.split(|token| {
        depth += i32::from(*token == "(") - i32::from(*token == ")");
        depth == 0 && *token == ","
    });
    for tokens in clauses {
        clause(Parser { tokens, ..parser }, is_strict, &mut caveats)?;
    }
    Some(caveats)
}

/// The columns that get another name. `parser` is after the table's name.
pub(super) fn renamed_columns(mut parser: Parser<'_>) -> Vec<String> {
    let mut renamed = Vec::new();
    loop {
        if parser.eat("rename column") || parser.eat("change column") || parser.eat("change") {
            parser.eat("if exists");
            let old = parser.identifier();
            parser.eat("to");
            renamed.extend(old.zip(parser.identifier()).filter(|(old, new)| !old.eq_ignore_ascii_case(new)).map(|(old, _)| old));
        } else if parser.skip().is_none() {
            return renamed;
        }
    }
}

fn clause(mut parser: Parser<'_>, is_strict: bool, caveats: &mut Vec<Caveat>) -> Option<()> {
    if parser.has(PRIMARY) || parser.has("versioning") || parser.has("system_time") {
        return None;
    }
    if parser.eat("modify") {
        parser.eat("column");
        parser.eat("if exists");
        caveats.push(Caveat::Redefines(definition(parser, is_strict)?));
    } else if parser.eat("change") {
        parser.eat("column");
        parser.eat("if exists");
        let old = parser.identifier()?;
        caveats.push(Caveat::Redefines(definition(parser, is_strict).filter(|new| new.name == old)?));
    } else if parser.eat("drop index|key|constraint") {
        caveats.push(Caveat::DropsIndex);
    } else if parser.is_at("default|charset|character|collate") || HARMLESS.iter().any(|phrase| parser.is_at(phrase)) {
        // Table options need no commas between them.
        caveats.extend(parser.has_outside("charset|character|collate").then_some(Caveat::SetsCharset));
        return keeps_engine(parser).then_some(());
    } else if !parser.is_at("drop partition|period") && parser.eat("drop") {
        parser.eat("column");
        parser.eat("if exists");
        caveats.push(Caveat::DropsColumn(parser.identifier()?));
    } else {
        return adds_nulls(parser).then_some(());
    }
    Some(())
}

fn keeps_engine(mut parser: Parser<'_>) -> bool {
    !parser.has_outside("engine") || (parser.seek("engine") && (parser.eat("= innodb") || parser.eat("innodb")))
}

fn definition(mut parser: Parser<'_>, is_strict: bool) -> Option<ColumnDefinition> {
    let (name, ty) = (parser.identifier()?, ColumnType::declared(parser)?);
    let is_nullable = !parser.has_outside("not null");
    // Even in strict mode, a TIMESTAMP can turn nulls into the present time. It is NOT NULL by default on some servers.
    let fills_nulls = if ty.is_timestamp() { !is_nullable || !parser.has_outside("null") } else { !is_nullable && !is_strict };
    let is_auto_increment = parser.has_outside("auto_increment|serial");
    (!parser.has_outside("as")).then_some(ColumnDefinition { name, ty, is_nullable, fills_nulls, is_auto_increment })
}

/// Whether the clause adds columns that are null in all rows.
fn adds_nulls(mut parser: Parser<'_>) -> bool {
    let mut is_null = parser.eat("add") && !parser.has("not null") && !parser.has("as|auto_increment|serial");
    while parser.seek("default") {
        is_null &= parser.eat("null");
    }
    is_null
}
