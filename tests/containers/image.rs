//! The Stele image against MinIO, on a local Docker daemon. `run.sh` builds both images and runs these tests.
//!
//! `STELE_TEST_IMAGE` and `STELE_TEST_MINIO_IMAGE` name the images, as `name:tag`. The MinIO image needs `minio`, `sh` and `mkdir`.

mod support;

use support::{Fixture, exit_message, request, shell, wait_for, wait_until_ready};
use testcontainers::ImageExt;
use testcontainers::runners::SyncRunner;

const TABLE: &str = r#"{"name": "raw.events", "key": [{"id": "int64"}], "columns": {"text": "string"}}"#;
const COUNT: &str = r#"{"query": "select concat('rows=', cast(count(*) as varchar)) as n from raw.events where text = 'kept'"}"#;

#[test]
fn the_default_command_serves_as_non_root_on_a_read_only_root() {
    let Some(fixture) = Fixture::new("the_default_command_serves_as_non_root_on_a_read_only_root") else { return };
    let stele = fixture.stele().start().unwrap();
    wait_until_ready(&stele);
    let (status, body) = request(&stele, "/v1/sql", "application/json", r#"{"query": "select 6 * 7 as n"}"#).unwrap();
    assert!(status == 200 && body.contains("42"), "{status}: {body}");
    assert_eq!(shell(&stele, "stat -c %u:%g /proc/1 /var/lib/stele; id -un"), "65532:65532\n65532:65532\nstele\n");
    // The user owns this folder, so only the read-only root can refuse the write.
    assert!(shell(&stele, "touch /home/stele/file 2>&1").contains("Read-only file system"));
    let tools = "{ git --version && ssh -V && test -s /etc/ssl/certs/ca-certificates.crt; } >/dev/null 2>&1 && echo present";
    assert_eq!(shell(&stele, tools), "present\n");
    stele.stop_with_timeout(Some(60)).unwrap();
    assert_eq!(stele.exit_code().unwrap(), Some(0), "as PID 1, the process must handle SIGTERM");
}

#[test]
fn rows_survive_a_kill_and_a_fresh_container() {
    let Some(fixture) = Fixture::new("rows_survive_a_kill_and_a_fresh_container") else { return };
    let minio = fixture.start_minio();
    let first = fixture.stele_on_minio().start().unwrap();
    wait_until_ready(&first);
    let (status, body) = request(&first, "/v1/tables", "application/json", TABLE).unwrap();
    assert!(status < 300, "{status}: {body}");
    let rows: String = (0..100).map(|id| format!("{{\"id\": {id}, \"text\": \"kept\"}}\n")).collect();
    let (status, body) = request(&first, "/v1/tables/raw.events/ingest", "application/x-ndjson", &rows).unwrap();
    assert_eq!(status, 200, "{body}");
    first.stop_with_timeout(Some(0)).unwrap();
    assert_eq!(shell(&minio, "test -d /buckets/stele/data/cluster/identity && echo stored"), "stored\n");

    // The volume holds the master's state.
    let volumes = vec![first.id().to_owned()];
    let second = fixture.stele_on_minio().with_host_config_modifier(move |config| config.volumes_from = Some(volumes.clone()));
    let second = second.start().unwrap();
    wait_until_ready(&second);
    let answered = || request(&second, "/v1/sql", "application/json", COUNT).ok().filter(|(status, _)| *status == 200);
    let (_, body) = wait_for("the table to be readable", answered);
    assert!(body.contains("rows=100"), "{body}");
}

#[test]
fn a_wrong_bucket_or_credential_ends_the_container_and_is_named() {
    let Some(fixture) = Fixture::new("a_wrong_bucket_or_credential_ends_the_container_and_is_named") else { return };
    let _minio = fixture.start_minio();
    for (variable, value, cause) in [
        ("STELE_STORE", "s3://typo/data", "the bucket of 's3://typo/data' does not exist"),
        ("AWS_ACCESS_KEY_ID", "unknown", "the access key id is unknown"),
        ("AWS_SECRET_ACCESS_KEY", "hunter2-hunter2", "the secret key is wrong"),
    ] {
        let message = exit_message(&fixture.stele_on_minio().with_env_var(variable, value).start().unwrap());
        assert!(message.contains(cause) && !message.contains("hunter2"), "{variable}: {message}");
    }
}
