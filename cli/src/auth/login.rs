//! Login and logout: checks a token with the server, and saves it for later commands.

use crate::client::credentials::{Login, LoginFile, bearer, token_from_environment};
use crate::client::oauth::{self, FlowArgs, Provider, Renewal};
use crate::client::{Client, UrlArgs};
use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use gateway::api::CallerInfo;
use reqwest::Method;
use reqwest::header::AUTHORIZATION;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

/// How long a login waits for a token on a redirected stdin before it turns to the provider. A later token still wins.
const PIPE_HEAD_START: Duration = Duration::from_millis(500);
/// Linux drops the rest of a longer line that is pasted into a terminal.
const MAX_TERMINAL_LINE_BYTES: usize = 4095;

/// Options of `stele login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Read an API token or a JWT from stdin. This is the default if the server has no OIDC provider, or if a token is piped in.
    #[arg(long)]
    with_token: bool,
    #[command(flatten)]
    flow: FlowArgs,
    #[command(flatten)]
    url: UrlArgs,
}

/// Logs in with the server's OIDC provider, or with a token.
pub async fn login(args: LoginArgs) -> Result<ExitCode> {
    let client = Client::new(&args.url.url)?;
    let Some(challenge) = client.challenge().await? else {
        println!("{} needs no login", client.base());
        return Ok(ExitCode::SUCCESS);
    };
    if ::auth::oidc::secure_url(client.base()).is_err() {
        eprintln!("warning: the token is sent unencrypted: use an https:// URL");
    }
    let (token, renewal) = match parameter(&challenge, "issuer").zip(parameter(&challenge, "client_id")) {
        Some((issuer, client_id)) if !args.with_token => {
            let relay = parameter(&challenge, "relay").map(|_| format!("{}/v1/auth/oidc", client.base()));
            single_sign_on(&Provider { issuer, client_id, scope: parameter(&challenge, "scope"), relay }, &args.flow).await?
        }
        _ => {
            ensure!(!args.flow.browser, "--browser needs single sign-on, and {} has no oidc_client_id: log in with a token", client.base());
            (read_token()?, None)
        }
    };
    let (has_renewal, login) = (renewal.is_some(), Login { token: token.trim().to_owned(), renewal });
    let caller = match check(&client, &login.token).await {
        Ok(caller) => caller,
        Err(e) => {
            revoke(&login, "refused").await;
            return Err(e);
        }
    };
    let mut file = LoginFile::lock().await?;
    let replaced = file.logins.insert(client.base().to_owned(), login);
    file.save()?;
    println!("logged in to {} as {}; the token is in {}", client.base(), caller.principal.unwrap_or_default(), file.path.display());
    drop(file);
    for warning in &caller.warnings {
        eprintln!("warning: {warning}");
    }
    if !matches!(token_from_environment(), Ok(None)) {
        eprintln!("warning: STELE_TOKEN or STELE_TOKEN_FILE is set, and takes precedence over this login");
    }
    // A provider may revoke all refresh tokens of a session together, which would include a new one.
    if let Some(replaced) = replaced.filter(|_| !has_renewal) {
        revoke(&replaced, "old").await;
    }
    Ok(ExitCode::SUCCESS)
}

/// Logs in at the provider, unless a token is piped in. A pipe may stay open and silent, so the two run side by side.
async fn single_sign_on(provider: &Provider<'_>, flow: &FlowArgs) -> Result<(String, Option<Renewal>)> {
    let at_provider = async {
        if !std::io::stdin().is_terminal() {
            tokio::time::sleep(PIPE_HEAD_START).await;
        }
        oauth::login(provider, flow).await.map_err(|e| anyhow!("{e:#}; to log in without the provider, run `stele login --with-token`"))
    };
    tokio::select! {
        biased;
        token = piped_token(), if !flow.browser => Ok((token, None)),
        outcome = at_provider => outcome,
    }
}

/// Asks the server whether it accepts a token.
async fn check(client: &Client, token: &str) -> Result<CallerInfo> {
    client.json(client.request(Method::POST, &["auth", "login"]).header(AUTHORIZATION, bearer(token)?)).await
}

/// `which` describes the login in a warning.
async fn revoke(login: &Login, which: &str) {
    if let Some(renewal) = &login.renewal
        && let Err(e) = renewal.revoke(&login.token).await
    {
        eprintln!("warning: the {which} login's refresh token is deleted but not revoked, so end its session at the provider: {e:#}");
    }
}

/// Deletes the saved login of a server, and revokes its refresh token.
pub async fn logout(args: UrlArgs) -> Result<ExitCode> {
    let (client, mut file) = (Client::new(&args.url)?, LoginFile::lock().await?);
    if let Some(login) = file.logins.remove(client.base()) {
        file.save()?;
        drop(file);
        revoke(&login, "old").await;
        println!("logged out of {}", client.base());
    } else {
        println!("no login is saved for {}", client.base());
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn whoami(client: &Client, as_json: bool) -> Result<()> {
    let caller: CallerInfo = client.get(&["auth", "whoami"]).await?;
    let listed = |names: &[String]| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    match &caller.principal {
        _ if as_json => println!("{}", serde_json::to_string_pretty(&caller)?),
        None => println!("{} has authentication off: every client has all rights", client.base()),
        Some(principal) => {
            println!("principal   {principal}");
            println!("roles       {}", listed(&caller.roles));
            println!("groups      {}", listed(&caller.groups));
            println!("credential  {}", caller.credential.as_deref().unwrap_or_default());
            println!("expires     {}", caller.expires_at.as_deref().unwrap_or("never"));
            for warning in &caller.warnings {
                println!("warning     {warning}");
            }
        }
    }
    Ok(())
}

/// A quoted parameter of a `WWW-Authenticate` header.
fn parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    challenge.split_once(&format!(" {name}=\""))?.1.split('"').next()
}

/// Reads a token that a user types or pastes, without an echo, or else the first line of stdin that is not blank.
fn read_token() -> Result<String> {
    if !std::io::stdin().is_terminal() {
        let line = std::io::stdin().lines().find(|line| !line.as_ref().is_ok_and(|line| line.trim().is_empty()));
        return line.unwrap_or_else(|| Ok(String::new())).context("cannot read a token from stdin");
    }
    eprint!("Token: ");
    let line = console::Term::stderr().read_secure_line().context("cannot read a token from the terminal")?;
    ensure!(line.len() < MAX_TERMINAL_LINE_BYTES, "the terminal has cut the token off: run `stele login --with-token < FILE`");
    Ok(line)
}

/// Waits for a token on a redirected stdin, and forever if none comes.
async fn piped_token() -> String {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    if !std::io::stdin().is_terminal() {
        // Not a task of the runtime, whose shutdown would wait for the end of a pipe that stays open.
        std::thread::spawn(move || sender.send(read_token().unwrap_or_default()));
    } else {
        drop(sender);
    }
    match receiver.await {
        Ok(token) if !token.is_empty() => token,
        _ => std::future::pending().await,
    }
}
