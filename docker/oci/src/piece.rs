//! The pieces in which blobs travel. LZ4 halves a usual layer, and is faster than a network.

use bytes::Bytes;
use skep_proto::skep::BlobPiece;

/// The most content of one piece.
pub const PIECE_BYTES: usize = 256 << 10;

/// A piece is too large, or cannot be decompressed.
#[derive(Debug, thiserror::Error)]
#[error("a piece of the blob is damaged")]
pub struct DamagedPiece;

/// A piece with this content as it is.
pub fn plain(content: Bytes) -> BlobPiece {
    BlobPiece { data: content, ..Default::default() }
}

/// A piece with this content, compressed if that makes it smaller.
pub fn compressed(content: Bytes) -> BlobPiece {
    let data = lz4_flex::block::compress(&content);
    match u32::try_from(content.len()) {
        Ok(plain_bytes) if data.len() < content.len() => {
            BlobPiece { data: data.into(), plain_bytes, blob: None }
        }
        _ => plain(content),
    }
}

/// Returns the content of a piece, and decompresses it if necessary.
pub fn content(piece: BlobPiece) -> Result<Bytes, DamagedPiece> {
    match piece.plain_bytes as usize {
        0 if piece.data.len() <= PIECE_BYTES => Ok(piece.data),
        size @ 1..=PIECE_BYTES => {
            let content = lz4_flex::block::decompress(&piece.data, size).ok();
            content.filter(|content| content.len() == size).map(Bytes::from).ok_or(DamagedPiece)
        }
        _ => Err(DamagedPiece),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_cannot_grow_beyond_its_limit() {
        let zeros = Bytes::from(vec![0; PIECE_BYTES]);
        let piece = compressed(zeros.clone());
        assert!(piece.data.len() < PIECE_BYTES / 100);
        assert_eq!(content(piece.clone()).unwrap(), zeros);
        for plain_bytes in [1, piece.plain_bytes + 1, u32::MAX] {
            assert!(content(BlobPiece { plain_bytes, ..piece.clone() }).is_err());
        }
    }

    #[test]
    fn a_piece_of_a_wrong_size_is_damaged() {
        assert!(content(plain(vec![0; PIECE_BYTES].into())).is_ok());
        assert!(content(plain(vec![0; PIECE_BYTES + 1].into())).is_err());
        assert!(
            content(BlobPiece { plain_bytes: 101, ..compressed(vec![0; 100].into()) }).is_err()
        );
    }
}
