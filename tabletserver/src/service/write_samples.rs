//! Sample writes to metrics tables.

use crate::heat::Access;
use crate::host::Host;
use common::{Error, Result};
use protocol::rpc::tablet::{WriteSamplesRequest, WriteSamplesResponse};
use series_model::{SampleBatch, key};
use storage::{SamplesOutcome, Tablet};

/// For splits and balancing, this many samples count as one row. They take about as much CPU.
const SAMPLES_PER_ROW: usize = 16;
/// The series that stand for a batch in the heat map. A prime, so that they do not follow a period in the batch.
const METERED_SERIES: usize = 13;

/// Writes a batch of samples.
pub async fn write(host: &Host, request: WriteSamplesRequest) -> Result<WriteSamplesResponse> {
    let tablet = host.writable_tablet(request.target)?;
    if request.checked_version > 0 {
        tablet.check_ledger(request.checked_version)?;
    }
    let batch = SampleBatch::decode(&request.batch).map_err(|e| Error::invalid(format!("cannot decode a sample batch: {e}")))?;
    if !batch.is_empty() {
        record_load(host, &tablet, &batch, request.batch.len());
    }
    let written = tablet.write_samples(batch, request.batch, request.series_elsewhere).await;
    let SamplesOutcome { too_old, over_limit, active_series } = written.map_err(|e| host.refuse(&tablet, e))?;
    Ok(WriteSamplesResponse { too_old, over_limit, active_series })
}

fn record_load(host: &Host, tablet: &Tablet, batch: &SampleBatch, bytes: usize) {
    let keys: [Vec<u8>; METERED_SERIES] = std::array::from_fn(|n| {
        let sample = batch.get(n * batch.len() / METERED_SERIES);
        key::row_key(sample.name, sample.labels, sample.time)
    });
    let (meter, sample_bytes) = (host.registry.meter(tablet.id()), bytes / batch.len());
    meter.written(batch.len().div_ceil(SAMPLES_PER_ROW), || Some(keys[bytes % METERED_SERIES].clone().into()));
    host.heat.record(tablet, &meter.traffic, Access::Write, (0..batch.len()).map(|n| (&keys[n % METERED_SERIES][..], sample_bytes)));
}
