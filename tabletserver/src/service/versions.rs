//! The version of a read.

use crate::host::Host;
use common::ids::{RunId, Seq};
use common::schema::TableKind;
use common::{Error, Result};
use protocol::rpc::tablet::ReadAt;
use storage::Tablet;

/// The seq to read at. A derived table's tablet first applies the published runs that lead there.
pub(super) async fn version(host: &Host, tablet: &Tablet, at: Option<ReadAt>) -> Result<Seq> {
    let at = at.unwrap_or_else(ReadAt::newest);
    let wanted = Seq(at.seq);
    if wanted == Seq::MAX || wanted <= tablet.visible() {
        return Ok(wanted);
    }
    if tablet.table().kind == TableKind::Derived {
        let runs: Vec<_> = at.runs.iter().filter(|r| r.version <= at.seq).map(|r| (RunId(r.run), Seq(r.version))).collect();
        host.show(tablet, &runs).await?;
    }
    if wanted <= tablet.visible() {
        return Ok(wanted);
    }
    Err(Error::unavailable(format!(
        "tablet {} is at version {}, below the requested version {wanted}: read again",
        tablet.id(),
        tablet.visible()
    )))
}
