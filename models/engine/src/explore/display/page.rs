//! The checker's web page. Its sources are in `page/`.
//!
//! One document and one style sheet serve three modes:
//!
//! | Mode | Source of the data | Scripts |
//! | --- | --- | --- |
//! | explorer | the HTTP server of `check explore MODEL` | `core.js`, `explorer.js` |
//! | playground | `check explore`, or WebAssembly | `core.js`, `ensemble.js`, `lessons.js`, `playground.js` |
//! | incident | HTML that `check-server explain` renders | none, so that the file is safe to share
//! |

use crate::explore::display::svg::escape;

const DOCUMENT: &str = include_str!("page/index.html");
const STYLE: &str = include_str!("page/style.css");
const EXPLORER_SCRIPT: &str = concat!(
    include_str!("page/core.js"),
    include_str!("page/explorer.js")
);
const PLAYGROUND_SCRIPT: &str = concat!(
    include_str!("page/core.js"),
    include_str!("page/ensemble.js"),
    include_str!("page/lessons.js"),
    include_str!("page/playground.js")
);

/// Returns the page in explorer mode.
pub fn explorer() -> String {
    with_script(EXPLORER_SCRIPT)
}

/// Returns the page in playground mode.
pub fn playground() -> String {
    with_script(PLAYGROUND_SCRIPT)
}

fn with_script(script: &str) -> String {
    DOCUMENT
        .replace("/*style*/", STYLE)
        .replace("/*script*/", script)
}

/// Returns the start of a page without scripts, up to its heading. The caller appends the content
/// and closes `body` and `html`.
pub fn static_start(title: &str) -> String {
    let title = escape(title);
    let (head, _) = DOCUMENT
        .split_once("<title>")
        .expect("index.html has a title");
    let head = head.replace("/*style*/", STYLE);
    format!("{head}<title>{title}</title>\n</head>\n<body class='static'>\n<h1>{title}</h1>\n")
}
