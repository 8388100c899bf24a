//! The guided lessons, which `lessons.toml` defines.
//!
//! In their texts, asterisks enclose an emphasis, and backticks enclose code.

use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// A scripted run with explanations. All servers are down before its setup.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Lesson {
    /// The name in the URL.
    pub name: String,
    /// One or two words for the navigation bar.
    pub label: String,
    pub title: String,
    /// The number of voters, if it is not three.
    pub voters: Option<u8>,
    #[serde(default)]
    pub observers: u8,
    pub challenge: Option<Challenge>,
    /// The commands that lead to the first state that the reader sees.
    #[serde(default)]
    pub setup: Vec<String>,
    pub introduction: String,
    #[serde(rename(deserialize = "step"))]
    pub steps: Vec<LessonStep>,
    /// The question that the page asks after the last step.
    pub question: String,
    pub answer: String,
}

/// A task for the reader: to make a mutant violate an invariant. The steps are one solution.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Challenge {
    pub mutant: String,
    pub invariant: String,
}

/// One sentence of a lesson, and the steps of the run that it explains.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct LessonStep {
    pub text: String,
    /// In a challenge, the instruction with which the reader can take this step.
    pub hint: Option<String>,
    /// The function of the actor that makes the decision.
    pub handler: String,
    pub commands: Vec<String>,
    /// The statements of the text, as conditions that must hold after the commands.
    pub claims: Vec<String>,
    #[serde(default)]
    pub quorums: Vec<Quorum>,
}

/// Two of three servers, which the page marks in the picture.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Quorum {
    pub label: String,
    pub servers: [u8; 2],
}

/// Returns the lessons in the order in which they are meant to be read.
pub fn all() -> &'static [Lesson] {
    #[derive(Deserialize)]
    struct File {
        lesson: Vec<Lesson>,
    }
    static FILE: LazyLock<File> = LazyLock::new(|| {
        toml::from_str(include_str!("lessons.toml")).expect("lessons.toml is valid")
    });
    &FILE.lesson
}
