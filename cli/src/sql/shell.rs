//! The interactive shell: reads statements and backslash commands from a terminal.

use super::completion::Completion;
use super::output::{Format, Output};
use super::statements::split;
use crate::client::Client;
use crate::client::credentials::variable;
use crate::print::time;
use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor};
use std::path::PathBuf;
use std::time::Instant;

const MAX_HISTORY_ENTRIES: usize = 10_000;
const DATASETS: &str = "select distinct table_schema as dataset from information_schema.tables order by 1";
const HELP: &str = r"End a statement with a semicolon. Tab completes, Ctrl-R searches the history, and Ctrl-C cancels.

  \d, \dt            list tables
  \d TABLE           list a table's columns
  \dn                list datasets
  \i FILE            run the statements of a file
  \format FORMAT     print results as table, csv, json or ndjson
  \x [on|off]        print one line per value
  \timing [on|off]   print the time of each statement
  \?                 show this help
  \q                 quit, as Ctrl-D does";

struct Shell {
    client: Client,
    output: Output,
    editor: Editor<Completion, FileHistory>,
    history: Option<PathBuf>,
    /// The lines of a statement that has not ended yet.
    pending: String,
}

/// Runs the shell until the user quits.
pub async fn run(client: Client, output: Output) -> Result<()> {
    // A wrong address or token fails before the first prompt.
    super::output::grid(&client, "select 1").await?;
    println!("Connected to {}. Type \\? for help, and \\q to quit.", client.base());
    let mut shell = Shell::new(client, output)?;
    loop {
        let line = match shell.read_line() {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => {
                shell.pending.clear();
                continue;
            }
            Err(ReadlineError::Eof) => return Ok(()),
            Err(e) => return Err(e).context("cannot read from the terminal"),
        };
        tokio::select! {
            biased;
            // Dropping a request closes its connection, and the gateway then stops the query.
            _ = tokio::signal::ctrl_c() => eprintln!("\nThe query was cancelled. Any changes that it has made stay."),
            next = shell.accept(&line) => match next {
                Ok(Next::Prompt) => continue,
                Ok(Next::Quit) => return Ok(()),
                Err(e) => eprintln!("error: {e:#}"),
            },
        }
        shell.pending.clear();
    }
}

enum Next {
    Prompt,
    Quit,
}

impl Shell {
    fn new(client: Client, output: Output) -> Result<Self> {
        let config =
            Config::builder().max_history_size(MAX_HISTORY_ENTRIES)?.history_ignore_space(true).completion_type(CompletionType::List);
        let mut editor = Editor::with_config(config.build())?;
        editor.set_helper(Some(Completion::new(client.clone())));
        let mut shell = Self { client, output, editor, history: history_path(), pending: String::new() };
        shell.with_history(|editor, path| if path.exists() { editor.load_history(path) } else { Ok(()) });
        Ok(shell)
    }

    fn read_line(&mut self) -> rustyline::Result<String> {
        if let Some(completion) = self.editor.helper_mut() {
            completion.earlier.clone_from(&self.pending);
        }
        let prompt = match self.pending.as_str() {
            "" => "stele> ",
            text if split(text).is_quoted => "    '> ",
            _ => "    -> ",
        };
        tokio::task::block_in_place(|| self.editor.readline(prompt))
    }

    /// Pasted or recalled input may have several lines. The first error discards the rest.
    async fn accept(&mut self, input: &str) -> Result<Next> {
        for line in input.split('\n') {
            let word = line.trim().trim_end_matches(';');
            let is_command = (word.starts_with('\\') && !split(&self.pending).is_quoted)
                || (self.pending.is_empty() && matches!(word, "help" | "quit" | "exit"));
            if !is_command {
                self.add_sql(line).await?;
            } else if matches!(word, "\\q" | "quit" | "exit") {
                return Ok(Next::Quit);
            } else {
                self.remember(line);
                self.command(word).await?;
            }
        }
        Ok(Next::Prompt)
    }

    async fn add_sql(&mut self, line: &str) -> Result<()> {
        let text = format!("{}{line}\n", self.pending);
        let found = split(&text);
        if found.complete.is_empty() && !found.rest.is_empty() {
            self.pending = text;
            return Ok(());
        }
        found.rest.clone_into(&mut self.pending);
        self.remember(text[..text.len() - found.rest.len()].trim_end());
        for statement in found.complete {
            self.query(statement).await?;
        }
        Ok(())
    }

    async fn query(&self, statement: &str) -> Result<()> {
        let began = Instant::now();
        self.output.print(&self.client, statement).await?;
        if self.output.format == Format::Json {
            println!();
        }
        if self.output.timing && self.output.format != Format::Table {
            eprintln!("({})", time(began.elapsed()));
        }
        Ok(())
    }

    async fn command(&mut self, line: &str) -> Result<()> {
        let (name, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        match (name, argument.trim()) {
            ("\\?" | "\\h" | "help", _) => println!("{HELP}"),
            ("\\d" | "\\dt", "") => print!("{}", crate::table::list(&self.client).await?.render("", usize::MAX)),
            ("\\d" | "\\d+", table) if !table.is_empty() => self.query(&format!("describe {table}")).await?,
            ("\\dn", "") => self.query(DATASETS).await?,
            ("\\i", path) if !path.is_empty() => self.run_file(path).await?,
            ("\\x", value) => switch(&mut self.output.expanded, "Expanded output", value)?,
            ("\\timing", value) => switch(&mut self.output.timing, "Timing", value)?,
            ("\\format", value) => {
                let format = Format::from_str(value, true).ok().filter(|format| *format != Format::Parquet);
                self.output.format = format.context("\\format takes table, csv, json or ndjson")?;
            }
            _ => bail!("invalid command '{line}': type \\? for help"),
        }
        Ok(())
    }

    async fn run_file(&self, path: &str) -> Result<()> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read '{path}'"))?;
        let found = split(text.trim_start_matches('\u{feff}'));
        for (number, statement) in (1..).zip(found.all()) {
            self.query(statement).await.with_context(|| format!("statement {number} of '{path}'"))?;
        }
        Ok(())
    }

    fn remember(&mut self, entry: &str) {
        if matches!(self.editor.add_history_entry(entry), Ok(true)) {
            self.with_history(|editor, path| {
                path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
                editor.append_history(path)
            });
        }
    }

    /// After a failure, the history is kept in memory only.
    fn with_history(&mut self, access: impl FnOnce(&mut Editor<Completion, FileHistory>, &PathBuf) -> rustyline::Result<()>) {
        if let Some(path) = &self.history
            && let Err(e) = access(&mut self.editor, path)
        {
            eprintln!("warning: cannot keep the history in '{}': {e}; set STELE_HISTORY to another file, or to off", path.display());
            self.history = None;
        }
    }
}

fn history_path() -> Option<PathBuf> {
    let folder = || variable("XDG_STATE_HOME").or_else(|| Some(format!("{}/.local/state", variable("HOME")?)));
    let path = variable("STELE_HISTORY").or_else(|| Some(format!("{}/stele/sql_history", folder()?))).filter(|path| path != "off");
    // The editor changes the file's permissions, which must not happen to a device such as /dev/null.
    path.map(PathBuf::from).filter(|path| path.is_file() || !path.exists())
}

fn switch(setting: &mut bool, name: &str, value: &str) -> Result<()> {
    *setting = match value {
        "" => !*setting,
        "on" => true,
        "off" => false,
        _ => bail!("expected on or off, not '{value}'"),
    };
    println!("{name} is {}.", if *setting { "on" } else { "off" });
    Ok(())
}
