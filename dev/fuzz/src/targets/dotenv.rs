//! A file of variables in any encoding: as `.env`, as `env_file` in both formats, and for
//! `--env-file`.

use std::fs;

use skep_compose::{Source, load};

use crate::scratch;

const COMPOSE: &str = "
services:
  web:
    image: nginx
    command: ${A:-true}
    env_file: .env
  raw:
    image: nginx
    env_file: [{path: .env, format: raw}]
";

pub fn run(input: &[u8]) -> bool {
    if let Ok(text) = skep_input::decode(input) {
        let _ = skep_input::assignments(&text, &|_| Ok(Some("inherited".to_owned())));
    }
    let folder = scratch::folder();
    let file = folder.path().join("compose.yaml");
    fs::write(&file, COMPOSE).unwrap();
    fs::write(folder.path().join(".env"), input).unwrap();
    let project = load(&Source { files: vec![file], ..Source::default() });
    project.map(|project| project.objects("shop")).is_ok()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "A=1\nB=two words # comment\r\n\n# comment\nexport C=$A\nD\n",
        "A='one\ntwo $B'\nB=\"tab\\t \\\" \\$ \\0101 ${A}\"\nC: yaml\n",
        "\u{feff}B=\nA=${B:-${C-x}} ${B:+y} ${B+z} ${B?unset} $$ ä\n",
    ];
    let utf16 = "\u{feff}A=ä\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    texts.map(Vec::from).into_iter().chain([utf16]).collect()
}
