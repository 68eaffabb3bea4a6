//! Privileges: the union of a principal's roles. Adding a role never takes a right, a column or a row away.
//!
//! Masks and rules count only together with a read grant of the same role, so reads use [`Privileges::each_role`].

use crate::condition::Condition;
use crate::grant::{Grant, Object, Right};
use crate::kept::Rules;
use crate::mask::Mask;
use crate::policy::{Role, StoredPolicy};
use crate::principal::{ADMIN_ROLE, Principal};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What one policy allows one principal. Answers depend on names only, and not on which tables exist.
#[derive(Clone, Debug)]
pub struct Privileges {
    stored: Arc<StoredPolicy>,
    role_names: BTreeSet<String>,
    is_admin: bool,
    user: Option<String>,
}

impl Privileges {
    /// The privileges of the roles that `principal` carries, and of those that list it as a member.
    #[must_use]
    pub fn of(principal: &Principal, stored: Arc<StoredPolicy>) -> Self {
        let roles = &stored.policy.roles;
        let joined = roles.iter().filter(|(_, role)| role.members.iter().any(|member| principal.is(member)));
        let role_names: BTreeSet<_> = joined.map(|(name, _)| name).chain(&principal.roles).cloned().collect();
        let is_admin =
            role_names.iter().any(|name| name == ADMIN_ROLE || roles.get(name).is_some_and(|role| role.rights.contains(&Right::Admin)));
        Self { stored, role_names, is_admin, user: Some(principal.name.clone()) }
    }

    /// The grants, masks and rules of exactly one role, or of none. The right `admin` is ignored.
    #[must_use]
    pub fn of_role(role: Option<&str>, stored: Arc<StoredPolicy>) -> Self {
        Self { stored, role_names: role.map(str::to_owned).into_iter().collect(), is_admin: false, user: None }
    }

    /// The privileges of each role alone. There is at least one entry.
    #[must_use]
    pub fn each_role(&self) -> Vec<Self> {
        if self.is_admin || self.role_names.is_empty() {
            return vec![self.clone()];
        }
        self.role_names.iter().map(|role| Self { user: self.user.clone(), ..Self::of_role(Some(role), self.stored.clone()) }).collect()
    }

    /// The condition with the principal's name in place of `current_user`.
    #[must_use]
    pub fn bound(&self, mut condition: Condition) -> Condition {
        self.user.iter().for_each(|user| condition.bind_user(user));
        condition
    }

    /// The policy and its key.
    #[must_use]
    pub fn stored(&self) -> &StoredPolicy {
        &self.stored
    }

    /// The principal's roles, including those that the policy does not define.
    #[must_use]
    pub fn role_names(&self) -> &BTreeSet<String> {
        &self.role_names
    }

    /// Whether nothing restricts the principal.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.is_admin
    }

    fn roles(&self) -> impl Iterator<Item = &Role> {
        self.role_names.iter().filter_map(|name| self.stored.policy.roles.get(name))
    }

    fn grants(&self, right: Right) -> impl Iterator<Item = &Grant> {
        self.roles().flat_map(|role| &role.grants).filter(move |grant| grant.rights.contains(&right))
    }

    /// Whether the principal has a right on the cluster, or on any table.
    #[must_use]
    pub fn has(&self, right: Right) -> bool {
        self.is_admin || self.roles().any(|role| role.rights.contains(&right)) || self.grants(right).next().is_some()
    }

    /// Whether it has a right on any table of an environment.
    #[must_use]
    pub fn has_in(&self, right: Right, environment: &str) -> bool {
        self.is_admin || self.grants(right).any(|grant| grant.covers_environment(environment))
    }

    /// Whether it has a right on a table.
    #[must_use]
    pub fn has_on(&self, right: Right, object: Object<'_>) -> bool {
        self.is_admin || self.grants(right).any(|grant| grant.covers(object))
    }

    /// The columns that its read grants on a table list. `None` if no list limits them.
    #[must_use]
    pub fn columns(&self, object: Object<'_>) -> Option<BTreeSet<String>> {
        let lists: Option<Vec<_>> =
            self.grants(Right::Read).filter(|grant| grant.covers(object)).map(|grant| grant.columns.as_ref()).collect();
        lists.filter(|lists| !self.is_admin && !lists.is_empty()).map(|lists| lists.into_iter().flatten().cloned().collect())
    }

    /// The mask of a column with these tags. A tag that no role mentions is masked with null.
    pub fn mask<'a>(&self, tags: impl IntoIterator<Item = &'a String>) -> Mask {
        let of_tag = |tag: &String| self.roles().filter_map(|role| role.masks.get(tag).or_else(|| role.masks.get("*"))).max().copied();
        tags.into_iter().filter(|_| !self.is_admin).map(|tag| of_tag(tag).unwrap_or(Mask::Null)).fold(Mask::Clear, Mask::and)
    }

    /// The rows that a table's own row policy shows. `None` if the table has none.
    #[must_use]
    pub fn rows(&self, table: &str) -> Option<Condition> {
        let rules = self.stored.policy.row_policies.get(table)?;
        let conditions = self.role_names.iter().filter_map(|name| rules.get(name)).map(|rule| rule.condition.clone());
        Some(if self.is_admin { Condition::TRUE } else { Condition::any(conditions) })
    }

    /// The rows that kept rules show.
    #[must_use]
    pub fn kept_rows(&self, rules: &Rules) -> Condition {
        if self.is_admin { Condition::TRUE } else { Condition::any(self.role_names.iter().filter_map(|name| rules.get(name)).cloned()) }
    }

    /// The rows that a clone or restored backup of the table `origin` shows, also if that table and its policy are gone.
    #[must_use]
    pub fn rows_of_copy(&self, origin: &str) -> Option<Condition> {
        let kept = || self.stored.kept.origins.iter().find(|(name, _)| name == origin);
        self.rows(origin).or_else(|| kept().map(|(_, rules)| self.kept_rows(rules)))
    }

    /// The names of the tables whose own row policy or column grant hides something.
    #[must_use]
    pub fn partly_hidden_tables(&self) -> BTreeSet<&String> {
        let named = self.stored.policy.row_policies.keys().chain(self.stored.kept.origins.iter().map(|(name, _)| name));
        let is_narrow =
            |grant: &&Grant| grant.environments.iter().any(|environment| self.columns(Object { environment, table: &grant.on }).is_some());
        let narrow = self.grants(Right::Read).filter(is_narrow).map(|grant| &grant.on);
        named.filter(|name| self.rows_of_copy(name) != Some(Condition::TRUE)).chain(narrow).collect()
    }

    /// Whether any row policy hides rows from the principal.
    #[must_use]
    pub fn has_hidden_rows(&self) -> bool {
        self.stored.policy.row_policies.keys().any(|table| self.rows(table) != Some(Condition::TRUE))
            || self.stored.kept.rules().any(|rules| self.kept_rows(rules) != Condition::TRUE)
    }
}
