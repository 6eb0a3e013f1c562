mod messages;
mod slow;
