//! The methods of `arrow.flight.protocol.FlightService`, and the Flight SQL commands that each takes.

use crate::call::{Call, MAX_COMMAND_BYTES, Messages, command, parse, refuse_transaction, unsupported};
use crate::decode::IpcData;
use crate::encode::{self, schema_bytes};
use crate::handle::Handle;
use crate::{actions, ingest, metadata, reply, statements};
use arrow::datatypes::Schema;
use arrow_flight::sql::{Command, DoPutPreparedStatementResult, DoPutUpdateResult, ProstMessageExt, TicketStatementQuery};
use arrow_flight::{FlightData, FlightDescriptor, FlightEndpoint, FlightInfo, HandshakeResponse, PutResult, SchemaResult, Ticket};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use common::{Error, Result};
use futures::stream;
use gateway::frontend::Frontend;
use prost::Message;
use std::sync::Arc;

/// The Flight service, to be mounted behind the access gate.
pub fn routes(frontend: Frontend) -> Router {
    let path = |name: &str| format!("/arrow.flight.protocol.FlightService/{name}");
    Router::new()
        .route(&path("Handshake"), method(handshake))
        .route(&path("GetFlightInfo"), method(get_flight_info))
        .route(&path("GetSchema"), method(get_schema))
        .route(&path("DoGet"), method(do_get))
        .route(&path("DoPut"), method(do_put))
        .route(&path("DoAction"), method(actions::perform))
        .route(&path("ListActions"), method(actions::list))
        .route(&path("{method}"), post(unimplemented))
        .with_state(frontend)
}

fn method<F: Future<Output = Result<Response>> + Send + 'static>(handler: fn(Call, Messages) -> F) -> MethodRouter<Frontend> {
    post(move |State(frontend): State<Frontend>, request: Request| async move {
        match Call::open(frontend, request) {
            Ok((call, messages)) => handler(call, messages).await.unwrap_or_else(|e| reply::failure(&e)),
            Err(e) => reply::failure(&e),
        }
    })
}

async fn unimplemented(request: Request) -> Response {
    reply::failure(&Error::unimplemented(format!("{} is not supported: use GetFlightInfo and DoGet", request.uri().path())))
}

/// With authentication on, the gate has checked the password, and returns it as the token. Clients expect a token in any case.
async fn handshake(call: Call, mut messages: Messages) -> Result<Response> {
    messages.next_within(MAX_COMMAND_BYTES).await?;
    let token = (!call.frontend.is_auth_enforced()).then_some([(AUTHORIZATION, "Bearer anonymous")]);
    Ok((token, reply::all(Vec::<HandshakeResponse>::new())).into_response())
}

/// The statement of a query command.
fn query_of(command: &Command) -> Result<Option<Handle>> {
    Ok(Some(match command {
        Command::CommandStatementQuery(query) => {
            refuse_transaction(query.transaction_id.as_ref())?;
            Handle::of_sql(&query.query)?
        }
        Command::CommandPreparedStatementQuery(query) => parse(query.prepared_statement_handle.clone())?,
        _ => return Ok(None),
    }))
}

async fn get_flight_info(call: Call, mut messages: Messages) -> Result<Response> {
    let descriptor: FlightDescriptor = messages.first().await?;
    let command = command(&descriptor.cmd)?;
    let mut info = FlightInfo::new();
    let (schema, ticket) = match query_of(&command)? {
        None => (metadata::read(&call.frontend, command)?.schema(), Some(Ticket::new(descriptor.cmd.clone()))),
        // DB-API clients send every statement as a query.
        Some(handle) if statements::is_update(&handle) => {
            info.total_records = statements::update(&call, &handle).await?;
            (Arc::new(Schema::empty()), None)
        }
        Some(handle) => statements::plan(&call, handle).await.map(|(schema, handle)| (schema, Some(ticket_of(handle))))?,
    };
    // An endpoint without a location is read through the same connection.
    let endpoint = ticket.into_iter().map(|ticket| FlightEndpoint::new().with_ticket(ticket)).collect();
    Ok(reply::one(FlightInfo { schema: schema_bytes(&schema)?, endpoint, ..info.with_descriptor(descriptor) }))
}

fn ticket_of(handle: Handle) -> Ticket {
    let statement_handle = Handle { execution: rand::random(), ..handle }.to_bytes();
    Ticket::new(TicketStatementQuery { statement_handle }.as_any().encode_to_vec())
}

async fn get_schema(call: Call, mut messages: Messages) -> Result<Response> {
    let command = command(&messages.first::<FlightDescriptor>().await?.cmd)?;
    let schema = match query_of(&command)? {
        None => metadata::read(&call.frontend, command)?.schema(),
        Some(handle) if handle.parameters.is_empty() => statements::describe(&call, &handle).await?.columns,
        Some(handle) => statements::plan(&call, handle).await?.0,
    };
    Ok(reply::one(SchemaResult { schema: schema_bytes(&schema)? }))
}

async fn do_get(call: Call, mut messages: Messages) -> Result<Response> {
    let command = command(&messages.first::<Ticket>().await?.ticket)?;
    if let Command::TicketStatementQuery(ticket) = command {
        return statements::run(&call, &parse(ticket.statement_handle)?).await;
    }
    let batch = metadata::read(&call.frontend, command)?;
    Ok(encode::response(&batch.schema(), stream::iter([Ok(batch)])))
}

async fn do_put(call: Call, mut messages: Messages) -> Result<Response> {
    let FlightData { flight_descriptor, data_header: header, data_body: body, .. } = messages.first().await?;
    let first = IpcData { header, body };
    let record_count = match command(&flight_descriptor.unwrap_or_default().cmd)? {
        Command::CommandPreparedStatementQuery(query) => {
            let bound = statements::bind(parse(query.prepared_statement_handle)?, first, messages).await?;
            return Ok(put_result(&DoPutPreparedStatementResult { prepared_statement_handle: Some(bound.to_bytes()) }));
        }
        Command::CommandStatementIngest(command) => ingest::run(&call, &command, first, messages).await?.cast_signed(),
        Command::CommandStatementUpdate(update) => {
            refuse_transaction(update.transaction_id.as_ref())?;
            statements::update(&call, &Handle::of_sql(&update.query)?).await?
        }
        Command::CommandPreparedStatementUpdate(update) => {
            let bound = statements::bind(parse(update.prepared_statement_handle)?, first, messages).await?;
            statements::update(&call, &bound).await?
        }
        other => return Err(unsupported(&other)),
    };
    Ok(put_result(&DoPutUpdateResult { record_count }))
}

fn put_result(result: &impl Message) -> Response {
    let encoded = result.encode_to_vec();
    // A count of zero encodes to nothing, which Java's client takes for a missing result. This is field 1 with that value.
    reply::one(PutResult { app_metadata: if encoded.is_empty() { vec![0x08, 0] } else { encoded }.into() })
}
