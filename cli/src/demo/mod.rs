//! `stele demo`: loads an example's events, builds its derived tables, and prints each step.
//!
//! - `script`: the example's `demo.yaml`.
//! - `load`: ingests generated events or files.
//! - `show`: runs the sample reads and queries.
//! - `late`: sends late events, and shows the recomputed windows.
//! - `stream`: keeps writing rows while the demo serves.
//! - `checkpoint`: records progress, so that a second demo resumes.
//! - `screen`: formats the output.

mod checkpoint;
mod late;
mod load;
mod screen;
mod script;
mod show;
mod stream;

pub use script::Script;

use crate::client::Client;
use crate::project::Project;
use crate::role::{Local, ShutdownSignal, UpConfig, print_urls};
use crate::{derived, logging, print, table};
use anyhow::{Context, Result};
use checkpoint::Checkpoint;
use clap::Args;
use protocol::config::PgListen;
use screen::Screen;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

/// Options of `stele demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// A built-in example (game, chat, github), or the path of a project with a demo.yaml.
    #[arg(long, default_value = "game")]
    example: String,
    /// Load events from these files instead of generating them: NDJSON or CSV, plain or gzip.
    #[arg(long, num_args = 1..)]
    events: Vec<PathBuf>,
    /// The data folder. A second demo on the same folder resumes the first.
    #[arg(long, default_value = "./stele-demo")]
    dir: PathBuf,
    /// The HTTP address. Port 0 picks a free port.
    #[arg(long, default_value = "127.0.0.1:8080")]
    listen: SocketAddr,
    /// The address for PostgreSQL clients, or `off`. Default: 127.0.0.1:5432, if that is free.
    #[arg(long)]
    pg_listen: Option<PgListen>,
    /// Exit after the last step instead of continuing to serve.
    #[arg(long)]
    exit: bool,
    /// The number of events to generate, or of lines to read from the files.
    #[arg(long)]
    count: Option<usize>,
}

/// Plays the demo.
pub async fn run(args: DemoArgs) -> Result<ExitCode> {
    logging::start("warn")?;
    let project = Project::example(&args.example)?;
    let script = Script::parse(project.script()?)?;
    let feed = load::Feed::new(&script, &args.events, args.count)?;
    let screen = Screen::new();

    let began = Instant::now();
    let mut config = UpConfig::new(&args.dir, args.listen)?;
    config.gateway.postgres.pg_listen = args.pg_listen;
    let mut local = Local::start(config).await?;
    let mut signals = ShutdownSignal::listen()?;
    let demo = Demo { project, script, screen, client: Client::new(&format!("http://{}", reachable(local.address())))? };
    demo.screen.title(&demo.script.title)?;
    demo.screen.done(&format!("all roles run in this process on '{}'", args.dir.display()), began.elapsed())?;

    let (address, pg_port) = (reachable(local.address()), local.pg_port());
    let steps = async {
        let code = demo.play(&args, feed, began).await?;
        if args.exit || code != ExitCode::SUCCESS { Ok(code) } else { demo.serve(|| print_urls(address, pg_port)).await }
    };
    // Ctrl-C ends the demo at any step; the roles are then shut down as at its end.
    let code = tokio::select! {
        played = steps => played?,
        () = signals.requested() => ExitCode::SUCCESS,
        why = local.failed() => return Err(why),
    };
    let ended = signals.end(local.shutdown()).await.context("the roles did not shut down cleanly")?;
    Ok(if ended == ExitCode::SUCCESS { code } else { ended })
}

/// Everything that a step needs.
struct Demo {
    project: Project,
    script: Script,
    screen: Screen,
    client: Client,
}

impl Demo {
    async fn play(&self, args: &DemoArgs, feed: load::Feed, began: Instant) -> Result<ExitCode> {
        let mut checkpoint = Checkpoint::open(&args.dir, &self.project.name, feed.identity())?;
        self.screen.section("Load")?;
        for spec in self.project.sources()? {
            table::create(&self.client, &spec).await.with_context(|| format!("cannot create table '{}'", spec.name))?;
        }
        let loaded = load::run(self, feed, &mut checkpoint).await?;

        self.screen.section("Derive")?;
        let started = Instant::now();
        let applied = derived::apply(&self.client, &self.project.definitions()?).await.context("cannot apply the derived tables")?;
        self.screen.done(&format!("{} applied", print::count(applied.len() as u64, "derived table")), started.elapsed())?;
        let started = Instant::now();
        if let Some(failed) = derived::wait_fresh(&self.client, &applied).await? {
            self.screen.text(&failed)?;
            return Ok(ExitCode::FAILURE);
        }
        self.screen.done("all are fresh", started.elapsed())?;

        show::run(self).await?;
        late::run(self, &mut checkpoint, &applied).await?;
        self.screen.blank()?;
        let code = if loaded.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE };
        self.screen.done("the demo is complete", began.elapsed())?;
        Ok(code)
    }

    /// Runs the stream, and returns only if stdout fails. The demo outlives its stream, whose table a user may change or drop.
    async fn serve(&self, print_addresses: impl FnOnce()) -> Result<ExitCode> {
        let mut live = self.script.stream.as_ref();
        if let Some(stream) = live
            && let Err(error) = stream::prepare(self, stream).await
        {
            self.screen.text(&format!("the stream cannot start: {error:#}"))?;
            live = None;
        }
        self.screen.section("Next steps")?;
        print_addresses();
        self.screen.text(&format!("stele sql --url {} \"select * from system.runs limit 5\"", self.client.base()))?;
        self.screen.text("Press Ctrl-C to stop.")?;
        if let Some(stream) = live {
            let Err(error) = stream::write(self, stream).await;
            eprintln!("warning: the stream has stopped until the next start of the demo: {}", print::escape(&format!("{error:#}")));
        }
        std::future::pending().await
    }
}

/// An address to connect to: who listens everywhere is also here.
fn reachable(listen: SocketAddr) -> SocketAddr {
    if listen.ip().is_unspecified() { SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), listen.port()) } else { listen }
}
