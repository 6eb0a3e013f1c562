//! Files that would expand beyond the limits are rejected quickly.

use std::{fmt::Write as _, fs, path::Path, time::Instant};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{Files, file, service};

const TOO_LARGE: &str = "the project expands to more than 256 MiB";

#[test]
fn variables_expand_up_to_a_limit() {
    let mut env = "A0=xxxxxxxx\n".to_owned();
    for level in 1..=10 {
        writeln!(env, "A{level}={}", format!("$A{}", level - 1).repeat(10)).unwrap();
    }
    let error = Files::new(&[("compose.yaml", "services: {}"), (".env", &env)]).error();
    assert_eq!(error, ".env:7: A6: the value expands to more than 4 MiB: shorten A5");
}

#[test]
fn copies_of_a_large_value_have_a_limit() {
    let large = "x".repeat(1 << 20);
    let env = format!("A={large}");
    for fields in
        ["hostname: $A", "environment: [A]", "env_file: .env", "label_file: .env", "extends: base"]
    {
        // The list uses most of the limit quickly.
        let mut text = format!("x-a: [{}]\n", "$A, ".repeat(245));
        text += "services:\n  base: {image: a, hostname: $A}\n";
        (0..15).for_each(|number| writeln!(text, "  s{number}: {{image: a, {fields}}}").unwrap());
        let error = Files::new(&[("compose.yaml", &text), (".env", &env)]).error();
        assert!(error.contains(TOO_LARGE), "{fields}: {error}");
    }
}

#[test]
fn aliases_count_towards_the_nesting_limit() {
    let (open, close) = ("[".repeat(40), "]".repeat(40));
    let error = file(&format!("x-a: &a {open}{close}\nx-b: {open}*a{close}")).error();
    assert_eq!(error, "compose.yaml:2: more than 64 levels of nesting");
}

/// Services that share an anchor and each have a network, a secret and a dependency. Every other
/// one is inactive.
fn large_project(services: usize) -> Files {
    let labels: String = (0..20).map(|number| format!("l{number}: v, ")).collect();
    let mut text = format!("x-a: &a {{image: a, labels: {{{labels}}}}}\nservices:\n");
    let (mut networks, mut secrets) = ("networks:\n".to_owned(), "secrets:\n".to_owned());
    for n in 0..services {
        let fields =
            format!("networks: [n{n}], secrets: [k{n}], depends_on: [s{}], user: $U{n}", n / 2);
        writeln!(
            text,
            "  s{n}: {{<<: *a, {fields}}}\n  off{n}: {{extends: s{n}, profiles: [off]}}"
        )
        .unwrap();
        writeln!(networks, "  n{n}:").unwrap();
        writeln!(secrets, "  k{n}: {{environment: U{n}}}").unwrap();
    }
    let env: String = (0..services).map(|n| format!("U{n}={n}\n")).collect();
    Files::new(&[("compose.yaml", text + &networks + &secrets), (".env", env)])
}

#[test]
fn five_thousand_services_are_within_the_limits() {
    let objects = large_project(5000).objects().unwrap();
    assert_eq!([objects.services.len(), objects.networks.len(), objects.secrets.len()], [5000; 3]);
}

#[test]
#[ignore = "measures time: cargo test -p skep-compose --test project linear -- --ignored --nocapture"]
fn reading_takes_linear_time() {
    let seconds = [625, 2500, 10_000].map(|services| {
        let files = large_project(services);
        let start = Instant::now();
        files.objects().unwrap();
        start.elapsed().as_secs_f64()
    });
    println!("{seconds:.2?} s");
    assert!(seconds[2] < seconds[0] * 16.0 * 2.0, "{seconds:?}");
}

#[test]
fn anchors_expand_up_to_a_limit() {
    let mut text = "x-0: &a0 [lol]\n".to_owned();
    for level in 1..30 {
        let aliases = vec![format!("*a{}", level - 1); 9].join(", ");
        writeln!(text, "x-{level}: &a{level} [{aliases}]").unwrap();
    }
    let error = file(&text).error();
    assert!(error.contains(TOO_LARGE), "{error}");
    let long = "x".repeat(1 << 20);
    let error = file(&format!("x-a: &a {long}\nx-b: [{}]", "*a, ".repeat(1000))).error();
    assert!(error.contains(TOO_LARGE), "{error}");
}

#[test]
fn nesting_has_a_limit() {
    for text in ["[".repeat(100_000), "{a: ".repeat(100_000), "- ".repeat(100_000)] {
        let error = file(&format!("x: {text}")).error();
        assert!(error.starts_with("compose.yaml:1: "), "{error}");
    }
    let error = service(&format!("hostname: {}", "${A:-".repeat(100_000))).error();
    assert!(error.starts_with("compose.yaml:4: services.web.hostname: "), "{error}");
    assert!(error.len() < 1000, "{} bytes", error.len());
}

#[test]
fn included_files_and_ports_have_a_limit() {
    let mut files = vec![("compose.yaml".to_owned(), "include: [0.yaml, 0.yaml]".to_owned())];
    for level in 0..20 {
        let next = level + 1;
        files.push((format!("{level}.yaml"), format!("include: [{next}.yaml, {next}.yaml]")));
    }
    files.push(("20.yaml".to_owned(), "services: {}".to_owned()));
    let files: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text)).collect();
    let error = Files::new(&files).error();
    assert!(error.ends_with("more than 1000 files are included and extended"), "{error}");
    assert_eq!(
        service("ports: [\"1-65535\"]").error(),
        "compose.yaml:4: services.web.ports: more than 10000 published ports"
    );
}

#[test]
fn an_endless_seccomp_profile_is_refused() {
    let error = service("security_opt: [seccomp=/dev/zero]").error();
    assert!(error.ends_with("/dev/zero is larger than 4194304 bytes"), "{error}");
}

/// More seeds with `SKEP_STACK_SEEDS`.
#[test]
fn damaged_files_are_errors_and_not_panics() {
    let seeds = std::env::var("SKEP_STACK_SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    let pieces = [
        "\t", ":", "- ", "{", "]", "\"", "$", "${", "*a", "&a ", "!reset ", "\n", "ä", "0", "%",
        ",",
    ];
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/files");
    for file in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let Ok(text) = fs::read_to_string(&file) else { continue };
        for seed in 0..seeds {
            let mut random = StdRng::seed_from_u64(seed);
            let mut damaged: Vec<char> = text.chars().collect();
            for _ in 0..random.random_range(1..4) {
                let at = random.random_range(0..damaged.len());
                let until = (at + random.random_range(0..3)).min(damaged.len());
                let piece = pieces[random.random_range(0..pieces.len())];
                damaged.splice(at..until, piece.chars());
            }
            let damaged: String = damaged.into_iter().collect();
            // Either result is fine; a panic is not.
            let _ = self::file(&damaged).objects();
        }
    }
}
