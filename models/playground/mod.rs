//! The playground: an ensemble that one breaks by hand, in a page that runs the models of the protocol itself.
//!
//! The page (`page/`) shows what is computed here and asks for the next step. It remembers nothing but the name of a scene and the steps
//! that were taken, and both are in its address: so whoever gets the address sees the same run. What it must never do: take a step that
//! the model does not allow. May use: `simulate`, `mutants`, `liveness`, `bugs`, `zab`, and below.

mod calm;
mod chance;
mod hunt;
mod run;
mod scene;
mod step;

#[cfg(test)]
mod tests;
mod view;

use hunt::Hunt;
use run::Run;
use scene::Scene;
use serde::Deserialize;
use serde_json::{Value, json};
use step::Step;

/// What the page can ask. Steps are written as `step.rs` says.
#[derive(Deserialize)]
#[serde(tag = "ask", rename_all = "lowercase")]
enum Question {
    /// What can be opened.
    Scenes,
    /// The ensemble after the first `at` of some steps, and all the steps in words.
    Look {
        scene: String,
        steps: String,
        at: usize,
    },
    /// How it goes on if nothing goes wrong any more.
    Calm { scene: String, steps: String },
    /// So many steps by chance.
    Chance {
        scene: String,
        steps: String,
        seed: u64,
        count: usize,
    },
    /// The shortest way from here to a state that violates an invariant, if it is among the first `states`.
    Hunt {
        scene: String,
        steps: String,
        states: usize,
    },
}

/// Everything that the page asks. It keeps the last run, so that one step more costs one step.
pub struct Playground {
    /// What the invariants say, by id: `spec/invariants.toml`.
    invariants: toml::Table,
    run: Option<Run>,
}

impl Playground {
    /// A playground that explains the invariants by the text of `spec/invariants.toml`.
    pub fn new(invariants: &str) -> Result<Self, String> {
        let invariants = invariants.parse();
        let invariants = invariants.map_err(|error| format!("spec/invariants.toml: {error}"))?;
        let run = None;
        Ok(Self { invariants, run })
    }

    /// The answer to a question, both as JSON. An answer with `error` says in words why there is no other. A search calls `progress` now
    /// and then, with the number of states that it has visited and its depth.
    pub fn answer(&mut self, question: &str, progress: &(dyn Fn(usize, usize) + Sync)) -> String {
        let question = serde_json::from_str(question).map_err(|error| error.to_string());
        let answer = question.and_then(|question| self.try_answer(question, progress));
        let answer = answer.unwrap_or_else(|error| json!({ "error": error }));
        answer.to_string()
    }

    fn try_answer(
        &mut self,
        question: Question,
        progress: &(dyn Fn(usize, usize) + Sync),
    ) -> Result<Value, String> {
        let steps = match question {
            Question::Scenes => return Ok(scene::all().iter().map(Scene::told).collect()),
            Question::Look { scene, steps, at } => {
                self.go(&scene, &steps)?;
                let run = self.run.as_ref().ok_or("nothing is open")?;
                return Ok(view::of(run, at, &self.invariants));
            }
            Question::Calm { scene, steps } => calm::steps(self.go(&scene, &steps)?),
            Question::Chance {
                scene,
                steps,
                seed,
                count,
            } => chance::steps(self.go(&scene, &steps)?, seed, count),
            Question::Hunt {
                scene,
                steps,
                states,
            } => {
                let Hunt {
                    steps,
                    states,
                    depth,
                    is_complete,
                } = hunt::hunt(self.go(&scene, &steps)?, states, progress)?;
                let steps = steps.map(|steps| step::write(&steps));
                return Ok(
                    json!({ "steps": steps, "states": states, "depth": depth, "complete": is_complete }),
                );
            }
        };
        Ok(json!({ "steps": step::write(&steps) }))
    }

    /// The run of a scene that ends with these steps.
    fn go(&mut self, scene: &str, steps: &str) -> Result<&mut Run, String> {
        let steps: Vec<Step> = step::read(steps)?;
        if self.run.as_ref().is_none_or(|run| run.scene.name != scene) {
            let known = scene::all().iter().find(|known| known.name == scene);
            let scene = known.ok_or_else(|| format!("there is no scene {scene:?}"))?;
            self.run = Some(Run::of(scene));
        }
        let run = self.run.as_mut().ok_or("nothing is open")?;
        run.follow(&steps)?;
        Ok(run)
    }
}
