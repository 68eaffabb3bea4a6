//! Stored data of every release and the API surface of the last one, checked by the scripts in `tests/compat`.

use crate::support::{Finished, cpu, stele, tools};
use std::path::Path;

fn check(script: &str, commit: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/compat").join(script);
    cpu::normal();
    let Some(mut python) = tools::python(&format!("compatibility::{script}")) else { return };
    Finished::of(python.arg(&path).arg(commit).env("STELE", stele().get_program())).ok();
}

/// A module for each release, with a test for each script.
macro_rules! releases {
    ($($release:ident = $commit:literal: $($script:ident),+;)+) => {$(
        mod $release {$(
            #[test]
            fn $script() {
                super::check(&stringify!($script).replace('_', "-"), $commit);
            }
        )+}
    )+};
}

releases! {
    release_0_1 = "1374b53": check;
    release_0_2 = "ce691201": check, features;
    release_0_3 = "e5645e7e": check, features, sql_objects;
    release_0_4 = "2366fcd4": check, features, sql_objects, streams, replicated_wal, migrations, surface;
}
