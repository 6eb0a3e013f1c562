mod command;
mod messages;
mod repository;
mod slow;
