//! Constraints on `node.role`, and their translation for managers that do not know
//! [pairs](crate::pairing).
//!
//! Such a manager sees a manager's engine as a worker. While it could become the leader, the stored
//! constraints name labels that every manager's node has. The translation is reversible, except for
//! the letter case of the key.

use crate::{
    pairing::{IS_LABEL, IS_NOT_LABEL, MANAGER, WORKER},
    swarmkit::{NodeRole, Service, TaskSpec},
};

const ROLE_KEY: &str = "node.role";
const LABEL_KEY_PREFIX: &str = "node.labels.";

/// How a role constraint is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As users write it: `node.role==manager`.
    Role,
    /// Translated: `node.labels.skep.pair.is==manager`.
    Label,
}

/// A constraint, split at its operator. Key and value keep their white space.
struct Parts<'a> {
    key: &'a str,
    is_equal: bool,
    value: &'a str,
    /// Whether the value is `manager`; otherwise it is `worker`.
    names_manager: bool,
}

fn split(text: &str) -> Option<Parts<'_>> {
    let (key, value) = text.split_once("==").or_else(|| text.split_once("!="))?;
    let names = |role| value.trim().eq_ignore_ascii_case(role);
    let parts = Parts { key, is_equal: text.contains("=="), value, names_manager: names(MANAGER) };
    (parts.names_manager || names(WORKER)).then_some(parts)
}

/// Returns the only role that a constraint in the role form accepts, or `None` for other
/// constraints.
pub fn required_role(text: &str) -> Option<NodeRole> {
    let parts = split(text).filter(|parts| parts.key.trim().eq_ignore_ascii_case(ROLE_KEY))?;
    Some(if parts.names_manager == parts.is_equal { NodeRole::Manager } else { NodeRole::Worker })
}

impl Form {
    /// Translates a role constraint from the other form into this one. Returns `None` for any other
    /// constraint.
    pub fn translate(self, text: &str) -> Option<String> {
        let Parts { key, is_equal, value, names_manager } = split(text)?;
        let label = if names_manager { IS_LABEL } else { IS_NOT_LABEL };
        let label_key = format!("{LABEL_KEY_PREFIX}{label}");
        let (from, to) = match self {
            Form::Role => (label_key.as_str(), ROLE_KEY),
            Form::Label => (ROLE_KEY, label_key.as_str()),
        };
        // Workers have no label, so a comparison with `worker` is inverted.
        let operator = if is_equal == names_manager { "==" } else { "!=" };
        let applies = key.trim().eq_ignore_ascii_case(from);
        applies.then(|| format!("{}{operator}{value}", key.replace(key.trim(), to)))
    }

    /// Returns whether translating to this form would change the spec, because it has a role
    /// constraint in the other form.
    pub fn changes_task(self, spec: &TaskSpec) -> bool {
        let mut constraints = spec.placement.iter().flat_map(|placement| &placement.constraints);
        constraints.any(|text| self.translate(text).is_some())
    }

    /// Whether the current or the previous spec has a role constraint in the other form.
    pub fn changes_service(self, service: &Service) -> bool {
        let specs = service.spec.iter().chain(&service.previous_spec);
        specs.filter_map(|spec| spec.task.as_ref()).any(|task| self.changes_task(task))
    }

    /// Writes the role constraints of a spec in this form.
    pub fn apply_to_task(self, spec: &mut TaskSpec) {
        for text in spec.placement.iter_mut().flat_map(|placement| &mut placement.constraints) {
            if let Some(translated) = self.translate(text) {
                *text = translated;
            }
        }
    }

    /// Writes the role constraints of the current and the previous spec in this form.
    pub fn apply_to_service(self, service: &mut Service) {
        let specs = service.spec.iter_mut().chain(&mut service.previous_spec);
        for task in specs.filter_map(|spec| spec.task.as_mut()) {
            // Changing a shared spec copies it.
            if self.changes_task(task) {
                self.apply_to_task(task);
            }
        }
    }
}

/// Returns the service with its role constraints as the user wrote them.
pub fn as_written(mut service: Service) -> Service {
    Form::Role.apply_to_service(&mut service);
    service
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_translation_is_reversible() {
        use NodeRole::{Manager, Worker};
        for (role_form, label_form, role) in [
            ("node.role==manager", "node.labels.skep.pair.is==manager", Manager),
            (" node.role == MANAGER", " node.labels.skep.pair.is == MANAGER", Manager),
            ("node.role != manager", "node.labels.skep.pair.is != manager", Worker),
            ("node.role==worker", "node.labels.skep.pair.is-not!=worker", Worker),
            ("node.role!=worker", "node.labels.skep.pair.is-not==worker", Manager),
        ] {
            assert_eq!(required_role(role_form), Some(role));
            assert_eq!(Form::Label.translate(role_form).as_deref(), Some(label_form));
            assert_eq!(Form::Role.translate(label_form).as_deref(), Some(role_form));
            assert_eq!(Form::Label.translate(label_form), None);
            assert_eq!(Form::Role.translate(role_form), None);
        }
        assert_eq!(required_role("Node.Role!=worker"), Some(Manager));
    }

    #[test]
    fn other_constraints_are_unchanged() {
        for text in ["node.role==boss", "node.labels.role==manager", "node.role=manager", ""] {
            assert_eq!(required_role(text), None, "{text}");
            assert_eq!(Form::Label.translate(text).or(Form::Role.translate(text)), None, "{text}");
        }
    }
}
