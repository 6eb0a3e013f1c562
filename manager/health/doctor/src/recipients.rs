//! Addresses of e-mail receivers that their server refuses.

use skep_diagnosis::{Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, title};
use skep_notify::refusal_text;
use skep_proto::skep::NotificationReceiver as Receiver;

use super::Facts;

/// Reports each receiver with a recipient that the mail server refuses. Its other recipients still
/// get the messages, including this finding.
pub fn refused(facts: &Facts<'_>) -> Vec<Finding> {
    let all = facts.tables.iter().flat_map(|tables| skep_records::list_readable(tables, &[]));
    let finding = |receiver: Receiver| {
        let Receiver { name, refused, .. } = &receiver;
        let title = title!("the mail server refuses a recipient");
        let what = format!("receiver {name}: {}", refusal_text(refused));
        Finding::warning(Id::RecipientRefused, title, what)
            .advice(
                Risk::None,
                "Check that mailbox, or add the receiver again without it. Then send a test:",
            )
            .actions([Action::skep(Risk::None, ActionKind::Run, ["notify", "test", name])])
            .objects([Object::named(ObjectKind::Receiver, name)])
            .parts(refused.iter().map(|refusal| &refusal.address))
    };
    // An unreadable receiver is shown by `skep notify ls`.
    all.filter(|receiver: &Receiver| !receiver.refused.is_empty()).map(finding).collect()
}
