//! Client credentials: the token of a request comes from `STELE_TOKEN`, `STELE_TOKEN_FILE`, or the login that is saved for its URL.

use super::oauth::{self, Renewal};
use anyhow::{Context, Result, anyhow};
use common::time::SystemClock;
use reqwest::header::HeaderValue;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

/// A saved login.
#[derive(Serialize, Deserialize)]
pub struct Login {
    /// An API token or a JWT.
    pub token: String,
    /// How to get the next JWT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewal: Option<Renewal>,
}

impl Login {
    fn due_renewal(&self) -> Option<&Renewal> {
        self.renewal.as_ref().filter(|renewal| renewal.due_at <= SystemClock::shared().now())
    }
}

/// The credentials file, locked against other writers. A refresh token may be valid only once.
pub struct LoginFile {
    pub path: PathBuf,
    /// By the server's URL.
    pub logins: BTreeMap<String, Login>,
    _lock: File,
}

impl LoginFile {
    pub async fn lock() -> Result<Self> {
        let path = path().context("there is no home folder for the login: set STELE_CREDENTIALS to the path of a file")?;
        let lock_path = path.with_added_extension("lock");
        let lock = tokio::task::spawn_blocking(move || {
            lock_path.parent().map(|folder| DirBuilder::new().recursive(true).mode(0o700).create(folder)).transpose()?;
            File::create(lock_path).and_then(|file| file.lock().map(|()| file))
        });
        let lock = lock.await?.with_context(|| format!("cannot lock '{}'", path.display()))?;
        Ok(Self { path, logins: saved_logins()?, _lock: lock })
    }

    pub fn save(&self) -> Result<()> {
        Ok(::auth::write_private_file(&self.path, &serde_json::to_string_pretty(&self.logins)?)?)
    }
}

/// An environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn path() -> Option<PathBuf> {
    let folder = || variable("XDG_CONFIG_HOME").or_else(|| Some(format!("{}/.config", variable("HOME")?)));
    variable("STELE_CREDENTIALS").or_else(|| Some(format!("{}/stele/credentials.json", folder()?))).map(PathBuf::from)
}

fn saved_logins() -> Result<BTreeMap<String, Login>> {
    let Some(path) = path() else { return Ok(BTreeMap::new()) };
    match fs::read(&path) {
        // The parser's own message can quote a token.
        Ok(json) => serde_json::from_slice(&json)
            .map_err(|e| anyhow!("{}:{} is invalid: delete the file, and log in again", path.display(), e.line())),
        // A service account often has no usable home folder, and needs none for a cluster without authentication.
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::NotADirectory) => Ok(BTreeMap::new()),
        Err(e) => Err(e).with_context(|| format!("cannot read '{}'", path.display())),
    }
}

/// The token that the environment names. The file is read for each request, so that a long command follows its rotation.
pub fn token_from_environment() -> Result<Option<String>> {
    let read = |path| fs::read_to_string(path).context("cannot read the file that STELE_TOKEN_FILE names");
    variable("STELE_TOKEN").map(Ok).or_else(|| variable("STELE_TOKEN_FILE").map(read)).transpose()
}

/// The `Authorization` header for the first token in `text`.
pub fn bearer(text: &str) -> Result<HeaderValue> {
    let header = common::token_text::lines(text)
        .find_map(|(_, line)| line.split_whitespace().next())
        .and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok());
    let mut header = header.context("the token is empty, or has control characters")?;
    header.set_sensitive(true);
    Ok(header)
}

/// The `Authorization` header for the server at `base`, if there is a credential.
pub(super) async fn authorization(base: &str) -> Result<Option<HeaderValue>> {
    if let Some(token) = token_from_environment()? {
        return bearer(&token).map(Some);
    }
    // A script that failed to get a token must not run with the rights of the saved login.
    if ["STELE_TOKEN", "STELE_TOKEN_FILE"].iter().any(|name| std::env::var_os(name).is_some()) {
        return Ok(None);
    }
    let login = match saved_logins()?.remove(base) {
        Some(login) if login.due_renewal().is_some() => Box::pin(renew(base)).await?,
        login => login,
    };
    login.map(|login| bearer(&login.token)).transpose()
}

async fn renew(base: &str) -> Result<Option<Login>> {
    let mut file = LoginFile::lock().await?;
    // Another request may have renewed it during the wait for the lock.
    if let Some(renewal) = file.logins.get(base).and_then(Login::due_renewal) {
        let (token, renewal) = oauth::refresh(renewal).await.context("cannot renew the login: run `stele login`")?;
        file.logins.insert(base.to_owned(), Login { token, renewal });
        file.save()?;
    }
    Ok(file.logins.remove(base))
}
