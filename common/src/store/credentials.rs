//! Credential sources: their names in logs and errors, and the checks that all providers share.

use super::diagnosis::{Diagnosis, root_cause};
use crate::{Error, Result};
use async_trait::async_trait;
use object_store::CredentialProvider;
use parking_lot::Mutex;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A longer value is not shown in an error, because it may be the content of a key file instead of its path.
const MAX_SHOWN_PATH_BYTES: usize = 200;

/// `object_store` renews credentials at least this long before they expire, so those that it has returned last for as long.
const RENEWAL_MARGIN: Duration = Duration::from_secs(240);
/// How long a request that has valid credentials waits for new ones.
const RENEWAL_WAIT: Duration = Duration::from_millis(500);

/// The names of the sources that this process has logged. There are fewer than 20.
static LOGGED: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// Where a client gets its credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Source {
    pub(super) name: &'static str,
    /// What to do if the credentials are wrong, or cannot be fetched.
    pub(super) remedy: &'static str,
    /// Whether a server issues the credentials.
    pub(super) is_fetched: bool,
}

impl Source {
    /// Credentials that are part of the configuration.
    pub(super) const fn configured(name: &'static str, remedy: &'static str) -> Self {
        Self { name, remedy, is_fetched: false }
    }

    /// Credentials that a server issues and that expire.
    pub(super) const fn fetched(name: &'static str, remedy: &'static str) -> Self {
        Self { name, remedy, is_fetched: true }
    }

    /// Logs the source, unless this process has already done so.
    pub(super) fn log_once(self, url: &str) {
        let mut logged = LOGGED.lock();
        if !logged.contains(&self.name) {
            logged.push(self.name);
            tracing::info!(store = url, credentials = self.name, "opened the object store");
        }
    }

    /// Wraps a provider, so that its failures name this source and do not look like a failure of the store.
    pub(super) fn diagnosed<T: Debug + Send + Sync + 'static>(self, inner: &Provider<T>) -> Provider<T> {
        Arc::new(DiagnosedProvider { inner: Arc::clone(inner), source: self, last: Arc::default() })
    }
}

#[derive(Debug)]
struct DiagnosedProvider<T> {
    inner: Provider<T>,
    source: Source,
    last: Arc<Mutex<Option<Issued<T>>>>,
}

/// The credentials that a provider has returned last.
#[derive(Debug)]
struct Issued<T> {
    credential: Arc<T>,
    at: Instant,
    /// Whether a slow renewal goes on in the background.
    is_renewing: bool,
}

impl<T: Debug + Send + Sync + 'static> DiagnosedProvider<T> {
    /// An early renewal that fails or hangs holds up no request while the old credentials are valid.
    async fn renewed_or_valid(&self) -> object_store::Result<Arc<T>> {
        let (inner, last) = (self.inner.clone(), self.last.clone());
        let mut renewal = Box::pin(async move {
            let renewed = inner.get_credential().await;
            match &renewed {
                Ok(credential) => *last.lock() = Some(Issued { credential: credential.clone(), at: Instant::now(), is_renewing: false }),
                Err(_) => last.lock().iter_mut().for_each(|issued| issued.is_renewing = false),
            }
            renewed
        });
        let valid = |issued: &Issued<T>| (issued.at.elapsed() < RENEWAL_MARGIN).then(|| (issued.credential.clone(), issued.is_renewing));
        let known = self.last.lock().as_ref().and_then(valid);
        let old = match known {
            None => return renewal.await,
            Some((old, true)) => return Ok(old),
            Some((old, false)) => old,
        };
        match timeout(RENEWAL_WAIT, &mut renewal).await {
            Ok(Ok(renewed)) => return Ok(renewed),
            Ok(Err(_)) => {}
            Err(_) => {
                self.last.lock().iter_mut().for_each(|issued| issued.is_renewing = true);
                tokio::spawn(renewal);
            }
        }
        tracing::warn!(credentials = self.source.name, "cannot renew the credentials yet; using the old ones");
        Ok(old)
    }
}

#[async_trait]
impl<T: Debug + Send + Sync + 'static> CredentialProvider for DiagnosedProvider<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        self.renewed_or_valid().await.map_err(|e| {
            let message = format!("cannot get credentials from {} ({}): {}", self.source.name, root_cause(&e), self.source.remedy);
            object_store::Error::Generic { store: "credentials", source: Box::new(Diagnosis { message, rejected: true }) }
        })
    }
}

