//! Certificates from `stele certs create`, and the options that use them.

use super::process::{Finished, stele};
use std::path::PathBuf;
use tempfile::TempDir;

/// A folder with a CA, a cluster certificate and a server certificate for loopback.
pub struct Certificates(TempDir);

impl Certificates {
    /// With a new CA.
    pub fn create() -> Self {
        let created = Self(tempfile::tempdir().unwrap());
        created.renew(&[]);
        created
    }

    /// Replaces both certificates, and keeps the CA.
    pub fn renew(&self, options: &[&str]) {
        Finished::of(stele().args(["certs", "create", "--dir"]).arg(self.0.path()).args(options)).ok();
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Overwrites a file in place, which is not atomic.
    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    /// The options of mutual TLS, for every role.
    pub fn cluster_options(&self) -> Vec<String> {
        self.options(&[("cluster-ca", "ca.crt"), ("cluster-cert", "cluster.crt"), ("cluster-key", "cluster.key")])
    }

    /// The options of TLS on a client port.
    pub fn server_options(&self) -> Vec<String> {
        self.options(&[("tls-cert", "server.crt"), ("tls-key", "server.key")])
    }

    fn options(&self, files: &[(&str, &str)]) -> Vec<String> {
        files.iter().map(|(option, name)| format!("--{option}-file={}", self.path(name).display())).collect()
    }
}
