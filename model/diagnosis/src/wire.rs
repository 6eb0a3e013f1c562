//! Findings as messages of `skep.v1`.

use skep_proto::skep::{DiagnosisAction, DiagnosisFinding, DiagnosisObject, DiagnosisSeverity};

use crate::{Action, Command, Finding, Id, Object, Remedy, Risk, Severity, Title};

impl From<Finding> for DiagnosisFinding {
    fn from(finding: Finding) -> DiagnosisFinding {
        let severity = match finding.severity {
            Severity::Problem => DiagnosisSeverity::Problem,
            Severity::Warning => DiagnosisSeverity::Warning,
            Severity::Unchecked => DiagnosisSeverity::Unchecked,
            Severity::Note | Severity::Fine => DiagnosisSeverity::Fine,
        };
        DiagnosisFinding {
            id: finding.id.to_string(),
            severity: severity.into(),
            title: finding.title.as_str().to_owned(),
            what: finding.detail,
            advice: finding.remedy.text,
            objects: finding.objects.into_iter().map(Into::into).collect(),
            actions: finding.remedy.actions.into_iter().map(Into::into).collect(),
            is_starting: finding.is_starting,
        }
    }
}

impl From<DiagnosisFinding> for Finding {
    fn from(finding: DiagnosisFinding) -> Finding {
        let severity = match finding.severity() {
            DiagnosisSeverity::Problem => Severity::Problem,
            DiagnosisSeverity::Warning => Severity::Warning,
            // A newer daemon may know others.
            DiagnosisSeverity::Unchecked | DiagnosisSeverity::Unspecified => Severity::Unchecked,
            // A note is sent as fine, because the protocol has no such severity.
            DiagnosisSeverity::Fine if !finding.advice.is_empty() => Severity::Note,
            DiagnosisSeverity::Fine => Severity::Fine,
        };
        let id = Id::from(finding.id.as_str());
        let title = Title::from_text(&finding.title);
        let objects = finding.objects.into_iter().map(Into::into).collect();
        let actions = finding.actions.into_iter().map(Into::into).collect();
        let remedy = Remedy { text: finding.advice, safe_text: String::new(), actions };
        let is_starting = finding.is_starting;
        Finding { objects, remedy, is_starting, ..Finding::new(id, severity, title, finding.what) }
    }
}

impl From<Object> for DiagnosisObject {
    fn from(Object { kind, id, name }: Object) -> DiagnosisObject {
        DiagnosisObject { kind: kind.to_string(), id, name }
    }
}

impl From<DiagnosisObject> for Object {
    fn from(DiagnosisObject { kind, id, name }: DiagnosisObject) -> Object {
        Object { kind: kind.as_str().into(), id, name }
    }
}

impl From<Action> for DiagnosisAction {
    fn from(Action { kind, object, command, .. }: Action) -> DiagnosisAction {
        let (skep_args, shell_line) = match command {
            Command::Skep(args) => (args, String::new()),
            Command::Shell(line) => (Vec::new(), line),
        };
        let object = object.map(Into::into);
        DiagnosisAction { kind: kind.to_string(), object, skep_args, shell_line }
    }
}

impl From<DiagnosisAction> for Action {
    fn from(DiagnosisAction { kind, object, skep_args, shell_line }: DiagnosisAction) -> Action {
        let command = if skep_args.is_empty() {
            Command::Shell(shell_line)
        } else {
            Command::Skep(skep_args)
        };
        let object = object.map(Into::into);
        Action { risk: Risk::Unknown, kind: kind.as_str().into(), object, command }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ActionKind, ObjectKind, title};

    fn node_down() -> Finding {
        let node = Object::new(ObjectKind::Node, "n1", "a");
        let remove = Action::skep(Risk::Unknown, ActionKind::RemoveNode, ["node", "rm", "n 1"])
            .on(node.clone());
        Finding::warning(Id::NodeDown, title!("down"), "a is down")
            .advice(Risk::Unknown, "Start it.")
            .actions([remove, Action::shell(Risk::Unknown, "free -m")])
            .objects([Object::named(ObjectKind::Volume, "data"), node])
    }

    #[test]
    fn a_finding_survives_the_wire() {
        let message = DiagnosisFinding::from(node_down());
        assert_eq!(Finding::from(message), node_down());
    }

    #[test]
    fn a_note_stays_a_note() {
        let note = Finding { severity: Severity::Note, ..node_down() };
        for finding in [note, Finding::fine(Id::Nodes, "all are ready")] {
            assert_eq!(Finding::from(DiagnosisFinding::from(finding.clone())), finding);
        }
    }

    #[test]
    fn what_a_newer_release_has_added_is_kept() {
        let mut message = DiagnosisFinding::from(node_down());
        message.id = "new-check".into();
        message.objects[0].kind = "new-object".into();
        message.actions[0].kind = "new-action".into();
        assert_eq!(DiagnosisFinding::from(Finding::from(message.clone())), message);
        message.severity = 99;
        assert_eq!(Finding::from(message).severity, Severity::Unchecked);
    }
}
