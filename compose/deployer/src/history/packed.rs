//! The content of a deployment as it is stored: compressed, in parts.

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use lz4_flex::block::{compress_prepend_size, decompress, uncompressed_size};
use prost::Message as _;
use skep_proto::skep::{Deployment, DeploymentPart, StackContent};
use skep_records::{ReadError, Typed as _, deployment::part_key};
use skep_store::Tables;

use crate::{Write, names::hex};

/// The size of a part. Managers of older Docker Engines take configs of up to 500 KiB.
const PART_BYTES_MAX: usize = 480 << 10;
/// The largest encoded stack.
pub const CONTENT_BYTES_MAX: usize = 64 << 20;

/// Compressed content.
#[derive(Clone, Debug)]
pub struct Packed(pub Vec<Bytes>);

impl Packed {
    /// Compresses and splits.
    pub fn new(content: &StackContent) -> Packed {
        let packed = Bytes::from(compress_prepend_size(&content.encode_to_vec()));
        let parts = packed.len().div_ceil(PART_BYTES_MAX).max(1);
        let end = |part: usize| packed.len().min(part * PART_BYTES_MAX);
        Packed((0..parts).map(|part| packed.slice(end(part)..end(part + 1))).collect())
    }

    /// Reads the stored parts of a deployment's content. Returns `None` if a part is missing.
    pub fn read(tables: &Tables, deployment: &Deployment) -> Option<Packed> {
        let part = |index| {
            let key = part_key(&deployment.stack, &deployment.content_digest, index);
            Some(skep_records::get_readable::<DeploymentPart>(tables, &key)?.data)
        };
        (0..deployment.content_parts).map(part).collect::<Option<_>>().map(Packed)
    }

    /// `None` for what no version of this program has stored.
    pub fn unpack(&self) -> Option<StackContent> {
        let packed = self.0.concat();
        let (size, packed) = uncompressed_size(&packed).ok()?;
        if size > CONTENT_BYTES_MAX {
            return None;
        }
        StackContent::decode(decompress(packed, size).ok()?.as_slice()).ok()
    }

    /// Identifies the content.
    pub fn digest(&self) -> String {
        let mut context = Context::new(&SHA256);
        self.0.iter().for_each(|part| context.update(part));
        hex(&context.finish().as_ref()[..16])
    }

    /// Stores the parts of `deployment` that the stack does not have yet.
    pub fn writes(
        &self,
        tables: &Tables,
        deployment: &Deployment,
    ) -> Result<Vec<Write>, ReadError> {
        let mut writes = Vec::new();
        for (index, data) in (0..).zip(&self.0) {
            let (stack, content_digest) =
                (deployment.stack.clone(), deployment.content_digest.clone());
            let part = DeploymentPart { stack, content_digest, index, data: data.clone() };
            // The digest in the key identifies the data, so a damaged part can be written again.
            if !matches!(skep_records::get::<DeploymentPart>(tables, &part.key()), Ok(Some(_))) {
                writes.push(Write::Resource(skep_records::repair(tables, &part)?));
            }
        }
        Ok(writes)
    }
}

#[cfg(test)]
mod tests {
    use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

    use super::*;

    #[test]
    fn large_content_is_split_and_put_together() {
        let same = StackContent { secrets: vec!["same".repeat(256); 1000], ..Default::default() };
        assert_eq!(Packed::new(&same).0.len(), 1, "what repeats takes little room");
        let mut rng = StdRng::seed_from_u64(1);
        let secrets = (0..64_000).map(|_| format!("{:016x}", rng.next_u64())).collect();
        let large = StackContent { secrets, ..StackContent::default() };
        let mut packed = Packed::new(&large);
        assert!(packed.0.len() > 1 && packed.unpack() == Some(large));
        packed.0.pop();
        assert_eq!(packed.unpack(), None);
        assert_eq!(Packed(vec![Bytes::from_static(b"\xff\xff\xff\xffrubbish")]).unpack(), None);
    }
}
