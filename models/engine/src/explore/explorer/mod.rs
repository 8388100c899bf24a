//! The explorer: a web page for stepping through the states of a model.
//!
//! The HTTP server listens only on localhost. It also serves the playground, and forwards to
//! stateright's explorer.

mod full_search;
mod path;
mod playground;
mod stateright;
pub mod step;

use super::checked::Checked;
use super::erased::AnyModel;
use super::error::Error;
use super::guarded::Guarded;
use crate::explore::display::page;
use crate::search::engine::Limits;
use full_search::FullSearch;
use keepright_platform::outln;
use serde_json::{Value, json};
pub use stateright::STEP_LIST_PATCH;
use stateright::StaterightProxy;
use std::io::Cursor;
use std::net::Ipv4Addr;
use std::thread::{self, Scope};
use tiny_http::{Header, Method, Request, Response, Server};

/// The model that the explorer shows.
type Shown = Guarded<'static, AnyModel>;

/// What the explorer shows first.
#[derive(Clone, Copy)]
pub enum Start<'a> {
    /// The initial state.
    Initial,
    /// The last state of the path with this address, such as `0/3/1`.
    Path(&'a str),
    /// The playground, which replaces our page of the model. The function maps each JSON request of
    /// the playground to its JSON response.
    Playground(&'a (dyn Fn(&str) -> String + Sync)),
}

/// The state that all requests share.
struct Explorer<'a> {
    model: Shown,
    start: Start<'a>,
    full_search: FullSearch,
    stateright: StaterightProxy,
}

/// Serves the explorer on localhost until the process exits.
pub(crate) fn serve(model: AnyModel, port: u16, start: Start<'_>) -> Result<(), Error> {
    let server = listen(port)?;
    // With port 0, the operating system chooses one.
    let port = server.server_addr().to_ip().map_or(port, |it| it.port());
    let model = &*Box::leak(Box::new(model));
    let heading = model.info().heading();
    let fragment = match start {
        Start::Path(address) => format!("#/steps/{address}"),
        Start::Initial | Start::Playground(_) => String::new(),
    };
    let stateright = StaterightProxy::start(Guarded::new(model), heading.clone())
        .map_err(|error| Error::Listen(0, error))?;
    let site = format!("http://localhost:{port}/");
    if matches!(start, Start::Playground(_)) {
        outln!(
            "The playground is at {site} (press Ctrl-C to stop it).\n\
                Stateright's explorer is at {site}stateright and shows {heading}."
        );
    } else {
        outln!(
            "{heading}\n\
                Stateright's explorer is at {site}stateright{fragment}\n\
                Keepright's explorer is at {site}{fragment}\n\
                Press Ctrl-C to stop them."
        );
    }
    let explorer = &Explorer {
        model: Guarded::new(model),
        start,
        full_search: FullSearch::default(),
        stateright,
    };
    thread::scope(|scope| {
        for request in server.incoming_requests() {
            scope.spawn(move || explorer.handle(request, scope));
        }
    });
    Ok(())
}

/// Returns the limits of the explorer's searches, which may use the whole machine.
pub(crate) fn search_limits() -> Limits {
    Limits {
        max_memory: crate::search::memory::limit(),
        ..Limits::none(thread::available_parallelism().map_or(1, usize::from))
    }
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

impl Explorer<'_> {
    fn handle<'s>(&'s self, mut request: Request, scope: &'s Scope<'s, '_>) {
        if let Start::Playground(respond) = self.start
            && let Some(response) = playground::handle(&mut request, respond)
        {
            let _ = request.respond(response);
            return;
        }
        let json = |status, body: Value| response(status, "application/json", &body.to_string());
        let response = match (request.method(), request.url()) {
            (Method::Get, "/") => response(200, "text/html", &page::explorer()),
            (Method::Post, "/.search") => {
                scope.spawn(move || self.full_search.run(&self.model));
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
