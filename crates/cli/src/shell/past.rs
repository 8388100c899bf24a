//! The commands that read the retained history: `diff`, and others with the option `--at`.

use super::output::{Output, failure};
use super::transfer::record;
use super::{NO_NODE, Shell};
use crate::history::past::{Archive, Depth, Point};
use crate::history::subtree::{self, Action, Change};
use crate::options::Login;
use anyhow::{Result, anyhow};
use keepright_data::jute::Response;
use keepright_data::znode::{Node, Tree};
use serde_json::{Value, json};

impl Shell {
    /// Returns the response that a getData would have had.
    pub(super) fn data_at(&self, path: &str, at: Point) -> Result<Response> {
        let tree = self.tree_at(path, at, Depth::Children)?;
        let node = self.node_in(&tree, path)?;
        Ok(Response::Data(node.data.into(), node.stat()))
    }

    /// Returns the response that a getChildren2 would have had.
    pub(super) fn children_at(&self, path: &str, at: Point) -> Result<Response> {
        let tree = self.tree_at(path, at, Depth::Children)?;
        let stat = self.node_in(&tree, path)?.stat();
        let names = tree.children(&self.path(path)?).unwrap_or_default();
        Ok(Response::ChildrenAndStat(names, stat))
    }

    /// Returns the subtree of a znode, which must have existed.
    pub(super) fn subtree_at(&self, path: &str, at: Point) -> Result<subtree::Subtree> {
        let tree = self.tree_at(path, at, Depth::All)?;
        self.node_in(&tree, path)?;
        Ok(subtree::copy(&tree, &self.path(path)?))
    }

    pub(super) fn diff(&self, path: &str, from: Point, to: Point) -> Result<Output> {
        let root = self.path(path)?;
        let old = subtree::copy(&self.tree_at(path, from, Depth::All)?, &root);
        let new = subtree::copy(&self.tree_at(path, to, Depth::All)?, &root);
        if old.is_empty() && new.is_empty() {
            return Err(failure(&NO_NODE, path));
        }
        let mut lines = Vec::new();
        let mut changes = Vec::new();
        for Change { path, action } in subtree::changes(&old, &new) {
            let path = self.client_path(path);
            lines.push(Change { path, action }.to_string());
            let (old, new) = match action {
                Action::Delete { old } => (record(path, old), Value::Null),
                Action::Create { new } => (Value::Null, record(path, new)),
                Action::Update { old, new } => (record(path, old), record(path, new)),
            };
            changes.push(json!({"action": action.name(), "path": path, "old": old, "new": new}));
        }
        Ok(Output::new(
            lines.join("\n"),
            json!({"path": path, "changes": changes}),
        ))
    }

    fn tree_at(&self, path: &str, at: Point, depth: Depth) -> Result<Tree> {
        let login = Login {
            connector: self.connector.clone(),
            auth: self.auth.borrow().clone(),
        };
        let archive = Archive::find(&self.servers, login)?;
        archive.subtree(&self.path(path)?, at, depth)
    }

    fn node_in<'a>(&self, tree: &'a Tree, path: &str) -> Result<Node<'a>> {
        let at = Point::Zxid(tree.last_zxid());
        let node = tree.node(&self.path(path)?);
        node.ok_or_else(|| anyhow!("{} (at zxid {at})", failure(&NO_NODE, path)))
    }
}
