//! The in-memory state of each stack, shared by the gRPC service and the control loop.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::RwLock;

/// The stacks that are in use.
#[derive(Default)]
pub(crate) struct Stacks {
    by_name: Mutex<HashMap<String, Weak<Stack>>>,
    /// Shared by the writers of single stacks.
    all: RwLock<()>,
}

#[derive(Default)]
pub(crate) struct Stack {
    writing: Arc<tokio::sync::Mutex<()>>,
    /// The number of the running deployment, if a later one would end it.
    pub replaceable: Mutex<Option<u64>>,
}

impl Stacks {
    /// Returns the shared state of a stack. The state is dropped with the last reference to it.
    pub fn get(&self, name: &str) -> Arc<Stack> {
        let mut by_name = self.by_name.lock();
        if let Some(stack) = by_name.get(name).and_then(Weak::upgrade) {
            return stack;
        }
        if by_name.len() == by_name.capacity() {
            by_name.retain(|_, stack| stack.strong_count() > 0);
        }
        let stack = Arc::default();
        by_name.insert(name.to_owned(), Arc::downgrade(&stack));
        stack
    }

    /// Locks a stack. Hold the lock from reading the stack until the resulting writes are made.
    /// Otherwise the end of one deployment could remove a secret that the plan of the next one
    /// relies on.
    pub async fn lock(&self, name: &str) -> impl Send + use<'_> {
        let stack = self.get(name);
        (stack.writing.clone().lock_owned().await, self.all.read().await, stack)
    }

    /// Takes the write lock of all stacks at once.
    pub async fn lock_all(&self) -> impl Send {
        self.all.write().await
    }
}
