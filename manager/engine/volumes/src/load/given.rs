//! Loads a dump with the user's command. Its exit code proves little, so the result is compared
//! with the dump, if Skep can read that and log in.

use std::path::Path;

use skep_objects::{backups::databases::Database, quote::bare};
use skep_sql_dump::{errors, rows::Question};
use walkdir::{WalkDir, os::unix::MetadataExt as _};

use super::{
    Load, Step, Stop,
    client::{Client, Rights},
    given_command, setup,
};
use crate::{
    docker::generate_name,
    drill::{config::Check, container::DrillContainer, is_restore},
    streams::blocking,
};

const NO_SETTINGS: &str = "a command of your own does not restore the settings and pg_hba.conf; the dump has them at its end";

impl Load<'_> {
    /// Returns the stopped container that has loaded the dump.
    pub(super) async fn load_with_given_command(&mut self) -> Step<DrillContainer> {
        let container = self.start_for_given_command().await?;
        let client =
            self.dump.format.database().map(|database| Client { container: &container, database });
        let mut administrator = None;
        if let Some(client) = &client
            && client.rights().await? == Rights::All
        {
            client.begin_load(&self.dump).await?;
            administrator = Some(client);
        }

        let before = self.last_change(&container).await?;
        self.run_given_command(&container).await?;
        match &client {
            Some(client) => {
                let missing = self.differences_if_readable(client, Question::CountRows).await?;
                self.missing.extend(missing);
            }
            None => self.not_compared = Some("Skep cannot read its format".to_owned()),
        }
        if let Some(client) = administrator {
            self.missing.extend(client.end_load(&self.dump).await?);
        }

        // Some databases write their files only when they stop.
        container.stop().await?;
        if before.is_some() && before == self.last_change(&container).await? {
            self.missing.push("the whole dump (its load has changed no file of the volume)".into());
        }
        if !self.dump.notes.files.is_empty() {
            self.warnings.push(NO_SETTINGS.to_owned());
        }
        Ok(container)
    }

    async fn start_for_given_command(&self) -> Step<DrillContainer> {
        let mut command = self.command_for_load();
        // The user's command may need the password of a hash, but cannot know a random one.
        let mut with_password = command.clone();
        if self.dump.format.database() == Some(Database::MySql)
            && setup::set_unknown_root_password(&mut with_password, &generate_name(""))
        {
            command = with_password;
        }
        let container = self.drill.start(&command, self.restored).await?;

        // A service may need its data to get ready, so the load is tried also after a timeout.
        let checks = &self.drill.checks;
        let open_port = (checks.has_port || checks.health.is_none()).then(Check::of_open_port);
        for check in open_port.iter().chain(&checks.health) {
            self.drill.until_passed(&container, check).await?;
        }
        Ok(container)
    }

    async fn run_given_command(&mut self, container: &DrillContainer) -> Step {
        let (exit, errors) = self.feed(container, given_command(self.drill.command)).await?;
        if exit.code != 0 {
            return Err(Stop::Failed(format!("the command that loads the dump {exit}")));
        }
        // The dump's rows were added to those of the existing table, which nobody should accept.
        if let Some(error) = errors.iter().find(|error| errors::is_of_existing_table(error)) {
            return Err(Stop::Failed(format!(
                "the image or its init scripts have created a table of the dump: {error}; let the \
                 command remove it first, as in --load 'dropdb -U USER DATABASE && createdb -U USER \
                 DATABASE && psql -U USER DATABASE'"
            )));
        }
        self.missing.extend(errors);
        Ok(())
    }

    /// Describes what the database lacks. The user's command may have another login than Skep, so
    /// what a limited login does not find is only noted as not compared.
    pub(super) async fn differences_if_readable(
        &mut self,
        client: &Client<'_>,
        question: Question,
    ) -> Step<Vec<String>> {
        let rights = client.rights().await?;
        if rights == Rights::None {
            self.not_compared = Some("Skep cannot log in with the service's variables".to_owned());
            return Ok(Vec::new());
        }

        let candidates = client.call("list_databases", &[]).await?;
        let candidates = Vec::from_iter(candidates.lines());
        let mut found_in = Vec::new();
        let missing = client.differences(&self.dump, question, &candidates, &mut found_in).await?;
        // The command may have named another database than the one that the application uses.
        for candidate in found_in.iter().filter(|_| question == Question::CountRows) {
            let name = client.call("name_database", &[candidate]).await?;
            self.warnings.push(format!(
                "the dump names no database, and its tables are now in {}; check that the \
                 application uses that one",
                bare(name.trim_end())
            ));
        }
        if rights == Rights::Limited
            && let Some(first) = missing.first()
        {
            self.not_compared =
                Some(format!("the limited login of the service's variables does not find {first}"));
            return Ok(Vec::new());
        }
        Ok(missing)
    }

    /// Returns when the volume that a restore keeps has last changed. `None` in a drill.
    async fn last_change(&self, container: &DrillContainer) -> Step<Option<(i64, i64)>> {
        if !is_restore(self.drill.command) {
            return Ok(None);
        }
        let folder = container.folder_at(&self.drill.command.loaded_path).await?;
        Ok(blocking(move || Ok(newest_change_time(&folder))).await?)
    }
}

/// Returns seconds and nanoseconds. Skips the files that a running server removes meanwhile.
fn newest_change_time(folder: &Path) -> Option<(i64, i64)> {
    let all = WalkDir::new(folder).into_iter().filter_map(|entry| entry.ok()?.metadata().ok());
    all.map(|metadata| (metadata.ctime(), metadata.ctime_nsec())).max()
}
