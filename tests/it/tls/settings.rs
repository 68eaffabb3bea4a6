//! Invalid TLS settings, `stele certs create`, and secrets in the output of commands.

use crate::support::tls::Certificates;
use crate::support::{Finished, stele};
use std::os::unix::fs::PermissionsExt;

fn run(certs: &Certificates, arguments: &str) -> Finished {
    Finished::of(stele().current_dir(certs.path("")).args(arguments.split_whitespace()))
}

#[test]
fn a_role_with_unusable_credentials_does_not_start_and_quotes_no_key() {
    let certs = Certificates::create();
    certs.write("other.crt", &Certificates::create().read("ca.crt"));
    certs.write("large", &"x".repeat(40_000));
    certs.write("short", "abc");
    certs.write("wrong.yaml", "tls_cert_file: a\ncluster_tls_mode: always\nmetrics_token_file: b\n");
    let cluster = |ca: &str, name: &str| format!("--cluster-ca-file={ca} --cluster-cert-file={name}.crt --cluster-key-file={name}.key");
    let key = certs.read("server.key");
    for (options, message) in [
        ("--auth true", "stele certs create"),
        (&format!("--auth true --cluster-tls-mode prefer {}", cluster("ca.crt", "cluster")), "set it to `require`"),
        ("--tls-cert-file server.crt", "tls_key_file is not"),
        ("--tls-cert-file missing --tls-key-file server.key", "tls_cert_file 'missing' cannot be read"),
        ("--tls-cert-file server.key --tls-key-file server.crt", "tls_cert_file has no valid certificate"),
        ("--tls-cert-file server.crt --tls-key-file server.crt", "tls_key_file has no valid private key"),
        ("--tls-cert-file cluster.crt --tls-key-file server.key", "give a matching pair"),
        ("--tls-cert-file large --tls-key-file server.key", "larger than the limit"),
        (&cluster("other.crt", "cluster"), "UnknownIssuer"),
        (&cluster("ca.crt", "server"), "the DNS name 'stele-cluster'"),
        ("--metrics-token-file short", "at least 16"),
        ("--config wrong.yaml", "wrong.yaml:2:1: 'cluster_tls_mode'"),
    ] {
        let exit = run(&certs, &format!("master --listen 127.0.0.1:0 --data-dir data --store bucket {options}"));
        exit.fails_with(&[message]);
        assert!(!exit.err.contains(key.lines().nth(2).unwrap()));
    }
    let mut pasted = stele();
    pasted.current_dir(certs.path("")).args(["up", "--listen", "127.0.0.1:0", "--tls-cert-file", "server.crt"]);
    let exit = Finished::of(pasted.env("STELE_TLS_KEY_FILE", &key));
    exit.fails_with(&["holds PEM text"]);
    assert!(!exit.err.contains("PRIVATE KEY"));
}

#[test]
fn renewal_keeps_the_ca_and_bad_input_changes_nothing() {
    let certs = Certificates::create();
    let (ca, cluster) = (certs.read("ca.crt"), certs.read("cluster.crt"));
    run(&certs, "certs create --dir . --host https://a.example").fails_with(&["without a scheme"]);
    assert_eq!(certs.read("cluster.crt"), cluster);

    certs.write("tls.yaml", &run(&certs, "certs create --dir .").ok());
    assert!(certs.read("ca.crt") == ca && certs.read("cluster.crt") != cluster);
    assert!(run(&certs, "config show gateway --masters a:1 --config tls.yaml").ok().contains("/cluster.key"));
    for key in ["ca.key", "cluster.key", "server.key"] {
        assert_eq!(certs.path(key).metadata().unwrap().permissions().mode() & 0o077, 0);
    }
    certs.write("ca.crt", &Certificates::create().read("ca.crt"));
    run(&certs, "certs create --dir .").fails_with(&["not a pair"]);
}

#[test]
fn config_show_and_help_print_no_secret() {
    let certs = Certificates::create();
    certs.write("token", &"hunter2".repeat(8));
    for arguments in ["config show up", "config show gateway --masters a:1", "gateway --help", "sql --help", "login --help"] {
        let mut command = stele();
        command.args(arguments.split(' ')).env("STELE_WEBHOOK", "https://ann:hunter2@hooks.example/hunter2?key=hunter2");
        command.envs(["STELE_ADMIN_TOKEN_FILE", "STELE_METRICS_TOKEN_FILE"].map(|name| (name, certs.path("token"))));
        let shown = Finished::of(command.env("STELE_TOKEN", "hunter2")).ok();
        assert!(!shown.contains("hunter2"), "{shown}");
        assert_eq!(shown.contains("https://hooks.example/<redacted>"), arguments.starts_with("config"));
    }
}

#[test]
fn an_open_port_beyond_loopback_is_warned_about() {
    let certs = Certificates::create();
    // The store has no cluster, so the master exits before it listens.
    let warnings = |options: &str| run(&certs, &format!("master --data-dir data --store bucket {options}")).err.matches("INSECURE").count();
    assert_eq!(warnings("--listen 127.0.0.1:0"), 0);
    assert_eq!(warnings("--listen 0.0.0.0:0"), 2);
    assert_eq!(warnings(&format!("--listen 0.0.0.0:0 --auth true {}", certs.cluster_options().join(" "))), 0);
}
