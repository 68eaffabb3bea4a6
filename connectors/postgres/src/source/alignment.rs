//! Column alignment: whether the names in a `Relation` message stand for the columns that have those names in the catalog.
//!
//! The stream has the names of the time of each change, in the order of the column numbers, but not the numbers. A rename that was
//! undone leaves the catalog as it was, so only the place of a name shows it. A column keeps its place, and a new one comes last.

/// The reason for a new copy.
pub(super) const MISALIGNED: &str = "its columns had other names when a change was logged";

/// Whether `logged` can be an earlier state of `present` without a rename: columns were added since, or excluded ones were dropped.
///
/// Any other name that has gone may be that of a present column, whose values would be lost or stored in its neighbour.
pub(super) fn is_earlier(logged: &[&str], present: &[&str], excluded: &[String]) -> bool {
    let remaining = logged.iter().filter(|name| present.contains(name) || !excluded.iter().any(|other| other == **name));
    present.starts_with(logged) || remaining.eq(present)
}

/// Whether `logged` can be a later state of `known` without a rename: columns were either added or dropped since.
pub(super) fn is_later(logged: &[&str], known: &[&str]) -> bool {
    logged.starts_with(known) || known.iter().filter(|name| logged.contains(name)).eq(logged)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the logged names can be earlier and later than `id v w`.
    fn judge(logged: &str, excluded: &str) -> (bool, bool) {
        let (logged, known): (Vec<_>, _) = (logged.split(' ').collect(), ["id", "v", "w"]);
        (is_earlier(&logged, &known, &[excluded.to_owned()]), is_later(&logged, &known))
    }

    #[test]
    fn added_and_dropped_columns_are_aligned() {
        assert_eq!(judge("id v w", ""), (true, true));
        assert_eq!(judge("id v", ""), (true, true));
        assert_eq!(judge("id v w new", ""), (false, true));
        assert_eq!(judge("id w", "v"), (false, true));
        assert_eq!(judge("id gone v w", "gone"), (true, false));
    }

    #[test]
    fn renamed_columns_are_not_aligned() {
        for logged in ["id vv w", "id v ww", "key v w", "id w v", "id w w_old", "id v_old v w", "id v_old w v"] {
            for excluded in ["", "v", "w", "vv", "ww"] {
                assert_eq!(judge(logged, excluded), (false, false), "{logged}, without {excluded}");
            }
        }
    }
}
