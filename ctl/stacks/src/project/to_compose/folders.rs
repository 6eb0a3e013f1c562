//! Copies a volume back to the path that it stands for, with its owners.
//!
//! Data replaces the folder as a whole, because a database must not get files of two states. Code
//! only adds what containers have written, because the folder may have edits that were never
//! deployed. What is replaced moves into a new folder beside the project, where no build and no
//! later copy finds it.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
};
use skep_folder_copy::{
    Target,
    archive::{Layout, unpack},
};
use skep_proto::skep::ExportVolumeRequest;
use tokio::{io::AsyncWriteExt as _, net::UnixStream};

/// A volume, or a part of one, and the path that gets it.
pub struct Part {
    pub volume: String,
    pub subpath: PathBuf,
    pub path: PathBuf,
    /// The paths in the volume that are data.
    pub data: Vec<PathBuf>,
    /// Whether what is replaced is worth keeping.
    pub keeps_old: bool,
}

pub async fn copy_back(session: &mut Session, part: &Part, project: &Path) -> Result<(), Failure> {
    let failed = |error: io::Error| {
        let (volume, path) = (&part.volume, part.path.display());
        Failure::Invalid(one_line(&format!("cannot copy volume {volume} to {path}: {error}")))
    };
    // A link to the data stays, and its target is replaced.
    let path = part.path.canonicalize().unwrap_or(part.path.clone());
    let parent = path.parent().unwrap_or(&path);
    let name = path.file_name().unwrap_or_default();
    fs::create_dir_all(parent).map_err(failed)?;
    // A rename cannot leave its file system.
    let device = |path: Option<&Path>| Some(path?.metadata().ok()?.dev());
    let is_in_project =
        path.starts_with(project) && device(project.parent()) == device(Some(parent));
    let neighbour = if is_in_project { project } else { &path };
    let beside = |purpose: &str| {
        let prefix = format!("{}.{purpose}-", neighbour.file_name().unwrap_or_default().display());
        let folder = neighbour.parent().unwrap_or(parent);
        tempfile::Builder::new().prefix(&prefix).tempdir_in(folder).map_err(failed)
    };
    let staging = beside("from-skep")?;
    let new = staging.path().join("volume");
    fs::create_dir(&new).map_err(failed)?;
    download(&session.connection, &part.volume, &new).await.map_err(failed)?;

    // It must outlast a failure too, so it is no temporary folder.
    let old = beside("before-skep")?.keep();
    let new = PathBuf::from_iter(new.join(&part.subpath).components());
    let merged = merge(&new, &path, &old.join(name), &part.subpath, &part.data);
    let has_old = fs::remove_dir(&old).is_err();
    merged.map_err(failed)?;
    // The volume is removed next, so the renames must survive a power cut.
    fs::File::open(parent).and_then(|folder| folder.sync_all()).map_err(failed)?;
    let mut line = format!("Copied volume {} to {}", part.volume, part.path.display());
    if has_old && part.keeps_old {
        line += &format!("; the earlier files are in {}", old.display());
    } else if has_old {
        fs::remove_dir_all(&old).map_err(failed)?;
    }
    session.output.line(one_line(&line))
}

/// Fills an empty folder with the content of a volume, and syncs it.
async fn download(connection: &Connection, volume: &str, folder: &Path) -> io::Result<()> {
    let (mut writer, reader) = UnixStream::pair()?;
    let (reader, mut target) = (reader.into_std()?, Target::open(folder)?);
    reader.set_nonblocking(false)?;
    let unpacked = tokio::task::spawn_blocking(move || {
        unpack(&mut io::BufReader::new(reader), &mut target, &Layout::AsIs)
    });
    let request = ExportVolumeRequest { name: volume.to_owned(), ..Default::default() };
    let received = async move {
        let mut parts = connection.volumes().export_volume(request).await?.into_inner();
        while let Some(part) = parts.message().await? {
            // The reader has failed, and says why.
            if writer.write_all(&part.data).await.is_err() {
                break;
            }
        }
        Ok::<_, tonic::Status>(())
    };
    let (received, unpacked) = (received.await, unpacked.await?);
    received.map_err(|status| io::Error::other(status.message().to_owned()))?;
    unpacked
}

/// Moves `new` to `path`, and what that replaces to `old`. `subpath` is its place in the volume.
fn merge(new: &Path, path: &Path, old: &Path, subpath: &Path, data: &[PathBuf]) -> io::Result<()> {
    let theirs = new.symlink_metadata()?;
    let ours = match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return fs::rename(new, path),
        found => found?,
    };
    let is_data = data.iter().any(|data| data == subpath);
    if !is_data && theirs.is_dir() && ours.is_dir() {
        for entry in Vec::from_iter(fs::read_dir(new)?) {
            let name = entry?.file_name();
            let below = |base: &Path| base.join(&name);
            merge(&below(new), &below(path), &below(old), &below(subpath), data)?;
        }
        return Ok(());
    }
    if !is_data {
        let is_newer_file =
            theirs.is_file() && ours.is_file() && theirs.modified()? > ours.modified()?;
        if !is_newer_file || theirs.len() == ours.len() && have_same_content(new, path)? {
            return Ok(());
        }
    }
    fs::create_dir_all(old.parent().unwrap_or(old))?;
    fs::rename(path, old)?;
    fs::rename(new, path)
}

/// The files have the same size.
fn have_same_content(first: &Path, second: &Path) -> io::Result<bool> {
    use io::{BufRead as _, Read as _};
    let (mut first, mut second) =
        (io::BufReader::new(fs::File::open(first)?), fs::File::open(second)?);
    loop {
        let block = first.fill_buf()?;
        let mut other = vec![0; block.len()];
        second.read_exact(&mut other)?;
        if block != other || block.is_empty() {
            return Ok(block.is_empty());
        }
        first.consume(other.len());
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn data_is_replaced_whole_and_code_gets_only_what_containers_have_written() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().join(path);
        for (path, text, time) in [
            ("new/db/table", "today", 1),
            ("app/db/table", "last month", 2),
            ("app/db/journal", "last month", 2),
            ("new/index.php", "deployed", 1),
            ("app/index.php", "edited", 2),
            ("new/same.php", "same", 2),
            ("app/same.php", "same", 1),
            ("new/settings.php", "written", 2),
            ("app/settings.php", "initial", 1),
            ("new/uploads/a.png", "upload", 1),
            ("app/.git/HEAD", "main", 1),
        ] {
            fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            fs::write(at(path), text).unwrap();
            let file = fs::File::open(at(path)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(time)).unwrap();
        }
        merge(&at("new"), &at("app"), &at("old"), Path::new(""), &["db".into()]).unwrap();
        for (path, expected) in [
            ("app/db/table", Some("today")),
            ("app/db/journal", None),
            ("old/db/journal", Some("last month")),
            ("app/index.php", Some("edited")),
            ("old/same.php", None),
            ("app/settings.php", Some("written")),
            ("old/settings.php", Some("initial")),
            ("app/uploads/a.png", Some("upload")),
            ("app/.git/HEAD", Some("main")),
        ] {
            assert_eq!(fs::read_to_string(at(path)).ok().as_deref(), expected, "{path}");
        }
    }
}
