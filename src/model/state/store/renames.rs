//! Follows [`Cluster::renames`](crate::model::Cluster::renames). A name that a stack has given up may be another's later.

use super::View;
use crate::model::StackRename;

impl View {
    pub fn renames(&self) -> &[StackRename] {
        self.cluster().map_or(&[], |cluster| &cluster.renames)
    }

    /// The renames that have led to the stack which has this name now, newest first.
    pub fn renames_of(&self, stack: &str) -> Vec<&StackRename> {
        let mut name = stack;
        let mut found = Vec::new();
        for rename in self.renames().iter().rev() {
            if rename.to == name {
                name = &rename.from;
                found.push(rename);
            } else if rename.from == name {
                break;
            }
        }
        found
    }

    /// The present name of the stack that has last given up this one.
    pub fn renamed_to(&self, former: &str) -> Option<&str> {
        let renames = self.renames();
        let last = renames.iter().rposition(|rename| rename.from == former || rename.to == former)?;
        let mut name = &renames[last].to;
        for rename in &renames[last + 1..] {
            if rename.from == *name {
                name = &rename.to;
            }
        }
        (name != former).then_some(name)
    }

    /// For a user who names a stack that does not exist, if that is because it was renamed.
    pub fn rename_notice(&self, former: &str) -> Option<String> {
        let to = self
            .renamed_to(former)
            .filter(|to| self.stack_by_name(to).is_some() && self.stack_by_name(former).is_none())?;
        Some(format!(
            "stack {former} was renamed to {to}; use that name, and write \"name: {to}\" at the top of its file"
        ))
    }
}
