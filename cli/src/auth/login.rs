//! Login and logout: checks a token with the server, and saves it for later commands.

use crate::client::credentials::{Login, LoginFile, bearer, token_from_environment};
use crate::client::{Client, UrlArgs, oauth};
use anyhow::{Context, Result};
use clap::Args;
use gateway::api::CallerInfo;
use reqwest::Method;
use reqwest::header::AUTHORIZATION;
use std::io::IsTerminal;
use std::process::ExitCode;

/// Options of `stele login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Read an API token or a JWT from stdin. This is the default if the server has no OIDC provider.
    #[arg(long)]
    with_token: bool,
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
        Some((issuer, client_id)) if !args.with_token => oauth::device_login(issuer, client_id).await?,
        _ => (read_token().context("cannot read a token from stdin")?.trim().to_owned(), None),
    };
    let caller: CallerInfo = client.json(client.request(Method::POST, &["auth", "login"]).header(AUTHORIZATION, bearer(&token)?)).await?;
    let mut file = LoginFile::lock().await?;
    file.logins.insert(client.base().to_owned(), Login { token, renewal });
    file.save()?;
    println!("logged in to {} as {}; the token is in {}", client.base(), caller.principal.unwrap_or_default(), file.path.display());
    if !matches!(token_from_environment(), Ok(None)) {
        eprintln!("warning: STELE_TOKEN or STELE_TOKEN_FILE is set, and takes precedence over this login");
    }
    Ok(ExitCode::SUCCESS)
}

/// Deletes the saved login of a server.
pub async fn logout(args: UrlArgs) -> Result<ExitCode> {
    let (client, mut file) = (Client::new(&args.url)?, LoginFile::lock().await?);
    if file.logins.remove(client.base()).is_some() {
        file.save()?;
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
        }
    }
    Ok(())
}

/// A quoted parameter of a `WWW-Authenticate` header.
fn parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    challenge.split_once(&format!(" {name}=\""))?.1.split('"').next()
}

/// Reads one line. A terminal does not echo it.
fn read_token() -> std::io::Result<String> {
    if std::io::stdin().is_terminal() {
        eprint!("Token: ");
        return console::Term::stderr().read_secure_line();
    }
    std::io::stdin().lines().next().unwrap_or_else(|| Ok(String::new()))
}
