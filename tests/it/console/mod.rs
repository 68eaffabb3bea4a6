//! The REST routes behind the admin console, and the serving of its files. `tests/console/` tests its pages in a browser.

mod admin;
mod changes;
mod dag;
mod heat;
mod maintenance;
mod queries;
mod serving;
