//! Former public names of this crate, so that programs written against them still compile. The
//! modules re-export them under their former paths.

pub mod executor {
    /// Renamed to [`RejectingExecutor`](crate::executor::RejectingExecutor).
    #[deprecated(note = "renamed to `RejectingExecutor`")]
    pub type None = crate::executor::RejectingExecutor;
}
