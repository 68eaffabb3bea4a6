//! A wrong bucket, credential or endpoint ends a role with a message that names the cause. Fetched credentials are renewed.

use crate::support::writers::{Writers, check, create_table};
use crate::support::{Bucket, Finished, Many, Minio, OpenBucket, skipped, stele, wait_for};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// No message may contain this.
const SECRET: &str = "hunter2-hunter2";
/// The longest acceptable error message.
const MAX_MESSAGE_BYTES: usize = 500;

fn with(mut bucket: Bucket, name: &str, value: &str) -> Bucket {
    // A later value replaces an earlier one.
    bucket.env.push((name.into(), value.into()));
    bucket
}

/// Checks that a master and a tablet server both exit, and that their last line is short and contains `words`.
#[track_caller]
fn assert_roles_exit(bucket: &Bucket, words: &[&str]) {
    for role in [["master"].as_slice(), &["tabletserver", "--masters", "127.0.0.1:1"]] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = stele();
        command.args(role).args(["--listen", "127.0.0.1:0", "--store", &bucket.url, "--data-dir"]).arg(dir.path());
        let ended = Finished::of(command.env_remove("AWS_SESSION_TOKEN").envs(bucket.env.clone()));
        ended.fails_with(words);
        assert!(ended.err.lines().last().unwrap().len() <= MAX_MESSAGE_BYTES && !ended.err.contains(SECRET), "{}", ended.err);
    }
}

#[test]
fn roles_name_a_wrong_bucket_credential_or_endpoint() {
    let minio = match Minio::start() {
        Ok(minio) => minio,
        Err(why) => return skipped("roles_name_a_wrong_bucket_credential_or_endpoint", &why),
    };
    let bucket = || minio.bucket_at(minio.address());
    assert_roles_exit(&Bucket { url: "s3://typo/cluster".into(), ..bucket() }, &["the bucket of 's3://typo/cluster' does not exist"]);
    for (name, value, words) in [
        ("AWS_SECRET_ACCESS_KEY", SECRET, ["the secret key is wrong", "AWS_SECRET_ACCESS_KEY"]),
        ("AWS_ACCESS_KEY_ID", "unknown", ["the access key id is unknown", "AWS_ACCESS_KEY_ID"]),
        ("AWS_SESSION_TOKEN", SECRET, ["the session token is expired or invalid", "AWS_SESSION_TOKEN"]),
        ("AWS_SKIP_SIGNATURE", "true", ["is denied", "grant permission"]),
        ("AWS_ALLOW_HTTP", "false", ["has no TLS", "AWS_ALLOW_HTTP=true"]),
        ("AWS_ENDPOINT", "127.0.0.1:1", ["is not a URL", "AWS_ENDPOINT"]),
    ] {
        assert_roles_exit(&with(bucket(), name, value), &words);
    }
}

/// The access key ids that the store has seen.
type SeenKeys = Arc<Mutex<BTreeSet<String>>>;

/// Answers as the EKS Pod Identity agent at `/credentials`: `token-N` gets `key-N`. Other requests must be signed with such a key.
fn pod_identity(request: &Parts, seen: &SeenKeys) -> Option<Response> {
    let authorization = request.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let refused = || Some(StatusCode::FORBIDDEN.into_response());
    if request.uri.path() == "/credentials" {
        let Some(number) = authorization.strip_prefix("token-") else { return refused() };
        // The key has already expired, so the client renews it for each request and the test need not wait.
        let key = serde_json::json!({
            "AccessKeyId": format!("key-{number}"), "SecretAccessKey": SECRET, "Token": SECRET, "Expiration": "2000-01-01T00:00:00Z",
        });
        return Some(key.to_string().into_response());
    }
    let Some((key, _)) = authorization.split_once("Credential=").and_then(|(_, scope)| scope.split_once('/')) else { return refused() };
    seen.lock().unwrap().insert(key.to_owned());
    None
}

/// Replaces the file atomically, as the kubelet does.
fn write_token(file: &Path, token: &str) {
    let new = file.with_extension("new");
    std::fs::write(&new, token).unwrap();
    std::fs::rename(new, file).unwrap();
}

#[test]
fn pod_identity_credentials_are_renewed_and_their_source_is_logged_once() {
    const TEST: &str = "pod_identity_credentials_are_renewed_and_their_source_is_logged_once";
    if std::env::vars_os().any(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
        return skipped(TEST, "the caller's AWS_… variables could override the test's");
    }
    let seen = SeenKeys::default();
    let recorded = seen.clone();
    let Some(server) = OpenBucket::start(TEST, move |request| pod_identity(request, &recorded)) else { return };
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("token");
    let mut bucket = Bucket::s3(&server.endpoint(), OpenBucket::NAME);
    bucket.env.retain(|(name, _)| !name.contains("ACCESS_KEY"));
    bucket = with(bucket, "AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/credentials", server.endpoint()));
    // A client that fell back to instance metadata would still stay on loopback.
    bucket = with(bucket, "AWS_METADATA_ENDPOINT", "http://127.0.0.1:1");
    bucket = with(bucket, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.to_str().unwrap());
    write_token(&token, SECRET);
    assert_roles_exit(&bucket, &["cannot get credentials from EKS Pod Identity", "403"]);

    write_token(&token, "token-1");
    let cluster = Many::start_on(bucket, 1, 1);
    create_table(&cluster.http());
    let writers = Writers::start(&cluster.url());
    writers.wait_for_more(100);
    assert_eq!(Vec::from_iter(seen.lock().unwrap().clone()), ["key-1"]);
    write_token(&token, "token-2");
    wait_for("a request with the new key", || seen.lock().unwrap().contains("key-2").then_some(()));
    writers.wait_for_more(100);
    let acknowledged = writers.stop();
    check(&cluster.http(), &acknowledged);
    for name in ["master0.log", "server0.log"] {
        let log = std::fs::read_to_string(cluster.server_folder(0).with_file_name(name)).unwrap();
        assert!(log.matches("EKS Pod Identity").count() == 1 && !log.contains(SECRET), "{name}:\n{log}");
    }
}
