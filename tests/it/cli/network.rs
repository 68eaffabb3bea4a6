//! Network behaviour of the CLI: redirects, TLS, and a git remote that does not respond.

use crate::support::{DEADLINE, Finished, stele};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread::JoinHandle;

/// Answers the first request on a new listener with `response`; returns the listener's address.
fn answer_once(response: &'static str) -> (String, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = move || {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        stream.fill_buf().unwrap();
        stream.get_mut().write_all(response.as_bytes()).unwrap();
    };
    (address, std::thread::spawn(serve))
}

#[test]
fn a_redirect_does_not_turn_a_write_into_a_read() {
    let (address, server) = answer_once("HTTP/1.1 303 See Other\r\nlocation: /login\r\ncontent-length: 0\r\n\r\n");
    Finished::of(stele().args(["table", "delete", "raw.t", "--url", &format!("http://{address}")])).fails_with(&["redirects to /login"]);
    server.join().unwrap();
}

#[test]
fn an_https_url_is_reached_with_tls() {
    let (address, server) = answer_once("HTTP/1.1 400 Bad Request\r\n\r\n");
    let finished = Finished::of(stele().args(["table", "list", "--url", &format!("https://{address}")]));
    finished.fails_with(&["TLS connection failed", "--ca-file"]);
    assert!(!finished.err.contains("stele up"), "{}", finished.err);
    server.join().unwrap();
}

#[test]
fn sync_gives_up_on_a_silent_remote_and_ends_the_helpers_of_git() {
    if !crate::support::tools::has("git", "sync_gives_up_on_a_silent_remote_and_ends_the_helpers_of_git") {
        return;
    }
    let remote = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = remote.local_addr().unwrap();
    let (url, repository) = (format!("http://{address}"), format!("http://{address}/project.git"));
    let arguments = ["derived", "sync", "--once", "--git-timeout", "2", "--git", &repository, "--url", &url];
    Finished::of(stele().args(arguments).env("no_proxy", "*")).fails_with(&["git clone", "--git-timeout"]);
    // On a busy machine git may not have connected yet. If it has, its helper must have closed the connection.
    remote.set_nonblocking(true).unwrap();
    if let Ok((mut connection, _)) = remote.accept() {
        connection.set_read_timeout(Some(DEADLINE)).unwrap();
        connection.read_to_end(&mut Vec::new()).unwrap();
    }
}
