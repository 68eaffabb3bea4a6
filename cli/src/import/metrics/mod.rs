//! `stele import metrics`: copies the history of Prometheus servers and OpenMetrics files into a metrics table, by remote write.
//!
//! - `server` and `text_file` read the sources, each in a fixed order.
//! - `sink` sends their samples, and `checkpoint` records the position after each acknowledged request.
//! - `retry` waits out the failures of both sides.
//!
//! Writing a sample again changes nothing, so a resumed import may repeat the samples after its checkpoint.

mod checkpoint;
mod options;
mod retry;
mod server;
mod sink;
mod text_file;

pub use options::MetricsArgs;

use anyhow::{Result, ensure};
use checkpoint::Position;
use server::Server;
use sink::Sink;
use text_file::TextFile;

enum Source<'a> {
    Server(Server<'a>),
    File(TextFile<'a>),
}

/// Runs the command. All sources are checked before the first sample is sent.
pub async fn run(args: &MetricsArgs) -> Result<()> {
    ensure!(!args.times().is_empty(), "--end must be after --start");
    series_model::labels::canonical(args.labels.iter().cloned())?;
    let mut sources = Vec::new();
    for name in &args.sources {
        let is_url = name.starts_with("http://") || name.starts_with("https://");
        sources.push(if is_url { Source::Server(Server::open(name, args).await?) } else { Source::File(TextFile::open(name, args)?) });
    }
    let mut sink = Sink::open(args).await?;
    match copy(&sources, &mut sink).await {
        Ok(()) => sink.finish(),
        Err(error) => Err(error.context("the import stopped, and the same command resumes it")),
    }
}

async fn copy(sources: &[Source<'_>], sink: &mut Sink<'_>) -> Result<()> {
    while let Some(source) = sources.get(sink.position.source) {
        match source {
            Source::Server(server) => server.copy(sink).await?,
            Source::File(file) => file.copy(sink).await?,
        }
        sink.position = Position { source: sink.position.source + 1, ..Position::default() };
        sink.flush().await?;
    }
    Ok(())
}
