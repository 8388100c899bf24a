//! Measures the peak heap memory of a function.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// Wraps the system allocator and counts the allocated bytes.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    /// The current and the peak number of bytes that this thread has allocated.
    static TAKEN: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

fn count(bytes: isize) {
    let (now, peak) = TAKEN.get();
    let now = now + bytes;
    TAKEN.set((now, peak.max(now)));
}

// SAFETY: Every method forwards its arguments unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        unsafe { System.dealloc(memory, layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as isize - layout.size() as isize);
        unsafe { System.realloc(memory, layout, size) }
    }
}

/// Calls `run`, and returns the peak of the additional bytes that this thread allocated.
pub fn peak_during(run: impl FnOnce()) -> usize {
    let (before, _) = TAKEN.get();
    TAKEN.set((before, before));
    run();
    let (_, peak) = TAKEN.get();
    (peak - before) as usize
}

#[test]
fn reserved_capacity_is_counted() {
    let peak = peak_during(|| drop(Vec::<u8>::with_capacity(1 << 30)));
    assert_eq!(peak, 1 << 30);
}
