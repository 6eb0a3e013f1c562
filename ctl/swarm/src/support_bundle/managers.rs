//! The reports of the managers: a folder for each.

use skep_ctl_base::message_json::own_message_json;
use skep_proto::skep::{DiagnosisManager, DiagnosisReport};

use super::contents::Contents;

/// Adds what each manager has reported, or why there is nothing of it.
pub fn add(contents: &mut Contents, managers: &[DiagnosisManager]) {
    for manager in managers {
        let folder = format!("managers/{}", folder(manager));
        let Some(report) = &manager.report else {
            contents.missing(&format!("{folder}/"), &manager.error);
            continue;
        };
        let (log, metrics) = (&report.log, &report.metrics);
        let rest = DiagnosisReport { log: String::new(), metrics: String::new(), ..report.clone() };
        let rest = DiagnosisManager { report: Some(rest), ..manager.clone() };
        let about = "status, raft group, certificate, machine and connections";
        let rest = own_message_json("DiagnosisManager", &rest);
        contents.add_json(&format!("{folder}/report.json"), about, &rest);
        contents.add_text(&format!("{folder}/log.txt"), "its newest log lines", log);
        if !metrics.is_empty() {
            contents.add_text(&format!("{folder}/metrics.txt"), "its metrics", metrics);
        }
    }
}

/// A name for the manager's folder. Host names come from other machines, and may be the same.
fn folder(manager: &DiagnosisManager) -> String {
    let is_plain = |c: &char| c.is_ascii_alphanumeric() || *c == '-';
    let hostname: String = manager.hostname.chars().filter(is_plain).collect();
    let node_id: String = manager.node_id.chars().filter(is_plain).take(12).collect();
    match (hostname.as_str(), node_id.as_str()) {
        ("", "") => "this-daemon".to_owned(),
        ("", id) => id.to_owned(),
        (name, id) => format!("{name}-{id}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_cannot_leave_its_folder() {
        let named = |hostname: &str, node_id: &str| {
            let manager = DiagnosisManager {
                hostname: hostname.into(),
                node_id: node_id.into(),
                ..Default::default()
            };
            folder(&manager)
        };
        assert_eq!(named("manager-1", "abcdefghijklmnop"), "manager-1-abcdefghijkl");
        assert_eq!(named("../../etc/x", "a"), "etcx-a");
        assert_eq!(named("", ""), "this-daemon");
    }
}
