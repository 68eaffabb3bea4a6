//! Server-side encryption: the configured key is named in the puts that a recording store receives.

use crate::support::{Bucket, Finished, serve, stele};
use axum::http::{HeaderMap, Method, StatusCode};
use std::sync::mpsc;

const GCS_KEY: &str = "projects/p/locations/eu/keyRings/r/cryptoKeys/k";

fn s3(endpoint: &str) -> Bucket {
    Bucket::s3(endpoint, "encrypted")
}

fn gcs(endpoint: &str) -> Bucket {
    let key =
        serde_json::json!({"gcs_base_url": endpoint, "disable_oauth": true, "client_email": "", "private_key": "", "private_key_id": ""});
    let env = vec![("GOOGLE_SERVICE_ACCOUNT_KEY".into(), key.to_string()), ("GOOGLE_ALLOW_HTTP".into(), "true".into())];
    Bucket { url: "gs://encrypted/cluster".into(), env }
}

/// Starts a master on a store that denies every put. Returns the master's exit, and the headers of its puts.
fn puts(bucket: fn(&str) -> Bucket, variables: &[(&str, &str)]) -> (Finished, Vec<HeaderMap>) {
    let (sender, received) = mpsc::channel();
    let (address, _server) = serve(axum::Router::new().fallback(move |method: Method, headers: HeaderMap| async move {
        if method != Method::PUT {
            return StatusCode::NOT_FOUND;
        }
        sender.send(headers).unwrap();
        StatusCode::FORBIDDEN
    }));
    let (bucket, dir, mut command) = (bucket(&format!("http://{address}")), tempfile::tempdir().unwrap(), stele());
    command.args(["master", "--listen", "127.0.0.1:0", "--store", &bucket.url, "--data-dir"]).arg(dir.path());
    (Finished::of(command.envs(bucket.env).envs(variables.iter().copied())), received.try_iter().collect())
}

#[test]
fn puts_name_the_kms_key() {
    let (_, to_s3) = puts(s3, &[("AWS_SSE_KMS_KEY_ID", "alias/stele"), ("AWS_SSE_BUCKET_KEY_ENABLED", "true")]);
    for (suffix, value) in [("", "aws:kms"), ("-aws-kms-key-id", "alias/stele"), ("-bucket-key-enabled", "true")] {
        assert_eq!(to_s3[0][format!("x-amz-server-side-encryption{suffix}")], value);
    }
    assert_eq!(puts(gcs, &[("GOOGLE_KMS_KEY_NAME", GCS_KEY)]).1[0]["x-goog-encryption-kms-key-name"], GCS_KEY);
}

#[test]
fn invalid_encryption_settings_stop_the_role_before_it_writes() {
    for ((exit, sent), advice) in [
        (puts(s3, &[("AWS_SERVER_SIDE_ENCRYPTION", "kms")]), "use one of AES256"),
        (puts(s3, &[("AWS_SERVER_SIDE_ENCRYPTION", "AES256"), ("AWS_SSE_KMS_KEY_ID", "k")]), "set it to aws:kms"),
        (puts(gcs, &[("GOOGLE_KMS_KEY_NAME", "k")]), "write projects/"),
    ] {
        exit.fails_with(&[advice]);
        assert!(sent.is_empty());
    }
}
