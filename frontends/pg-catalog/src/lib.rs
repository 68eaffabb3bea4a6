//! PostgreSQL's system catalogs, for clients that inspect schemas.
