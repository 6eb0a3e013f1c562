//! Reads an OCI archive, or one of `docker save` of any version.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read, Seek as _},
    os::unix::fs::FileExt as _,
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use serde::Deserialize;
use skep_ctl_base::errors::{Failure, one_line};
use skep_oci::{Config, DOCUMENT_BYTES_MAX, digest, manifest};

use crate::{invalid, no_temporary_file, temporary_file, upload::decompressed};

const FILES_MAX: usize = 10_000;
/// The offset and the value of the magic bytes in a tar archive.
const MAGIC: (u64, &[u8; 5]) = (257, b"ustar");

/// The image of one platform.
pub struct Variant {
    pub text: Vec<u8>,
    pub config: Config,
    /// The image's layers, in the order in which its configuration lists them.
    pub layers: Vec<Part>,
}

/// A file in the archive.
#[derive(Clone)]
pub struct Part {
    archive: Arc<File>,
    offset: u64,
    left: u64,
}

impl Read for Part {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.left.min(buffer.len() as u64) as usize;
        self.archive.read_exact_at(&mut buffer[..count], self.offset)?;
        self.offset += count as u64;
        self.left -= count as u64;
        Ok(count)
    }
}

/// An entry of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: PathBuf,
    layers: Vec<PathBuf>,
    repo_tags: Option<Vec<String>>,
}

pub struct Archive {
    parts: BTreeMap<PathBuf, Part>,
}

impl Archive {
    /// Lists the files. A pipe or a compressed file is first copied to a temporary one. Blocks.
    pub fn open(mut file: File) -> Result<Archive, Failure> {
        if file.metadata().is_ok_and(|found| found.is_dir()) {
            return Err(Failure::Invalid("the archive is a folder; pack it with tar".into()));
        }
        let mut mark = [0; 5];
        if file.read_exact_at(&mut mark, MAGIC.0).is_err() || mark != *MAGIC.1 {
            let mut copy = temporary_file()?;
            io::copy(&mut decompressed(file)?, &mut copy).map_err(|error| match error.kind() {
                io::ErrorKind::StorageFull => no_temporary_file(error),
                _ => damaged(&error.to_string()),
            })?;
            file = copy;
        }
        if file.metadata().is_ok_and(|found| found.len() == 0) {
            return Err(Failure::Invalid("the archive is empty".into()));
        }
        if file.read_exact_at(&mut mark, MAGIC.0).is_err() || mark != *MAGIC.1 {
            return Err(no_image());
        }
        let parts = list(file).map_err(|error| damaged(&error.to_string()))?;
        Ok(Archive { parts })
    }

    /// Returns the name that the image had in Docker.
    pub fn name(&self) -> Option<String> {
        self.saved()?.into_iter().next()?.repo_tags?.into_iter().next()
    }

    /// Checks that the archive has all parts of each.
    pub fn variants(&self) -> Result<Vec<Variant>, Failure> {
        let blob =
            |digest: &str| Path::new("blobs/sha256").join(digest::digits(digest).unwrap_or("-"));
        let paths: Vec<(PathBuf, Vec<PathBuf>)> = match self.document(Path::new("index.json")) {
            Some(index) => {
                let found = manifest::read(&index, &|digest| self.document(&blob(digest)));
                let paths = |one: manifest::Manifest| {
                    (blob(&one.config), one.layers.iter().map(|layer| blob(layer)).collect())
                };
                found.map_err(invalid)?.into_iter().map(paths).collect()
            }
            None => {
                let saved = self.saved().ok_or_else(no_image)?;
                saved.into_iter().map(|image| (image.config, image.layers)).collect()
            }
        };
        let mut variants =
            Vec::from_iter(paths.iter().map(|(config, layers)| self.variant(config, layers)));
        // An engine may have the manifest of a platform without its layers.
        if variants.iter().any(Result::is_ok) {
            variants.retain(Result::is_ok);
        }
        if variants.is_empty() {
            return Err(damaged("it lacks the image's manifest"));
        }
        variants.into_iter().collect()
    }

    fn variant(&self, config: &Path, layers: &[PathBuf]) -> Result<Variant, Failure> {
        let text =
            self.document(config).ok_or_else(|| damaged("it lacks the image's configuration"))?;
        let name = config.file_stem().unwrap_or_default().to_string_lossy();
        let named = format!("sha256:{}", name.trim_start_matches("sha256:"));
        if digest::digits(&named).is_some() && named != digest::of(&text) {
            return Err(damaged("the image's configuration differs from its digest"));
        }
        let config = Config::parse(&text).map_err(invalid)?;
        let layers: Option<Vec<Part>> =
            layers.iter().map(|path| self.parts.get(&normal(path)).cloned()).collect();
        let layers = layers.filter(|layers| layers.len() == config.layers.len());
        Ok(Variant { text, config, layers: layers.ok_or_else(|| damaged("it lacks a layer"))? })
    }

