//! OpenID Connect against a real provider: login, renewal, key rotation, outages and invalid tokens.

use super::harness::{Secured, status};
use super::provider::Provider;
use super::shop::{self, USER_ROW};
use crate::support::Finished;
use crate::support::tools::block_on;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Instant;

const WHOAMI: &str = "/v1/auth/whoami";

fn start(provider: &Provider) -> Secured {
    Secured::up_with(&["--oidc-issuer", &provider.issuer, "--oidc-client-id=stele", "--oidc-user-claim=email", "--oidc-admin-group=ops"])
}

/// Makes the CLI renew its saved login, and returns the new token.
fn renew(cluster: &Secured) -> String {
    let path = cluster.dir().join("credentials.json");
    let saved = || serde_json::from_slice::<Value>(&std::fs::read(&path).unwrap()).unwrap();
    let mut logins = saved();
    logins[cluster.url()]["renewal"]["due_at"] = 0.into();
    std::fs::write(&path, logins.to_string()).unwrap();
    assert!(Finished::of(&mut cluster.stele("", &["auth", "whoami"])).ok().contains("ann@example.com"));
    saved()[cluster.url()]["token"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_device_login_survives_the_rotation_of_the_providers_keys() {
    let Some(provider) = Provider::start("a_device_login_survives_the_rotation_of_the_providers_keys") else { return };
    let cluster = start(&provider);
    shop::apply(&cluster.admin());
    let mut login = cluster.stele("", &["login"]).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut messages = BufReader::new(login.stderr.take().unwrap()).lines().map(Result::unwrap);
    let prompt = messages.next().unwrap();
    provider.control("approve", json!({ "code": prompt.split_once("the code ").expect(&prompt).1, "user": "ann" }));
    assert!(login.wait().unwrap().success(), "{:?}", messages.collect::<Vec<_>>());

    let first = cluster.http(&renew(&cluster));
    assert_eq!([status(&first, USER_ROW), status(&first, "/v1/auth/tokens")], [200, 403]);
    provider.control("rotate", json!({ "keep": 1 }));
    let second = cluster.http(&renew(&cluster));
    assert_eq!([&first, &second].map(|http| status(http, USER_ROW)), [200, 200]);
    provider.control("rotate", json!({ "keep": 1 }));
    let third = cluster.http(&renew(&cluster));
    assert_eq!([&first, &second, &third].map(|http| status(http, USER_ROW)), [401, 200, 200]);
}

#[test]
fn invalid_tokens_are_refused_and_key_fetches_are_rate_limited() {
    let Some(provider) = Provider::start("invalid_tokens_are_refused_and_key_fetches_are_rate_limited") else { return };
    provider.control("outage", json!({ "isDown": true }));
    let cluster = start(&provider);
    let whoami = |token: &str| cluster.http(token).try_get(WHOAMI).unwrap();
    let with_claims = |claims| provider.sign(json!({}), claims);
    let (valid, admin) = (with_claims(json!({ "groups": ["admin"] })), with_claims(json!({ "groups": "ops" })));
    assert_eq!(whoami(&valid).0, 503);
    provider.control("outage", json!({ "isDown": false }));
    assert_eq!([&valid, &admin].map(|token| whoami(token).1["admin"].as_bool()), [Some(false), Some(true)]);

    for (token, reason) in [
        (with_claims(json!({ "aud": "other" })), "another audience"),
        (with_claims(json!({ "aud": null })), "'aud'"),
        (with_claims(json!({ "iss": "https://other.example" })), "another issuer"),
        (with_claims(json!({ "exp": 1 })), "expired"),
        (with_claims(json!({ "exp": "never" })), "'exp'"),
        (with_claims(json!({ "nbf": 1_u64 << 40 })), "not valid yet"),
        (with_claims(json!({ "email": "group:ops" })), "'email'"),
        (with_claims(json!({ "email_verified": false })), "not verified"),
        (provider.sign(json!({ "alg": "none" }), json!({})), "algorithm"),
        (provider.sign(json!({ "alg": "HS256" }), json!({})), "algorithm"),
        (format!("{}.{}", admin.rsplit_once('.').unwrap().0, valid.rsplit_once('.').unwrap().1), "signature"),
    ] {
        let (status, problem) = whoami(&token);
        assert!(status == 401 && problem["detail"].as_str().unwrap().contains(reason), "{reason}: {problem}");
    }

    let unknown: Vec<_> = (0..40).map(|kid| provider.sign(json!({ "kid": kid.to_string() }), json!({}))).collect();
    let fetches = || provider.control("fetches", json!({})).as_u64().unwrap();
    let (client, began, before) = (reqwest::Client::new(), Instant::now(), fetches());
    let send = async |token| client.get(cluster.url() + WHOAMI).bearer_auth(token).send().await.unwrap().status();
    assert!(block_on(futures::future::join_all(unknown.iter().map(send))).iter().all(|status| *status == 401));
    assert!(fetches() - before <= began.elapsed().as_secs() / 2 + 1);

    provider.control("outage", json!({ "isDown": true }));
    assert_eq!([whoami(&unknown[0]).0, whoami(&with_claims(json!({}))).0], [503, 200]);
}
