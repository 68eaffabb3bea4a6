//! The actions: prepared statements and cancellation.

use crate::call::{Call, Messages, command, parse, refuse_transaction, unsupported};
use crate::handle::Handle;
use crate::{reply, statements};
use arrow_flight::sql::{ActionCancelQueryResult, Command, ProstMessageExt};
use arrow_flight::{Action, ActionType, CancelFlightInfoRequest, CancelFlightInfoResult, CancelStatus, Empty, FlightInfo};
use axum::response::Response;
use common::{Error, Result};
use prost::Message;

const CANCEL_FLIGHT_INFO: &str = "CancelFlightInfo";
const ACTIONS: [(&str, &str); 4] = [
    ("CreatePreparedStatement", "Plans a statement, and returns its handle and its schemas"),
    ("ClosePreparedStatement", "Has no effect, because the server keeps no statements"),
    (CANCEL_FLIGHT_INFO, "Cancels a running query"),
    ("CancelQuery", "The older form of CancelFlightInfo"),
];

pub async fn list(_: Call, mut messages: Messages) -> Result<Response> {
    messages.first::<Empty>().await?;
    Ok(reply::all(ACTIONS.map(|(name, description)| ActionType { r#type: name.into(), description: description.into() }).into()))
}

pub async fn perform(call: Call, mut messages: Messages) -> Result<Response> {
    let Action { r#type: name, body } = messages.first().await?;
    let result = if name == CANCEL_FLIGHT_INFO {
        let info = parse::<CancelFlightInfoRequest>(body)?.info.unwrap_or_default();
        Some(CancelFlightInfoResult::new(cancel(&call, &info).await?).encode_to_vec())
    } else if ACTIONS.iter().any(|(known, _)| *known == name) {
        perform_command(&call, command(&body)?).await?
    } else {
        return Err(Error::unimplemented(format!("action '{name}' is not supported: ListActions returns the supported ones")));
    };
    Ok(reply::all(result.into_iter().map(arrow_flight::Result::new).collect()))
}

async fn perform_command(call: &Call, command: Command) -> Result<Option<Vec<u8>>> {
    let result = match command {
        Command::ActionCreatePreparedStatementRequest(request) => {
            refuse_transaction(request.transaction_id.as_ref())?;
            statements::prepare(call, &Handle::of_sql(&request.query)?).await?.as_any()
        }
        Command::ActionClosePreparedStatementRequest(_) => return Ok(None),
        // Both forms of cancellation number their outcomes alike.
        Command::ActionCancelQueryRequest(request) => {
            ActionCancelQueryResult { result: cancel(call, &parse(request.info)?).await?.into() }.as_any()
        }
        other => return Err(unsupported(&other)),
    };
    Ok(Some(result.encode_to_vec()))
}

async fn cancel(call: &Call, info: &FlightInfo) -> Result<CancelStatus> {
    let ticket = info.endpoint.first().and_then(|endpoint| endpoint.ticket.as_ref());
    let ticket = ticket.ok_or_else(|| Error::invalid("the FlightInfo has no ticket: send the one that GetFlightInfo has returned"))?;
    let Command::TicketStatementQuery(query) = command(&ticket.ticket)? else { return Ok(CancelStatus::NotCancellable) };
    let was_running = call.frontend.cancel_tagged(&parse::<Handle>(query.statement_handle)?.tag()).await;
    Ok(if was_running { CancelStatus::Cancelled } else { CancelStatus::NotCancellable })
}
