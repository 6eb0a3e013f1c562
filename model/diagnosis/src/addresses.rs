//! The messages of `skep doctor` and `skep status` about a machine that has lost its address.

use skep_proto::skep::{LostAddress, lost_address::Cure};

use crate::{Action, Remedy, Risk};

/// Describes the lost address, as the rest of a sentence that begins with the machine's name.
pub fn cause(address: &LostAddress) -> String {
    let LostAddress { lost, present, .. } = address;
    match present.as_str() {
        "" => format!("no longer has its advertised address {lost}"),
        _ => format!("no longer has its advertised address {lost}, and has {present} now"),
    }
}

/// Returns the remedy to apply on the machine that has lost its address.
pub fn remedy(address: &LostAddress) -> Remedy {
    let present = if address.present.is_empty() { "ADDRESS" } else { &address.present };
    let (text, action) = match address.cure() {
        Cure::Automatic => ("Wait a minute: skepd changes to the new address.", None),
        Cure::SetAddress => (
            "Give the machine its address back, or run this on it. It keeps all data, and restarts \
             Docker there:",
            Some(Action::run(Risk::StopsTasks, ["skep", "swarm", "set-address", present])),
        ),
        Cure::ChangeOptions => (
            "Give the machine its address back, or correct SKEP_ADVERTISE and SKEP_LISTEN in its \
             /etc/default/skepd and run this on it. It keeps all data:",
            Some(Action::run(Risk::StopsTasks, ["systemctl", "restart", "skepd"])),
        ),
    };
    let mut remedy = Remedy::default();
    remedy.add_advice(action.as_ref().map_or(Risk::None, |action| action.risk), text);
    remedy.actions.extend(action);
    remedy
}
