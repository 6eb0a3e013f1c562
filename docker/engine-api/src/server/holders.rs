//! Finds the container in which a task does its work.

use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use skep_objects::task::holder::{HELD_BY_LABEL, is_holder};

use super::{
    engine::{Engine, get},
    error::ApiError,
};

const TASK_LABEL: &str = "com.docker.swarm.task.id";

impl Engine {
    /// Returns the ID of the working container for the inspected `container`: the real container of
    /// a holder, and otherwise its own. It never returns that of a holder.
    pub async fn working_container(&self, container: &Value) -> Result<String, ApiError> {
        let id = container["Id"].as_str().unwrap_or_default();
        if !is_holder(container) {
            return Ok(id.to_owned());
        }

        // Any image can have the first label, but the engine sets the second.
        let task_id = container["Config"]["Labels"][TASK_LABEL].as_str().unwrap_or_default();
        let labels = [format!("{HELD_BY_LABEL}={id}"), format!("{TASK_LABEL}={task_id}")];
        let filters = json!({ "label": labels }).to_string();
        let filters = utf8_percent_encode(&filters, NON_ALPHANUMERIC);
        let found = self.ask(get(&format!("/containers/json?filters={filters}"))).await?;
        found[0]["Id"].as_str().map(str::to_owned).ok_or_else(|| {
            let text = "the task's container does not run now; see the log of its service";
            ApiError::new(StatusCode::CONFLICT, text)
        })
    }
}
