//! Images: which ones the swarm stores, keeps current, and removes from its nodes.

pub mod auto_update;
pub mod image_cleanup;
pub mod swarm_images;