/// Whether a group of variables that only work together is set.
///
/// # Errors
/// `InvalidArgument` if only some are set, or if one is empty or contains a line break.
pub(super) fn is_complete(group: &[(&str, Option<String>)]) -> Result<bool> {
    let Some((present, _)) = group.iter().find(|(_, value)| value.is_some()) else { return Ok(false) };
    for (name, value) in group {
        let problem = match value {
            None => format!("{present} is set, but {name} is not: set both, or unset {present}"),
            Some(value) if value.is_empty() => format!("{name} is empty: give it a value, or unset it"),
            Some(value) if value.contains(['\n', '\r']) => format!("{name} contains a line break: remove it"),
            Some(_) => continue,
        };
        return Err(Error::invalid(problem));
    }
    Ok(true)
}

/// Like [`is_complete`], for a group that `object_store` skips if it is incomplete. Such a group only causes a warning, because its
/// variables may be meant for another program.
///
/// # Errors
/// `InvalidArgument` if all are set, and one is empty or contains a line break.
pub(super) fn is_selected(group: &[(&str, Option<String>)]) -> Result<bool> {
    let Some((missing, _)) = group.iter().find(|(_, value)| value.is_none()) else { return is_complete(group) };
    if let Some((present, _)) = group.iter().find(|(_, value)| value.is_some()) {
        tracing::warn!("{present} is set, but {missing} is not, so this credential source is skipped: set both, or unset {present}");
    }
    Ok(false)
}

/// Checks that the file that a variable names can be opened. An unset variable passes.
///
/// # Errors
/// `InvalidArgument`, naming the variable.
pub(super) fn check_file(variable: &str, path: Option<&str>) -> Result<()> {
    let Some(path) = path else { return Ok(()) };
    let Err(e) = std::fs::File::open(path) else { return Ok(()) };
    let may_be_secret = path.len() > MAX_SHOWN_PATH_BYTES || path.contains(['{', '\n']);
    let file = if may_be_secret { "the file".to_owned() } else { format!("'{path}'") };
    Err(Error::invalid(format!("cannot open {file}, which {variable} names: {e}: set it to the path of a readable file")))
}

/// Whether a boolean setting is true, as `object_store` reads it.
pub(super) fn is_true(value: Option<String>) -> bool {
    value.is_some_and(|value| matches!(value.to_ascii_lowercase().as_str(), "1" | "true" | "on" | "yes" | "y"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Issues one credential, and then fails slowly.
    #[derive(Debug)]
    struct Failing(Mutex<Option<Arc<u8>>>);

    #[async_trait]
    impl CredentialProvider for Failing {
        type Credential = u8;

        async fn get_credential(&self) -> object_store::Result<Arc<u8>> {
            tokio::time::sleep(Duration::from_secs(10)).await;
            self.0.lock().take().ok_or_else(|| object_store::Error::Generic { store: "test", source: "down".into() })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn valid_credentials_outlast_a_failed_renewal() {
        let provider =
            Source::fetched("an agent", "start it").diagnosed(&(Arc::new(Failing(Mutex::new(Some(Arc::new(7))))) as Provider<u8>));
        provider.get_credential().await.unwrap();
        for _ in 0..3 {
            assert_eq!(*timeout(2 * RENEWAL_WAIT, provider.get_credential()).await.unwrap().unwrap(), 7);
            tokio::time::sleep(RENEWAL_MARGIN / 3).await;
        }
        assert!(provider.get_credential().await.is_err());
    }

    #[test]
    fn a_group_is_set_completely_or_not_at_all() {
        let group = |a: Option<&str>, b: Option<&str>| is_complete(&[("A", a.map(str::to_owned)), ("B", b.map(str::to_owned))]);
        assert_eq!((group(None, None), group(Some("a"), Some("b"))), (Ok(false), Ok(true)));
        assert!(group(None, Some("b")).unwrap_err().message.starts_with("B is set, but A is not"));
        assert!(group(Some("a"), Some("")).unwrap_err().message.starts_with("B is empty"));
        assert_eq!(group(Some("a"), Some("secret\n")).unwrap_err().message, "B contains a line break: remove it");
    }

    #[test]
    fn a_key_in_place_of_a_path_is_not_shown() {
        assert!(check_file("FILE", Some("/no/such/file")).unwrap_err().message.contains("'/no/such/file', which FILE names"));
        assert!(!check_file("FILE", Some(r#"{"private_key": "hunter2"}"#)).unwrap_err().message.contains("hunter2"));
    }
}
