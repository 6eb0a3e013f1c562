//! Gives a volume the files that have changed in its project.

use std::io::{self, Read};

use parking_lot::Mutex;
use prost::Message as _;
use skep_client::containers::FrameReceiver;
use skep_folder_copy::merge::{BYTES_MAX, Merge, Outcome};
use tonic::Status;

use super::{Volumes, streams::consume};

/// The folder with replaced files. Like the mark, it is beside the volume's data.
const STORE_NAME: &str = "skep-replaced";
/// The content of the files, and as much for the rest.
const INPUT_BYTES_MAX: u64 = 2 * BYTES_MAX;

/// Makes the comparison and the changes of a merge one step.
static MERGING: Mutex<()> = Mutex::new(());

impl Volumes {
    pub(super) async fn merge(&self, name: &str, input: FrameReceiver) -> Result<Outcome, Status> {
        let folder = self.folder(name).await?;
        consume(input, move |input| {
            let mut encoded = Vec::new();
            Read::take(input, INPUT_BYTES_MAX).read_to_end(&mut encoded)?;
            // The length at its start shows whether it is complete.
            let merge = Merge::decode_length_delimited(&*encoded).map_err(io::Error::other)?;
            drop(encoded);
            let _merging = MERGING.lock();
            merge.apply(&folder, &folder.with_file_name(STORE_NAME))
        })
        .await
    }
}
