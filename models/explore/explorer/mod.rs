//! The explorer: a page in the browser on which one walks through the states of a model.
//!
//! What it must never do: listen anywhere but on localhost.

mod hunt;
mod stateright;
mod walk;

use super::checked::{About, Checked};
use super::erased::AnyModel;
use console::outln;
use hunt::Hunt;
use serde_json::json;
pub use stateright::STEPS;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::thread;
use tiny_http::{Header, Method, Request, Response, Server};

/// The page, with all that it needs.
const PAGE: &str = include_str!("page.html");

/// What every request may need.
struct Served {
    model: AnyModel,
    hunt: Hunt,
    inner: stateright::Inner,
}

/// Serves the explorer on localhost until the program is ended.
pub fn serve(model: impl Checked + Send + 'static, port: u16) -> Result<(), String> {
    let server = Server::http((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
        format!("cannot listen on localhost:{port}: {error}; choose another one with --port")
    })?;
    let name = heading(&model);
    let model = AnyModel::of(model).keep_idle_steps();
    let inner = stateright::Inner::start(model.clone(), name.clone())?;
    outln!("{name}");
    outln!("The explorer is at http://localhost:{port}/ (Control-C ends it).");
    outln!("Stateright's own is at http://localhost:{port}/stateright");
    let served = Arc::new(Served {
        model,
        hunt: Hunt::default(),
        inner,
    });
    for request in server.incoming_requests() {
        let served = Arc::clone(&served);
        thread::spawn(move || served.answer(request));
    }
    Ok(())
}

impl Served {
    fn answer(self: &Arc<Self>, request: Request) {
        let path = request.url().to_owned();
        let (status, kind, body) = match (request.method(), path.as_str()) {
            (Method::Get, "/") => (200, "text/html", PAGE.as_bytes().to_vec()),
            (Method::Post, "/.hunt") => {
                let hunted = Arc::clone(self);
                thread::spawn(move || hunted.hunt.begin(&hunted.model));
                (200, "application/json", b"{}".to_vec())
            }
            (Method::Get, "/.hunt") => {
                let told = self.hunt.told(&self.model);
                (200, "application/json", told.to_string().into_bytes())
            }
            (Method::Get, path) if path.starts_with("/.walk/") => {
                match walk::told(&self.model, &path["/.walk/".len()..]) {
                    Some(told) => (200, "application/json", told.to_string().into_bytes()),
                    None => {
                        let error = json!({ "error": "no path of this model leads there" });
                        (404, "application/json", error.to_string().into_bytes())
                    }
                }
            }
            (method, path) => {
                let (status, body) = self.inner.answer(method, path);
                // The browser finds out what it is, as it does with stateright.
                let answer = Response::from_data(body).with_status_code(status);
                // Whoever has asked may be gone.
                let _gone = request.respond(answer);
                return;
            }
        };
        let kind = format!("{kind}; charset=utf-8");
        let header = Header::from_bytes("Content-Type", kind).expect("no line breaks");
        let answer = Response::from_data(body).with_status_code(status);
        // Whoever has asked may be gone.
        let _gone = request.respond(answer.with_header(header));
    }
}

/// What the explorer is about to show.
pub fn heading(model: &impl Checked) -> String {
    let About {
        name,
        bounds,
        mutant,
        ..
    } = model.about();
    match mutant {
        None => format!("{name} {bounds}"),
        Some(mutant) => format!("{name} {bounds}, mutant {mutant}"),
    }
}

/// The command that opens the explorer on this model: this program, as it was called.
pub fn explore_command(model: &impl Checked) -> String {
    let About { name, flags, .. } = model.about();
    by_this_program(&format!("explore {name} {flags}"))
}

/// These arguments after the name that the program was called by: an installed one is not where cargo finds it.
fn by_this_program(arguments: &str) -> String {
    let program = std::env::args_os().next();
    let program = program.unwrap_or_else(|| "check".into());
    format!("{} {arguments}", program.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_names_the_program_as_it_was_called() {
        let called = std::env::args().next().unwrap();
        let expected = format!("{called} explore zab --writes 1");
        assert_eq!(by_this_program("explore zab --writes 1"), expected);
    }
}
