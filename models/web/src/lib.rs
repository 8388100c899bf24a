//! The lessons and the playground as a WebAssembly module, which replaces the HTTP server of
//! `check explore`.
//!
//! `docs/src/playground/index.html` loads the module. It writes a request to [`buffer`], calls
//! [`respond`], and reads the response from the buffer. Both are UTF-8 text, so the build needs no
//! generator of bindings.

#![expect(
    unsafe_code,
    reason = "exported functions need the attribute no_mangle"
)]

use keepright_engine::explore;
use keepright_engine::spec;
use keepright_zab_models::playground::Playground;
use std::cell::RefCell;
use std::sync::LazyLock;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

static PLAYGROUND: LazyLock<Playground> =
    LazyLock::new(|| Playground::new(spec::INVARIANTS).expect("the list of invariants is valid"));

/// Resizes the buffer to `length` bytes, and returns its address, which is valid until the next
/// call into this module.
#[unsafe(no_mangle)]
pub extern "C" fn buffer(length: usize) -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| {
        buffer.resize(length, 0);
        buffer.as_mut_ptr()
    })
}

/// Replaces the request in the buffer with its response, and returns the length in bytes. The
/// response to `page` is the HTML document. All other requests go to [`Playground::respond`].
#[unsafe(no_mangle)]
pub extern "C" fn respond() -> usize {
    let response = match &*String::from_utf8_lossy(&BUFFER.take()) {
        "page" => explore::display::page::playground(),
        request => PLAYGROUND.respond(request),
    };
    let length = response.len();
    BUFFER.set(response.into_bytes());
    length
}
