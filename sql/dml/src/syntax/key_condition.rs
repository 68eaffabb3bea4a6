//! The condition of a `DELETE` by key: comparisons of columns with values, joined by `AND` and `OR`.

use super::cursor::Cursor;
use super::operand::Operand;
use common::Result;

/// The levels of parentheses in a condition.
const MAX_DEPTH: usize = 16;
pub(super) const SUBQUERY: [&str; 5] = ["( select", "( with", "( values", "( table", "( ( select"];

/// A condition in disjunctive normal form.
pub(crate) type Alternatives = Vec<Vec<Equality>>;

/// A comparison of a column with a value.
#[derive(Clone, Debug)]
pub(crate) struct Equality {
    pub column: String,
    pub operand: Operand,
    /// Whether it is `= ANY(operand)`.
    pub is_any: bool,
    /// Whether it is `IS NULL`.
    pub matches_null: bool,
}

/// `None` for a condition of any other form.
pub(crate) fn parse(condition: &str) -> Option<Alternatives> {
    let cursor = &mut Cursor::new(condition);
    disjunction(cursor, 0).ok().filter(|_| cursor.is_at_end())
}

fn disjunction(cursor: &mut Cursor<'_>, depth: usize) -> Result<Alternatives> {
    let mut alternatives = conjunction(cursor, depth)?;
    while cursor.eat("or") {
        cursor.count(1)?;
        alternatives.extend(conjunction(cursor, depth)?);
    }
    Ok(alternatives)
}

fn conjunction(cursor: &mut Cursor<'_>, depth: usize) -> Result<Alternatives> {
    let size = |alternatives: &Alternatives| alternatives.iter().map(Vec::len).sum::<usize>();
    let mut left = comparison(cursor, depth)?;
    while cursor.eat("and") {
        let right = comparison(cursor, depth)?;
        cursor.count(size(&left) * right.len() + size(&right) * left.len())?;
        left = left.iter().flat_map(|a| right.iter().map(move |b| [&a[..], &b[..]].concat())).collect();
    }
    Ok(left)
}

fn column(cursor: &mut Cursor<'_>) -> Result<String> {
    Ok(cursor.path()?.pop().unwrap_or_default())
}

fn equality(column: &str, operand: Operand) -> Equality {
    Equality { column: column.to_owned(), operand, is_any: false, matches_null: false }
}

fn comparison(cursor: &mut Cursor<'_>, depth: usize) -> Result<Alternatives> {
    let mut after = *cursor;
    if let Ok(columns) = after.tuple(column) {
        *cursor = after;
        return row_comparison(cursor, &columns);
    }
    if depth < MAX_DEPTH && cursor.eat("(") {
        let alternatives = disjunction(cursor, depth + 1)?;
        return cursor.expect(")").map(|()| alternatives);
    }
    let column = column(cursor)?;
    let single = match cursor.eat_any(&["is null", "= any (", "=", "in"]) {
        Some("is null") => Equality { matches_null: true, ..equality(&column, Operand::NULL) },
        Some("= any (") if !cursor.sees(&["select", "with", "values"]) => {
            let array = Operand::parse(cursor)?;
            cursor.expect(")")?;
            Equality { is_any: true, ..equality(&column, array) }
        }
        Some("=") if !cursor.sees(&["all", "some"]) => equality(&column, Operand::parse_until(cursor, &["and", "or", "is"])?),
        Some("in") if !cursor.sees(&SUBQUERY) => return cursor.tuple(|item| Ok(vec![equality(&column, Operand::parse(item)?)])),
        _ => return Err(cursor.error()),
    };
    Ok(vec![vec![single]])
}

/// `= (1, 2)` or `IN ((1, 2), (3, 4))`.
fn row_comparison(cursor: &mut Cursor<'_>, columns: &[String]) -> Result<Alternatives> {
    let row = |cursor: &mut Cursor<'_>| {
        if cursor.sees(&SUBQUERY) {
            return Err(cursor.error());
        }
        let values = Some(cursor.tuple(Operand::parse)?).filter(|values| values.len() == columns.len()).ok_or_else(|| cursor.error())?;
        Ok(columns.iter().zip(values).map(|(column, operand)| equality(column, operand)).collect())
    };
    if cursor.eat("in") {
        return cursor.tuple(row);
    }
    cursor.expect("=")?;
    Ok(vec![row(cursor)?])
}
