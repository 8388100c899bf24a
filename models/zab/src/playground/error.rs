//! The errors that the playground reports to the page.

use keepright_types::ServerId;

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid request: {0}")]
    InvalidRequest(#[from] serde_json::Error),
    #[error("unknown scenario {0:?}")]
    UnknownScenario(String),
    #[error("invalid step {0:?}")]
    InvalidStep(String),
    #[error("step {number}, {step}: {cause}")]
    AtStep {
        number: usize,
        step: String,
        cause: Box<Error>,
    },
    #[error("there is no such initial state")]
    UnknownInitialState,
    #[error("there is no link between servers {0} and {1}")]
    UnknownLink(ServerId, ServerId),
    #[error("no such message is in flight")]
    UnknownMessage,
    #[error("the message's link is down")]
    LinkDown,
    #[error("the message's receiver is down")]
    ReceiverDown,
    #[error("this step is not enabled")]
    NotEnabled,
    #[error("the actor has no handler {0:?}")]
    UnknownHandler(String),
    #[error("lesson {lesson}: {line:?} fails in this state; update lessons.toml\n{state}")]
    Script {
        lesson: &'static str,
        line: String,
        state: String,
    },
}
