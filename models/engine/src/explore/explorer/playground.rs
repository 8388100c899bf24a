//! The HTTP requests of the playground. The caller supplies the model that responds to the page.

use super::response;
use std::io::{Cursor, Read};
use tiny_http::{Method, Request, Response};

/// The size limit of a request. It allows runs of many thousand steps.
const MAX_REQUEST_BYTES: u64 = 1 << 18;

/// Returns the response to a request of the playground, or `None` for any other request.
pub fn handle(
    request: &mut Request,
    respond: &dyn Fn(&str) -> String,
) -> Option<Response<Cursor<Vec<u8>>>> {
    // A page of another site cannot send this content type without the server's consent, so it
    // cannot start searches.
    let mut headers = request.headers().iter();
    let is_json =
        headers.any(|one| one.field.equiv("Content-Type") && one.value == "application/json");
    let response = match (request.method(), request.url()) {
        (Method::Get, "/") => response(
            200,
            "text/html",
            &crate::explore::display::page::playground(),
        ),
        (Method::Post, "/.playground") if is_json => {
            let mut body = String::new();
            // An incomplete body is invalid JSON, which `respond` reports.
            let _ = request
                .as_reader()
                .take(MAX_REQUEST_BYTES)
                .read_to_string(&mut body);
            response(200, "application/json", &respond(&body))
        }
        _ => return None,
    };
    Some(response)
}
