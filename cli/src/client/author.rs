//! Audit metadata for `system.changes`: the user, message and commit that are sent as headers with each change.

use super::{Client, UrlArgs};
use anyhow::Result;
use clap::Args;
use reqwest::header::{HeaderMap, HeaderValue};
use std::path::Path;
use std::process::{Command, Stdio};

const USER_HEADER: &str = "stele-user";
const MESSAGE_HEADER: &str = "stele-message";
const COMMIT_HEADER: &str = "stele-commit";
/// The maximum characters of a commit's author, subject or hash. A subject may be long, and a gateway rejects 2,000 bytes.
const MAX_HEADER_CHARS: usize = 400;
/// The first that is set names the user.
const USER: [&str; 4] = ["STELE_USER", "USER", "LOGNAME", "USERNAME"];

/// Options of commands whose changes are recorded in `system.changes`.
#[derive(Clone, Debug, Args)]
pub struct ChangeArgs {
    #[command(flatten)]
    url: UrlArgs,
    /// The reason for the change. It is recorded in `system.changes` with the user's name (`STELE_USER`, else `USER`).
    #[arg(long, short, env = "STELE_MESSAGE")]
    message: Option<String>,
}

impl ChangeArgs {
    /// A client whose changes are noted with the message.
    pub fn client(&self) -> Result<Client> {
        Ok(Client::new(&self.url.url)?.with_message(self.message.as_deref()))
    }
}

impl Client {
    /// Sends `message` as the reason for each change.
    pub fn with_message(mut self, message: Option<&str>) -> Self {
        put(&mut self.author, MESSAGE_HEADER, message);
        self
    }

    /// Has changes noted with the commit of the repository that `dir` lies in, if it does; `-dirty` follows where files differ from it.
    pub fn with_commit_of(mut self, dir: &Path) -> Self {
        let mut git = Command::new("git");
        git.arg("-C").arg(dir).args(["describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"]);
        let found = git.stdin(Stdio::null()).stderr(Stdio::null()).output().ok().filter(|o| o.status.success());
        put(&mut self.author, COMMIT_HEADER, found.and_then(|o| String::from_utf8(o.stdout).ok()).as_deref());
        self
    }

    /// Has changes noted as those of a commit and of its author, as far as they are known.
    pub fn on_behalf_of(mut self, author: &str, subject: &str, commit: &str) -> Self {
        for (name, text) in [(USER_HEADER, author), (MESSAGE_HEADER, subject), (COMMIT_HEADER, commit)] {
            put(&mut self.author, name, Some(&text.chars().take(MAX_HEADER_CHARS).collect::<String>()));
        }
        self
    }
}

/// Who has made a commit, if the repository that `dir` lies in has it.
pub fn made_by(dir: &Path, commit: &str) -> Option<String> {
    let commit = commit.trim_end_matches("-dirty");
    if commit.is_empty() || !commit.chars().all(|c| c.is_ascii_hexdigit()) {
        return None;
    }
    let mut git = Command::new("git");
    git.arg("-C").arg(dir).args(["log", "-1", "--format=%an <%ae>", commit, "--"]);
    let found = git.stdin(Stdio::null()).stderr(Stdio::null()).output().ok().filter(|o| o.status.success())?;
    Some(String::from_utf8_lossy(&found.stdout).trim().to_owned()).filter(|author| !author.is_empty())
}

/// The user as the environment names them.
pub(super) fn user() -> HeaderMap {
    let mut author = HeaderMap::new();
    put(&mut author, USER_HEADER, USER.iter().find_map(|name| std::env::var(name).ok().filter(|v| !v.is_empty())).as_deref());
    author
}

/// A header is one line; all else goes as it is.
fn put(author: &mut HeaderMap, name: &'static str, text: Option<&str>) {
    let line: String = text.unwrap_or_default().trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    if let Some(value) = HeaderValue::from_bytes(line.as_bytes()).ok().filter(|v| !v.is_empty()) {
        author.insert(name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_of_several_lines_goes_as_one() {
        let mut author = HeaderMap::new();
        put(&mut author, MESSAGE_HEADER, Some("für Ann:\nas asked\n"));
        put(&mut author, COMMIT_HEADER, Some(" \n"));
        assert_eq!(author[MESSAGE_HEADER].as_bytes(), "für Ann: as asked".as_bytes());
        assert!(!author.contains_key(COMMIT_HEADER));
    }

    #[test]
    fn a_long_message_of_a_commit_is_cut() {
        let client = Client::new("http://localhost:1").unwrap().on_behalf_of("ann", &"ü".repeat(3_000), "c0ffee");
        assert_eq!(client.author[MESSAGE_HEADER].len(), 800);
    }

    #[test]
    fn what_is_no_commit_has_no_author() {
        for no_commit in ["", "-dirty", "v1.0", "--all"] {
            assert_eq!(made_by(Path::new("."), no_commit), None, "{no_commit}");
        }
    }
}
