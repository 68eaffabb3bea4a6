//! Containers, and a minimal HTTP client for their published ports.

use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use testcontainers::bollard::Docker;
use testcontainers::bollard::query_parameters::InspectImageOptions;
use testcontainers::core::{ExecCommand, WaitFor};
use testcontainers::runners::SyncRunner;
use testcontainers::{Container, ContainerRequest, GenericImage, ImageExt};

/// The longest wait. A debug build on a busy machine is slow.
const DEADLINE: Duration = Duration::from_secs(120);
const PORT: u16 = 8080;
/// MinIO's access key and secret key.
const KEY: &str = "stele-test";

static FIXTURES: AtomicU32 = AtomicU32::new(0);

/// The images and the network of one test.
pub struct Fixture {
    stele: GenericImage,
    minio: GenericImage,
    /// The name of the network, and of MinIO's container in it.
    name: String,
}

impl Fixture {
    /// Without a Docker daemon or the images, this reports that `test` is skipped and returns `None`.
    pub fn new(test: &str) -> Option<Self> {
        let name = format!("stele-test-{}-{}", std::process::id(), FIXTURES.fetch_add(1, Ordering::Relaxed));
        match image("STELE_TEST_IMAGE").and_then(|stele| Ok((stele, image("STELE_TEST_MINIO_IMAGE")?))) {
            Ok((stele, minio)) => Some(Self { stele, minio, name }),
            Err(why) => {
                // The test harness would hide `eprintln!`.
                let _ = writeln!(std::io::stderr(), "SKIPPED {test}: {why}");
                None
            }
        }
    }

    /// Starts MinIO with the bucket `stele`.
    pub fn start_minio(&self) -> Container<GenericImage> {
        let image = self.minio.clone().with_entrypoint("sh").with_wait_for(WaitFor::message_on_either_std("API:"));
        image
            .with_cmd(["-c", "mkdir -p /buckets/stele && exec minio server /buckets"])
            .with_env_var("MINIO_ROOT_USER", KEY)
            .with_env_var("MINIO_ROOT_PASSWORD", KEY)
            .with_env_var("MINIO_UPDATE", "off")
            .with_env_var("MINIO_BROWSER", "off")
            .with_network(&self.name)
            .with_container_name(&self.name)
            .with_startup_timeout(DEADLINE)
            .start()
            .unwrap()
    }

    /// The image's default command, with a read-only root and no capabilities.
    pub fn stele(&self) -> ContainerRequest<GenericImage> {
        self.stele.clone().with_readonly_rootfs(true).with_cap_drop("ALL").with_network(&self.name).with_startup_timeout(DEADLINE)
    }

    /// As [`Self::stele`], with MinIO as the object store.
    pub fn stele_on_minio(&self) -> ContainerRequest<GenericImage> {
        self.stele()
            .with_env_var("STELE_STORE", "s3://stele/data")
            .with_env_var("AWS_ENDPOINT", format!("http://{}:9000", self.name))
            .with_env_var("AWS_ALLOW_HTTP", "true")
            .with_env_var("AWS_ACCESS_KEY_ID", KEY)
            .with_env_var("AWS_SECRET_ACCESS_KEY", KEY)
    }
}

/// The image that a variable names, if the daemon has it. Nothing is pulled.
fn image(variable: &str) -> Result<GenericImage, String> {
    let reference = std::env::var(variable).map_err(|_| format!("{variable} is not set"))?;
    let parts = reference.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (name, tag) = parts.unwrap_or_else(|| panic!("{variable} is '{reference}': write it as name:tag"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let docker = Docker::connect_with_defaults().map_err(|e| format!("no Docker daemon: {e}"))?;
        docker.ping().await.map_err(|e| format!("no Docker daemon: {e}"))?;
        docker.inspect_image(&reference, None::<InspectImageOptions>).await.map_err(|e| format!("no image '{reference}': {e}"))?;
        Ok::<_, String>(GenericImage::new(name, tag))
    })
}

/// Polls until `done` returns a value. Panics after [`DEADLINE`].
pub fn wait_for<T>(what: &str, mut done: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = done() {
            return found;
        }
        assert!(began.elapsed() < DEADLINE, "waited {DEADLINE:?} for {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until `/readyz` succeeds. Panics with the container's log if it exits.
pub fn wait_until_ready(stele: &Container<GenericImage>) {
    wait_for("Stele to be ready", || {
        assert!(stele.is_running().unwrap(), "the container has exited:\n{}", stderr(stele));
        request(stele, "/readyz", "text/plain", "").ok().filter(|(status, _)| *status == 200)
    });
}

/// Waits until the container has failed, and returns its stderr.
pub fn exit_message(container: &Container<GenericImage>) -> String {
    let code = wait_for("the container to exit", || container.exit_code().unwrap());
    assert_ne!(code, 0, "{}", stderr(container));
    stderr(container)
}

fn stderr(container: &Container<GenericImage>) -> String {
    String::from_utf8_lossy(&container.stderr_to_vec().unwrap()).into_owned()
}

/// Runs a shell script in the container, and returns its stdout.
pub fn shell(container: &Container<GenericImage>, script: &str) -> String {
    let mut result = container.exec(ExecCommand::new(["sh", "-c", script])).unwrap();
    String::from_utf8(result.stdout_to_vec().unwrap()).unwrap()
}

/// Sends a POST to the published port, or a GET if `body` is empty. Returns the status and the body.
pub fn request(stele: &Container<GenericImage>, path: &str, content_type: &str, body: &str) -> Result<(u16, String), Box<dyn Error>> {
    let mut stream = TcpStream::connect(("127.0.0.1", stele.get_host_port_ipv4(PORT)?))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let (method, length) = (if body.is_empty() { "GET" } else { "POST" }, body.len());
    // HTTP/1.0 has no chunks, and the response ends with the connection.
    let head = format!("{method} {path} HTTP/1.0\r\nHost: localhost\r\nContent-Type: {content_type}\r\nContent-Length: {length}");
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or("the response has no body")?;
    Ok((head.split(' ').nth(1).ok_or("the response has no status")?.parse()?, body.to_owned()))
}
