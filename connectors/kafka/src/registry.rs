//! A client of the Schema Registry's REST API. All calls block, and none is retried.

use common::connection::Address;
use common::value::text::shown;
use connector_api::{Connection, Failure, Result};
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Client, Method, StatusCode, Url, redirect};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::runtime::Handle;

const TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const MAX_REPLY_BYTES: usize = 8 << 20;
/// The schemas that one schema refers to, directly or not.
const MAX_REFERENCES: usize = 256;
/// The registry's codes for a missing subject, version or schema. A 404 without one comes from a proxy or a wrong path.
const NOT_FOUND: RangeInclusive<i64> = 40401..=40403;

/// How a message names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SchemaId {
    Number(u32),
    Guid([u8; 16]),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Guid(bytes) => f.write_str(&common::value::Value::Uuid(*bytes).to_text()),
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct Registered {
    pub schema: String,
    /// `AVRO` if it is absent.
    #[serde(rename = "schemaType")]
    pub kind: Option<String>,
    references: Option<Vec<Reference>>,
    /// Only the entry of a subject has one.
    pub version: Option<i64>,
    /// It begins with `:.context:` outside the default context.
    subject: Option<String>,
    #[serde(rename = "ruleSet")]
    rules: Option<RuleSet>,
}

impl Registered {
    /// The type of a data rule that a reader must run to get the values, such as `ENCRYPT`.
    pub fn read_transform(&self) -> Option<&str> {
        let RuleSet { domain_rules, encoding_rules } = self.rules.as_ref()?;
        let applies = |rule: &&Rule| {
            rule.disabled != Some(true) && rule.kind.as_deref() != Some("CONDITION") && rule.mode.as_deref() != Some("WRITE")
        };
        domain_rules.iter().chain(encoding_rules).flatten().find(applies).map(|rule| rule.r#type.as_deref().unwrap_or("TRANSFORM"))
    }

    /// A subject that this schema refers to. It is in the same context, unless it names one.
    fn qualified(&self, subject: &str) -> String {
        match self.subject.as_deref().and_then(|own| own.strip_prefix(":.")?.split_once(':')) {
            Some((context, _)) if !subject.starts_with(":.") => format!(":.{context}:{subject}"),
            _ => subject.to_owned(),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RuleSet {
    domain_rules: Option<Vec<Rule>>,
    encoding_rules: Option<Vec<Rule>>,
}

#[derive(Deserialize)]
struct Rule {
    kind: Option<String>,
    mode: Option<String>,
    r#type: Option<String>,
    disabled: Option<bool>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Refusal {
    error_code: i64,
    message: String,
}

pub(crate) struct Registry {
    client: Client,
    runtime: Handle,
    /// One for each host. They are tried in order.
    urls: Vec<Url>,
    connection: Connection,
}

impl Registry {
    /// The registry of a Kafka connection, if it has one. It must be called within the async runtime.
    pub fn of(kafka: &Connection) -> Result<Option<Self>> {
        let Some(connection) = kafka.schema_registry.as_deref() else { return Ok(None) };
        let address = &connection.address;
        // A redirect would take the credentials to a host that the project file does not name.
        let mut builder = Client::builder().timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT).redirect(redirect::Policy::none()).no_proxy();
        let tls = connection.tls.clone().unwrap_or_default().client_config().map_err(|failure| failure.context("schema_registry"))?;
        builder = builder.use_preconfigured_tls(tls.as_ref().clone());
        let url = |host: &(String, Option<u16>)| Url::parse(&Address { hosts: vec![host.clone()], ..address.clone() }.to_string());
        let urls = address.hosts.iter().map(url).collect::<Result<_, _>>();
        Ok(Some(Self {
            client: builder.build().map_err(|error| Failure::transient(causes(&error)))?,
            runtime: Handle::current(),
            urls: urls.map_err(|error| Failure::incompatible(error).context("the url of the schema registry"))?,
            connection: connection.clone(),
        }))
    }

    /// Fails unless it answers and accepts the login. The user need not have access to the schema that it asks for.
    pub fn check(&self) -> Result<()> {
        self.send(&["schemas", "ids", "1"], None, None).map(drop)
    }

    /// A number is unique only within a context, which the registry finds by the `subject`. Other naming strategies lack that subject.
    pub fn schema(&self, id: SchemaId, subject: &str) -> Result<Option<Registered>> {
        let path = ["schemas", if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" }, &id.to_string()];
        if matches!(id, SchemaId::Number(_)) {
            // A topic's name has no character that needs escaping.
            let (status, reply) = self.send(&path, Some(&format!("subject={subject}")), None)?;
            if !matches!(status, StatusCode::NOT_FOUND | StatusCode::FORBIDDEN) {
                return self.parse(&path, false, (status, reply));
            }
        }
        self.call(&path, None, None)
    }

    pub fn has_subject(&self, subject: &str) -> Result<bool> {
        Ok(self.call::<IgnoredAny>(&["subjects", subject, "versions", "latest"], None, None)?.is_some())
    }

    /// `version` is a number or `latest`.
    pub fn version(&self, subject: &str, version: &str) -> Result<Option<Registered>> {
        self.call(&["subjects", subject, "versions", version], None, None)
    }

    /// The names and texts of all schemas that one refers to. Each follows those that it refers to itself.
    pub fn references(&self, schema: &Registered) -> Result<Vec<(String, String)>> {
        let mut found = Vec::new();
        self.collect(schema, &mut BTreeSet::new(), &mut found)?;
        Ok(found)
    }

    fn collect(&self, schema: &Registered, seen: &mut BTreeSet<String>, found: &mut Vec<(String, String)>) -> Result<()> {
        for Reference { name, subject, version } in schema.references.iter().flatten() {
            if !seen.insert(name.clone()) {
                continue;
            }
            if seen.len() > MAX_REFERENCES {
                return Err(self.failure(format!("a schema has more than {MAX_REFERENCES} references")));
            }
            let path = ["subjects", &schema.qualified(subject), "versions", &version.to_string()];
            let inner: Option<Registered> = self.call(&path, Some("deleted=true"), None)?;
            let inner =
                inner.ok_or_else(|| self.failure(format!("it lacks version {version} of {:?}, which a schema needs", shown(subject))))?;
            self.collect(&inner, seen, found)?;
            found.push((name.clone(), inner.schema));
        }
        Ok(())
    }

    /// Returns the id of an Avro schema, which it adds to the subject unless it is there.
    pub fn register(&self, subject: &str, schema: &serde_json::Value) -> Result<u32> {
        #[derive(Deserialize)]
        struct Reply {
            id: u32,
        }
        let body = serde_json::json!({"schema": schema.to_string()}).to_string();
        let reply: Option<Reply> = self.call(&["subjects", subject, "versions"], None, Some(&body))?;
        reply.map(|reply| reply.id).ok_or_else(|| self.failure(format!("it does not create the subject {subject}")))
    }

    /// `None` if the registry says that it has no such entry. A request with a body is a POST.
    fn call<T: DeserializeOwned>(&self, path: &[&str], query: Option<&str>, body: Option<&str>) -> Result<Option<T>> {
        self.parse(path, body.is_some(), self.send(path, query, body)?)
    }

    fn parse<T: DeserializeOwned>(&self, path: &[&str], is_post: bool, (status, reply): (StatusCode, Vec<u8>)) -> Result<Option<T>> {
        if status.is_success() {
            return serde_json::from_slice(&reply).map(Some).map_err(|_| self.failure("the reply is not a registry's: check the url"));
        }
        let Refusal { error_code, message } = serde_json::from_slice(&reply).unwrap_or_default();
        match status {
            StatusCode::NOT_FOUND if NOT_FOUND.contains(&error_code) => Ok(None),
            StatusCode::FORBIDDEN => Err(self.failure(format!("{status}: check the user's access to the topic's subjects"))),
            StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY if is_post => Err(Failure::incompatible(format!(
                "the schema registry refuses the schema of {} ({:?}): relax that subject's compatibility and resume, or change `to`",
                path.get(1).unwrap_or(&""),
                shown(&message)
            ))),
            _ => Err(self.failure(format!("it answers {status}"))),
        }
    }

    /// The first reply of a host that works and accepts the login.
    fn send(&self, path: &[&str], query: Option<&str>, body: Option<&str>) -> Result<(StatusCode, Vec<u8>)> {
        let mut outcome = Err("it has no host".to_owned());
        for mut url in self.urls.iter().cloned() {
            if let Ok(mut segments) = url.path_segments_mut() {
                segments.pop_if_empty().extend(path);
            }
            url.set_query(query);
            outcome = self.runtime.block_on(self.request(url, body));
            if outcome.as_ref().is_ok_and(|(status, _)| !status.is_server_error()) {
                break;
            }
        }
        match outcome.map_err(|why| self.failure(why))? {
            (status, _) if status.is_server_error() => Err(self.failure(format!("it answers {status}"))),
            (status @ StatusCode::UNAUTHORIZED, _) => Err(self.failure(format!("{status}: check its user and password"))),
            reply => Ok(reply),
        }
    }

    async fn request(&self, url: Url, body: Option<&str>) -> Result<(StatusCode, Vec<u8>), String> {
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let mut request = self.client.request(method, url).header(ACCEPT, format!("{MEDIA_TYPE}, application/json"));
        request = match (&self.connection.address.user, self.connection.password.as_ref().map(|password| password.expose())) {
            (Some(user), password) => request.basic_auth(user, password),
            (None, Some(token)) => request.bearer_auth(token),
            (None, None) => request,
        };
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, MEDIA_TYPE).body(body.to_owned());
        }
        let (mut response, mut reply) = (request.send().await.map_err(|error| causes(&error.without_url()))?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(|error| causes(&error.without_url()))? {
            reply.extend_from_slice(&chunk);
            if reply.len() > MAX_REPLY_BYTES {
                return Err(format!("its reply has more than {MAX_REPLY_BYTES} bytes"));
            }
        }
        Ok((response.status(), reply))
    }

    pub fn failure(&self, why: impl fmt::Display) -> Failure {
        Failure::transient(why).context(format!("the schema registry {}", self.connection.address))
    }
}

fn causes(error: &reqwest::Error) -> String {
    let chain = std::iter::successors(Some(error as &(dyn Error + 'static)), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
