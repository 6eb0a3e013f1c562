//! `skep volume import`.

use std::{
    fs::File,
    io::{self, BufReader, Cursor, IsTerminal as _, Read},
    path::PathBuf,
};

use flate2::read::MultiGzDecoder;
use futures::{StreamExt as _, stream};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
};
use skep_ctl_operations::wait::WaitOptions;
use skep_folder_copy::archive::ambiguity;
use skep_proto::skep::{ImportVolumeRequest, UploadVolumeRequest, VolumeOperation};
use tokio::{
    sync::{mpsc, oneshot},
    task::spawn_blocking,
};

use super::{
    NodeOption,
    follow::{downtime, until_done},
    slow_request,
};

const PART_BYTES: u64 = 256 << 10;
const QUEUED_PARTS: usize = 4;
const GZIP: &[u8] = b"\x1f\x8b";
/// The first bytes of other compressed files, with their programs.
const OTHER_COMPRESSIONS: [(&[u8], &str); 3] =
    [(b"\xfd7zXZ", "xz"), (b"\x28\xb5\x2f\xfd", "zstd"), (b"BZh91AY", "bzip2")];

type Input = Box<dyn Read + Send>;

/// Fill a volume from a tar archive, and pin it
///
/// The volume changes in one step, after the whole archive has arrived. The checksum of an export
/// is verified. An archive with one top folder needs --from-folder or --keep-top-folder. --detach
/// and --wait apply after the upload.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep volume import --node node-2 shop_db db.tar\n  skep volume import --replace --stop shop_db db.tar.gz\n  skep volume import --from-folder data uploads backup.tar"
)]
pub struct Import {
    #[command(flatten)]
    node: NodeOption,
    /// Replace the data that the volume has; 'skep volume restore --kept VOLUME' brings it back
    #[arg(long)]
    replace: bool,
    /// Fill the volume with the content of this folder of the archive, and leave out the rest
    #[arg(long, value_name = "FOLDER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    from_folder: Option<String>,
    /// Accept an archive with one top folder, and have that folder in the volume
    #[arg(long, conflicts_with = "from_folder")]
    keep_top_folder: bool,
    /// Restart the tasks that use the volume
    #[arg(long)]
    stop: bool,
    /// Only check the request; the archive is not sent
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Name of the volume
    volume: String,
    /// Archive, plain or compressed with gzip; '-' for standard input
    #[arg(default_value = "-")]
    file: PathBuf,
}

impl Import {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let input = self.open()?;
        let mut operation = self.start(connection, self.node.id(connection).await?, None).await?;
        self.check_top_folder().await?;
        let mut verb = "would be imported";
        if !self.dry_run {
            let transfer_id = self.upload(connection, &operation.node_id, input).await?;
            operation = self.start(connection, operation.node_id, Some(transfer_id)).await?;
            verb = if self.wait.is_detached() {
                "is being imported"
            } else {
                operation = until_done(connection, &operation, &self.wait).await?;
                "imported"
            };
        }
        output.line(one_line(&format!(
            "{} {verb} on {}{}",
            self.volume,
            operation.hostname,
            downtime(&operation)
        )))
    }

    /// Starts the import of the uploaded file. Without an `upload`, only checks the import in a dry
    /// run.
    async fn start(
        &self,
        connection: &Connection,
        node_id: String,
        upload: Option<u64>,
    ) -> Result<VolumeOperation, Failure> {
        let Import { replace, stop, .. } = *self;
        let request = ImportVolumeRequest {
            name: self.volume.clone(),
            node_id,
            transfer_id: upload.unwrap_or(0),
            replace,
            stop,
            dry_run: upload.is_none(),
        };
        let reply = connection.volumes().import_volume(slow_request(connection, request)).await;
        Ok(reply
            .map_err(Failure::call(format!("import {}", self.volume)))?
            .into_inner()
            .operations
            .pop()
            .unwrap_or_default())
    }

    /// Spares the upload of an ambiguous file. The node checks all input, and reports other faults.
    async fn check_top_folder(&self) -> Result<(), Failure> {
        let is_file = self.file.as_os_str() != "-" && self.file.is_file();
        if !is_file || self.keep_top_folder || self.from_folder.is_some() {
            return Ok(());
        }
        let file = self.open()?;
        let found = spawn_blocking(move || ambiguity(&mut BufReader::new(decompressed(file)?)));
        match found.await {
            Ok(Ok(Some(why))) => Err(self.refused(&why)),
            _ => Ok(()),
        }
    }

    fn refused(&self, why: &str) -> Failure {
        Failure::Invalid(one_line(&format!("cannot import {}: {why}", self.volume)))
    }

    fn open(&self) -> Result<Input, Failure> {
        if self.file.as_os_str() != "-" {
            return Ok(Box::new(File::open(&self.file).map_err(|error| self.unreadable(error))?));
        }
        if io::stdin().is_terminal() && !self.dry_run {
            return Err(Failure::Usage("name an archive, or redirect the input".into()));
        }
        Ok(Box::new(io::stdin()))
    }

    async fn upload(
        &self,
        connection: &Connection,
        node_id: &str,
        input: Input,
    ) -> Result<u64, Failure> {
        let ((queue, mut queued), (failure, mut failed)) =
            (mpsc::channel(QUEUED_PARTS), oneshot::channel());
        // An error is sent before the stream ends, and so before the reply comes.
        std::thread::spawn(move || read(input, &queue).map_err(|error| failure.send(error)));
        let first = UploadVolumeRequest {
            name: self.volume.clone(),
            node_id: node_id.to_owned(),
            from_folder: self.from_folder.clone().unwrap_or_default(),
            keep_top_folder: self.keep_top_folder,
            ..Default::default()
        };
        let parts =
            stream::iter([first]).chain(stream::poll_fn(move |context| queued.poll_recv(context)));
        let reply = connection.volumes().upload_volume(parts).await;
        if let Ok(error) = failed.try_recv() {
            return Err(self.unreadable(error));
        }
        let reply = reply.map_err(Failure::call(format!("import {}", self.volume)))?.into_inner();
        Ok(reply.transfer_id)
    }

    fn unreadable(&self, source: io::Error) -> Failure {
        let what = if self.file.as_os_str() == "-" {
            "standard input".into()
        } else {
            self.file.display().to_string()
        };
        Failure::Input { what, source }
    }
}

fn decompressed(mut input: Input) -> io::Result<Input> {
    let start = read_part(&mut input)?;
    if start.is_empty() {
        return Err(io::Error::other("it is empty"));
    }
    if let Some((_, program)) =
        OTHER_COMPRESSIONS.iter().find(|(magic, _)| start.starts_with(magic))
    {
        return Err(io::Error::other(format!("it is compressed; pipe it through '{program} -dc'")));
    }
    let is_gzip = start.starts_with(GZIP);
    let whole = Cursor::new(start).chain(input);
    if is_gzip { Ok(Box::new(MultiGzDecoder::new(whole))) } else { Ok(Box::new(whole)) }
}

fn read(input: Input, queue: &mpsc::Sender<UploadVolumeRequest>) -> io::Result<()> {
    let mut input = decompressed(input)?;
    loop {
        let data = read_part(&mut input)?;
        if data.is_empty()
            || queue
                .blocking_send(UploadVolumeRequest { data: data.into(), ..Default::default() })
                .is_err()
        {
            return Ok(());
        }
    }
}

fn read_part(input: &mut Input) -> io::Result<Vec<u8>> {
    let mut part = Vec::with_capacity(PART_BYTES as usize);
    input.take(PART_BYTES).read_to_end(&mut part).map(|_| part)
}