    fn saved(&self) -> Option<Vec<Saved>> {
        serde_json::from_slice(&self.document(Path::new("manifest.json"))?).ok()
    }

    fn document(&self, path: &Path) -> Option<Vec<u8>> {
        let part = self.parts.get(&normal(path)).filter(|part| part.left <= DOCUMENT_BYTES_MAX);
        let (mut part, mut text) = (part?.clone(), Vec::new());
        part.read_to_end(&mut text).ok().map(|_| text)
    }
}

fn list(mut file: File) -> io::Result<BTreeMap<PathBuf, Part>> {
    file.rewind()?;
    let (size, archive) = (file.metadata()?.len(), Arc::new(file));
    let (mut parts, mut links) = (BTreeMap::new(), Vec::new());
    for (count, entry) in tar::Archive::new(&*archive).entries_with_seek()?.enumerate() {
        if count >= FILES_MAX {
            return Err(io::Error::other(format!("it has more than {FILES_MAX} files")));
        }
        let entry = entry?;
        let (path, offset, left) =
            (normal(&entry.path()?), entry.raw_file_position(), entry.size());
        if offset.saturating_add(left) > size {
            return Err(io::Error::other("it ends within a file"));
        }
        match entry.link_name()? {
            // Old versions of Docker save a repeated layer as a link.
            Some(target) if entry.header().entry_type().is_symlink() => {
                links.push((normal(&path.with_file_name("").join(target)), path));
            }
            Some(target) => links.push((normal(&target), path)),
            None => {
                parts.insert(path, Part { archive: archive.clone(), offset, left });
            }
        }
    }
    for (target, path) in links {
        parts.extend(parts.get(&target).cloned().map(|part| (path, part)));
    }
    Ok(parts)
}

/// Removes `.` and `..` from a path. The result is only a lookup key: nothing is unpacked.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => {
                normal.pop();
            }
            _ => {}
        }
    }
    normal
}

fn damaged(why: &str) -> Failure {
    Failure::Invalid(format!("the archive is cut or damaged: {}; export it again", one_line(why)))
}

fn no_image() -> Failure {
    Failure::Invalid(
        "the file is no complete archive of an image; make one with 'docker save', not 'docker \
         export', and leave it plain or compress it with gzip or zstd"
            .into(),
    )
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    const LAYER: &[u8] = &[7; 3000];

    /// Builds an archive as Docker 20 saves an image that has the same layer twice.
    fn saved() -> Vec<u8> {
        let layer = digest::of(LAYER);
        let config = format!(
            r#"{{"os":"linux","architecture":"arm64","rootfs":{{"type":"layers","diff_ids":["{layer}","{layer}"]}}}}"#
        );
        let name = format!("{}.json", &digest::of(config.as_bytes())[7..]);
        let manifest = format!(
            r#"[{{"Config":"{name}","RepoTags":["web:1"],"Layers":["a/layer.tar","b/layer.tar"]}}]"#
        );
        let mut builder = tar::Builder::new(Vec::new());
        let mut link = tar::Header::new_ustar();
        link.set_entry_type(tar::EntryType::Symlink);
        link.set_size(0);
        builder.append_link(&mut link, "b/layer.tar", "../a/layer.tar").unwrap();
        for (path, content) in [
            ("./a/layer.tar", LAYER),
            (&name, config.as_bytes()),
            ("manifest.json", manifest.as_bytes()),
        ] {
            let mut header = tar::Header::new_ustar();
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, path, content).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn read(content: &[u8]) -> Result<Vec<Variant>, Failure> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        file.rewind().unwrap();
        Archive::open(file)?.variants()
    }

    #[test]
    fn an_archive_is_read_also_with_gzip_zstd_and_links() {
        let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
        compressed.write_all(&saved()).unwrap();
        // Some builders write a frame for each file.
        let frames =
            saved().chunks(1000).flat_map(|part| zstd::encode_all(part, 1).unwrap()).collect();
        for content in [saved(), compressed.finish().unwrap(), frames] {
            let [variant] = &mut read(&content).unwrap()[..] else { panic!("not one image") };
            assert_eq!(variant.config.platform_name(), "linux/arm64");
            let mut layer = Vec::new();
            variant.layers[1].read_to_end(&mut layer).unwrap();
            assert_eq!(layer, LAYER);
        }
    }

    #[test]
    fn a_cut_or_changed_archive_is_refused() {
        let whole = saved();
        let end = whole.iter().rposition(|byte| *byte != 0).unwrap();
        for length in (0..end).step_by(97) {
            let error = read(&whole[..length]).err().unwrap().to_string();
            let causes: &[&str] = if length == 0 { &["is empty"] } else { &["cut", "no complete"] };
            assert!(causes.iter().any(|cause| error.contains(cause)), "{length}: {error}");
        }
        let mut changed = whole.clone();
        changed[whole.windows(5).position(|window| window == b"arm64").unwrap()] = b'b';
        assert!(read(&changed).err().unwrap().to_string().contains("differs from its digest"));
    }
}
