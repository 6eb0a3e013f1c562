//! The gateway and the raft services over real TLS, with fakes behind them.

mod authorization_matrix;
mod control_socket;
mod disconnect;
mod forwarding;
mod listeners;
mod raft_group;
mod raft_identity;
mod raft_messages;
mod streams;
mod support;
