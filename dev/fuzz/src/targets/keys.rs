//! PEM, certificates, requests, keys, the key file and tokens. Base64 would hide DER from the
//! fuzzer, so an input that begins like DER is wrapped in each kind of block.

use std::{
    fs,
    path::Path,
    sync::LazyLock,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use skep_ca::{
    CertificateFolder, Credentials, Csr, DataKeys, Identity, JoinToken, Kek, KeyFile, NodeKey,
    Role, RootCa, UnlockKey, certificate::Certificate, key_file::KeyFileState, pem::PemBlock,
};

use crate::scratch;

const DER_SEQUENCE: u8 = 0x30;
const LABELS: [&str; 6] = [
    "CERTIFICATE",
    "CERTIFICATE REQUEST",
    "PRIVATE KEY",
    "EC PRIVATE KEY",
    "RSA PRIVATE KEY",
    "ENCRYPTED PRIVATE KEY",
];

struct Node {
    root: RootCa,
    certificate: Bytes,
    key: NodeKey,
}

static NODE: LazyLock<Node> = LazyLock::new(|| {
    let (root, key) = (RootCa::generate(SystemTime::now()).unwrap(), NodeKey::generate().unwrap());
    let identity = Identity {
        node_id: "node".parse().unwrap(),
        role: Role::Manager,
        cluster_id: "swarm".parse().unwrap(),
    };
    let lifetime = Duration::from_secs(90 * 24 * 3600);
    let certificate =
        root.issue(&key.request().unwrap(), identity, lifetime, SystemTime::now()).unwrap();
    Node { root, certificate, key }
});

pub fn run(input: &[u8]) -> bool {
    if input.first() == Some(&DER_SEQUENCE) {
        return LABELS.map(|label| read(&PemBlock::new(label, input).encode())).contains(&true);
    }
    let text = String::from_utf8_lossy(input);
    [text.parse::<JoinToken>().is_ok(), text.parse::<UnlockKey>().is_ok(), read(input)]
        .contains(&true)
}

/// Blocks that were read can be written and read again.
fn read(pem: &[u8]) -> bool {
    let Ok(blocks) = PemBlock::decode_all(pem) else { return false };
    for block in &blocks {
        let again = PemBlock::decode_all(&block.encode()).unwrap().remove(0);
        assert!(
            (&again.label, &again.headers, &again.contents)
                == (&block.label, &block.headers, &block.contents)
        );
    }
    let (bytes, now) = (Bytes::copy_from_slice(pem), SystemTime::now());
    let accepted = [
        Certificate::from_pem(pem).is_ok(),
        RootCa::from_pem(bytes.clone(), now).is_ok(),
        NODE.root
            .verify_pem(pem, now)
            .is_ok_and(|chain| Identity::from_certificate(&chain[0].der).is_ok()),
        Csr::from_pem(bytes).public_key().is_ok(),
        NodeKey::from_pem(pem).is_ok(),
        (blocks[0].label.ends_with("ENCRYPTED PRIVATE KEY") || !blocks[0].headers.is_empty())
            && open_key_file(pem),
    ];
    accepted.contains(&true)
}

fn open_key_file(pem: &[u8]) -> bool {
    let state = scratch::folder();
    let folder = CertificateFolder::below(state.path());
    fs::create_dir_all(folder.key().parent().unwrap()).unwrap();
    fs::write(folder.certificate(), &NODE.certificate).unwrap();
    fs::write(folder.key(), pem).unwrap();
    match KeyFile::open(&folder) {
        Ok(KeyFileState::Locked(locked)) => locked.unlock(&unlock_key()).is_ok(),
        other => other.is_ok(),
    }
}

fn unlock_key() -> UnlockKey {
    UnlockKey::from_raw(&[1; 32]).unwrap()
}

fn key_file(key: Option<UnlockKey>) -> Vec<u8> {
    let state = scratch::folder();
    let folder = CertificateFolder::below(state.path());
    let credentials = Credentials::new(NODE.certificate.clone(), NODE.key.clone()).unwrap();
    let file = KeyFile::create(&folder, credentials, Kek { key, version: 7 }).unwrap();
    file.set_data_keys(DataKeys::generate().rotated()).unwrap();
    fs::read(folder.key()).unwrap()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = vec![
        NODE.certificate.to_vec(),
        NODE.key.request().unwrap().pem().to_vec(),
        key_file(None),
        key_file(Some(unlock_key())),
        unlock_key().expose().as_bytes().into(),
        JoinToken::generate(NODE.root.digest(), false).expose().into(),
    ];
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ca/tests/fixtures");
    seeds.extend(
        fs::read_dir(fixtures).unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap()),
    );
    let blocks = seeds.iter().flat_map(|pem| PemBlock::decode_all(pem).unwrap_or_default());
    let der: Vec<_> = blocks.map(|block| block.contents.to_vec()).collect();
    [seeds, der].concat()
}
