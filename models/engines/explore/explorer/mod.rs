//! The explorer: a web page for stepping through the states of a model.
//!
//! The HTTP server listens only on localhost. It also forwards to stateright's explorer.

mod full_search;
mod path;
mod playground;
mod stateright;
pub mod step;

use super::checked::Checked;
use super::erased::AnyModel;
use super::error::Error;
use console::outln;
use full_search::FullSearch;
pub use playground::serve_playground;
use serde_json::{Value, json};
pub use stateright::STEP_LIST_PATCH;
use stateright::StaterightProxy;
use std::io::Cursor;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::thread;
use tiny_http::{Header, Method, Request, Response, Server};

/// The state that all requests share.
struct Explorer {
    model: AnyModel,
    full_search: FullSearch,
    stateright: StaterightProxy,
}

/// Serves the explorer on localhost until the process exits.
pub(crate) fn serve(model: AnyModel, port: u16) -> Result<(), Error> {
    let server = listen(port)?;
    let heading = model.info().heading();
    let stateright = StaterightProxy::start(model.clone(), heading.clone())
        .map_err(|error| Error::Listen(0, error))?;
    outln!("{heading}");
    outln!("The explorer is at http://localhost:{port}/ (press Ctrl-C to stop it).");
    outln!("Stateright's explorer is at http://localhost:{port}/stateright");
    let explorer = Arc::new(Explorer {
        model,
        full_search: FullSearch::default(),
        stateright,
    });
    for request in server.incoming_requests() {
        let explorer = Arc::clone(&explorer);
        thread::spawn(move || explorer.handle(request));
    }
    Ok(())
}

fn listen(port: u16) -> Result<Server, Error> {
    Server::http((Ipv4Addr::LOCALHOST, port))
        .map_err(|error| Error::Listen(port, std::io::Error::other(error)))
}

fn response(status: u16, content_type: &str, body: &str) -> Response<Cursor<Vec<u8>>> {
    let header = Header::from_bytes("Content-Type", format!("{content_type}; charset=utf-8"));
    Response::from_data(body)
        .with_status_code(status)
        .with_header(header.expect("the header is ASCII"))
}

impl Explorer {
    fn handle(self: &Arc<Self>, request: Request) {
        let json = |status, body: Value| response(status, "application/json", &body.to_string());
        let response = match (request.method(), request.url()) {
            (Method::Get, "/") => response(200, "text/html", &crate::display::page::explorer()),
            (Method::Post, "/.search") => {
                let explorer = Arc::clone(self);
                thread::spawn(move || explorer.full_search.run(&explorer.model));
                json(200, json!({}))
            }
            (Method::Get, "/.search") => json(200, self.full_search.status(&self.model)),
            (Method::Get, url) if url.starts_with("/.walk/") => {
                match path::describe(&self.model, &url["/.walk/".len()..]) {
                    Some(description) => json(200, description),
                    None => json(404, json!({ "error": "this model has no such path" })),
                }
            }
            (method, url) => {
                // Stateright sends no content type, so the browser infers it.
                let (status, body) = self.stateright.forward(method, url);
                Response::from_data(body).with_status_code(status)
            }
        };
        // An error means that the browser has closed the connection.
        let _ = request.respond(response);
    }
}
