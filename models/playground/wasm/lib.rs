//! The WebAssembly interface of the playground. It passes text in both directions.
//!
//! The page calls [`buffer`] to allocate memory, writes a request into it and calls [`respond`].
//! The response then replaces the request in the buffer.

use models::playground::Playground;
use std::cell::RefCell;

// Functions that the page provides.
#[link(wasm_import_module = "env")]
unsafe extern "C" {
    /// Reports the number of visited states and the depth of a search.
    safe fn progress(states: usize, depth: usize);
    /// Reports the UTF-8 message of a panic before the module aborts.
    safe fn panicked(address: *const u8, length: usize);
}

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static PLAYGROUND: RefCell<Playground> = RefCell::new(initialize());
}

fn initialize() -> Playground {
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.to_string();
        panicked(text.as_ptr(), text.len());
    }));
    Playground::new(include_str!("../../../spec/invariants.toml"))
        .expect("the checker's tests parse the same file")
}

/// Resizes the buffer to `length` bytes and returns its address.
#[unsafe(no_mangle)]
pub extern "C" fn buffer(length: usize) -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| {
        buffer.resize(length, 0);
        buffer.as_mut_ptr()
    })
}

/// Replaces the request in the buffer with its response, and returns the response's length in
/// bytes. Call [`buffer`] with that length to get its address.
#[unsafe(no_mangle)]
pub extern "C" fn respond() -> usize {
    let request = BUFFER.take();
    let request = String::from_utf8_lossy(&request);
    let response = PLAYGROUND.with_borrow_mut(|playground| {
        playground.respond(&request, &|states, depth| progress(states, depth))
    });
    BUFFER.replace(response.into_bytes());
    BUFFER.with_borrow(Vec::len)
}
