//! Generates fields whose values are numbers, booleans, modes, sizes, durations and short forms.

use super::case::{Case, Random};

/// A field with `@` in place of its value, and values for it.
const FIELDS: &[(&str, &[&str])] = &[
    (
        "secrets: [{source: key, mode: @}]",
        &[
            "440",
            "0440",
            "0o440",
            "0x100",
            "0",
            "4_40",
            "'440'",
            "'0440'",
            "'4'",
            "'888'",
            "'rw'",
            "'${NONE:-640}'",
            "!!str 400",
        ],
    ),
    (
        "deploy: {replicas: @}",
        &[
            "2",
            "0",
            "010",
            "0x10",
            "0b11",
            "+3",
            "1_0",
            "2.0",
            "1e1",
            "'2'",
            "'010'",
            "'${NONE:-3}'",
            "two",
            "1.5",
        ],
    ),
    (
        "tty: @",
        &[
            "true",
            "True",
            "FALSE",
            "yes",
            "No",
            "on",
            "OFF",
            "y",
            "n",
            "'true'",
            "'tRUE'",
            "${NONE:-false}",
            "maybe",
        ],
    ),
    (
        "mem_limit: @",
        &[
            "1024", "010", "0x400", "1_000", "'010'", "1k", "1K", "1kb", "1KiB", "1.5g", "512M",
            "1 m", "2b", "1t", "1q", "m",
        ],
    ),
    (
        "cpus: @",
        &["1", "0.5", ".25", "1.", "010", "1e-1", "'0.5'", "'010'", "${NONE:-1.5}", "half"],
    ),
    (
        "stop_grace_period: @",
        &["1s", "1m30s", "1.5h", ".5s", "500ms", "10us", "1d", "1w", "'0'", "+1s", "10", "1x"],
    ),
    (
        "ports: [@]",
        &[
            "80",
            "010",
            "22:22",
            "'8080:80'",
            "80/udp",
            "'80/UDP'",
            "'80/'",
            "':80'",
            "'0:80'",
            "'80-81:90-91'",
            "'80-81'",
            "'127.0.0.1:80:80'",
            "'[::1]:80:80'",
            "'80-82:90-91'",
            "65536",
            "web",
            "{target: 80, published: ''}",
            "{target: 0x50, published: 010}",
            "{target: '80', published: '81', protocol: udp}",
        ],
    ),
    (
        "volumes: [@]",
        &[
            "/a",
            "/a:/b",
            "./a:/b:ro",
            "../a:/b:rw",
            ".:/b",
            "'/a:/b:ro,rw'",
            "'/a:/b:rw,z,ro'",
            "'/a::ro'",
            "/a:/b:ro:z",
            "{type: bind, source: a, target: /b, read_only: 'yes'}",
            "{type: volume, source: '', target: /b}",
        ],
    ),
    (
        "extra_hosts: @",
        &[
            "[a:10.0.0.1]",
            "[a=10.0.0.1]",
            "['a=::1']",
            "['a:[::1]']",
            "['a=10.0.0.1,10.0.0.2']",
            "{a: 10.0.0.1}",
            "{a: [10.0.0.1, '::1']}",
            "[a]",
        ],
    ),
    ("logging: {options: {a: @}}", &["1m", "3", "010", "1.10", "'1.10'", "''"]),
    (
        "command: @",
        &[
            "a b",
            "a  'b c' \"d e\"",
            "a\\ b",
            "a \"b\\\"c\"",
            "a '' b",
            "a b'c'd",
            "a 'b",
            "''",
            "[]",
            "a $$B",
            "a b#c",
            "|\n  a\n  b",
        ],
    ),
    ("healthcheck: {test: a, disable: @}", &["true", "false"]),
];

pub fn typed(random: &mut Random) -> Case {
    let (field, values) = FIELDS[random.number(0..FIELDS.len())];
    Case::service(&field.replace('@', random.pick(values)))
}
