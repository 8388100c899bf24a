//! The HTTP server of the playground. The caller supplies the model that responds to the page.

use super::{listen, response};
use crate::error::Error;
use console::outln;
use std::io::Read;
use std::thread;
use tiny_http::{Method, Request};

/// The size limit of a request. It allows runs of many thousand steps.
const MAX_REQUEST_BYTES: u64 = 1 << 18;

/// Serves the playground on localhost until the process exits. `respond` maps each JSON request of
/// the page to its JSON response. It is called concurrently.
///
/// # Errors
///
/// Fails if it cannot listen on `port`.
pub fn serve_playground(port: u16, respond: &(dyn Fn(&str) -> String + Sync)) -> Result<(), Error> {
    let server = listen(port)?;
    outln!("The playground is at http://localhost:{port}/ (press Ctrl-C to stop it).");
    thread::scope(|scope| {
        for request in server.incoming_requests() {
            scope.spawn(|| handle(request, respond));
        }
    });
    Ok(())
}

fn handle(mut request: Request, respond: &dyn Fn(&str) -> String) {
    // A page of another site cannot send this content type without the server's consent, so it
    // cannot start searches.
    let mut headers = request.headers().iter();
    let is_json =
        headers.any(|one| one.field.equiv("Content-Type") && one.value == "application/json");
    let response = match (request.method(), request.url()) {
        (Method::Get, "/") => response(200, "text/html", &crate::display::page::playground()),
        (Method::Post, "/.playground") if is_json => {
            let mut body = String::new();
            // An incomplete body is invalid JSON, which `respond` reports.
            let _ = request
                .as_reader()
                .take(MAX_REQUEST_BYTES)
                .read_to_string(&mut body);
            response(200, "application/json", &respond(&body))
        }
        _ => response(404, "text/plain", "page not found\n"),
    };
    // An error means that the browser has closed the connection.
    let _ = request.respond(response);
}
