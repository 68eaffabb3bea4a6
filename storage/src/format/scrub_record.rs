//! The scrub record: when a tablet was last verified, and which of its SSTables are corrupt. It carries both over to the next owner.

use common::Result;
use common::envelope::{self, Magic};
use common::objects::SstableName;
use common::time::Micros;
use serde::{Deserialize, Serialize};

const MAGIC: Magic = *b"STSC";
const FORMAT: u16 = 1;

/// The content of the object `tablets/{tablet}/scrub`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ScrubRecord {
    /// When the last complete scrub began.
    pub(crate) scrubbed_at: Option<Micros>,
    /// In ascending order.
    pub(crate) corrupt: Vec<SstableName>,
}

impl ScrubRecord {
    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        envelope::encode(MAGIC, FORMAT, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        envelope::decode(MAGIC, FORMAT, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{Epoch, TabletId};

    #[test]
    fn version_1_has_the_bytes_of_its_golden_file() {
        let golden = include_bytes!("../../testdata/scrub-record-v1");
        let record =
            ScrubRecord { scrubbed_at: Some(Micros(100)), corrupt: vec![SstableName { home: TabletId(9), epoch: Epoch(2), number: 7 }] };
        assert_eq!(record.encode().unwrap(), golden);
        assert_eq!(ScrubRecord::decode(golden).unwrap(), record);
    }
}
