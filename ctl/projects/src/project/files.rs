//! The options that name a project, as `docker compose` has them.

use std::path::PathBuf;

use skep_compose::{Search, Source};
use skep_ctl_base::input::variables;

const HEADING: &str = "Project";

#[derive(Debug, Default, clap::Args)]
pub struct ProjectOptions {
    /// Compose file; later files change earlier ones [default: compose.yaml and its override file]
    #[arg(short, long = "file", help_heading = HEADING, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Name of the project and its stack [default: 'name' in the file, or that of the folder]
    #[arg(short, long, help_heading = HEADING, value_name = "NAME")]
    project_name: Option<String>,
    /// Base of relative paths [default: the folder of the first file]
    #[arg(long, help_heading = HEADING, value_name = "FOLDER")]
    project_directory: Option<PathBuf>,
    /// File with variables for the Compose file [default: .env]
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Include services of this profile
    #[arg(long, help_heading = HEADING, value_name = "NAME")]
    profile: Vec<String>,
}

impl ProjectOptions {
    pub fn search(&self) -> Search {
        let source = Source {
            files: self.files.clone(),
            folder: self.project_directory.clone(),
            env: variables(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            ..Source::default()
        };
        Search { source, name: self.project_name.clone(), working_folder: PathBuf::new() }
    }
}
