//! The receivers of notifications, each with what it has been told.

use skep_proto::skep::NotificationReceiver;

use crate::Typed;

impl Typed for NotificationReceiver {
    const KIND: &'static str = "skep.notification-receiver";
    const MESSAGE: &'static str = "skep.v1.NotificationReceiver";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}
