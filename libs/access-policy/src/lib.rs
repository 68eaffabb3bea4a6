//! Role-based access control: the policy model, and its enforcement on rows and Arrow batches. This crate does no I/O.
//!
//! - [`Policy`] holds the roles and row policies of `access/*.yaml`. [`StoredPolicy`] adds the cluster's [`PolicyKey`].
//! - [`Kept`] holds the protection of rows that have outlived their table's name.
//! - [`Widening`] is an effect of a change that shows or allows more than before.
//! - [`Privileges`] combines the roles of one [`Principal`].
//! - [`Mask`] and [`Condition`] restrict values and rows.
//! - [`TableAccess`] enforces both for one principal and one table. Every read path uses it.
//!
//! `query::authorization` follows tags and row policies through lineage, and creates each [`TableAccess`].

mod condition;
mod grant;
mod kept;
mod key;
mod mask;
mod policy;
mod principal;
mod privileges;
mod row_filter;
mod table_access;
mod widening;

pub use condition::{Condition, Literal, Operator};
pub use grant::{Grant, Object, Right, SYSTEM_DATASET};
pub use kept::{KEPT_RECORD, Kept, Rules, Safeguards, Tags};
pub use key::PolicyKey;
pub use mask::Mask;
pub use policy::{NOTICES_RECORD, POLICY_RECORD, Policy, PolicyChange, Role, RowRule, StoredPolicy};
pub use principal::{ADMIN_ROLE, Principal, check_role_name};
pub use privileges::Privileges;
pub use row_filter::RowFilter;
pub use table_access::{Restrictions, TableAccess};
pub use widening::{Widening, implies, lost_tags, spec_losses, tag_losses};
