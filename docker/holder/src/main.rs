//! The holder's program. The dispatcher writes its command lines.

#![forbid(unsafe_code)]

use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let result = match &Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["run", task_id] => skep_holder::hold(task_id),
        ["health", task_id] => skep_holder::check_health(task_id).map(|()| 0),
        _ => Err(std::io::Error::other("only Skep starts this program")),
    };
    ExitCode::from(result.unwrap_or_else(|error| {
        skep_holder::log(error);
        skep_docker_types::holder::EXIT_NOT_STARTED
    }))
}
