//! Access policies: grants, masks and row policies, on the project in `examples/access`.

mod changes;
mod deployment;
mod grants;
mod indexes;
mod leaks;
mod lineage;
mod shop;
mod stages;
mod twins;
