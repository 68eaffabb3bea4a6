//! The export driver's entry points. One thread owns the clients of a target, because their calls and even their destructors block.

use super::encoder::Encoder;
use super::options::{OPTIONS, Options};
use super::writer::Writer;
use crate::client::blocking;
use crate::registry::Registry;
use async_trait::async_trait;
use common::connection::Address;
use common::value::Value;
use connector_api::export::{Batch, Occupant, Pass, Target, TargetConfig, TargetDriver};
use connector_api::{Failure, Result};
use tokio::sync::{mpsc, oneshot};

type Call = Box<dyn FnOnce(&mut Writer) + Send>;

/// Exports to a compacted Kafka topic.
#[derive(Clone, Copy, Debug)]
pub struct ExportDriver;

#[async_trait]
impl TargetDriver for ExportDriver {
    fn options(&self) -> &'static [&'static str] {
        OPTIONS
    }

    fn validate(&self, address: &Address, name: &str) -> Result<(), String> {
        Options::parse(address, name).map(drop)
    }

    async fn open(&self, config: TargetConfig) -> Result<Box<dyn Target>> {
        let options = Options::parse(&config.connection.address, &config.name).map_err(Failure::incompatible)?;
        if options.is_avro && config.connection.schema_registry.is_none() {
            return Err(Failure::incompatible("format=avro needs a registry: add `schema_registry` to the connection"));
        }
        let encoder = Encoder::json(config.schema.clone());
        let connect = move || Registry::of(&config.connection).and_then(|registry| Writer::connect(config, options, registry));
        let (mut writer, (calls, mut received)) = (blocking(connect).await?, mpsc::channel::<Call>(1));
        std::thread::Builder::new().name("kafka-writer".into()).spawn(move || {
            while let Some(call) = received.blocking_recv() {
                call(&mut writer);
            }
        })?;
        Ok(Box::new(Topic { calls, encoder, max_bytes: usize::MAX }))
    }
}

struct Topic {
    calls: mpsc::Sender<Call>,
    encoder: Encoder,
    /// Of a key and a value together.
    max_bytes: usize,
}

impl Topic {
    /// The second argument of `call` tells whether this future was dropped.
    async fn call<T: Send + 'static>(&self, call: impl FnOnce(&mut Writer, &dyn Fn() -> bool) -> Result<T> + Send + 'static) -> Result<T> {
        let (reply, received) = oneshot::channel();
        let run = move |writer: &mut Writer| {
            let outcome = call(writer, &|| reply.is_closed());
            _ = reply.send(outcome);
        };
        _ = self.calls.send(Box::new(run)).await;
        received.await.map_err(|_| Failure::transient("the Kafka writer panicked: see the log"))?
    }

    fn refuses_size(&self, what: &str, bytes: usize) -> Option<String> {
        (bytes > self.max_bytes).then(|| format!("{what} has {bytes} bytes, and the topic's max.message.bytes allows {}", self.max_bytes))
    }
}

#[async_trait]
impl Target for Topic {
    async fn inspect(&mut self) -> Result<Occupant> {
        self.call(|writer, _| writer.inspect()).await
    }

    async fn acquire(&mut self) -> Result<()> {
        self.call(|writer, _| writer.acquire()).await
    }

    async fn prepare(&mut self) -> Result<()> {
        (self.encoder, self.max_bytes) = self.call(|writer, _| writer.prepare()).await?;
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<Option<String>> {
        self.call(|writer, _| writer.checkpoint()).await
    }

    fn refuses(&self, _column: usize, _value: Option<&Value>) -> Option<String> {
        None
    }

    fn refuses_key(&self, key: &[Option<Value>]) -> Option<String> {
        self.refuses_size("the key", self.encoder.key(key).len())
    }

    fn refuses_row(&self, row: &[Option<Value>]) -> Option<String> {
        self.refuses_size("the message", self.encoder.key(row).len() + self.encoder.value(row).len())
    }

    async fn begin(&mut self, pass: Pass, checkpoint: &str) -> Result<()> {
        let checkpoint = checkpoint.to_owned();
        if pass.is_snapshot { self.call(move |writer, _| writer.begin_snapshot(checkpoint)).await } else { Ok(()) }
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        let records: Vec<_> = batch.changes.iter().map(|change| self.encoder.record(change)).collect();
        let (ends_snapshot, checkpoint) = (batch.pass.is_snapshot && batch.is_last, batch.checkpoint.to_owned());
        self.call(move |writer, is_cancelled| {
            if ends_snapshot {
                writer.sweep(&records, is_cancelled)?;
            }
            writer.write(&records, checkpoint)
        })
        .await
    }
}
